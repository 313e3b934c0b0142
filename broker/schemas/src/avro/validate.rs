//! Validates a new Avro schema: its names, symbols, fields, unions and defaults.
//!
//! A namespace may be any text, as registries hold many such as `my-db.public`.

use std::collections::BTreeSet;

use super::defaults::check_defaults;
use super::types::{Avro, Field, Kind, Type, split_name};
use crate::error::SchemaError;

const ORDERS: [&str; 3] = ["ascending", "descending", "ignore"];

pub(crate) fn validate(avro: &Avro) -> Result<(), SchemaError> {
    for it in &avro.types[avro.first_own..] {
        check_type(avro, it).map_err(|why| SchemaError::invalid(format!("{}: {why}", it.name)))?;
    }
    check_defaults(avro)
}

fn check_type(avro: &Avro, it: &Type) -> Result<(), String> {
    if it.is_named() {
        check_name(split_name(&it.name).1)?;
    }
    match &it.kind {
        Kind::Record(fields) => {
            fields.iter().try_for_each(check_field)?;
            check_distinct("field", fields.iter().map(|field| (&*field.name, true)))
        }
        Kind::Enum(symbols) => {
            symbols.iter().try_for_each(|symbol| check_name(symbol))?;
            match it.default_symbol().filter(|default| symbols.iter().all(|it| it != default)) {
                Some(default) => Err(format!("the default {default} is not one of the symbols")),
                None => check_distinct("symbol", symbols.iter().map(|symbol| (&**symbol, true))),
            }
        }
        Kind::Union(branches) => {
            let branches = branches.iter().map(|id| &avro.types[*id]);
            if branches.clone().any(|branch| matches!(branch.kind, Kind::Union(_))) {
                return Err("a branch may not be another union".to_owned());
            }
            check_distinct("branch", branches.map(|branch| (&*branch.name, branch.is_named())))
        }
        _ => Ok(()),
    }
}

fn check_field(field: &Field) -> Result<(), String> {
    let is_order = |text: &str| ORDERS.iter().any(|order| order.eq_ignore_ascii_case(text));
    if field.attributes.get("order").is_some_and(|order| !order.as_str().is_some_and(is_order)) {
        return Err(format!("the order of {} must be one of {}", field.name, ORDERS.join(", ")));
    }
    check_name(&field.name)
}

fn check_name(name: &str) -> Result<(), String> {
    let is_valid = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let rule = "use ASCII letters, `_` and, except at the start, digits";
    if is_valid { Ok(()) } else { Err(format!("'{name}' is not a valid name; {rule}")) }
}

/// Each name comes with whether the schema chose it, because a record may be named `map`.
fn check_distinct<'a>(
    what: &str,
    mut names: impl Iterator<Item = (&'a str, bool)>,
) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some((name, _)) => Err(format!("the {what} {name} occurs twice")),
        None => Ok(()),
    }
}
