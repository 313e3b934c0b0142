//! `millrace link`.

mod command;
mod reverse;
mod status;
mod wait;

pub use command::{Command, run};
