//! `millrace group`.

mod command;
mod offsets_file;
mod seek;

pub use command::{Command, as_json, describe, run};
