//! Where a broker listens.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use crate::Error;

/// Longer than any host name or socket path.
const HOST_BYTES_MAX: usize = 255;

/// The address of a broker. It parses from `host:port`, `[::1]:port`, `unix:/path` or `/path`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Address {
    /// A TCP port.
    Tcp {
        /// A name or an IP address.
        host: String,
        /// The port.
        port: u16,
    },
    /// A Unix socket on this host.
    Unix(PathBuf),
}

impl Address {
    /// An address in a response. A socket is advertised as its absolute path, with port 0.
    pub(crate) fn advertised(host: &[u8], port: i32) -> Option<Address> {
        let host =
            str::from_utf8(host).ok().filter(|it| (1..=HOST_BYTES_MAX).contains(&it.len()))?;
        match (host.starts_with('/'), u16::try_from(port).ok()?) {
            (true, 0) => Some(Address::Unix(host.into())),
            (true, _) | (false, 0) => None,
            (false, port) => {
                Some(Address::Tcp { host: host.trim_matches(['[', ']']).to_owned(), port })
            }
        }
    }
}

impl FromStr for Address {
    type Err = Error;

    fn from_str(text: &str) -> Result<Address, Error> {
        let path = text.strip_prefix("unix:").unwrap_or(text);
        let address = match path.starts_with('/') {
            true => Address::advertised(path.as_bytes(), 0),
            false => text
                .rsplit_once(':')
                .filter(|(host, _)| !host.contains('/'))
                .and_then(|(host, port)| Address::advertised(host.as_bytes(), port.parse().ok()?)),
        };
        let problem = || format!("`{text}` is neither host:port nor a socket's absolute path");
        address.ok_or_else(|| Error::invalid("address", problem()))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Tcp { host, port } if host.contains(':') => write!(f, "[{host}]:{port}"),
            Address::Tcp { host, port } => write!(f, "{host}:{port}"),
            Address::Unix(path) => write!(f, "unix:{}", path.display()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_with_a_port_or_an_absolute_path() {
        for text in ["broker:9092", "[::1]:9092", "unix:/run/a:1.sock", "unix:9092"] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), text);
        }
        assert_eq!("/run/m.sock".parse(), Ok(Address::Unix("/run/m.sock".into())));
        for text in ["", "broker", ":1", "a:0", "a:65536", "unix:m.sock", "PLAINTEXT://a:1"] {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }
}
