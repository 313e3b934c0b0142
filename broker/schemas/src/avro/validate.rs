//! Validates a new Avro schema: names, symbols, fields and unions with `apache-avro`, defaults here.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::encode::check_defaults;
use super::types::{Avro, Kind, TypeId};
use crate::error::SchemaError;

pub(crate) fn validate(avro: &Avro) -> Result<(), SchemaError> {
    let outline = outline(avro, avro.root, &mut BTreeSet::new());
    apache_avro::Schema::parse(outline).map_err(SchemaError::invalid)?;
    check_defaults(avro)
}

/// The structure of a type. The library would expand field defaults and copy a type for each alias,
/// both without a bound, so those are left out. Types of dependencies become empty records.
fn outline(avro: &Avro, id: TypeId, defined: &mut BTreeSet<TypeId>) -> Value {
    let it = &avro.types[id];
    let name = outline_name(&it.name, id);
    if it.is_named() && !defined.insert(id) {
        return name.into();
    }
    let mut inner = |id: &TypeId| outline(avro, *id, defined);
    match &it.kind {
        _ if id < avro.first_own => json!({"type": "record", "name": name, "fields": []}),
        Kind::Record(fields) => {
            let fields = fields
                .iter()
                .map(|it| object([("name", it.name.clone().into()), ("type", inner(&it.type_id))]));
            object([("type", "record".into()), ("name", name.into()), ("fields", fields.collect())])
        }
        Kind::Enum(symbols) => {
            let mut outline = json!({"type": "enum", "name": name, "symbols": symbols});
            if let Some(default) = it.attributes.get("default") {
                outline["default"] = default.clone();
            }
            outline
        }
        Kind::Fixed(size) => json!({"type": "fixed", "name": name, "size": size}),
        Kind::Array(items) => object([("type", "array".into()), ("items", inner(items))]),
        Kind::Map(values) => object([("type", "map".into()), ("values", inner(values))]),
        Kind::Union(branches) => branches.iter().map(inner).collect(),
        _ => it.name.clone().into(),
    }
}

/// Confluent's registry accepts namespaces that the specification and the library do not, such as
/// `my-db.public`. Those are replaced with one that is unique to the type.
fn outline_name(full_name: &str, id: TypeId) -> String {
    let is_identifier = |part: &str| {
        part.starts_with(|c: char| !c.is_ascii_digit())
            && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    match full_name.rsplit_once('.') {
        // The leading dot keeps a name without a namespace from inheriting one.
        None => format!(".{full_name}"),
        Some((namespace, _)) if namespace.split('.').all(is_identifier) => full_name.to_owned(),
        Some((_, name)) => format!("_namespace{id}.{name}"),
    }
}

/// Unlike `json!`, this moves the values instead of copying them at every level.
fn object<const N: usize>(members: [(&str, Value); N]) -> Value {
    members.into_iter().collect()
}
