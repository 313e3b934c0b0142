//! Converts JSON to Avro's binary encoding.
//!
//! A union takes its value as it is, for the first branch that fits, or wrapped as in Avro's JSON
//! encoding (`{"string": "a"}`). Missing fields get their defaults.

use serde_json::{Map, Value};

use super::decimal;
use super::types::{Avro, Field, Kind, Type, TypeId};
use crate::error::{RecordError, SchemaError};
use crate::json_text::too_deep;
use crate::limits::{JSON_DEPTH_MAX, RECORD_BYTES_MAX};
use crate::wire::write_varint;

/// Bounds nested defaults and the attempts at union branches, which can both multiply.
const STEPS_MAX: usize = 2_000_000;

pub(crate) fn encode(avro: &Avro, value: &Value, out: &mut Vec<u8>) -> Result<(), RecordError> {
    let root = &avro.types[avro.root];
    let mut encoder = Encoder { avro, out, steps: 0, is_default: false, field: "" };
    match root.kind {
        // Confluent's serializers write a top-level `bytes` without its length.
        Kind::Bytes => {
            let bytes = encoder.bytes(root, value, None).ok_or_else(|| encoder.expected(root))?;
            encoder.out.extend(bytes);
            Ok(())
        }
        _ => encoder.value(avro.root, value, 0),
    }
}

/// Checks that the default of each of the schema's own fields is a value of its type.
pub(super) fn check_defaults(avro: &Avro) -> Result<(), SchemaError> {
    let mut encoder = Encoder { avro, out: &mut Vec::new(), steps: 0, is_default: true, field: "" };
    for it in &avro.types[avro.first_own..] {
        let Kind::Record(fields) = &it.kind else { continue };
        for (field, default) in fields.iter().filter_map(|field| Some((field, field.default()?))) {
            encoder.field = &field.name;
            encoder.value(field.type_id, default, 0).map_err(|error| {
                let cause = match error {
                    RecordError::Mismatch { reason } => reason,
                    other => other.to_string(),
                };
                SchemaError::invalid(format!("invalid default in {}: {cause}", it.name))
            })?;
        }
    }
    Ok(())
}

struct Encoder<'a> {
    avro: &'a Avro,
    out: &'a mut Vec<u8>,
    steps: usize,
    /// The value is a default from the schema, in which decimals are bytes.
    is_default: bool,
    /// The innermost field, for error messages.
    field: &'a str,
}

impl<'a> Encoder<'a> {
    fn value(&mut self, id: TypeId, value: &Value, depth: usize) -> Result<(), RecordError> {
        self.spend(1)?;
        if depth > 2 * JSON_DEPTH_MAX {
            return Err(too_deep());
        }
        let it = &self.avro.types[id];
        match (&it.kind, value) {
            (Kind::Union(branches), _) => self.union(branches, value, depth),
            (Kind::Record(fields), Value::Object(object)) => self.record(fields, object, depth),
            (Kind::Array(item), Value::Array(items)) => {
                self.block(*item, items.iter().map(|value| (None, value)), depth)
            }
            (Kind::Map(item), Value::Object(entries)) => {
                self.block(*item, entries.iter().map(|(key, value)| (Some(key), value)), depth)
            }
            _ => {
                let symbols = if let Kind::Enum(symbols) = &it.kind { symbols.len() } else { 0 };
                self.spend((symbols + value.as_str().map_or(0, str::len)) / 64)?;
                self.scalar(it, value).ok_or_else(|| self.expected(it))
            }
        }
    }

    fn scalar(&mut self, it: &Type, value: &Value) -> Option<()> {
        let float = || value.as_f64().or_else(|| not_finite(value.as_str()?));
        match &it.kind {
            Kind::Null => value.as_null()?,
            Kind::Boolean => self.out.push(value.as_bool()?.into()),
            Kind::Int => write_varint(self.out, i32::try_from(value.as_i64()?).ok()?.into()),
            Kind::Long => write_varint(self.out, value.as_i64()?),
            Kind::Float => {
                let in_range =
                    float().filter(|wide| (*wide as f32).is_finite() == wide.is_finite())?;
                self.out.extend((in_range as f32).to_le_bytes());
            }
            Kind::Double => self.out.extend(float()?.to_le_bytes()),
            Kind::String => self.with_length(value.as_str()?.as_bytes()),
            Kind::Bytes => self.with_length(&self.bytes(it, value, None)?),
            Kind::Fixed(size) => {
                let bytes = self.bytes(it, value, Some(*size)).filter(|it| it.len() == *size)?;
                self.out.extend(bytes);
            }
            Kind::Enum(symbols) => {
                write_varint(self.out, symbols.iter().position(|it| value == it)? as i64);
            }
            Kind::Record(_) | Kind::Array(_) | Kind::Map(_) | Kind::Union(_) => return None,
        }
        Some(())
    }

