//! Content negotiation, and the responses.

use http_server::header::{self, HeaderName, HeaderValue};
use http_server::{Request, Response, StatusCode};
use serde_json::json;

use crate::error::ApiError;

/// The first is the default.
const JSON_TYPES: [&str; 3] = [
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
];
const WILDCARDS: [&str; 3] = ["*/*", "application/*", "*"];

/// The type of the response. Fails if the request's body or `Accept` header is of another kind.
pub(crate) fn negotiate(request: &Request) -> Result<&'static str, ApiError> {
    let is_supported = match media_types(request, header::CONTENT_TYPE).next() {
        Some(name) => json_type(name).is_some() || name == "application/octet-stream",
        // A page of another site can send such a request without asking the server first.
        None => !request.headers().contains_key(header::ORIGIN),
    };
    if !is_supported && !request.body().is_empty() {
        let message = format!("Send the body with Content-Type: {}", JSON_TYPES[0]);
        return Err(ApiError::http(StatusCode::UNSUPPORTED_MEDIA_TYPE, message));
    }
    let accepted = || media_types(request, header::ACCEPT);
    let accepts_any = accepted().next().is_none() || accepted().any(|it| WILDCARDS.contains(&it));
    accepted().find_map(json_type).or(accepts_any.then_some(JSON_TYPES[0])).ok_or_else(|| {
        ApiError::http(StatusCode::NOT_ACCEPTABLE, format!("Accept {}", JSON_TYPES[0]))
    })
}

fn media_types(request: &Request, name: HeaderName) -> impl Iterator<Item = &str> {
    let values = request.headers().get_all(name).into_iter().filter_map(|it| it.to_str().ok());
    let names = values.flat_map(|it| it.split(',')).filter_map(|it| it.split(';').next());
    names.map(str::trim).filter(|name| !name.is_empty())
}

fn json_type(name: &str) -> Option<&'static str> {
    JSON_TYPES.into_iter().find(|it| it.eq_ignore_ascii_case(name))
}

pub(crate) fn success(media_type: &'static str, body: String) -> Response {
    let status = if body.is_empty() { StatusCode::NO_CONTENT } else { StatusCode::OK };
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

pub(crate) fn failure(error: &ApiError) -> Response {
    let body = json!({"error_code": error.code(), "message": error.to_string()});
    let mut response = success(JSON_TYPES[0], body.to_string());
    *response.status_mut() = error.status();
    if error.status() == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static("Basic realm=\"millrace\"");
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}
