//! Regular expressions from clients. Each stage counts its work, so a pattern costs milliseconds or
//! gets an error, and the outcome does not depend on a clock.
#![forbid(unsafe_code)]

mod dfa;
mod error;
mod lazy_dfa;
mod parse;
mod re2;
mod topic_regex;

pub use dfa::Dfa;
pub use error::PatternError;
pub use parse::{Flags, parse, parse_re2};
pub use regex_syntax as syntax;
pub use topic_regex::TopicRegex;
