//! A blocking socket, with or without TLS.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use tls::rustls::{ClientConfig, ClientConnection, Stream};

pub(crate) struct Socket {
    pub tcp: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

impl Socket {
    pub fn plain(tcp: TcpStream) -> Socket {
        Socket { tcp, tls: None }
    }

    /// Runs the TLS handshake with the node at `address`.
    pub fn start_tls(&mut self, config: Arc<ClientConfig>, address: &str) -> io::Result<()> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let name = host.trim_matches(['[', ']']).to_owned().try_into().map_err(io::Error::other)?;
        let mut connection = ClientConnection::new(config, name).map_err(io::Error::other)?;
        while connection.is_handshaking() {
            connection.complete_io(&mut self.tcp)?;
        }
        self.tls = Some(Box::new(connection));
        Ok(())
    }

    pub fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(tls) = &mut self.tls else { return self.tcp.write_all(bytes) };
        let mut stream = Stream::new(&mut **tls, &mut self.tcp);
        stream.write_all(bytes).and_then(|()| stream.flush())
    }

    pub fn read_exact(&mut self, into: &mut [u8]) -> io::Result<()> {
        match &mut self.tls {
            None => self.tcp.read_exact(into),
            Some(tls) => Stream::new(&mut **tls, &mut self.tcp).read_exact(into),
        }
    }
}
