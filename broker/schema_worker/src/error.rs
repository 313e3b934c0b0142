//! Why a job has no result.

use schemas::{RecordError, SchemaError};
use serde::{Deserialize, Serialize};

/// Why a job has no result.
#[derive(Debug, thiserror::Error)]
pub enum WorkerError {
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error(
        "the schema or record needs more than {mib} MiB of memory, or made its parser fail; \
         simplify it, or raise millrace.memory.bytes"
    )]
    Memory { mib: usize },
    #[error("the schema or record cannot be processed within {seconds} s of CPU time; simplify it")]
    CpuTime { seconds: u64 },
    #[error("the schema worker is unavailable: {reason}")]
    Unavailable { reason: String },
    #[error("the request was abandoned, because {reason}")]
    Abandoned { reason: &'static str },
}

impl WorkerError {
    pub(crate) fn unavailable(reason: impl ToString) -> WorkerError {
        WorkerError::Unavailable { reason: reason.to_string() }
    }

    /// Whether the same job would fail again.
    pub fn is_permanent(&self) -> bool {
        match self {
            WorkerError::Rejected(_) | WorkerError::Memory { .. } | WorkerError::CpuTime { .. } => {
                true
            }
            WorkerError::Unavailable { .. } | WorkerError::Abandoned { .. } => false,
        }
    }
}

/// An error of the `schemas` crate, in a form that can cross a socket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    #[error("the schema has {bytes} bytes; the limit is {max}")]
    TooLarge { bytes: usize, max: usize },
    #[error("{reason}")]
    Schema { reason: String },
    #[error("{reason}")]
    Record { reason: String },
}

impl From<SchemaError> for Rejection {
    fn from(error: SchemaError) -> Rejection {
        match error {
            SchemaError::TooLarge { bytes, max } => Rejection::TooLarge { bytes, max },
            SchemaError::Limit { .. } | SchemaError::Invalid { .. } => {
                Rejection::Schema { reason: error.to_string() }
            }
        }
    }
}

impl From<RecordError> for Rejection {
    fn from(error: RecordError) -> Rejection {
        Rejection::Record { reason: error.to_string() }
    }
}
