//! What a fetch session, or the last fetch of a connection, remembers about one partition.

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
    /// Last stable offset in the last response.
    pub sent_last_stable_offset: i64,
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
            sent_last_stable_offset: -1,
            sent_log_start_offset: -1,
            rank: 0,
            idle_offset: None,
            has_backlog: false,
        }
    }

    /// Takes the parameters of the next request.
    pub(super) fn update(&mut self, requested: CachedPartition) {
        if self.needs_epoch_check(&requested) {
            self.idle_offset = None;
        }
        self.fetch_offset = requested.fetch_offset;
        self.bytes_max = requested.bytes_max;
        self.current_leader_epoch = requested.current_leader_epoch;
        self.last_fetched_epoch = requested.last_fetched_epoch;
    }

    /// Whether only a read can tell if the epochs of `requested` are valid.
    fn needs_epoch_check(&self, requested: &CachedPartition) -> bool {
        if requested.current_leader_epoch != self.current_leader_epoch {
            return true;
        }
        if requested.last_fetched_epoch < 0 {
            return false;
        }

        // The current epoch has no end, so the client cannot have read beyond it.
        let may_pass_epoch_end = requested.fetch_offset != self.fetch_offset
            && requested.last_fetched_epoch != requested.current_leader_epoch;
        requested.last_fetched_epoch != self.last_fetched_epoch || may_pass_epoch_end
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
        self.sent_last_stable_offset = sent.last_stable_offset;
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
    /// Last stable offset in the response.
    pub last_stable_offset: i64,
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a partition whose read at `before` reached offset 9 is idle for a request `after`.
    /// Each has a fetch offset, a current leader epoch and a last fetched epoch.
    fn stays_idle(before: (i64, i32, i32), after: (i64, i32, i32)) -> bool {
        let requested =
            |(offset, current, last)| CachedPartition::requested(offset, 1, current, last);
        let mut cached = CachedPartition { idle_offset: Some(9), ..requested(before) };
        cached.update(requested(after));
        cached.is_idle()
    }

    #[test]
    fn a_partition_is_read_again_unless_an_earlier_read_has_checked_its_epochs() {
        assert!(stays_idle((5, 3, -1), (9, 3, -1)));
        assert!(stays_idle((9, 3, 2), (9, 3, 2)));
        assert!(stays_idle((5, 3, 3), (9, 3, 3)));

        assert!(!stays_idle((9, 3, -1), (9, 4, -1)), "another current epoch");
        assert!(!stays_idle((9, 3, 3), (9, 3, 2)), "another last fetched epoch");
        assert!(!stays_idle((5, 3, 2), (9, 3, 2)), "epoch 2 may end before offset 9");
        assert!(!stays_idle((5, 3, 3), (8, 3, 3)), "offset 8 has a record");
    }
}
