//! The framing of gRPC's unary calls: one message with a prefix, and a status in the trailers.

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use encoding::percent;
use http_server::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use http_server::{Bytes, Request, Response, Trailers, header_text};

use super::schema::WireType;
use super::wire;
use crate::content_coding::Coding;
use crate::error::{GatewayError, Result};
use crate::rejections::Rejection;
use crate::response;

pub(super) const MEDIA_TYPE: &str = "application/grpc";
const STATUS: &str = "grpc-status";
/// A flag for compression, and the length.
const PREFIX_BYTES: usize = 5;

pub(crate) fn is_grpc(request: &Request) -> bool {
    let media_type = header_text(request, CONTENT_TYPE.as_str());
    matches!(media_type, Some(MEDIA_TYPE | "application/grpc+proto"))
}

/// The only message of a body, and how it is compressed.
pub(crate) fn message_of(request: &Request, body: Bytes) -> Result<(Option<Coding>, Bytes)> {
    let malformed = || GatewayError::invalid("the body must be exactly one gRPC message");
    let (&[flag, a, b, c, d], message) = body.split_first_chunk().ok_or_else(malformed)?;
    if u32::from_be_bytes([a, b, c, d]) as usize != message.len() {
        return Err(malformed());
    }
    let coding = match flag {
        0 => None,
        1 => Coding::named(header_text(request, "grpc-encoding").unwrap_or_default())?
            .ok_or_else(|| GatewayError::invalid("a compressed message needs grpc-encoding"))
            .map(Some)?,
        _ => return Err(malformed()),
    };
    Ok((coding, body.slice(PREFIX_BYTES..)))
}

pub(super) fn framed(message: &[u8]) -> Bytes {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat().into()
}

pub(super) fn success(message: &[u8]) -> Response {
    with_status_ok(Response::new(framed(message)))
}

pub(super) fn with_status_ok(mut response: Response) -> Response {
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    let mut trailers = HeaderMap::new();
    trailers.insert(STATUS, 0.into());
    response.extensions_mut().insert(Trailers(trailers));
    response
}

/// A response of headers only.
pub(crate) fn failure(error: &GatewayError) -> Response {
    let mut response = response::of_bytes(MEDIA_TYPE, "");
    response.extensions_mut().insert(Rejection(error.clone()));
    let message = percent::encode(context::excerpt(&error.to_string()));
    let headers = response.headers_mut();
    headers.insert(STATUS, (code_of(error) as u16).into());
    headers.insert("grpc-message", message.parse().expect("percent-encoding is ASCII"));
    headers.insert("grpc-accept-encoding", HeaderValue::from_static("gzip,deflate,zstd,snappy"));
    if let Some(seconds) = error.retry_after_seconds() {
        let binary = |bytes: &[u8]| {
            HeaderValue::try_from(BASE64_STANDARD_NO_PAD.encode(bytes)).expect("base64 is ASCII")
        };
        let retry_info = wire::delimited(1, &number_field(1, seconds));
        headers.insert("grpc-status-details-bin", binary(&status_with(error, &retry_info)));
        // OpenTelemetry's Python SDK looks only here, and gRPC's own retries only at the next.
        headers.insert("google.rpc.retryinfo-bin", binary(&retry_info));
        headers.insert("grpc-retry-pushback-ms", seconds.saturating_mul(1000).into());
    }
    response
}

/// A `google.rpc.Status`. Clients check that its code and message are those of the headers.
fn status_with(error: &GatewayError, retry_info: &[u8]) -> Vec<u8> {
    let type_url = wire::delimited(1, b"type.googleapis.com/google.rpc.RetryInfo");
    let code = number_field(1, code_of(error) as u64);
    let message = wire::delimited(2, context::excerpt(&error.to_string()).as_bytes());
    [code, message, wire::delimited(3, &[type_url, wire::delimited(2, retry_info)].concat())]
        .concat()
}

fn number_field(number: u64, value: u64) -> Vec<u8> {
    let mut field = Vec::new();
    wire::put_key(&mut field, number, WireType::Varint);
    wire::put_varint(&mut field, value);
    field
}

enum Code {
    InvalidArgument = 3,
    NotFound = 5,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    Unauthenticated = 16,
}

/// SDKs repeat a call after `Unavailable`, and after `ResourceExhausted` only if it names a delay.
fn code_of(error: &GatewayError) -> Code {
    match (error, error.status().as_u16()) {
        (GatewayError::NoRoute, _) | (_, 405 | 415) => Code::Unimplemented,
        (_, 401) => Code::Unauthenticated,
        (_, 403) => Code::PermissionDenied,
        (_, 404) => Code::NotFound,
        (_, 413) => Code::ResourceExhausted,
        (_, 429 | 503 | 504) => Code::Unavailable,
        (_, ..500) => Code::InvalidArgument,
        (_, 500..) => Code::Internal,
    }
}
