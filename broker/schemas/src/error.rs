//! Errors about schemas and about records.

use std::fmt::Display;

/// Libraries quote the input in their messages, so those are cut to this length.
const MESSAGE_CHARS_MAX: usize = 500;

/// Why a schema is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    #[error("the schema has {bytes} bytes; the limit is {max}")]
    TooLarge { bytes: usize, max: usize },
    #[error("{what} exceeds the limit of {max}")]
    Limit { what: &'static str, max: usize },
    #[error("{reason}")]
    Invalid { reason: String },
}

impl SchemaError {
    pub(crate) fn invalid(reason: impl Display) -> SchemaError {
        SchemaError::Invalid { reason: shorten(reason) }
    }

    pub(crate) fn check(what: &'static str, found: usize, max: usize) -> Result<(), SchemaError> {
        if found > max { Err(SchemaError::Limit { what, max }) } else { Ok(()) }
    }
}

/// Why a record cannot be decoded or encoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("the record does not start with a schema id")]
    NoSchemaId,
    #[error("the record ends before its schema does")]
    Truncated,
    #[error("{what} exceeds the limit of {max}")]
    Limit { what: &'static str, max: usize },
    #[error("the record does not match its schema: {reason}")]
    Mismatch { reason: String },
    #[error("the record is not valid JSON: {reason}")]
    NotJson { reason: String },
}

impl RecordError {
    pub(crate) fn mismatch(reason: impl Display) -> RecordError {
        RecordError::Mismatch { reason: shorten(reason) }
    }
}

fn shorten(text: impl Display) -> String {
    let mut text = text.to_string();
    if let Some((end, _)) = text.char_indices().nth(MESSAGE_CHARS_MAX) {
        text.replace_range(end.., "...");
    }
    text
}
