//! Addresses of Unix sockets: `unix:/path`.

use std::io;
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

/// The path, if `address` names a Unix socket.
pub(crate) fn path_of(address: &str) -> Option<&str> {
    address.strip_prefix("unix:").filter(|path| path.starts_with('/'))
}

/// Reads, writes and timeouts are the same calls on both kinds of socket.
pub(crate) fn connect(path: &str) -> io::Result<TcpStream> {
    Ok(OwnedFd::from(UnixStream::connect(path)?).into())
}

/// The address of a node that is advertised to a client with these `bootstrap` addresses.
///
/// A path counts only if the caller has named a socket. Otherwise a remote node could direct the
/// client to a socket of this host, where it has the rights of its user without a login.
pub(crate) fn node_address(bootstrap: &[String], host: &str, port: i32) -> String {
    let is_local = || bootstrap.iter().any(|given| path_of(given).is_some());
    if host.starts_with('/') && port == 0 && is_local() {
        format!("unix:{host}")
    } else if path_of(host).is_some() {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_advertised_path_is_used_only_by_a_client_that_was_given_a_socket() {
        let address = |given: &str, host, port| node_address(&[given.to_owned()], host, port);
        assert_eq!(address("unix:/a", "/b", 0), "unix:/b");
        assert_eq!(address("unix:/a", "h", 9092), "h:9092");
        for given in ["h:9092", "unix:9092"] {
            assert_eq!(path_of(&address(given, "/b", 0)), None);
            assert_eq!(path_of(&address(given, "unix:/b", 0)), None);
        }
    }
}
