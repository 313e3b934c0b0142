//! A blocking socket, with or without TLS.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt;
use tls::rustls::{ClientConfig, ClientConnection, Stream};

/// How long a host may acknowledge nothing. Its kernel acknowledges while the node is busy or holds
/// a long poll, so this can be far shorter than the timeout of a response.
const SILENCE_MAX: Duration = Duration::from_secs(10);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBES_MAX: u32 = 5;
/// A request up to this size fits into the receive buffer of a node that is not reading.
const BUFFERED_BYTES_MAX: usize = 32 * 1024;

pub(crate) struct Socket {
    pub tcp: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

impl Socket {
    pub fn plain(tcp: TcpStream) -> Socket {
        // A Unix socket has no such options, and needs none.
        let _ = sockopt::set_tcp_keepidle(&tcp, SILENCE_MAX - PROBE_INTERVAL * PROBES_MAX)
            .and_then(|()| sockopt::set_tcp_keepintvl(&tcp, PROBE_INTERVAL))
            .and_then(|()| sockopt::set_tcp_keepcnt(&tcp, PROBES_MAX))
            .and_then(|()| sockopt::set_socket_keepalive(&tcp, true));
        Socket { tcp, tls: None }
    }

    /// Limits how long the next request may stay unacknowledged, since keepalive probes begin only
    /// after that. A large request has no limit: the kernel would also count the time for which a
    /// quota makes it wait.
    pub fn begin_request(&self, bytes: usize) {
        let limit = if bytes <= BUFFERED_BYTES_MAX { SILENCE_MAX } else { Duration::ZERO };
        let _ = sockopt::set_tcp_user_timeout(&self.tcp, limit.as_millis() as u32);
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn the_kernel_watches_the_host_but_lets_a_large_request_wait() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = Socket::plain(TcpStream::connect(listener.local_addr().unwrap()).unwrap());
        let tcp = &socket.tcp;
        let probing = sockopt::tcp_keepintvl(tcp).unwrap() * sockopt::tcp_keepcnt(tcp).unwrap();
        assert!(sockopt::socket_keepalive(tcp).unwrap());
        assert_eq!(sockopt::tcp_keepidle(tcp).unwrap() + probing, SILENCE_MAX);
        for (bytes, limit_ms) in [(100, 10_000), (1 << 20, 0)] {
            socket.begin_request(bytes);
            assert_eq!(sockopt::tcp_user_timeout(tcp).unwrap(), limit_ms);
        }
    }
}
