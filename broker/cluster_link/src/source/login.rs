//! Logs in to the source with SASL.

use std::time::Duration;

use context::excerpt;
use protocol::StrBytes;
use protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use runtime::task::compute;
use runtime::time::Instant;
use sasl::client::Credentials;

use super::Connection;
use crate::error::SourceError;

/// A longer session is renewed this early, which keeps the arithmetic in range.
const SESSION_MS_MAX: i64 = 30 * 86_400_000;

pub(super) async fn log_in(
    connection: &mut Connection,
    credentials: &Credentials,
) -> Result<(), SourceError> {
    let (began, address) = (Instant::now(), connection.address.clone());
    let rejected = |cause: String| SourceError::Login { address: address.clone(), cause };
    let mechanism = credentials.mechanism().name();
    let handshake =
        SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism));
    if connection.call(&handshake).await?.error_code != 0 {
        return Err(rejected(format!("the listener does not offer {mechanism}")));
    }
    let (mut client, first) = credentials.start();
    let mut next = Some(first);
    while let Some(message) = next {
        let step = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let response = connection.call(&step).await?;
        if response.error_code != 0 {
            let reason = response.error_message.as_deref().unwrap_or("authentication failed");
            return Err(rejected(excerpt(reason).to_owned()));
        }
        if response.session_lifetime_ms > 0 {
            let lifetime_ms = response.session_lifetime_ms.min(SESSION_MS_MAX) as u64;
            connection.renew_at = Some(began + Duration::from_millis(lifetime_ms / 5 * 4));
        }
        // SCRAM derives a key, which takes milliseconds.
        let outcome;
        (outcome, client) = compute(move || (client.respond(&response.auth_bytes), client)).await;
        next = outcome.map_err(|error| rejected(error.to_string()))?;
    }
    Ok(())
}