    fn bytes(&self, it: &Type, value: &Value, size: Option<usize>) -> Option<Vec<u8>> {
        match (decimal::digits_of(it).filter(|_| !self.is_default), value) {
            (Some(digits), Value::Number(it)) => decimal::from_text(&it.to_string(), digits, size),
            (Some(digits), _) => decimal::from_text(value.as_str()?, digits, size),
            (None, _) => value.as_str()?.chars().map(|c| u8::try_from(c).ok()).collect(),
        }
    }

    fn union(
        &mut self,
        branches: &[TypeId],
        value: &Value,
        depth: usize,
    ) -> Result<(), RecordError> {
        self.spend(branches.len())?;
        let avro = self.avro;
        let wrapped = value.as_object().filter(|it| it.len() == 1).and_then(|it| {
            let (name, inner) = it.iter().next()?;
            Some((branches.iter().position(|id| avro.types[*id].name == *name)?, inner))
        });
        let (start, field) = (self.out.len(), self.field);
        let mut cause = None;
        for (index, value) in wrapped.into_iter().chain((0..branches.len()).map(|it| (it, value))) {
            write_varint(self.out, index as i64);
            match self.value(branches[index], value, depth + 1) {
                Err(error @ RecordError::Mismatch { .. }) => cause = Some(error),
                done => return done,
            }
            self.out.truncate(start);
            self.field = field;
        }
        Err(cause.unwrap_or_else(|| RecordError::mismatch("the union is empty")))
    }

    fn record(
        &mut self,
        fields: &'a [Field],
        object: &Map<String, Value>,
        depth: usize,
    ) -> Result<(), RecordError> {
        let (mut used, was_default) = (0, self.is_default);
        for field in fields {
            let given = object.get(&field.name);
            let missing = || RecordError::mismatch(format!("field {} is missing", field.name));
            let value = given.or(field.default()).ok_or_else(missing)?;
            used += usize::from(given.is_some());
            (self.field, self.is_default) = (&field.name, was_default || given.is_none());
            let encoded = self.value(field.type_id, value, depth + 1);
            self.is_default = was_default;
            encoded?;
        }
        if used < object.len() {
            self.spend(fields.len() * (used + 1) / 64)?;
            let unknown = object.keys().find(|key| fields.iter().all(|it| it.name != **key));
            let unknown = unknown.map_or("", String::as_str);
            return Err(RecordError::mismatch(format!("the schema has no field {unknown}")));
        }
        Ok(())
    }

    fn block<'v>(
        &mut self,
        item: TypeId,
        entries: impl ExactSizeIterator<Item = (Option<&'v String>, &'v Value)>,
        depth: usize,
    ) -> Result<(), RecordError> {
        if entries.len() > 0 {
            write_varint(self.out, entries.len() as i64);
        }
        for (key, value) in entries {
            if let Some(key) = key {
                self.spend(key.len() / 64)?;
                self.with_length(key.as_bytes());
            }
            self.value(item, value, depth + 1)?;
        }
        self.out.push(0);
        Ok(())
    }

    fn with_length(&mut self, bytes: &[u8]) {
        write_varint(self.out, bytes.len() as i64);
        self.out.extend(bytes);
    }

    fn spend(&mut self, steps: usize) -> Result<(), RecordError> {
        self.steps += steps;
        if self.steps > STEPS_MAX {
            return Err(RecordError::Limit { what: "the number of values", max: STEPS_MAX });
        }
        if self.out.len() > RECORD_BYTES_MAX {
            return Err(RecordError::Limit { what: "the encoded size", max: RECORD_BYTES_MAX });
        }
        Ok(())
    }

    fn expected(&self, it: &Type) -> RecordError {
        let wanted = match decimal::digits_of(it).filter(|_| !self.is_default) {
            Some((precision, scale)) if matches!(it.kind, Kind::Bytes | Kind::Fixed(_)) => {
                format!("a decimal with precision {precision} and scale {scale}")
            }
            _ => format!("a value of type {}", it.name),
        };
        RecordError::mismatch(match self.field {
            "" => format!("expected {wanted}"),
            field => format!("field {field} needs {wanted}"),
        })
    }
}

fn not_finite(text: &str) -> Option<f64> {
    text.parse().ok().filter(|value: &f64| !value.is_finite())
}
