//! Tests of the `schemas` crate, mostly as tables of cases.

mod compatibility;
mod identity;
mod numbers;
mod parsing;
mod properties;
mod protobuf;
mod records;
mod tolerance;

use schemas::{Dependency, Schema, SchemaError, SchemaType};

/// Parses and validates a schema. In JSON, the tests write `'` for `"`.
fn try_parse(
    schema_type: SchemaType,
    text: &str,
    references: &[(&str, &str)],
) -> Result<Schema, SchemaError> {
    let dependency =
        |(name, text): &(&str, &str)| Dependency { name: (*name).into(), text: quoted(text) };
    let dependencies: Vec<_> = references.iter().map(dependency).collect();
    let schema = Schema::parse(schema_type, &quoted(text), &dependencies)?;
    schema.validate().map(|()| schema)
}

fn parse(schema_type: SchemaType, text: &str) -> Schema {
    try_parse(schema_type, text, &[]).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn quoted(text: &str) -> String {
    text.replace('\'', "\"")
}

fn record(fields: &str) -> String {
    format!("{{'type':'record','name':'R','fields':[{fields}]}}")
}

fn proto3(declarations: &str) -> String {
    format!("syntax = 'proto3'; {declarations}")
}
