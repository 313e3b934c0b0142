//! Why a pattern is rejected.

use std::fmt::Display;

/// A pattern that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PatternError {
    /// The syntax is invalid.
    #[error("{reason}")]
    Invalid {
        /// The parser's message.
        reason: String,
    },
    /// A stage exceeded its memory or its work, or the pattern needs more than a DFA.
    #[error("the pattern is too complex: {reason}")]
    TooComplex {
        /// The limit that was reached.
        reason: String,
    },
}

impl PatternError {
    pub(crate) fn invalid(reason: impl Display) -> PatternError {
        PatternError::Invalid { reason: reason.to_string() }
    }

    pub(crate) fn too_complex(reason: impl Display) -> PatternError {
        PatternError::TooComplex { reason: reason.to_string() }
    }
}
