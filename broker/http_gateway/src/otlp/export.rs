//! The handler of an export request, and its responses.
//!
//! A malformed request is rejected as a whole, unless it asks to skip its bad items. An item that no
//! record can hold always costs only itself, because no SDK repeats a request after status 413.

use std::borrow::Cow;
use std::sync::Arc;

use client::BorrowedRecord;
use http_server::header::CONTENT_TYPE;
use http_server::{Request, Response, header_text};
use serde_json::json;

use super::schema::WireType;
use super::signal::Signal;
use super::split::Dropped;
use super::{grpc, json, wire};
use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::on_invalid::{self, OnInvalid};
use crate::produce::{self, Batches};
use crate::response::{self, JSON};

const PROTOBUF: &str = "application/x-protobuf";
/// The field `message` of `google.rpc.Status`. OTLP does not use its other fields.
const STATUS_MESSAGE: u64 = 2;
/// The field `partial_success` of a response, and the two of its own.
const PARTIAL_SUCCESS: u64 = 1;
const REJECTED_COUNT: u64 = 1;
const ERROR_MESSAGE: u64 = 2;

#[derive(Clone, Copy)]
enum Encoding {
    Protobuf,
    Json,
}

impl Encoding {
    fn of(request: &Request) -> Option<Encoding> {
        let media_type = header_text(request, CONTENT_TYPE.as_str())?.split(';').next()?;
        match media_type.trim().to_ascii_lowercase().as_str() {
            _ if grpc::is_grpc(request) => Some(Encoding::Protobuf),
            PROTOBUF | "application/protobuf" => Some(Encoding::Protobuf),
            JSON => Some(Encoding::Json),
            _ => None,
        }
    }
}

pub(crate) async fn export(call: &Arc<Call>, signal: &'static Signal) -> Result<Response> {
    let expected = "application/x-protobuf, application/json or application/grpc";
    let encoding = Encoding::of(&call.request).ok_or(GatewayError::MediaType { expected })?;
    let topic = topic_of(call, signal)?;
    let on_invalid = OnInvalid::of(call)?;
    let (dropped, outcome) = produce::produce(call, topic, move |call, batches| {
        match fill(call, signal, encoding, batches) {
            Err(error @ GatewayError::Invalid(_)) if on_invalid == OnInvalid::Skip => {
                fill_valid(call, signal, encoding, batches, error)
            }
            filled => filled,
        }
    })
    .await?;
    outcome.all_stored()?;
    match (&dropped, on_invalid) {
        (Some(it), OnInvalid::Skip) => call.user.record_skipped(topic, it.items, &it.error),
        (Some(it), OnInvalid::Reject) => call.user.record_rejection(topic, &it.error),
        (None, _) => {}
    }
    Ok(match (encoding, dropped) {
        (Encoding::Protobuf, dropped) if grpc::is_grpc(&call.request) => {
            grpc::success(&binary_response(dropped))
        }
        (Encoding::Protobuf, dropped) => response::of_bytes(PROTOBUF, binary_response(dropped)),
        (Encoding::Json, None) => response::of_bytes(JSON, "{}"),
        (Encoding::Json, Some(Dropped { items, error })) => {
            let partial = json!({ signal.rejected_field: items.to_string(), "errorMessage": error.to_string() });
            response::of_json(JSON, &json!({ "partialSuccess": partial }))
        }
    })
}

fn binary_response(dropped: Option<Dropped>) -> Vec<u8> {
    let (mut response, mut partial) = (Vec::new(), Vec::new());
    if let Some(Dropped { items, error }) = dropped {
        wire::put_key(&mut partial, REJECTED_COUNT, WireType::Varint);
        wire::put_varint(&mut partial, items as u64);
        wire::put_delimited(&mut partial, ERROR_MESSAGE, error.to_string().as_bytes());
        wire::put_delimited(&mut response, PARTIAL_SUCCESS, &partial);
    }
    response
}

fn topic_of<'a>(call: &'a Call, signal: &Signal) -> Result<&'a str> {
    let header = signal.topic_header;
    if let Err(error) = call.allow_query(&[on_invalid::PARAMETER]) {
        let message = format!("{error}; the header {header} names a topic");
        return Err(GatewayError::Invalid(message));
    }
    match signal.topic_of(&call.request) {
        "" => Err(GatewayError::Invalid(format!("the header {header} must name a topic"))),
        topic => Ok(topic),
    }
}

fn fill(
    call: &Call,
    signal: &Signal,
    encoding: Encoding,
    batches: &mut Batches<'_>,
) -> Result<Option<Dropped>> {
    let request = match encoding {
        Encoding::Protobuf => Cow::Borrowed(call.body()),
        Encoding::Json => {
            call.memory.grow(json::estimate_protobuf_bytes(call.body()))?;
            Cow::Owned(signal.to_protobuf(call.body())?)
        }
    };
    push_all(signal, &request, batches)
}

/// Like [`fill`] after that has failed with `error`, without the invalid parts.
fn fill_valid(
    call: &Call,
    signal: &Signal,
    encoding: Encoding,
    batches: &mut Batches<'_>,
    error: GatewayError,
) -> Result<Option<Dropped>> {
    batches.clear();
    let request = match encoding {
        Encoding::Protobuf => Cow::Borrowed(call.body()),
        Encoding::Json => {
            let _text = call.memory.charge(call.body().len())?;
            Cow::Owned(signal.to_loose_protobuf(call.body())?)
        }
    };
    let _pruned = call.memory.charge(request.len())?;
    let Ok((valid, invalid)) = signal.prune(&request) else { return Err(error) };
    let invalid = invalid.map(|it| Dropped { items: it.items, error });
    Ok(Dropped::sum(invalid, push_all(signal, &valid, batches)?))
}

fn push_all(signal: &Signal, request: &[u8], batches: &mut Batches<'_>) -> Result<Option<Dropped>> {
    let timestamp_ms = runtime::time::wall_clock_ms();
    signal.read(request, batches.record_bytes_max(), &mut |piece| {
        let value = Some(piece);
        batches.push(&BorrowedRecord {
            partition: None,
            timestamp_ms,
            key: None,
            value,
            headers: &[],
        })
    })
}

/// Errors are a `google.rpc.Status` in the encoding of the request, or else in JSON.
pub(crate) fn failure_format(request: &Request) -> fn(&GatewayError) -> Response {
    match Encoding::of(request) {
        Some(Encoding::Protobuf) => protobuf_status,
        Some(Encoding::Json) | None => json_status,
    }
}

fn protobuf_status(error: &GatewayError) -> Response {
    let mut status = Vec::new();
    wire::put_delimited(&mut status, STATUS_MESSAGE, error.to_string().as_bytes());
    response::with_status_of(error, response::of_bytes(PROTOBUF, status))
}

fn json_status(error: &GatewayError) -> Response {
    let status = json!({ "message": error.to_string() });
    response::with_status_of(error, response::of_json(JSON, &status))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_that_an_sdk_should_retry_says_when_in_both_encodings() {
        let error = GatewayError::Overloaded("large requests");
        for response in [protobuf_status(&error), json_status(&error)] {
            assert_eq!(response.status().as_u16(), 503);
            assert_eq!(response.headers()["retry-after"], "1");
        }
    }
}
