//! Explains why a connection could not be set up, or lacks a login.

use millrace_client::setup::SetupError;
use protocol::messages::SaslHandshakeRequest;
use protocol::{ErrorCode, StrBytes};

use crate::connection::Connection;
use crate::error::ClientError;

pub(crate) fn setup_failure(address: &str, error: SetupError) -> ClientError {
    let (code, reason) = match error {
        SetupError::Malformed(cause) => return ClientError::Decode(cause.into()),
        SetupError::Unsupported(api) => return ClientError::not_served(address, api),
        SetupError::Versions(code) => {
            let what = format!("ask {address} for its versions");
            return ClientError::rejected(what, code.number(), None);
        }
        SetupError::NoSasl { .. } => (ErrorCode::IllegalSaslState.code(), Some(error.to_string())),
        SetupError::Mechanism { mechanism, code, offered } => {
            let reason =
                format!("{mechanism} is not enabled; the listener has {}", offered.join(", "));
            (code.number(), Some(reason))
        }
        SetupError::Rejected { code, message } => (code.number(), message),
        SetupError::Server(cause) => {
            (ErrorCode::SaslAuthenticationFailed.code(), Some(cause.to_string()))
        }
    };
    ClientError::rejected(format!("log in to {address}"), code, reason.as_deref())
}

/// Fails if the listener uses SASL. Such a listener closes the connection on a request without a
/// login, which looks like a restart; only its response to a handshake tells the two apart.
pub(crate) fn check_not_required(
    mut connection: Connection,
    address: &str,
) -> Result<(), ClientError> {
    let request =
        SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str("PLAIN"));
    match connection.call(&request) {
        Ok(response) if !response.mechanisms.is_empty() => Err(ClientError::Refused {
            what: format!("connect to {address}"),
            code: ErrorCode::SaslAuthenticationFailed,
            reason: "the listener requires a SASL login; give --sasl-user or --command-config"
                .to_owned(),
        }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use crate::client::Client;
    use crate::mock_cluster;

    #[test]
    fn a_missing_login_is_reported_after_one_rejected_request() {
        let (address, cluster) = mock_cluster::start(1, &[1]);
        cluster.lock().unwrap().requests_without_login = Some(0);
        let error = Client::connect(&address).unwrap().metadata().unwrap_err().to_string();
        assert!(error.contains("--sasl-user"), "{error}");
        assert_eq!(cluster.lock().unwrap().requests_without_login, Some(1));
    }

    #[test]
    fn a_lost_first_response_is_retried_on_a_listener_without_sasl() {
        let (address, cluster) = mock_cluster::start(1, &[1]);
        cluster.lock().unwrap().drops_response = Some(protocol::ApiKey::Metadata);
        assert_eq!(Client::connect(&address).unwrap().metadata().unwrap().brokers.len(), 1);
    }
}
