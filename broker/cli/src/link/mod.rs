//! `millrace link`.

mod command;
mod status;

pub use command::{Command, run};
