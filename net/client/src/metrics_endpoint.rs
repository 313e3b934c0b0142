//! Reads `/metrics` from the HTTP port of a node.

use crate::http_endpoint::HttpEndpoint;
use crate::security::Security;
use std::io::{self, ErrorKind};
use std::time::Duration;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct MetricsEndpoint(HttpEndpoint);

impl MetricsEndpoint {
    /// Uses TLS if `security` does. `login` is `name:password` for Basic authentication.
    pub fn new(address: &str, security: &Security, login: Option<&str>) -> Self {
        let endpoint = HttpEndpoint::new(address, security).with_timeout(RESPONSE_TIMEOUT);
        Self(login.into_iter().fold(endpoint, HttpEndpoint::with_login))
    }

    pub fn address(&self) -> &str {
        self.0.address()
    }

    /// The metrics in the OpenMetrics text format. A rejected login is `PermissionDenied`.
    pub fn scrape(&self) -> io::Result<String> {
        match self.0.request("GET", "/metrics", None)? {
            (200, body) => Ok(body),
            (401, _) => {
                Err(io::Error::new(ErrorKind::PermissionDenied, "the login is missing or wrong"))
            }
            (status, _) => Err(io::Error::other(format!("HTTP status {status}"))),
        }
    }
}
