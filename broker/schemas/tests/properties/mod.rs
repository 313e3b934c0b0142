//! Seeded property tests. A failure prints the schema or the value.

mod avro;
mod json;
mod protobuf;
mod random;
