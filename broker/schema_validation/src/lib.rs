//! The schema registry's part of the append path, as the replica layer's [`replica::AppendCheck`].
//!
//! - `schema_ids.rs`: the records of a topic that asks for it must name a registered schema;
//! - `lookup.rs`: the leader of `_schemas` knows which are registered.
#![forbid(unsafe_code)]

mod lookup;
mod schema_ids;

pub use schema_ids::SchemaValidator;
