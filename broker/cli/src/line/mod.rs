//! The command line before and after clap parses it.

mod invocation;
mod parse;
mod words;

pub use invocation::Invocation;
pub use parse::{parse, reorder, with_connection_flags};
pub use words::{Words, connection_flags};
