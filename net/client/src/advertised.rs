//! Diagnoses a wrong `advertised.listeners`: the bootstrap node responds, but the address that it
//! gives for a node leads nowhere or into another cluster.

use crate::connection::Connection;
use crate::error::ClientError;
use protocol::StrBytes;
use protocol::messages::MetadataRequest;
use std::io;

type ClusterId = Option<StrBytes>;

/// A node at its limit closes a new connection before it sends anything, so a client cannot tell
/// that from a listener with another protocol.
const CONNECTION_LIMIT: &str = "the node may have reached a connection limit such as \
    max.connections or max.connections.per.ip, which its log then names";

/// The cause of a [`ClientError::Connect`] to an advertised address.
#[derive(Debug, thiserror::Error)]
#[error("{problem}")]
struct Unreachable {
    problem: String,
    /// The node that gave the address.
    source_address: String,
    /// Whether the address accepted the connection and then closed it.
    is_closed: bool,
}

/// The cause of a [`ClientError::Connect`] whose handshake failed.
#[derive(Debug, thiserror::Error)]
#[error("TLS failed: {0}")]
struct TlsFailure(io::Error);

pub(crate) fn tls_failure(address: String, cause: io::Error) -> ClientError {
    ClientError::Connect { address, cause: io::Error::new(cause.kind(), TlsFailure(cause)) }
}

pub(crate) fn is_tls_failure(cause: &io::Error) -> bool {
    cause.get_ref().is_some_and(|cause| cause.is::<TlsFailure>())
}

/// Whether the peer closed the connection during the handshake, without a TLS alert.
pub(crate) fn is_closed_in_handshake(cause: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    is_tls_failure(cause) && matches!(cause.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

pub(crate) fn cluster_id(connection: &mut Connection) -> Result<ClusterId, ClientError> {
    Ok(connection.call(&MetadataRequest::default().with_topics(Some(Vec::new())))?.cluster_id)
}

/// Compares what `address` responded with the cluster id of `home`. `expected` is `None` if `home`
/// does not respond either, which suggests an outage instead.
pub(crate) fn diagnose(
    address: &str,
    reached: Result<ClusterId, ClientError>,
    home: &str,
    expected: Option<ClusterId>,
) -> Result<(), ClientError> {
    let Some(expected) = expected else { return reached.map(|_| ()) };
    let is_closed = match &reached {
        Err(ClientError::Connect { cause, .. }) => is_closed_in_handshake(cause),
        other => matches!(other, Err(ClientError::Closed { .. })),
    };
    let problem = match reached {
        Ok(Some(found)) if expected.is_some_and(|expected| expected != found) => {
            format!("it belongs to another cluster, {found}")
        }
        Ok(_) => return Ok(()),
        Err(ClientError::Connect { cause, .. }) => cause.to_string(),
        Err(ClientError::Address { .. }) => "it is not a valid address".to_owned(),
        Err(ClientError::Closed { .. }) => "it closed the connection".to_owned(),
        Err(ClientError::AnswerSize { .. }) => "it does not speak the Kafka protocol".to_owned(),
        Err(other) => return Err(other),
    };
    let cause =
        io::Error::other(Unreachable { problem, source_address: home.to_owned(), is_closed });
    Err(ClientError::Connect { address: address.to_owned(), cause })
}

/// What to do about a failure to connect.
pub(crate) fn remedy(cause: &io::Error) -> String {
    match cause.get_ref().and_then(|cause| cause.downcast_ref::<Unreachable>()) {
        Some(Unreachable { source_address, is_closed: true, .. }) => format!(
            "{CONNECTION_LIMIT}; otherwise check its advertised.listeners, from which \
             {source_address} has this address"
        ),
        Some(Unreachable { source_address, .. }) => format!(
            "{source_address} responds and advertises this address for a node: if that node is \
             running, set its advertised.listeners to an address that this host can reach"
        ),
        None if is_closed_in_handshake(cause) => {
            format!("{CONNECTION_LIMIT}; otherwise check that the listener uses TLS")
        }
        None if is_tls_failure(cause) => {
            "check the certificates, and that the listener uses TLS".to_owned()
        }
        None if cause.kind() == io::ErrorKind::PermissionDenied => {
            "for a Unix socket, check millrace.socket.access and the directory's mode".to_owned()
        }
        None => "is the broker running? name it with --bootstrap host:port".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(text: &'static str) -> ClusterId {
        Some(StrBytes::from_static_str(text))
    }

    fn message(reached: Result<ClusterId, ClientError>, expected: Option<ClusterId>) -> String {
        diagnose("inner:9092", reached, "outer:9092", expected).unwrap_err().to_string()
    }

    #[test]
    fn the_setting_is_named_only_while_the_bootstrap_node_responds() {
        let refused = || {
            let cause = io::ErrorKind::ConnectionRefused.into();
            Err(ClientError::Connect { address: "inner:9092".to_owned(), cause })
        };
        let diagnosis = message(refused(), Some(id("a")));
        for part in ["inner:9092", "refused", "outer:9092", "advertised.listeners"] {
            assert!(diagnosis.contains(part), "{diagnosis}");
        }
        assert!(!message(refused(), None).contains("advertised.listeners"));
    }

    #[test]
    fn every_error_for_a_connection_that_is_closed_at_once_names_the_limit() {
        let address = || "inner:9092".to_owned();
        let in_handshake = |kind: io::ErrorKind| tls_failure(address(), kind.into());
        for text in [
            in_handshake(io::ErrorKind::UnexpectedEof).to_string(),
            in_handshake(io::ErrorKind::ConnectionReset).to_string(),
            ClientError::NoBroker { address: address() }.to_string(),
            ClientError::Closed { address: address() }.to_string(),
            message(Err(in_handshake(io::ErrorKind::UnexpectedEof)), Some(id("a"))),
            message(Err(ClientError::Closed { address: address() }), Some(id("a"))),
        ] {
            assert!(text.contains("max.connections") && !text.contains("certificates"), "{text}");
        }
        let rejected = in_handshake(io::ErrorKind::InvalidData).to_string();
        assert!(rejected.contains("certificates") && !rejected.contains("limit"), "{rejected}");
    }

    #[test]
    fn a_node_of_another_cluster_is_not_used() {
        assert!(message(Ok(id("b")), Some(id("a"))).contains("another cluster, b"));
        assert!(diagnose("inner:9092", Ok(id("a")), "outer:9092", Some(id("a"))).is_ok());
    }
}
