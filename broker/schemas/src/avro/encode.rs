//! Converts JSON to Avro's binary encoding.
//!
//! A union takes its value as it is, for the first branch that fits, or wrapped as in Avro's JSON
//! encoding (`{"string": "a"}`). Missing fields get their defaults. A `float` or `double` takes the
//! nearest value; other types take only a number whose digits they keep. A union prefers those.

use std::str::FromStr;

use super::AvroJson;
use super::decimal::Decimal;
use super::types::{Avro, Field, Kind, Type, TypeId};
use crate::error::RecordError;
use crate::json_text::too_deep;
use crate::json_value::{Json, Object, sorted};
use crate::limits::{JSON_DEPTH_MAX, RECORD_BYTES_MAX};
use crate::number::{exact_float, nearest_float};
use crate::wire::write_varint;

/// Bounds nested defaults and the attempts at union branches, which can both multiply.
pub(super) const STEPS_MAX: usize = 2_000_000;
const TOO_LARGE: RecordError =
    RecordError::Limit { what: "the encoded size", max: RECORD_BYTES_MAX };

pub(crate) fn encode(
    avro: &Avro,
    value: &Json,
    dialect: AvroJson,
    out: &mut Vec<u8>,
) -> Result<(), RecordError> {
    let root = &avro.types[avro.root];
    let mut encoder = Encoder { avro, out, steps: 0, dialect, is_default: false, field: "" };
    match root.kind {
        // Confluent's serializers write a top-level `bytes` without its length.
        Kind::Bytes => encoder.bytes(root, value, None).map(|bytes| encoder.out.extend(bytes)),
        _ => encoder.value(avro.root, value, 0),
    }
}

/// How much a type changes a number that it takes: 0 if not at all.
fn rounding(kind: &Kind, number: &str) -> u8 {
    match kind {
        Kind::Float if exact_float::<f32>(number).is_none() => 2,
        Kind::Double if exact_float::<f64>(number).is_none() => 1,
        _ => 0,
    }
}

/// The index of the branch that a value such as `{"string": "a"}` names, and the value inside.
pub(super) fn unwrap_branch<'v>(
    avro: &Avro,
    branches: &[TypeId],
    value: &'v Json,
) -> Option<(usize, &'v Json)> {
    let Json::Object(object) = value else { return None };
    let (name, inner) = object.first().filter(|_| object.len() == 1)?;
    Some((branches.iter().position(|id| avro.types[*id].name == *name)?, inner))
}

struct Encoder<'a> {
    avro: &'a Avro,
    out: &'a mut Vec<u8>,
    steps: usize,
    dialect: AvroJson,
    /// The value is a default from the schema. Decimals are bytes there.
    is_default: bool,
    /// The innermost field, for error messages.
    field: &'a str,
}

impl<'a> Encoder<'a> {
    fn value(&mut self, id: TypeId, value: &Json, depth: usize) -> Result<(), RecordError> {
        let text_bytes =
            if let Json::String(text) | Json::Number(text) = value { text.len() } else { 0 };
        self.spend(1 + text_bytes / 64)?;
        if depth > 2 * JSON_DEPTH_MAX {
            return Err(too_deep());
        }
        let it = &self.avro.types[id];
        match (&it.kind, value) {
            (Kind::Union(branches), _) => self.union(branches, value, depth),
            (Kind::Record(fields), Json::Object(object)) => self.record(fields, object, depth),
            (Kind::Array(item), Json::Array(items)) => {
                self.block(*item, items.iter().map(|value| (None, value)), depth)
            }
            (Kind::Map(item), Json::Object(entries)) => {
                self.spend(entries.len() / 4)?;
                // Sorted, so that equal keys of records have equal bytes and so one partition.
                let entries = sorted(entries).into_iter();
                self.block(*item, entries.map(|(key, value)| (Some(key), value)), depth)
            }
            (Kind::Bytes, _) => self.bytes(it, value, None).map(|bytes| self.with_length(&bytes)),
            (Kind::Fixed(size), _) => {
                self.bytes(it, value, Some(*size)).map(|bytes| self.out.extend(bytes))
            }
            _ => {
                self.spend(if let Kind::Enum(symbols) = &it.kind {
                    symbols.len() / 64
                } else {
                    0
                })?;
                self.scalar(it, value).ok_or_else(|| self.expected(it, value))
            }
        }
    }

