//! `millrace produce`: writes the lines of standard input as records.

mod command;
mod lines;
mod text_line;

pub use command::{Args, CodecName, run};
