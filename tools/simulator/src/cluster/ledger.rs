//! The acknowledged batches of each partition, for checks that run while the history is still open.

use super::TopicPartition;
use bytes::Bytes;
use runtime::time::Instant;
use std::collections::{BTreeMap, BTreeSet};

/// From the checksum to the end of a batch's header: no broker changes these bytes.
const FINGERPRINT: std::ops::Range<usize> = 17..61;

/// A batch that the cluster has promised to keep.
#[derive(Clone, Debug)]
pub struct Acknowledged {
    pub base_offset: i64,
    pub values: Vec<u64>,
    pub records: Bytes,
    /// The timestamp of its records.
    pub created: Instant,
    pub acknowledged: Instant,
}

impl Acknowledged {
    pub fn next_offset(&self) -> i64 {
        self.base_offset + self.values.len() as i64
    }

    /// Bytes by which the batch is found in a segment or a WAL file.
    pub fn fingerprint(&self) -> &[u8] {
        &self.records[FINGERPRINT]
    }
}

/// What was written to one partition.
#[derive(Default)]
pub struct Written {
    /// In the order of their acknowledgements.
    pub batches: Vec<Acknowledged>,
    /// Of all batches, acknowledged or not.
    pub sent_bytes: u64,
}

impl Written {
    /// The batch with the highest offset among those acknowledged by `time`.
    pub fn newest_at(&self, time: Instant) -> Option<&Acknowledged> {
        let before = self.batches.iter().take_while(|batch| batch.acknowledged <= time);
        before.max_by_key(|batch| batch.base_offset)
    }
}

pub type Ledger = BTreeMap<TopicPartition, Written>;

/// A partition and an offset.
pub type RecordId = (TopicPartition, i64);

/// The records of transactions whose producers decided to commit.
#[derive(Default)]
pub struct Commits {
    /// EndTxn was sent, whatever the response. No other transactional record may become visible.
    pub requested: BTreeSet<RecordId>,
    /// Those of the simulator's own producers, by transaction.
    pub transactions: Vec<Vec<RecordId>>,
    /// EndTxn succeeded.
    pub confirmed: BTreeSet<RecordId>,
    /// The confirmed transactions of processors that have consumed input.
    pub steps: Vec<Step>,
}

/// A transaction in which a group has moved forward.
pub struct Step {
    pub group: String,
    /// The offset that it committed.
    pub next: RecordId,
    pub output: Vec<RecordId>,
}
