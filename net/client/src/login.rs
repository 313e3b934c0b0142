//! The client's side of SaslHandshake and SaslAuthenticate.

use std::time::Duration;

use protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use protocol::{ErrorCode, StrBytes};
use sasl::client::Credentials;

use crate::connection::Connection;
use crate::error::ClientError;

/// Logs in, and returns the session's lifetime if it has one.
pub(crate) fn log_in(
    connection: &mut Connection,
    address: &str,
    credentials: &Credentials,
) -> Result<Option<Duration>, ClientError> {
    let what = || format!("log in to {address}");
    let name = credentials.mechanism().name();
    let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(name));
    let response = connection.call(&request)?;
    let enabled: Vec<&str> = response.mechanisms.iter().map(|name| name.as_str()).collect();
    let reason = match response.error_code == ErrorCode::IllegalSaslState.code() {
        true if crate::unix::path_of(address).is_some() => return Ok(None),
        true => "the listener does not use SASL".to_owned(),
        false => format!("{name} is not enabled; the listener has {}", enabled.join(", ")),
    };
    ClientError::check(what, response.error_code, Some(&reason))?;
    let (mut client, mut message) = credentials.start();
    loop {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let response = connection.call(&request)?;
        ClientError::check(what, response.error_code, response.error_message.as_deref())?;
        let next = client.respond(&response.auth_bytes);
        let code = ErrorCode::SaslAuthenticationFailed;
        match next.map_err(|it| ClientError::Refused {
            what: what(),
            code,
            reason: it.to_string(),
        })? {
            Some(next) => message = next,
            None => {
                let lifetime_ms = u64::try_from(response.session_lifetime_ms).ok();
                return Ok(lifetime_ms.filter(|ms| *ms > 0).map(Duration::from_millis));
            }
        }
    }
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
