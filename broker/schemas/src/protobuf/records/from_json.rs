//! Encodes JSON as a message. A number keeps every digit, or the record is rejected.
//!
//! The JSON reader has limited the depth.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost_reflect::prost::Message;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};

use super::well_known::{Shape, any_type, is_null_value, is_wrapped_in_any, shape};
use crate::error::RecordError;
use crate::json_value::Json;
use crate::number::{Exact, nearest_float};
use crate::protobuf::slot::{Slot, Wire};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// The decimals of a second that `Timestamp` and `Duration` have.
const NANOS_DIGITS: usize = 9;

pub(super) fn message(of: &MessageDescriptor, json: &Json) -> Result<Vec<u8>, RecordError> {
    let (mut out, name) = (Vec::new(), of.full_name());
    match (shape(of), json) {
        (Shape::Field(only), _) => field(&Slot::of(&only), name, json, &mut out)?,
        (Shape::Value, _) => dynamic_value(of, json, &mut out)?,
        (Shape::Text, Json::String(text)) => {
            let decimals = text.split_once('.').map_or("", |(_, decimals)| decimals).bytes();
            if decimals.take_while(u8::is_ascii_digit).skip(NANOS_DIGITS).any(|it| it != b'0') {
                return Err(needs(name, "whole nanoseconds"));
            }
            let parsed = DynamicMessage::deserialize(of.clone(), serde_json::Value::from(&**text));
            out = parsed.map_err(RecordError::mismatch)?.encode_to_vec();
        }
        (Shape::Text, _) => return Err(needs(name, "a string")),
        (Shape::Any, Json::Object(members)) if members.is_empty() => {}
        (Shape::Any, Json::Object(members)) => {
            let url = members.get("@type").and_then(Json::as_str);
            let url = url.ok_or_else(|| needs(name, "the key @type"))?;
            let inner = any_type(of, url)?;
            let value = match (is_wrapped_in_any(&inner), members.get("value")) {
                (true, Some(value)) if members.len() == 2 => message(&inner, value)?,
                (true, _) => return Err(needs(url, "exactly the keys @type and value")),
                (false, _) => fields(&inner, members.iter().filter(|(key, _)| *key != "@type"))?,
            };
            Wire::Bytes(url.into()).write(1, &mut out);
            if !value.is_empty() {
                Wire::Bytes(value).write(2, &mut out);
            }
        }
        (Shape::Plain, Json::Object(members)) => out = fields(of, members.iter())?,
        (Shape::Plain | Shape::Any, _) => return Err(needs(name, "an object")),
    }
    Ok(out)
}

fn needs(name: &str, what: impl std::fmt::Display) -> RecordError {
    RecordError::mismatch(format_args!("{name} needs {what}"))
}

/// A `google.protobuf.Value`, whose field numbers stand for the kinds of JSON.
fn dynamic_value(
    of: &MessageDescriptor,
    json: &Json,
    out: &mut Vec<u8>,
) -> Result<(), RecordError> {
    let number = match json {
        Json::Null => 1,
        Json::Number(_) => 2,
        Json::String(_) => 3,
        Json::Bool(_) => 4,
        Json::Object(_) => 5,
        Json::Array(_) => 6,
    };
    // A schema's own definition could nest the type in itself without end.
    let is_circular = |kind: Kind| kind.as_message().is_some_and(|it| it == of);
    let found = of.get_field(number).filter(|it| !is_circular(it.kind()));
    let found = found.ok_or_else(|| needs(of.full_name(), "its standard definition"))?;
    field(&Slot::of(&found), of.full_name(), json, out)
}

