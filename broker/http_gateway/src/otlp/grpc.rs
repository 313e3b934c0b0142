//! The framing of gRPC's unary calls: one message with a prefix, and a status in the trailers.

use encoding::percent;
use http_server::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use http_server::{Bytes, Request, Response, Trailers, header_text};

use crate::content_coding::Coding;
use crate::error::{GatewayError, Result};
use crate::rejections::Rejection;
use crate::response;

const MEDIA_TYPE: &str = "application/grpc";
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

pub(super) fn success(message: &[u8]) -> Response {
    let body = [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
    let (mut response, mut trailers) = (response::of_bytes(MEDIA_TYPE, body), HeaderMap::new());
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
    response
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
