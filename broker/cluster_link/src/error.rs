//! The errors of links. No message contains a secret.

use protocol::ErrorCode;
use serde::{Deserialize, Serialize};

/// Why an operation on a link was rejected. It crosses nodes, so the variants keep their order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LinkError {
    /// Some nodes would not know the records.
    #[error("links need millrace.format.version 5; finish the upgrade of all nodes first")]
    FormatVersion,
    /// No link has this name.
    #[error("link {0} does not exist")]
    UnknownLink(String),
    /// The request is wrong, or contradicts the state of either cluster.
    #[error("{0}")]
    Invalid(String),
    /// The source cannot be used with these settings.
    #[error("{0}")]
    Source(String),
    /// A promotion or reversal would lose or repeat records now, but may succeed later.
    #[error("{0}")]
    NotDrained(String),
    /// Some nodes would not know the records or settings.
    #[error(
        "reversals and --copy need millrace.format.version 9; finish the upgrade of all nodes first"
    )]
    FormatVersion9,
}

/// A failed request to the source. The link retries it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SourceError {
    #[error("cannot reach the source at {address}: {cause}")]
    Unreachable { address: String, cause: String },
    #[error("cannot log in to the source at {address}: {cause}")]
    Login { address: String, cause: String },
    #[error("invalid response from {address}: {cause}; check the address and security.protocol")]
    Malformed { address: String, cause: String },
    #[error(
        "the source at {address} has no usable version of {api:?}; it must be like Kafka 2.1 or later"
    )]
    Unsupported { address: String, api: protocol::ApiKey },
    #[error("the source responded with {} to {what}", code_name(*.code))]
    Rejected { what: String, code: i16 },
    #[error("{address} belongs to cluster {found}, not to the link's source {expected}")]
    OtherCluster { address: String, expected: String, found: String },
    #[error("the source does not list broker {0}")]
    UnknownBroker(i32),
    #[error("the source's brokers do not agree on {0} yet")]
    Disagreement(String),
    #[error("{0}")]
    Settings(String),
}

impl From<SourceError> for LinkError {
    fn from(error: SourceError) -> LinkError {
        LinkError::Source(error.to_string())
    }
}

impl SourceError {
    pub(crate) fn check(code: i16, what: impl FnOnce() -> String) -> Result<(), SourceError> {
        if code == 0 { Ok(()) } else { Err(SourceError::Rejected { what: what(), code }) }
    }
}

fn code_name(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| format!("error {code}"), |it| it.name().to_owned())
}

/// How a source partition has stopped being a continuation of its mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Divergence {
    #[error("the source was truncated: it ends at offset {source_end}, and the mirror at {end}")]
    Truncated { source_end: i64, end: i64 },
    #[error("the source was truncated or replaced: it has other records at offset {offset}")]
    Rewritten { offset: i64 },
    #[error("the source deleted offsets {end} to {} before they were copied", .source_start - 1)]
    Deleted { end: i64, source_start: i64 },
    #[error("compaction may have removed the end of the transactions open at offset {offset}")]
    MarkerRemoved { offset: i64 },
}