fn fields<'a>(
    of: &MessageDescriptor,
    members: impl Iterator<Item = (&'a String, &'a Json)>,
) -> Result<Vec<u8>, RecordError> {
    let (mut found, mut oneofs) = (BTreeMap::new(), BTreeSet::new());
    for (key, json) in members {
        // A field's own name wins, because that is the name in decoded records.
        let known = of.get_field_by_name(key).or_else(|| of.get_field_by_json_name(key));
        let extension =
            || Slot::extension(of.parent_pool(), of, key.strip_prefix('[')?.strip_suffix(']')?);
        let unknown = || RecordError::mismatch(format_args!("unrecognized field name '{key}'"));
        let slot = known.as_ref().map(Slot::of).or_else(extension).ok_or_else(unknown)?;
        if *json == Json::Null && (slot.is_repeated || !takes_null(&slot.kind)) {
            continue;
        }
        if let Some(oneof) = known.and_then(|it| it.containing_oneof())
            && !oneofs.insert(oneof.name().to_owned())
        {
            return Err(needs(&format!("oneof {}", oneof.name()), "at most one field"));
        }
        found.insert(slot.number, (slot, key, json));
    }
    let mut out = Vec::new();
    found.into_values().try_for_each(|(slot, key, json)| field(&slot, key, json, &mut out))?;
    Ok(out)
}

fn takes_null(kind: &Kind) -> bool {
    is_null_value(kind) || kind.as_message().is_some_and(|it| matches!(shape(it), Shape::Value))
}

fn field(slot: &Slot, name: &str, json: &Json, out: &mut Vec<u8>) -> Result<(), RecordError> {
    let values: Result<Vec<Wire>, RecordError> = match (&slot.kind, json) {
        (Kind::Message(entry), Json::Object(members)) if slot.is_map => {
            members.iter().map(|(key, json)| map_entry(entry, name, key, json)).collect()
        }
        _ if slot.is_map => Err(needs(name, "an object")),
        (kind, Json::Array(items)) if slot.is_repeated => {
            items.iter().map(|item| value(kind, name, item)).collect()
        }
        _ if slot.is_repeated => Err(needs(name, "an array")),
        (kind, _) => value(kind, name, json).map(|it| vec![it]),
    };
    slot.write(&values?, out);
    Ok(())
}

fn map_entry(
    entry: &MessageDescriptor,
    name: &str,
    key: &str,
    json: &Json,
) -> Result<Wire, RecordError> {
    let (keys, mut out) = (Slot::of(&entry.map_entry_key_field()), Vec::new());
    let key = match (&keys.kind, key.parse()) {
        (Kind::Bool, Ok(key)) => Json::Bool(key),
        _ => Json::String(key.to_owned()),
    };
    field(&keys, &format!("a key of {name}"), &key, &mut out)?;
    field(&Slot::of(&entry.map_entry_value_field()), name, json, &mut out)?;
    Ok(Wire::Bytes(out))
}

fn value(kind: &Kind, name: &str, json: &Json) -> Result<Wire, RecordError> {
    let value = match (kind, json) {
        (Kind::Message(inner), _) => Some(Wire::Bytes(message(inner, json)?)),
        (Kind::Bool, Json::Bool(value)) => Some(Wire::Varint((*value).into())),
        (Kind::String, Json::String(text)) => Some(Wire::Bytes(text.clone().into_bytes())),
        (Kind::Bytes, Json::String(text)) => {
            BASE64.decode(text.replace('-', "+").replace('_', "/")).ok().map(Wire::Bytes)
        }
        (Kind::Enum(_), Json::Null) if is_null_value(kind) => Some(Wire::Varint(0)),
        (Kind::Enum(values), Json::String(text)) => {
            values.get_value_by_name(text).and_then(|it| Wire::integer(kind, it.number().into()))
        }
        (_, Json::Number(text) | Json::String(text)) => number(kind, text),
        _ => None,
    };
    value.ok_or_else(|| match kind {
        Kind::Float | Kind::Double => needs(name, format_args!("a number that a {kind:?} holds")),
        Kind::Bytes => needs(name, "a string in Base64"),
        _ => needs(name, format_args!("a value of type {kind:?}")),
    })
}

fn number(kind: &Kind, text: &str) -> Option<Wire> {
    // `Infinity` and `NaN` have no digits; a number that overflows has some.
    let is_word = !text.contains(|c: char| c.is_ascii_digit());
    match kind {
        Kind::Float => {
            let value: f32 = if is_word { text.parse().ok() } else { nearest_float(text) }?;
            Some(Wire::Fixed32(value.to_bits()))
        }
        Kind::Double => {
            let value: f64 = if is_word { text.parse().ok() } else { nearest_float(text) }?;
            Some(Wire::Fixed64(value.to_bits()))
        }
        _ => Wire::integer(kind, Exact::parse(text)?.to_integer()?),
    }
}
