//! The command line before and after clap parses it.

mod parse;
mod words;

pub use parse::{parse, reorder, with_connection_flags};
pub use words::{Words, connection_flags};
