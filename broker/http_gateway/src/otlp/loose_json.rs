//! Converts OTLP/JSON that has invalid members. Each becomes an invalid field, so that `prune`
//! removes and counts the same parts in both encodings.
//!
//! Each level of parts parses its text again, so this runs only after the one pass has failed.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::json::{Member, Name, invalid};
use super::schema::{Field, Kind, Message};
use super::wire::put_nested;
use crate::error::{GatewayError, Result};
use crate::json;
use crate::text::LooseText;

/// No message may have a field with the number 0.
const INVALID_FIELD: [u8; 2] = [0, 0];

pub(super) fn to_protobuf(body: &[u8], request: &'static Message) -> Result<Vec<u8>> {
    let (text, mut out) = (LooseText::of(body), Vec::new());
    Part { text: &text, message: request, out: &mut out }.convert(text.as_str())?;
    Ok(out)
}

struct Part<'a> {
    text: &'a LooseText<'a>,
    message: &'static Message,
    out: &'a mut Vec<u8>,
}

impl Part<'_> {
    fn convert(self, object: &str) -> Result<()> {
        let mut parser = serde_json::Deserializer::from_str(object);
        parser.deserialize_map(self).and_then(|()| parser.end()).map_err(invalid)
    }
}

impl<'de> Visitor<'de> for Part<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.message.name)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(known) = map.next_key_seed(Name(self.message))? {
            if let (Some(field), Some(value)) = (known, map.next_value::<Option<&RawValue>>()?) {
                put_or_mark(self.out, |out| put_member(self.text, field, value, out));
            }
        }
        Ok(())
    }
}

fn put_member(
    text: &LooseText<'_>,
    field: &'static Field,
    value: &RawValue,
    out: &mut Vec<u8>,
) -> Result<()> {
    let (Kind::Nested(message), true) = (field.kind, field.is_part) else {
        text.check(value.get())?;
        let mut parser = serde_json::Deserializer::from_str(value.get());
        return Member { field, out }.deserialize(&mut parser).map_err(invalid);
    };
    let mut put_part = |part: &RawValue| {
        put_nested(out, field.number, |out| {
            put_or_mark(out, |out| Part { text, message, out }.convert(part.get()));
            Ok::<_, GatewayError>(())
        })
    };
    match field.is_repeated {
        true => json::elements(field.name, Some(value))?.try_for_each(put_part),
        false => put_part(value),
    }
}

fn put_or_mark(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>) -> Result<()>) {
    let start = out.len();
    if put(out).is_err() {
        out.truncate(start);
        out.extend(INVALID_FIELD);
    }
}
