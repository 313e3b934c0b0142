//! Why a filter is rejected.

use bounded_regex::PatternError;

/// A filter that cannot be used. Columns count characters from 1.
#[derive(Debug, thiserror::Error)]
pub enum FilterError {
    #[error("expected {expected} at column {column}")]
    Syntax { column: usize, expected: &'static str },
    #[error("invalid regular expression at column {column}: {cause}")]
    Pattern { column: usize, cause: PatternError },
    #[error("a filter may have at most {max} {what}")]
    Limit { what: &'static str, max: usize },
}
