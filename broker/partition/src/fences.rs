//! The fences of one partition: the epochs of transactional producers that have no sequences there.
//!
//! Pure. A marker cannot be rejected and leaves a fence, so fences are bounded by dropping the
//! oldest. The partition remembers that it has done so until the dropped fences would have expired.
//! An absent fence then means "unknown", and three other checks take its place:
//!
//! | a fence stops | without it |
//! |---|---|
//! | a batch of an old epoch | the coordinator is asked, even if verification is disabled |
//! | a batch whose marker overtook it | verifications older than a dropped marker are invalid |
//! | a marker of a replaced coordinator | its epoch is compared with the announced leader epoch |

use std::collections::VecDeque;

use runtime::collections::HashMap;

use crate::producer::Producer;

/// What remains of the dropped fences.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Dropped {
    /// The latest time at which one was written, ms.
    pub seen_ms: i64,
    /// The offset after their last marker. Not stored: verifications end with their leader.
    pub marker_end: i64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Fences {
    pub by_id: HashMap<i64, Producer>,
    pub dropped: Option<Dropped>,
}

impl Fences {
    /// Keeps the epochs of a producer without an open transaction.
    pub fn insert(&mut self, producer_id: i64, producer: Producer) {
        self.by_id.insert(producer_id, Producer { batches: VecDeque::new(), ..producer });
    }

    /// Drops the fences that were written before `before_ms`; returns how many.
    pub fn drop_before(&mut self, before_ms: i64) -> usize {
        let before = self.by_id.len();
        for (_, fence) in self.by_id.extract_if(|_, fence| fence.seen_ms < before_ms) {
            let dropped = self.dropped.get_or_insert_default();
            dropped.seen_ms = dropped.seen_ms.max(fence.seen_ms);
            dropped.marker_end = dropped.marker_end.max(fence.txn.map_or(0, |txn| txn.marker_end));
        }
        shrink(&mut self.by_id);
        before - self.by_id.len()
    }

    /// Forgets the fences that were written before `before_ms`, as Kafka does.
    pub fn expire(&mut self, before_ms: i64) {
        self.by_id.retain(|_, fence| fence.seen_ms >= before_ms);
        self.dropped = self.dropped.filter(|dropped| dropped.seen_ms >= before_ms);
        shrink(&mut self.by_id);
    }

    /// Notes that the markers at and after `end` were discarded.
    pub fn truncate(&mut self, end: i64) {
        if let Some(dropped) = &mut self.dropped {
            dropped.marker_end = dropped.marker_end.min(end);
        }
    }
}

/// Without this, each partition would keep the table of its largest flood.
pub(super) fn shrink(table: &mut HashMap<i64, Producer>) {
    if table.len() < table.capacity() / 4 {
        table.shrink_to_fit();
    }
}
