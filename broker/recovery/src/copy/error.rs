//! Why copying batches from another replica stopped.

use replica::CheckpointFailure;
use rpc::{CallError, CallFailure};

/// Why a copy stopped. It resumes with the next attempt or snapshot offer.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error("the source node is unknown")]
    UnknownNode,
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the copy is throttled")]
    Throttled,
    #[error("catch-up of an out-of-sync replica has priority")]
    Preempted,
    #[error("the copy is paused")]
    Paused,
    #[error("the replica caught up from log entries")]
    NotNeeded,
    #[error("the node has not started yet")]
    TooEarly,
    #[error("this node's disk is full")]
    NoSpace,
    #[error("failed to decode the response: {0}")]
    InvalidResponse(#[from] CallFailure),
    #[error("timed out waiting for metadata index {0}")]
    Metadata(u64),
    #[error("{0}")]
    Invalid(String),
    /// `is_confirmed`: every live replica has reported corruption.
    #[error("no available replica has a valid batch at offset {offset}")]
    Corrupt { offset: i64, is_confirmed: bool },
    /// The local log has to be rebuilt instead of continued.
    #[error(
        "node {node} has removed tombstones below offset {purge_offset} that this replica missed"
    )]
    Stale { node: i32, purge_offset: i64 },
    #[error("partition {name}: {source}")]
    Partition { name: String, source: Box<CopyError> },
    #[error(transparent)]
    Log(#[from] local_store::log::LogError),
    #[error(transparent)]
    Checkpoint(#[from] CheckpointFailure),
}
