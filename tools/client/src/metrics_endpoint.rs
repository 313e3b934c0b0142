//! Reads `/metrics` from the HTTP port of a node.
//!
//! The request is HTTP/1.0, so the response is never chunked and ends with the connection.

use crate::security::Security;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;
use tls::rustls::{ClientConnection, StreamOwned};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: u64 = 256 * 1024 * 1024;

#[derive(Clone)]
pub struct MetricsEndpoint {
    address: String,
    security: Security,
    /// The Authorization header with its line end, or nothing.
    authorization: String,
}

impl MetricsEndpoint {
    /// Uses TLS if `security` does. `login` is `name:password` for Basic authentication.
    pub fn new(address: &str, security: &Security, login: Option<&str>) -> Self {
        let header = |login| format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(login));
        let authorization = login.map(header).unwrap_or_default();
        Self { address: address.to_owned(), security: security.clone(), authorization }
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// The metrics in the OpenMetrics text format. A rejected login is `PermissionDenied`.
    pub fn scrape(&self) -> io::Result<String> {
        let stream = self.connect()?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        let response = match self.security.tls.clone() {
            None => self.exchange(stream),
            Some(config) => {
                let host = self.address.rsplit_once(':').map_or("", |(host, _)| host);
                let host = host.trim_matches(['[', ']']).to_owned();
                let name = host.try_into().map_err(io::Error::other)?;
                let tls = ClientConnection::new(config, name).map_err(io::Error::other)?;
                self.exchange(StreamOwned::new(tls, stream))
            }
        };
        body(&String::from_utf8_lossy(&response?)).map(str::to_owned)
    }

    fn connect(&self) -> io::Result<TcpStream> {
        let mut connected = Err(ErrorKind::NotFound.into());
        for candidate in self.address.to_socket_addrs()? {
            connected =
                connected.or_else(|_| TcpStream::connect_timeout(&candidate, CONNECT_TIMEOUT));
        }
        connected
    }

    fn exchange(&self, mut stream: impl Read + Write) -> io::Result<Vec<u8>> {
        let Self { address, authorization, .. } = self;
        let request = format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n{authorization}\r\n");
        stream.write_all(request.as_bytes())?;
        let mut response = Vec::new();
        match stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response) {
            // A server may close the connection without ending the TLS session.
            Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error),
            _ => Ok(response),
        }
    }
}

fn body(response: &str) -> io::Result<&str> {
    let parts = response.strip_prefix("HTTP/1.").and_then(|rest| rest.split_once("\r\n\r\n"));
    let (head, body) = parts.ok_or_else(|| io::Error::other("the response is not plain HTTP"))?;
    match head.split(' ').nth(1).unwrap_or_default() {
        "200" => Ok(body),
        "401" => Err(io::Error::new(ErrorKind::PermissionDenied, "the login is missing or wrong")),
        status => Err(io::Error::other(format!("HTTP status {status}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_successful_response_has_a_body() {
        assert_eq!(body("HTTP/1.0 200 OK\r\na: b\r\n\r\nx 1\n").unwrap(), "x 1\n");
        let kind = |response| body(response).unwrap_err().kind();
        assert_eq!(kind("HTTP/1.1 401 Unauthorized\r\n\r\n"), ErrorKind::PermissionDenied);
        assert_eq!(kind("\x15\x03\x03"), ErrorKind::Other);
    }
}
