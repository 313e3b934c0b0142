//! Validates the defaults of a new Avro schema.
//!
//! Avro's Java library checks little more than the JSON type, and published schemas rely on that:
//! an enum's default need not be a symbol, a fixed's may have any length, and a record's may have
//! other members. A record that needs a default which cannot be encoded is rejected.

use super::encode::{STEPS_MAX, not_finite, unwrap_branch};
use super::types::{Avro, Kind, TypeId};
use crate::error::SchemaError;
use crate::json_value::Json;
use crate::limits::JSON_DEPTH_MAX;

pub(super) fn check_defaults(avro: &Avro) -> Result<(), SchemaError> {
    let mut check = Check { avro, steps: 0 };
    for it in &avro.types[avro.first_own..] {
        let Kind::Record(fields) = &it.kind else { continue };
        for (field, default) in fields.iter().filter_map(|field| Some((field, field.default()?))) {
            let cause = match check.fits(field.type_id, default, 0) {
                Ok(true) => continue,
                Ok(false) => format!("not a value of type {}", avro.types[field.type_id].name),
                Err(limit) => limit.to_string(),
            };
            let place = format!("field {} of {}", field.name, it.name);
            return Err(SchemaError::invalid(format!("invalid default for {place}: {cause}")));
        }
    }
    Ok(())
}

struct Check<'a> {
    avro: &'a Avro,
    steps: usize,
}

impl Check<'_> {
    fn fits(&mut self, id: TypeId, value: &Json, depth: usize) -> Result<bool, SchemaError> {
        self.steps += 1 + if let Json::Number(text) = value { text.len() / 64 } else { 0 };
        SchemaError::check("the number of values", self.steps, STEPS_MAX)?;
        SchemaError::check("the nesting depth", depth, 2 * JSON_DEPTH_MAX)?;
        let avro = self.avro;
        Ok(match (&avro.types[id].kind, value) {
            (Kind::Null, Json::Null)
            | (Kind::Boolean, Json::Bool(_))
            | (Kind::Float | Kind::Double, Json::Number(_))
            | (Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Fixed(_), Json::String(_)) => {
                true
            }
            (Kind::Float | Kind::Double, Json::String(text)) => not_finite(text).is_some(),
            (Kind::Int, _) => value.as_integer::<i32>().is_some(),
            (Kind::Long, _) => value.as_integer::<i64>().is_some(),
            (Kind::Array(item), Json::Array(items)) => {
                !self.any(false, items.iter().map(|it| (*item, Some(it))), depth)?
            }
            (Kind::Map(item), Json::Object(entries)) => {
                !self.any(false, entries.values().map(|it| (*item, Some(it))), depth)?
            }
            (Kind::Record(fields), Json::Object(object)) => {
                let values =
                    fields.iter().map(|it| (it.type_id, object.get(&it.name).or(it.default())));
                !self.any(false, values, depth)?
            }
            (Kind::Union(branches), _) => {
                self.steps += branches.len();
                let wrapped = unwrap_branch(avro, branches, value);
                let wrapped = wrapped.map(|(index, inner)| (branches[index], Some(inner)));
                self.any(true, branches.iter().map(|id| (*id, Some(value))).chain(wrapped), depth)?
            }
            _ => false,
        })
    }

    /// Whether one of the values gets this verdict. A missing value does not fit.
    fn any<'v>(
        &mut self,
        verdict: bool,
        values: impl Iterator<Item = (TypeId, Option<&'v Json>)>,
        depth: usize,
    ) -> Result<bool, SchemaError> {
        for (id, value) in values {
            if value.map_or(Ok(false), |value| self.fits(id, value, depth + 1))? == verdict {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
