//! Filters on the key, the value and the headers of a record, such as
//! `value.price >= 100 and header.venue == XNAS`. `docs/reference/cli.md` describes the language.
//!
//! No I/O. The size of a filter is bounded and each comparison takes time linear in the record, so
//! a node can evaluate a filter that a client sent.
#![forbid(unsafe_code)]

mod comparison;
mod decimal;
mod error;
mod filter;
mod parser;

pub use error::FilterError;
pub use filter::{Filter, Header, Record};
