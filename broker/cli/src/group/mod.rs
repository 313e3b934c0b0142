//! `millrace group`.

mod command;
mod seek;

pub use command::{Command, as_json, describe, run};
