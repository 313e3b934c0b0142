//! `millrace schema`, and the use of schemas by `produce` and `consume`.

mod command;
mod records;
mod rest;

pub use command::{Command, run};
pub use records::{SchemaChoice, SchemaDecoder, SchemaEncoder};
pub use rest::{RegistryFlags, Rest};
