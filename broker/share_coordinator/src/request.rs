//! The requests of the share coordinator. They cross nodes as postcard, so variants and fields keep
//! their order.

use serde::{Deserialize, Serialize};

use crate::{PartitionKey, ShareState};

/// The epochs that fence a partition leader's writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epochs {
    /// Changes when an operator resets or deletes the offsets.
    pub state: i32,
    /// The highest leader epoch of the partition that has read the state.
    pub leader: i32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Reads the state for a partition leader, and fences the earlier leaders. If there is no state
    /// and `initial_offset` is set, creates it.
    Read {
        group_id: String,
        partition: PartitionKey,
        leader_epoch: i32,
        initial_offset: Option<i64>,
    },
    /// Merges a partition leader's state into the stored one.
    Write { group_id: String, partition: PartitionKey, epochs: Epochs, state: ShareState },
    /// Summarizes all share partitions of a group.
    Describe { group_id: String },
    /// Sets start offsets and discards all progress. A negative offset deletes the state.
    Reset { group_id: String, offsets: Vec<(PartitionKey, i64)> },
    /// Deletes the state of these topics, or of all topics.
    Delete { group_id: String, topic_ids: Option<Vec<[u8; 16]>> },
}

impl Request {
    /// The key that selects the coordinator. One coordinator has all the state of a group.
    pub fn group_id(&self) -> &str {
        match self {
            Request::Read { group_id, .. }
            | Request::Write { group_id, .. }
            | Request::Describe { group_id }
            | Request::Reset { group_id, .. }
            | Request::Delete { group_id, .. } => group_id,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The result of `Read`.
    State(Epochs, ShareState),
    /// The result of `Write` and `Reset`.
    Stored,
    /// The result of `Describe`, ordered by partition.
    Summaries(Vec<Summary>),
    /// The result of `Delete`: the topics that had state.
    Deleted(Vec<[u8; 16]>),
}

/// The position of a share group in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    pub partition: PartitionKey,
    pub leader_epoch: i32,
    pub start_offset: i64,
    /// The offsets after the start offset that are in a final state.
    pub delivery_complete_count: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ShareError {
    #[error("the share partition has no state")]
    Uninitialized,
    #[error("the partition has a newer leader")]
    FencedLeaderEpoch,
    #[error("the share group's offsets were reset or deleted")]
    FencedStateEpoch,
    #[error("the share coordinator is not available")]
    CoordinatorNotAvailable,
}
