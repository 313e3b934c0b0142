//! Seeded property tests of Avro and JSON Schema. A failure prints the schema or the value.

mod avro;
mod json;
mod random;
