//! Regular expressions from clients, with bounded compilation and matching in linear time.
#![forbid(unsafe_code)]

mod dfa;

pub use dfa::{Dfa, TooComplex};
pub use regex_syntax as syntax;
