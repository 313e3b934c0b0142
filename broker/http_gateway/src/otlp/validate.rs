//! Rejects every request that the collector could not decode.
//!
//! Unknown fields need only be well-formed. Strings may hold any bytes, as in the collector, which
//! forwards the lines of log files as they are.

use encoding::varint;
use telemetry::protobuf::{Value, take_field};

use super::schema::{Field, Kind, Message, WireType};
use crate::error::{GatewayError, Result};

/// The collector and Protobuf's libraries stop at 100 levels. This many also fit in the 128 levels
/// of the JSON parser, so both encodings have the same limit.
const DEPTH_MAX: usize = 80;
const FIELD_NUMBER_MAX: u64 = (1 << 29) - 1;

/// Checks `body` as a `request`, and counts the messages of type `item` in it.
pub(super) fn count_items(body: &[u8], request: &Message, item: &Message) -> Result<usize> {
    check_message(body, request, item, 1)
}

pub(super) fn check_message(
    mut rest: &[u8],
    message: &Message,
    item: &Message,
    depth: usize,
) -> Result<usize> {
    if depth > DEPTH_MAX {
        return Err(GatewayError::Invalid(format!("messages may nest {DEPTH_MAX} levels deep")));
    }
    let mut items = usize::from(std::ptr::eq(message, item));
    while !rest.is_empty() {
        let Ok((number @ 1..=FIELD_NUMBER_MAX, value)) = take_field(&mut rest) else {
            return Err(GatewayError::Invalid(format!("{} is not valid Protobuf", message.name)));
        };
        let Some(field) = message.field(number) else { continue };
        if let (Kind::Nested(inner), Value::Bytes(content)) = (field.kind, value) {
            items += check_message(content, inner, item, depth + 1)?;
        } else if let Some(problem) = problem_of(field, value) {
            let (message, field) = (message.name, field.name);
            return Err(GatewayError::Invalid(format!("{message}.{field} {problem}")));
        }
    }
    Ok(items)
}

fn problem_of(field: &Field, value: Value<'_>) -> Option<String> {
    let found = match value {
        Value::Varint(_) => WireType::Varint,
        Value::Fixed64(_) => WireType::Fixed64,
        Value::Bytes(_) => WireType::Delimited,
        Value::Fixed32 => WireType::Fixed32,
    };
    let expected = field.kind.wire_type();
    match (field.kind, value) {
        (Kind::Id(bytes), Value::Bytes(id)) if !id.is_empty() && id.len() != bytes => {
            Some(format!("has {} bytes instead of {bytes}", id.len()))
        }
        (Kind::Number(_), Value::Bytes(packed)) if field.is_repeated => {
            (!is_packed(packed, expected)).then(|| "is not a list of numbers".to_owned())
        }
        _ => (found != expected)
            .then(|| format!("has wire type {} instead of {}", found as u8, expected as u8)),
    }
}

fn is_packed(mut packed: &[u8], element: WireType) -> bool {
    match element {
        WireType::Fixed32 => packed.len().is_multiple_of(4),
        WireType::Fixed64 => packed.len().is_multiple_of(8),
        WireType::Delimited => false,
        WireType::Varint => {
            while varint::take(&mut packed, varint::read_u64).is_ok() {}
            packed.is_empty()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::messages::{LOG_RECORD, LOGS_REQUEST, METRIC, METRICS_REQUEST};
    use super::super::wire::{delimited, nested};
    use super::*;

    fn logs(body: &[u8]) -> Result<usize, String> {
        count_items(body, &LOGS_REQUEST, &LOG_RECORD).map_err(|error| error.to_string())
    }

    fn log_record(content: &[u8]) -> Result<usize, String> {
        logs(&nested(&[1, 2, 2], content))
    }

    #[test]
    fn items_are_counted_over_all_resources_and_scopes() {
        let two = nested(&[1, 2], &delimited(2, b"").repeat(2));
        assert_eq!(logs(&two.repeat(3)), Ok(6));
        assert_eq!(logs(&nested(&[1, 2], b"")), Ok(0));
        assert_eq!(logs(b""), Ok(0));
    }

    #[test]
    fn unknown_fields_and_strings_may_hold_any_bytes() {
        assert_eq!(log_record(&delimited(99, b"\xff\xff")), Ok(1));
        assert_eq!(log_record(&nested(&[5, 1], b"\xff\xff")), Ok(1));
    }

    #[test]
    fn an_error_names_the_message_and_the_field_at_any_depth() {
        let error = |content: &[u8]| log_record(content).unwrap_err();
        assert_eq!(error(&delimited(9, &[1; 15])), "LogRecord.traceId has 15 bytes instead of 16");
        assert_eq!(error(b"\x28\x01"), "LogRecord.body has wire type 0 instead of 2");
        assert_eq!(error(b"\x12\x00"), "LogRecord.severityNumber has wire type 2 instead of 0");
        assert_eq!(error(&nested(&[6, 2, 5, 1], b"\x0a\x05ab")), "AnyValue is not valid Protobuf");
        // Field 0, a group, and a field number that wraps to 1 in 32 bits.
        for content in [&b"\x00\x00"[..], b"\x7b\x7c", &delimited((1 << 32) + 1, b"")] {
            assert_eq!(error(content), "LogRecord is not valid Protobuf");
        }
        let deprecated = logs(&nested(&[1, 1000], b"\xff"));
        assert_eq!(deprecated.unwrap_err(), "ScopeLogs is not valid Protobuf");
    }

    #[test]
    fn every_truncation_of_a_request_is_rejected() {
        let body = nested(&[1, 2, 2, 5, 1], &[b'a'; 200]);
        assert!((1..body.len()).all(|end| logs(&body[..end]).is_err()));
    }

    #[test]
    fn lists_of_numbers_are_packed_whole_or_not_packed() {
        let is_valid = |path: &[u64], content: &[u8]| {
            let body = nested(&[1, 2, 2], &nested(path, content));
            count_items(&body, &METRICS_REQUEST, &METRIC).is_ok()
        };
        assert!(is_valid(&[9, 1, 6], &[0; 16]) && !is_valid(&[9, 1, 6], &[0; 15]));
        assert!(is_valid(&[9, 1], b"\x31\0\0\0\0\0\0\0\0") && !is_valid(&[9, 1], b"\x30\0"));
        assert!(
            is_valid(&[10, 1, 8, 2], b"\x01\x80\x01") && !is_valid(&[10, 1, 8, 2], b"\x01\x80")
        );
    }

    #[test]
    fn nesting_is_bounded() {
        // The request, the resource, the scope, the record and its body are the first five levels.
        let of_depth = |depth: usize| {
            let path: Vec<u64> = [5, 1].into_iter().cycle().take(depth - 5).collect();
            log_record(&delimited(5, &nested(&path, b"")))
        };
        assert_eq!(of_depth(DEPTH_MAX), Ok(1));
        assert_eq!(of_depth(DEPTH_MAX + 1).unwrap_err(), "messages may nest 80 levels deep");
    }
}
