//! Requests to an HTTP port of a node.
//!
//! They are HTTP/1.0, so a response is never chunked and ends with the connection.

use crate::security::Security;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use sasl::client::Credentials;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;
use tls::rustls::{ClientConnection, StreamOwned};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Longer than the schema registry waits for a leader.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(45);
const RESPONSE_BYTES_MAX: u64 = 256 * 1024 * 1024;

#[derive(Clone)]
pub struct HttpEndpoint {
    address: String,
    security: Security,
    /// The Authorization header with its line end, or nothing.
    authorization: String,
    response_timeout: Duration,
}

impl HttpEndpoint {
    /// Uses TLS if `security` does.
    pub fn new(address: &str, security: &Security) -> Self {
        let (address, security) = (address.to_owned(), security.clone());
        Self { address, security, authorization: String::new(), response_timeout: RESPONSE_TIMEOUT }
    }

    /// Logs in with Basic authentication; `login` is `name:password`.
    pub fn with_login(self, login: &str) -> Self {
        let authorization = format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(login));
        Self { authorization, ..self }
    }

    /// Logs in with the SASL password or token of its security settings, if they have one.
    pub fn with_sasl_login(self) -> Self {
        match self.security.credentials.clone() {
            Some(
                Credentials::Plain { user, password } | Credentials::Scram { user, password, .. },
            ) => self.with_login(&format!("{user}:{password}")),
            Some(Credentials::Bearer { token }) => Self {
                authorization: format!("Authorization: Bearer {}\r\n", token.trim()),
                ..self
            },
            None => self,
        }
    }

    pub(crate) fn with_timeout(self, response_timeout: Duration) -> Self {
        Self { response_timeout, ..self }
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// The status and the body of the response. `path` is percent-encoded.
    pub fn request(
        &self,
        method: &str,
        path: &str,
        json: Option<&str>,
    ) -> io::Result<(u16, String)> {
        let Self { address, authorization, .. } = self;
        let body = json.map_or("\r\n".to_owned(), |json| {
            format!(
                "Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{json}",
                json.len()
            )
        });
        let request =
            format!("{method} {path} HTTP/1.0\r\nHost: {address}\r\n{authorization}{body}");
        let stream = self.connect()?;
        stream.set_read_timeout(Some(self.response_timeout))?;
        let response = match self.security.tls.clone() {
            None => exchange(stream, &request),
            Some(config) => {
                let host = address.rsplit_once(':').map_or("", |(host, _)| host);
                let host = host.trim_matches(['[', ']']).to_owned();
                let name = host.try_into().map_err(io::Error::other)?;
                let tls = ClientConnection::new(config, name).map_err(io::Error::other)?;
                exchange(StreamOwned::new(tls, stream), &request)
            }
        };
        parse(&String::from_utf8_lossy(&response?))
            .ok_or_else(|| io::Error::other("the response is not plain HTTP"))
    }

    fn connect(&self) -> io::Result<TcpStream> {
        let mut connected = Err(ErrorKind::NotFound.into());
        for candidate in self.address.to_socket_addrs()? {
            connected =
                connected.or_else(|_| TcpStream::connect_timeout(&candidate, CONNECT_TIMEOUT));
        }
        connected
    }
}

fn exchange(mut stream: impl Read + Write, request: &str) -> io::Result<Vec<u8>> {
    // A server may respond and close the connection before it has read a large body.
    let sent = stream.write_all(request.as_bytes());
    let mut response = Vec::new();
    // It may also close the connection without ending the TLS session.
    let read = stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response);
    match read {
        Err(error) if error.kind() != ErrorKind::UnexpectedEof && sent.is_ok() => Err(error),
        _ if response.is_empty() => sent.map(|()| response),
        _ => Ok(response),
    }
}

fn parse(response: &str) -> Option<(u16, String)> {
    let (head, body) = response.strip_prefix("HTTP/1.")?.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_has_a_status_and_a_body() {
        assert_eq!(parse("HTTP/1.0 200 OK\r\na: b\r\n\r\nx 1\n"), Some((200, "x 1\n".into())));
        assert_eq!(parse("HTTP/1.1 401 Unauthorized\r\n\r\n"), Some((401, String::new())));
        assert_eq!(parse("\x15\x03\x03"), None);
    }
}
