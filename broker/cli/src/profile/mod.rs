//! `millrace profile`: named connection settings.

mod command;
mod store;

pub use command::{Command, run};
pub use store::{BOOTSTRAP_KEY, Profiles};
