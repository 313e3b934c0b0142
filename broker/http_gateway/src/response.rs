//! Responses with a whole body.

use http_server::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use http_server::{Bytes, Response, StatusCode};
use serde::Serialize;
use serde_json::json;

use crate::error::GatewayError;
use crate::rejections::Rejection;

pub(crate) const JSON: &str = "application/json";

/// A response with status 200.
pub(crate) fn of_bytes(media_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(body.into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

/// A response with status 200.
pub(crate) fn of_json(media_type: &'static str, body: &impl Serialize) -> Response {
    of_bytes(media_type, serde_json::to_vec(body).expect("a response has only string keys"))
}

pub(crate) fn no_content() -> Response {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

/// The error in the format of Confluent's REST Proxy.
pub(crate) fn of_error(error: &GatewayError) -> Response {
    let body = json!({ "error_code": error.code(), "message": error.to_string() });
    with_status_of(error, of_json(JSON, &body))
}

/// Gives `response` the status and the headers of `error`.
pub(crate) fn with_status_of(error: &GatewayError, mut response: Response) -> Response {
    *response.status_mut() = error.status();
    response.extensions_mut().insert(Rejection(error.clone()));
    if let Some(seconds) = error.retry_after_seconds() {
        response.headers_mut().insert(RETRY_AFTER, seconds.into());
    }
    if error.status() == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static("Basic realm=\"millrace\"");
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    response
}
