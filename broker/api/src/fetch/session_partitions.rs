//! The partitions of a fetch in response order, and how a session updates them.
//!
//! Runs on the shard that accepted the connection and does no I/O. No function is quadratic in the
//! number of partitions, because the shard serves no other request while it runs.

use std::rc::Rc;

use indexmap::IndexMap;
use metadata::TopicId;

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
    /// Whether the last response had records of this partition.
    returned_records: bool,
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
            returned_records: false,
        }
    }

    /// Records the state being sent and returns whether the response must include the partition.
    fn record_sent(&mut self, sent: &SentState) -> bool {
        let changed = sent.bytes > 0
            || sent.notable
            || self.sent_high_watermark != sent.high_watermark
            || self.sent_log_start_offset != sent.log_start_offset;
        self.remember(sent);
        changed
    }

    pub(super) fn remember(&mut self, sent: &SentState) {
        self.returned_records = sent.bytes > 0;
        self.sent_high_watermark = if sent.failed { -1 } else { sent.high_watermark };
        self.sent_log_start_offset = sent.log_start_offset;
    }
}

/// Partitions in response order.
pub type Partitions = IndexMap<PartitionKey, CachedPartition, hash::Fixed>;

/// A hasher without a random seed.
pub mod hash {
    /// Builds the standard hasher with fixed keys, which keeps simulations deterministic.
    pub type Fixed = std::hash::BuildHasherDefault<std::hash::DefaultHasher>;
}

/// The part of a partition's response that the session tracks.
#[derive(Clone, Copy, Debug)]
pub struct SentState {
    /// High watermark in the response.
    pub high_watermark: i64,
    /// Log start offset in the response.
    pub log_start_offset: i64,
    /// Bytes of records.
    pub bytes: usize,
    /// The partition has an error, a diverging epoch or a preferred replica, so it is always
    /// included.
    pub notable: bool,
    /// The error code is not NONE.
    pub failed: bool,
}

/// Adds or updates the partitions listed in an incremental request and removes the forgotten ones.
pub(super) fn update(partitions: &mut Partitions, named: Partitions, forgotten: &[PartitionKey]) {
    for (key, requested) in named {
        match partitions.get_mut(&key) {
            Some(cached) => {
                let sent = (cached.sent_high_watermark, cached.sent_log_start_offset);
                *cached = requested;
                (cached.sent_high_watermark, cached.sent_log_start_offset) = sent;
            }
            None => {
                partitions.insert(key, requested);
            }
        }
    }
    if forgotten.is_empty() {
        return;
    }
    let mut stays = vec![true; partitions.len()];
    for at in forgotten.iter().filter_map(|key| partitions.get_index_of(key)) {
        stays[at] = false;
    }
    let mut stays = stays.into_iter();
    partitions.retain(|_, _| stays.next().unwrap_or(true));
}

/// Records a response and moves the partitions that returned records to the end of the order.
/// Returns, for each partition, whether the response must include it.
pub(super) fn record_sent<'a>(
    partitions: &mut Partitions,
    response: impl IntoIterator<Item = (&'a PartitionKey, SentState)>,
) -> Vec<bool> {
    let mut any_returned_records = false;
    let mut record_sent = |(at, (key, sent)): (usize, (&PartitionKey, SentState))| {
        any_returned_records |= sent.bytes > 0;
        // A response is normally in the session's order, which saves hashing its keys.
        match partitions.get_index_mut(at) {
            Some((known, cached)) if known == key => cached.record_sent(&sent),
            _ => partitions.get_mut(key).is_none_or(|cached| cached.record_sent(&sent)),
        }
    };
    let changed = response.into_iter().enumerate().map(&mut record_sent).collect();
    if any_returned_records {
        partitions.sort_by(|_, a, _, b| a.returned_records.cmp(&b.returned_records));
    }
    changed
}