    fn scalar(&mut self, it: &Type, value: &Json) -> Option<()> {
        match (&it.kind, value) {
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Bool(value)) => self.out.push((*value).into()),
            (Kind::Int, _) => write_varint(self.out, value.as_integer::<i32>()?.into()),
            (Kind::Long, _) => write_varint(self.out, value.as_integer()?),
            (Kind::Float, _) => self.out.extend(self.float(value, |it| it as f32)?.to_le_bytes()),
            (Kind::Double, _) => self.out.extend(self.float(value, |it| it)?.to_le_bytes()),
            (Kind::String, Json::String(text)) => self.with_length(text.as_bytes()),
            (Kind::Enum(symbols), Json::String(text)) => {
                write_varint(self.out, symbols.iter().position(|it| it == text)? as i64);
            }
            _ => return None,
        }
        Some(())
    }

    fn float<F>(&self, value: &Json, narrow: fn(f64) -> F) -> Option<F>
    where
        F: Copy + FromStr + Into<f64>,
    {
        match value {
            Json::Number(text) if self.is_default => text.parse().ok().map(narrow),
            Json::Number(text) => nearest_float(text),
            _ => not_finite(value.as_str()?).map(narrow),
        }
    }

    fn bytes(
        &mut self,
        it: &Type,
        value: &Json,
        size: Option<usize>,
    ) -> Result<Vec<u8>, RecordError> {
        let bytes = match (self.decimal(it), value) {
            (Some(_), _) if size > Some(RECORD_BYTES_MAX) => return Err(TOO_LARGE),
            (Some(decimal), Json::String(text)) if self.dialect == AvroJson::Standard => {
                let fits = |bytes: &Vec<u8>| {
                    let again = decimal.decode(bytes).and_then(|it| decimal.encode(&it, 0));
                    !bytes.is_empty() && matches!(again, Ok(Some(_)))
                };
                code_points(text).filter(fits).filter(|_| !is_fraction(text))
            }
            (Some(decimal), Json::Number(text) | Json::String(text)) => {
                decimal.encode(text, size.unwrap_or(0))?
            }
            (None, Json::String(text)) => code_points(text),
            _ => None,
        };
        self.spend(bytes.as_ref().map_or(0, Vec::len) / 64)?;
        let bytes = bytes.filter(|bytes| size.is_none_or(|size| bytes.len() == size));
        bytes.ok_or_else(|| self.expected(it, value))
    }

    fn decimal(&self, it: &Type) -> Option<Decimal> {
        Decimal::of(it).filter(|_| !self.is_default)
    }

    fn union(
        &mut self,
        branches: &[TypeId],
        value: &Json,
        depth: usize,
    ) -> Result<(), RecordError> {
        self.spend(branches.len())?;
        let wrapped = unwrap_branch(self.avro, branches, value);
        let (start, field) = (self.out.len(), self.field);
        let mut cause = None;
        let mut order: Vec<usize> = (0..branches.len()).collect();
        if let (Json::Number(text), false) = (value, self.is_default) {
            order.sort_by_cached_key(|index| {
                rounding(&self.avro.types[branches[*index]].kind, text)
            });
        }
        for (index, value) in wrapped.into_iter().chain(order.into_iter().map(|it| (it, value))) {
            write_varint(self.out, index as i64);
            let is_null = matches!(self.avro.types[branches[index]].kind, Kind::Null);
            match self.value(branches[index], value, depth + 1) {
                // That the value is not null explains nothing.
                Err(RecordError::Mismatch { .. }) if is_null && cause.is_some() => {}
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
        object: &Object,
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
        if used < object.len() && !was_default {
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
        entries: impl ExactSizeIterator<Item = (Option<&'v String>, &'v Json)>,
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
            return Err(TOO_LARGE);
        }
        Ok(())
    }

    fn expected(&self, it: &Type, value: &Json) -> RecordError {
        let wanted = match (self.decimal(it), &it.kind, value) {
            (Some(decimal), _, Json::String(_)) if self.dialect == AvroJson::Standard => {
                format!("{decimal}, as a number without quotes or as bytes that do not read as one")
            }
            (Some(decimal), ..) => decimal.to_string(),
            (_, Kind::Float | Kind::Double, Json::Number(_)) => {
                format!("a number within the range of type {}", it.name)
            }
            _ if self.is_default => {
                format!("a value of type {}, and its default is not one", it.name)
            }
            _ => format!("a value of type {}", it.name),
        };
        RecordError::mismatch(match self.field {
            "" => format!("expected {wanted}"),
            field => format!("field {field} needs {wanted}"),
        })
    }
}

/// Avro's JSON encoding writes each byte as the character with its value.
fn code_points(text: &str) -> Option<Vec<u8>> {
    text.chars().map(|c| u8::try_from(c).ok()).collect()
}

/// Whether this is a number with a point. The bytes of a decimal hardly ever are, and taking `12.50`
/// for them would store 2112963474.40.
fn is_fraction(text: &str) -> bool {
    let is_digits = |it: &str| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_digit());
    let parts = text.strip_prefix('-').unwrap_or(text).split_once('.');
    parts.is_some_and(|(whole, fraction)| is_digits(whole) && is_digits(fraction))
}

/// `NaN` and the infinities, which JSON has only as strings. A number in quotes is none of them.
pub(super) fn not_finite(text: &str) -> Option<f64> {
    let is_word = text.len() <= "-Infinity".len() && !text.contains(|c: char| c.is_ascii_digit());
    if is_word { text.parse().ok() } else { None }
}
