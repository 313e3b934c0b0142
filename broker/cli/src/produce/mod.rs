//! `millrace produce`: writes the lines of standard input as records.

mod command;

pub use command::{Args, CodecName, run};
