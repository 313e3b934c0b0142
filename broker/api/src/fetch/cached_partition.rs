//! What a fetch session remembers about one partition.

use std::rc::Rc;

use indexmap::IndexMap;
use metadata::TopicId;
use runtime::collections::BuildHasher;

/// Names a partition the way the request did: by topic id (v13 and later) or by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionKey {
    /// Zero when the request used names.
    pub topic_id: TopicId,
    /// Empty when the request used ids.
    pub topic_name: Rc<str>,
    /// The partition index.
    pub index: i32,
}

/// The client's fetch parameters for one partition, and the offsets last sent to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CachedPartition {
    /// Next offset to read.
    pub fetch_offset: i64,
    /// `partition_max_bytes`.
    pub bytes_max: i32,
    /// The leader epoch known to the client, -1 if none.
    pub current_leader_epoch: i32,
    /// Epoch of the last fetched record, -1 if none.
    pub last_fetched_epoch: i32,
    /// High watermark in the last response; -1 forces the partition into the next response.
    pub sent_high_watermark: i64,
    /// Log start offset in the last response.
    pub sent_log_start_offset: i64,
    /// Partitions are read in the order of their ranks.
    pub(super) rank: u64,
    /// The fetch offset at which a read is known to find nothing that the client lacks.
    pub(super) idle_offset: Option<i64>,
    /// The last response left out records of the partition.
    pub(super) has_backlog: bool,
}

impl CachedPartition {
    /// A newly requested partition, for which nothing has been sent yet.
    pub fn requested(
        fetch_offset: i64,
        bytes_max: i32,
        current_leader_epoch: i32,
        last_fetched_epoch: i32,
    ) -> CachedPartition {
        CachedPartition {
            fetch_offset,
            bytes_max,
            current_leader_epoch,
            last_fetched_epoch,
            sent_high_watermark: -1,
            sent_log_start_offset: -1,
            rank: 0,
            idle_offset: None,
            has_backlog: false,
        }
    }

    /// Takes the parameters of an incremental request.
    pub(super) fn update(&mut self, requested: CachedPartition) {
        // Only a read can check an epoch.
        if requested.current_leader_epoch != self.current_leader_epoch
            || requested.last_fetched_epoch >= 0
        {
            self.idle_offset = None;
        }
        self.fetch_offset = requested.fetch_offset;
        self.bytes_max = requested.bytes_max;
        self.current_leader_epoch = requested.current_leader_epoch;
        self.last_fetched_epoch = requested.last_fetched_epoch;
    }

    /// Whether a read would add nothing to a response.
    pub(super) fn is_idle(&self) -> bool {
        self.idle_offset == Some(self.fetch_offset)
    }

    /// Whether a response with this state must include the partition.
    pub(super) fn differs_from(&self, state: &SentState) -> bool {
        state.bytes > 0
            || state.notable
            || self.sent_high_watermark != state.high_watermark
            || self.sent_log_start_offset != state.log_start_offset
    }

    /// Records a state that the client has, or is being sent.
    pub(super) fn remember(&mut self, sent: &SentState) {
        self.sent_high_watermark = if sent.failed { -1 } else { sent.high_watermark };
        self.sent_log_start_offset = sent.log_start_offset;
        self.idle_offset = sent.end_offset;
        self.has_backlog = sent.has_backlog;
    }
}

/// The partitions of a request in its order, or those of a session.
pub type Partitions = IndexMap<PartitionKey, CachedPartition, BuildHasher>;

/// The part of a partition's response that the session tracks.
#[derive(Clone, Copy, Debug)]
pub struct SentState {
    /// High watermark in the response.
    pub high_watermark: i64,
    /// Log start offset in the response.
    pub log_start_offset: i64,
    /// Bytes of records.
    pub bytes: usize,
    /// More records could have been read at once.
    pub has_backlog: bool,
    /// The partition has an error, a diverging epoch or a preferred replica, so it is always
    /// included.
    pub notable: bool,
    /// The error code is not NONE.
    pub failed: bool,
    /// The offset up to which the client can read, if only a notified change can alter the result
    /// of a read there.
    pub end_offset: Option<i64>,
}
