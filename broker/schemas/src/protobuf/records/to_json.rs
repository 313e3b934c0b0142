//! Prints a decoded message as JSON, with the field names of the `.proto` file. Fields without
//! presence are printed even if they are empty.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost_types::Any;
use prost_reflect::{DynamicMessage, Kind, MapKey, ReflectMessage, Value};

use super::well_known::{Shape, any_type, is_null_value, is_wrapped_in_any, shape};
use crate::error::RecordError;
use crate::json_text::{quote, too_deep};
use crate::limits::{JSON_DEPTH_MAX, RECORD_BYTES_MAX};
use crate::protobuf::slot::has_implicit_presence;

pub(super) fn convert(record: &DynamicMessage) -> Result<String, RecordError> {
    let mut writer = Writer { out: String::new(), depth: 0 };
    writer.message(record)?;
    writer.check_size().map(|()| writer.out)
}

struct Writer {
    out: String,
    /// The enclosing messages. The decoder's own limit starts again inside each `Any`.
    depth: usize,
}

impl Writer {
    fn check_size(&self) -> Result<(), RecordError> {
        match self.out.len() > RECORD_BYTES_MAX {
            true => Err(RecordError::Limit { what: "the decoded size", max: RECORD_BYTES_MAX }),
            false => Ok(()),
        }
    }

    fn message(&mut self, it: &DynamicMessage) -> Result<(), RecordError> {
        self.depth += 1;
        if self.depth > JSON_DEPTH_MAX {
            return Err(too_deep());
        }
        match shape(&it.descriptor()) {
            Shape::Field(only) => self.value(&only.kind(), &it.get_field(&only))?,
            Shape::Text => self.out += &serde_json::to_string(it).map_err(RecordError::mismatch)?,
            Shape::Value => match it.fields().next() {
                // As a string it would be read back as a string.
                Some((_, Value::F64(number))) if !number.is_finite() => {
                    return Err(RecordError::mismatch("a google.protobuf.Value is not finite"));
                }
                Some((field, value)) => self.value(&field.kind(), value)?,
                None => self.out += "null",
            },
            Shape::Any => self.object(|writer| writer.any(it))?,
            Shape::Plain => self.object(|writer| writer.fields(it))?,
        }
        self.depth -= 1;
        Ok(())
    }

    fn any(&mut self, it: &DynamicMessage) -> Result<(), RecordError> {
        let any: Any = it.transcode_to().map_err(RecordError::mismatch)?;
        if any == Any::default() {
            return Ok(());
        }
        let message = any_type(&it.descriptor(), &any.type_url)?;
        self.member("@type", &Kind::String, &Value::String(any.type_url))?;
        // The nested values share these bytes and do not copy them.
        let bytes = prost_reflect::bytes::Bytes::from(any.value);
        let inner =
            DynamicMessage::decode(message.clone(), bytes).map_err(RecordError::mismatch)?;
        match is_wrapped_in_any(&message) {
            true => self.member("value", &Kind::Message(message), &Value::Message(inner)),
            false => self.fields(&inner),
        }
    }

    fn fields(&mut self, it: &DynamicMessage) -> Result<(), RecordError> {
        for field in it.descriptor().fields() {
            if it.has_field(&field) || has_implicit_presence(&field) {
                self.member(field.name(), &field.kind(), &it.get_field(&field))?;
            }
        }
        it.extensions().try_for_each(|(it, value)| self.member(it.json_name(), &it.kind(), value))
    }

    fn object(
        &mut self,
        members: impl FnOnce(&mut Writer) -> Result<(), RecordError>,
    ) -> Result<(), RecordError> {
        self.out.push('{');
        members(self).map(|()| self.out.push('}'))
    }

    fn member(&mut self, key: &str, kind: &Kind, value: &Value) -> Result<(), RecordError> {
        if !self.out.ends_with('{') {
            self.out.push(',');
        }
        self.out += &quote(key);
        self.out.push(':');
        self.value(kind, value)
    }

    fn value(&mut self, kind: &Kind, value: &Value) -> Result<(), RecordError> {
        self.check_size()?;
        let text = match value {
            Value::Bool(value) => value.to_string(),
            Value::I32(value) => value.to_string(),
            Value::U32(value) => value.to_string(),
            Value::I64(value) => format!("\"{value}\""),
            Value::U64(value) => format!("\"{value}\""),
            Value::F32(value) => float((*value).into(), serde_json::to_string(value))?,
            Value::F64(value) => float(*value, serde_json::to_string(value))?,
            Value::String(text) => quote(text),
            Value::Bytes(bytes) => quote(&STANDARD.encode(bytes)),
            Value::EnumNumber(_) if is_null_value(kind) => "null".to_owned(),
            Value::EnumNumber(number) => {
                let known = kind.as_enum().and_then(|values| values.get_value(*number));
                known.map_or_else(|| number.to_string(), |it| quote(it.name()))
            }
            Value::Message(message) => return self.message(message),
            Value::List(items) => {
                self.out.push('[');
                for (index, item) in items.iter().enumerate() {
                    self.out += if index > 0 { "," } else { "" };
                    self.value(kind, item)?;
                }
                "]".to_owned()
            }
            Value::Map(entries) => {
                let values = kind.as_message().map(|entry| entry.map_entry_value_field().kind());
                let mut entries: Vec<_> = entries.iter().collect();
                entries.sort_unstable_by_key(|(key, _)| *key);
                return self.object(|writer| {
                    entries.into_iter().try_for_each(|(key, value)| {
                        writer.member(&key_text(key), values.as_ref().unwrap_or(kind), value)
                    })
                });
            }
        };
        self.out += &text;
        Ok(())
    }
}

fn float(value: f64, shortest: serde_json::Result<String>) -> Result<String, RecordError> {
    match value {
        f64::INFINITY => Ok(quote("Infinity")),
        f64::NEG_INFINITY => Ok(quote("-Infinity")),
        _ if value.is_nan() => Ok(quote("NaN")),
        _ => shortest.map_err(RecordError::mismatch),
    }
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}
