//! Avro. `apache-avro` validates new schemas. Records and comparisons use the graph in `types.rs`,
//! because the library recurses through named types without a bound.

mod canonical;
mod compatibility;
mod decimal;
mod decode;
mod encode;
mod types;
mod validate;

pub(crate) use canonical::canonical;
pub(crate) use compatibility::check;
pub(crate) use decode::decode;
pub(crate) use encode::encode;
pub(crate) use types::Avro;
pub(crate) use validate::validate;
