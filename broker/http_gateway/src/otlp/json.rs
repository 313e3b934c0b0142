//! Converts OTLP/JSON to binary Protobuf in one pass.
//!
//! It is Protobuf's JSON mapping, except that ids are hexadecimal. Unknown
//! fields are dropped, since they have no number. The parser bounds the recursion.

use std::fmt;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::json_scalars::{put_base64, put_id, put_number};
use super::messages::{LOGS_REQUEST, METRICS_REQUEST, TRACES_REQUEST};
use super::schema::{Field, Kind, Message};
use super::wire::{put_key, put_nested};
use crate::error::{GatewayError, Result};
use crate::text;

/// How much is kept of each end of an error that quotes a long string of the body.
const ERROR_END_BYTES: usize = 200;

pub(super) fn to_protobuf(body: &[u8], request: &'static Message) -> Result<Vec<u8>> {
    let mut parser = serde_json::Deserializer::from_str(text::of_body(body)?);
    let mut out = Vec::new();
    let parsed = parser.deserialize_map(Object { message: request, out: &mut out });
    parsed.and_then(|()| parser.end()).map_err(invalid)?;
    Ok(out)
}

/// The memory to reserve for [`to_protobuf`]. Only lists of numbers grow much: a digit and its
/// comma may become eight bytes.
pub(super) fn estimate_protobuf_bytes(body: &[u8]) -> usize {
    let elements = body.windows(2).filter(|it| it[1] == b',' && it[0] != b',').count();
    body.len() + 6 * elements
}

pub(super) fn invalid(error: impl ToString) -> GatewayError {
    let mut text = error.to_string();
    if text.len() > 3 * ERROR_END_BYTES {
        let start = text.floor_char_boundary(ERROR_END_BYTES);
        let end = text.floor_char_boundary(text.len() - ERROR_END_BYTES);
        text.replace_range(start..end, "...");
    }
    GatewayError::Invalid(format!("invalid OTLP/JSON: {text}"))
}

/// Appends the fields of a message.
struct Object<'a> {
    message: &'static Message,
    out: &'a mut Vec<u8>,
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an object of type {}", self.message.name)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(known) = map.next_key_seed(Name(self.message))? {
            match known {
                Some(field) => map.next_value_seed(Member { field, out: &mut *self.out })?,
                None => map.next_value::<IgnoredAny>().map(|_| ())?,
            }
        }
        Ok(())
    }
}

/// Finds the field that a key names.
pub(super) struct Name(pub &'static Message);

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Option<&'static Field>;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Self::Value, D::Error> {
        parser.deserialize_str(self)
    }
}

impl Visitor<'_> for Name {
    type Value = Option<&'static Field>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        let field = field_named(self.0, name);
        let requests = [&LOGS_REQUEST, &METRICS_REQUEST, &TRACES_REQUEST];
        // Dropped as unknown, the data of another signal would be acknowledged and not stored.
        if field.is_none()
            && requests.iter().any(|request| std::ptr::eq(*request, self.0))
            && requests.iter().any(|request| field_named(request, name).is_some())
        {
            return Err(E::custom(format_args!("{name} belongs to the route of another signal")));
        }
        Ok(field)
    }
}

fn field_named(message: &Message, name: &str) -> Option<&'static Field> {
    let exact = message.fields.iter().find(|field| field.name == name);
    exact.or_else(|| message.fields.iter().find(|field| is_snake_case_of(name, field.name)))
}

/// The specification has only camel case. The collector accepts both, and to ignore such a field
/// would acknowledge data that is not stored.
fn is_snake_case_of(name: &str, camel_case: &str) -> bool {
    let expand = |letter: u8| {
        letter.is_ascii_uppercase().then_some(b'_').into_iter().chain([letter.to_ascii_lowercase()])
    };
    camel_case.bytes().flat_map(expand).eq(name.bytes())
}

/// Appends the value of a field: nothing for `null`, one element, or a list.
pub(super) struct Member<'a> {
    pub field: &'static Field,
    pub out: &'a mut Vec<u8>,
}

impl<'de> DeserializeSeed<'de> for Member<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for Member<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an array for {}", self.field.name)
    }

    fn visit_none<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        if self.field.is_repeated {
            return parser.deserialize_seq(self);
        }
        let Member { field, out } = self;
        if let Kind::Number(_) = field.kind {
            put_key(out, field.number, field.kind.wire_type());
        }
        Element { field, out }.deserialize(parser)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let Member { field, out } = self;
        let mut put_all = |out: &mut Vec<u8>| -> Result<(), A::Error> {
            while list.next_element_seed(Element { field, out: &mut *out })?.is_some() {}
            Ok(())
        };
        if let Kind::Number(_) = field.kind {
            return put_nested(out, field.number, put_all);
        }
        put_all(out)
    }
}

/// Appends one value. A number gets no key, because a list of numbers is packed.
struct Element<'a> {
    field: &'static Field,
    out: &'a mut Vec<u8>,
}

impl<'de> DeserializeSeed<'de> for Element<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        let Element { field, out } = self;
        match field.kind {
            Kind::Number(kind) => {
                let json = <&RawValue>::deserialize(parser)?.get();
                put_number(out, kind, json).map_err(|expected| mismatch(field, &expected))
            }
            Kind::Nested(message) => {
                put_nested(out, field.number, |out| parser.deserialize_map(Object { message, out }))
            }
            // As bytes, a string may have half a surrogate pair. JavaScript's SDK sends one when it
            // truncates a value, which must not cost the whole request.
            Kind::Text | Kind::Bytes | Kind::Id(_) => {
                put_nested(out, field.number, |out| parser.deserialize_bytes(Text { field, out }))
            }
        }
    }
}

