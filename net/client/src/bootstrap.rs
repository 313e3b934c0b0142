//! Opens a client's first connection, to whichever of its addresses responds.
//!
//! Each address has a short head start on the next, as in RFC 8305. A silent host therefore costs
//! no timeout, and a healthy cluster still sees one connection and one login.

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use crate::advertised::is_closed_in_handshake;
use crate::connection::Connection;
use crate::error::ClientError;
use crate::security::Security;

const HEAD_START: Duration = Duration::from_millis(500);

/// The address that responded first, and its connection. `addresses` is not empty.
pub(crate) fn open_any(
    addresses: &[String],
    security: &Security,
) -> Result<(String, Connection), ClientError> {
    if let [only] = addresses {
        return Ok((only.clone(), open(only, security)?));
    }
    let ((sender, outcomes), mut failures) = (mpsc::channel(), BTreeMap::new());
    let mut waiting = addresses.iter().cloned().enumerate();
    while failures.len() < addresses.len() {
        if let Some((index, address)) = waiting.next() {
            let (sender, security) = (sender.clone(), security.clone());
            // An attempt that loses the race ends by its own timeout, and closes its connection.
            std::thread::spawn(move || sender.send((index, open(&address, &security))).is_ok());
        }
        match outcomes.recv_timeout(HEAD_START) {
            Ok((index, Ok(connection))) => return Ok((addresses[index].clone(), connection)),
            Ok((index, Err(error))) => failures.extend([(index, error)]),
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {}
        }
    }
    Err(explain(addresses, failures.into_values().collect()))
}

fn open(address: &str, security: &Security) -> Result<Connection, ClientError> {
    Connection::open_with(address, security).map_err(|error| match error {
        // This address has never responded, so it may expect TLS.
        ClientError::Closed { address } if security.tls.is_none() => {
            ClientError::NoBroker { address }
        }
        other => other,
    })
}

/// One error for the failures of all `addresses`. A rejected login says most, because that node runs.
fn explain(addresses: &[String], mut failures: Vec<ClientError>) -> ClientError {
    if let Some(rejected) = failures.iter().position(|it| it.code().is_some()) {
        return failures.swap_remove(rejected);
    }
    if !failures.iter().any(ClientError::is_transient) {
        return failures.swap_remove(0);
    }
    let cause = |error: &ClientError| match error {
        ClientError::Connect { address, cause } if !is_closed_in_handshake(cause) => {
            format!("{address}: {cause}")
        }
        other => other.to_string(),
    };
    let causes = Vec::from_iter(failures.iter().map(cause)).join("; ");
    ClientError::Connect { address: addresses.join(","), cause: io::Error::other(causes) }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use protocol::ErrorCode;

    use super::*;
    use crate::mock_cluster;

    #[test]
    fn a_silent_address_is_still_being_tried_when_the_next_one_responds() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let addresses = [silent.local_addr().unwrap().to_string(), mock_cluster::start(1, &[1]).0];
        assert_eq!(open_any(&addresses, &Security::default()).unwrap().0, addresses[1]);
        let (mut first, _) = silent.accept().unwrap();
        first.set_nonblocking(true).unwrap();
        let end = io::copy(&mut first, &mut io::sink()).map_err(|error| error.kind());
        assert_eq!(end, Err(io::ErrorKind::WouldBlock), "the first attempt has not given up");
    }

    #[test]
    fn the_error_names_every_address_unless_a_login_was_rejected() {
        let addresses = ["a:1".to_owned(), "b:1".to_owned()];
        let down = |address: &str| ClientError::Connect {
            address: address.to_owned(),
            cause: io::ErrorKind::TimedOut.into(),
        };
        let error = explain(&addresses, vec![down("a:1"), down("b:1")]);
        assert!(error.is_transient());
        assert!(error.to_string().contains("(a:1: timed out; b:1: timed out)"), "{error}");

        let code = ErrorCode::SaslAuthenticationFailed;
        let rejected = ClientError::rejected("log in".to_owned(), code.code(), None);
        assert_eq!(explain(&addresses, vec![rejected, down("b:1")]).code(), Some(code));
    }
}
