//! The SASL state of one connection: SaslHandshake, SaslAuthenticate and re-authentication.
//! Sans-I/O: the gate runs the mechanism's steps and applies the failure delay.
//!
//! After a version 0 handshake, the mechanism's messages travel as bare frames without a header.
//!
//! Source: Kafka's `SaslServerAuthenticator`, KIP-43, KIP-152 and KIP-368.

use std::time::Duration;

use bytes::Bytes;
use protocol::{
    ApiKey, ApiResponse, ErrorCode, RequestHeader, StrBytes, decode_request, encode_response,
    messages::{
        SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
        SaslHandshakeResponse,
    },
};
use sasl::{Exchange, Failure, Mechanism, Step};

use crate::{authenticator::Authenticator, identity::Identity};

pub const HANDSHAKE: i16 = ApiKey::SaslHandshake as i16;
pub const AUTHENTICATE: i16 = ApiKey::SaslAuthenticate as i16;

/// A login in progress.
pub struct Attempt {
    pub mechanism: Mechanism,
    pub exchange: Box<dyn Exchange>,
    /// Messages have no request header.
    is_bare: bool,
}

/// What the gate does next.
pub enum Action {
    /// Send the response. The attempt continues with the next frame.
    Respond(Bytes, Attempt),
    /// Pass the message to the mechanism, and its result to [`conclude`].
    Evaluate(Attempt, Option<RequestHeader>, Bytes),
    /// The client is authenticated, for `lifetime` if it has one.
    Admit { response: Option<Bytes>, identity: Identity, lifetime: Option<Duration> },
    /// Send the response after the failure delay, and close the connection.
    Fail { response: Option<Bytes>, method: &'static str, reason: String },
}

/// Handles a frame of a client that must log in, or that re-authenticates as `previous`.
pub fn receive(
    authenticator: &dyn Authenticator,
    attempt: Option<Attempt>,
    previous: Option<&Identity>,
    mut frame: Bytes,
) -> Action {
    let method = attempt.as_ref().map_or("SASL", |attempt| attempt.mechanism.name());
    let fail = |response, reason: String| Action::Fail { response, method, reason };
    let attempt = match attempt {
        Some(attempt) if attempt.is_bare => return Action::Evaluate(attempt, None, frame),
        other => other,
    };
    let Ok(header) = RequestHeader::parse(&mut frame) else {
        return fail(None, "invalid request header before the SASL login".to_owned());
    };
    let is_served = protocol::is_served(header.api_key, header.api_version);
    match (header.api_key, attempt) {
        (HANDSHAKE, None) if is_served => match decode_request(frame, header.api_version) {
            Ok(request) => handshake(authenticator, previous, &header, &request),
            Err(error) => fail(None, error.to_string()),
        },
        (AUTHENTICATE, Some(attempt)) if is_served => {
            match decode_request::<SaslAuthenticateRequest>(frame, header.api_version) {
                Ok(request) => Action::Evaluate(attempt, Some(header), request.auth_bytes),
                Err(error) => fail(None, error.to_string()),
            }
        }
        (HANDSHAKE | AUTHENTICATE, _) => {
            let reason = "SASL request out of order, or in an unsupported version";
            fail(illegal_state(&header, reason), reason.to_owned())
        }
        (api_key, _) => {
            let api =
                ApiKey::try_from(api_key).map_or(api_key.to_string(), |api| format!("{api:?}"));
            let reason = format!(
                "{api} request before the SASL login; the client's security.protocol must be \
                 SASL_PLAINTEXT or SASL_SSL"
            );
            fail(None, reason)
        }
    }
}

fn handshake(
    authenticator: &dyn Authenticator,
    previous: Option<&Identity>,
    header: &RequestHeader,
    request: &SaslHandshakeRequest,
) -> Action {
    let mut enabled: Vec<&str> = authenticator.mechanisms().iter().map(|it| it.name()).collect();
    enabled.retain(|name| previous.is_none_or(|previous| previous.method == *name));
    let respond = |error: ErrorCode| {
        let names = enabled.iter().map(|name| StrBytes::from_static_str(name)).collect();
        let response = SaslHandshakeResponse::default().with_mechanisms(names);
        encode(header, &response.with_error_code(error.code()))
    };
    let mechanism =
        Mechanism::from_name(&request.mechanism).filter(|it| enabled.contains(&it.name()));
    match mechanism.and_then(|mechanism| Some((mechanism, authenticator.start(mechanism)?))) {
        Some((mechanism, exchange)) => {
            let attempt = Attempt { mechanism, exchange, is_bare: header.api_version == 0 };
            Action::Respond(respond(ErrorCode::None), attempt)
        }
        None => {
            let requested: String = request.mechanism.chars().take(32).collect();
            let reason = format!("mechanism {requested:?} is not one of {}", enabled.join(", "));
            let response = Some(respond(ErrorCode::UnsupportedSaslMechanism));
            Action::Fail { response, method: "SASL", reason }
        }
    }
}

/// Turns the result of a mechanism's step into a response.
pub fn conclude(
    attempt: Attempt,
    header: Option<&RequestHeader>,
    step: Result<Step, Failure>,
    previous: Option<&Identity>,
    session_max: Option<Duration>,
    now_ms: i64,
) -> Action {
    let method = attempt.mechanism.name();
    let respond = |message: Vec<u8>, lifetime: Option<Duration>| match header {
        None => [&(message.len() as u32).to_be_bytes()[..], &message].concat().into(),
        Some(header) => {
            let lifetime = lifetime.filter(|_| header.api_version > 0).unwrap_or_default();
            let response = SaslAuthenticateResponse::default()
                .with_error_message(None)
                .with_auth_bytes(message.into())
                .with_session_lifetime_ms(lifetime.as_millis() as i64);
            encode(header, &response)
        }
    };
    let fail = |reason: String| {
        let text =
            format!("Authentication failed: invalid credentials with SASL mechanism {method}");
        let response = header.map(|it| error(it, ErrorCode::SaslAuthenticationFailed, &text));
        Action::Fail { response, method, reason }
    };
    let (message, login) = match step {
        Ok(Step::Challenge(message)) => return Action::Respond(respond(message, None), attempt),
        Ok(Step::Done { message, login }) => (message, login),
        Err(failure) => return fail(failure.to_string()),
    };
    // A token must not turn into its owner's full login, nor the reverse.
    if let Some(previous) = previous
        && (previous.name != login.name || previous.token_id.is_some() != login.token_id.is_some())
    {
        return fail(format!("re-authentication of {:?} as {:?}", previous.name, login.name));
    }
    let left =
        |expiry_ms: i64| Duration::from_millis(expiry_ms.saturating_sub(now_ms).max(1) as u64);
    let lifetime = login.expiry_ms.map(left).into_iter().chain(session_max).min();
    let message = message.or_else(|| header.map(|_| Vec::new()));
    Action::Admit {
        response: message.map(|message| respond(message, lifetime)),
        identity: Identity {
            name: login.name,
            is_local: false,
            groups: login.groups,
            token_id: login.token_id,
            method,
        },
        lifetime,
    }
}

/// The response to a SASL request that is not expected now; `None` for an unsupported version.
pub fn illegal_state(header: &RequestHeader, message: &str) -> Option<Bytes> {
    let code = ErrorCode::IllegalSaslState;
    protocol::is_served(header.api_key, header.api_version).then(|| match header.api_key {
        HANDSHAKE => encode(header, &SaslHandshakeResponse::default().with_error_code(code.code())),
        _ => error(header, code, message),
    })
}

fn error(header: &RequestHeader, code: ErrorCode, message: &str) -> Bytes {
    let response = SaslAuthenticateResponse::default().with_error_code(code.code());
    encode(header, &response.with_error_message(Some(StrBytes::from_string(message.to_owned()))))
}

fn encode(header: &RequestHeader, response: &impl ApiResponse) -> Bytes {
    encode_response(header, response).expect("every field exists in the request's version")
}