/// Appends the content of a field that is a string in JSON.
struct Text<'a> {
    field: &'static Field,
    out: &'a mut Vec<u8>,
}

impl Visitor<'_> for Text<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a string for {}", self.field.name)
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<(), E> {
        let (Text { field, out }, text) = (self, String::from_utf8_lossy(bytes));
        let written = match field.kind {
            Kind::Id(bytes) => put_id(out, bytes, &text),
            Kind::Bytes => put_base64(out, &text),
            Kind::Text | Kind::Number(_) | Kind::Nested(_) => {
                out.extend_from_slice(text.as_bytes());
                Ok(())
            }
        };
        written.map_err(|expected| mismatch(field, &expected))
    }
}

fn mismatch<E: Error>(field: &Field, expected: &str) -> E {
    E::custom(format_args!("{} must be {expected}", field.name))
}

#[cfg(test)]
mod tests {
    use super::super::messages::{LOG_RECORD, METRIC};
    use super::super::validate::count_items;
    use super::super::wire::{delimited, nested};
    use super::*;

    fn convert(json: &str, message: &'static Message) -> Result<Vec<u8>, String> {
        to_protobuf(json.as_bytes(), message).map_err(|error| error.to_string())
    }

    #[test]
    fn null_and_unknown_fields_are_dropped_and_snake_case_is_understood() {
        let json = r#"{"body":null,"attributes":null,"new":[{"a":1}],"severity_number": 9 }"#;
        assert_eq!(convert(json, &LOG_RECORD).unwrap(), b"\x10\x09");
    }

    #[test]
    fn the_data_of_another_signal_is_an_error() {
        let error = convert(r#"{"resourceSpans":[{}]}"#, &LOGS_REQUEST).unwrap_err();
        assert!(error.contains("resourceSpans belongs to"), "{error}");
        assert_eq!(convert(r#"{"resourceNew":[{}]}"#, &LOGS_REQUEST).unwrap(), b"");
    }

    #[test]
    fn default_values_are_written_because_they_select_a_variant() {
        let json = r#"{"body":{"arrayValue":{"values":[{"intValue":0},{"stringValue":""},{}]}}}"#;
        let values = [delimited(1, b"\x18\0"), delimited(1, b"\x0a\0"), delimited(1, b"")];
        assert_eq!(convert(json, &LOG_RECORD).unwrap(), nested(&[5, 5], &values.concat()));
    }

    #[test]
    fn lists_of_numbers_are_packed() {
        let json = r#"{"histogram":{"dataPoints":[{"bucketCounts":["1", 2]}]}}"#;
        let packed = [1u64.to_le_bytes(), 2u64.to_le_bytes()].concat();
        assert_eq!(convert(json, &METRIC).unwrap(), nested(&[9, 1, 6], &packed));
    }

    #[test]
    fn the_estimate_covers_the_list_that_grows_most() {
        let bounds = ["0"; 1000].join(",");
        let json = format!(r#"{{"histogram":{{"dataPoints":[{{"explicitBounds":[{bounds}]}}]}}}}"#);
        let bytes = convert(&json, &METRIC).unwrap().len();
        assert!((8000..=estimate_protobuf_bytes(json.as_bytes())).contains(&bytes), "{bytes}");
    }

    #[test]
    fn half_a_surrogate_pair_is_replaced() {
        let converted = convert(r#"{"eventName":"\ud83d\ude00\n\ud83d"}"#, &LOG_RECORD).unwrap();
        let text = std::str::from_utf8(&converted[2..]).unwrap();
        assert!(text.starts_with("\u{1f600}\n\u{fffd}"), "{text}");
    }

    #[test]
    fn an_error_says_what_was_expected_and_where() {
        for (json, expected) in [
            (r#"{"traceId":"AQ=="}"#, "traceId must be 32 hexadecimal digits at line 1"),
            (r#"{"severityNumber":"INFO"}"#, "severityNumber must be an integer of type i32"),
            (r#"{"attributes":{}}"#, "expected an array for attributes"),
            (r#"{"attributes":[null]}"#, "expected an object of type KeyValue"),
            (r#"{"eventName":[1]}"#, "expected a string for eventName"),
            (r#"{"body":{"boolValue":"true"}}"#, "boolValue must be true or false"),
            ("{} {}", "trailing characters"),
        ] {
            let error = convert(json, &LOG_RECORD).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let long = format!(r#"{{"body":"{}"}}"#, "\u{20ac}".repeat(10_000));
        let error = convert(&long, &LOG_RECORD).unwrap_err();
        assert!(error.len() < 500 && error.contains("AnyValue at line 1"), "{error}");
    }

    #[test]
    fn nesting_has_the_limit_of_binary_requests() {
        let with_arrays = |count: usize| {
            let (open, close) = (r#"{"arrayValue":{"values":["#.repeat(count), "]}}".repeat(count));
            let record = format!(r#"{{"attributes":[{{"value":{open}{{}}{close}}}]}}"#);
            let json =
                format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{record}]}}]}}]}}"#);
            let body = to_protobuf(json.as_bytes(), &LOGS_REQUEST)?;
            count_items(&body, &LOGS_REQUEST, &LOG_RECORD)
        };
        assert_eq!(with_arrays(37).unwrap(), 1);
        assert_eq!(with_arrays(38).unwrap_err().code(), 400);
        assert_eq!(with_arrays(100_000).unwrap_err().code(), 400);
    }
}
