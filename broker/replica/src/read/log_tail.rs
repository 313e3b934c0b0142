//! [`LogTail`]: the batches that a leader has appended but not committed at one moment.
//!
//! Lives on: the shard that owns the partition. A `memory` topic acknowledges such batches, so the
//! high watermark covers every acknowledged record only once they are committed.

use std::rc::Rc;

use crate::partitions::partition::Partition;
use crate::partitions::waiters::{ProduceJoin, ProduceTicket};

pub(crate) struct LogTail {
    partition: Rc<Partition>,
    leadership_generation: u64,
    last_offset: i64,
}

impl LogTail {
    /// The partition's present tail, which holds `join` open until it is committed or lost. `None`
    /// if all batches are committed.
    pub fn watch(partition: Rc<Partition>, join: &Rc<ProduceJoin>) -> Option<LogTail> {
        let state = partition.state.borrow();
        if !state.leads() || state.log_end_offset() == state.high_watermark() {
            return None;
        }
        let leadership_generation = state.leadership_generation();
        let last_offset = state.log_end_offset() - 1;
        drop(state);

        partition.waiters.borrow_mut().wait_commit(last_offset, ProduceTicket::take(join));
        Some(LogTail { partition, leadership_generation, last_offset })
    }

    pub fn is_committed(&self) -> bool {
        let state = self.partition.state.borrow();
        state.leadership_generation() == self.leadership_generation
            && self.last_offset < state.high_watermark()
    }
}
