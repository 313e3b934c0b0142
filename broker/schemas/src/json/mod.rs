//! JSON Schema, drafts 4 to 2020-12. `boon` validates schemas and records. Comparisons use the
//! graph in `graph.rs`, in which the drafts look alike.

mod compatibility;
mod document;
mod graph;
mod keywords;
mod lenient;
mod rules;
mod steps;
mod validate;

pub(crate) use compatibility::check;
pub(crate) use document::JsonSchema;
pub(crate) use validate::{validate_record, validate_schema};
