//! TLS: its settings, and a stream with rustls.

use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::sync::Arc;

use tls::rustls::pki_types::ServerName;
use tls::rustls::{ClientConfig, ClientConnection};
use tls::{Setting, Settings};

use super::stream::Socket;
use crate::Error;

/// The certificates that a client trusts, and its own key if it has one.
#[derive(Clone)]
pub struct Tls(Arc<ClientConfig>);

impl Tls {
    /// Loads the stores that Kafka's `ssl.*` properties name: PEM, PKCS12 or JKS. librdkafka's
    /// `ssl.ca.location`, `ssl.certificate.location` and `ssl.key.location` work too. Without a
    /// trust store, the host's certificates are trusted.
    ///
    /// ```no_run
    /// let tls = millrace_client::Tls::from_properties([("ssl.ca.location", "ca.pem")])?;
    /// # Ok::<(), millrace_client::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::Invalid`] for an unknown key, or a store that cannot be read.
    pub fn from_properties<'a>(
        properties: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Tls, Error> {
        let properties: Vec<(&str, &str)> = properties.into_iter().collect();
        let collect = |properties: &[(&str, &str)]| {
            Settings::collect(|name| {
                let (key, value) = properties.iter().rfind(|(key, _)| *key == name)?;
                Some(Setting { key: (*key).to_owned(), value: (*value).to_owned() })
            })
        };
        // A store's type is recognized by its content.
        let is_type = |key: &str| matches!(key, "ssl.keystore.type" | "ssl.truststore.type");
        let is_unknown = |it: &&(&str, &str)| !is_type(it.0) && collect(&[**it]) == collect(&[]);
        if let Some((key, _)) = properties.iter().find(is_unknown) {
            return Err(Error::invalid("tls", format_args!("{key} is not supported")));
        }
        let config = collect(&properties).load().and_then(|context| context.client());
        config.map(Tls).map_err(|error| Error::invalid("tls", error))
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

pub(super) struct Encrypted {
    tls: ClientConnection,
    socket: Socket,
}

impl Encrypted {
    pub fn new(tls: &Tls, host: &str, socket: Socket) -> io::Result<Encrypted> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let tls = ClientConnection::new(tls.0.clone(), name).map_err(io::Error::other)?;
        Ok(Encrypted { tls, socket })
    }

    /// A failure of TLS itself has the kind `InvalidData`.
    pub fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.tls.reader().read(space) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
            if self.tls.read_tls(&mut self.socket)? == 0 {
                return Ok(0);
            }
            let processed = self.tls.process_new_packets();
            processed.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
        }
    }

    pub fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        let taken = self.tls.writer().write(bytes)?;
        match self.flush() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(taken),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            if self.tls.write_tls(&mut self.socket)? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }
}
