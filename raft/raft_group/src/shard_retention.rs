//! Frees the entries of a shard's groups in bounded steps, within the time slice.
//!
//! Each step decides again what a group may drop (`group_retention.rs`), so anything may happen to
//! the group between two steps. A cancelled call only leaves more entries for the next call.

use std::collections::BTreeMap;

use runtime::task::yield_if_slice_used;

use crate::group::Group;
use crate::{FrameLog, RaftGroupId, RaftIndex, RaftShard, ShardCheckpoint};

impl<W: FrameLog> RaftShard<W> {
    /// Frees the payloads of entries up to and including `index` before a checkpoint covers them:
    /// their batches are in segments, and the WAL has them for recovery. Payloads that another
    /// member may still need are kept.
    ///
    /// Takes one step, and returns whether another step may free more.
    pub fn release_payloads(&self, raft_group: RaftGroupId, index: RaftIndex) -> bool {
        self.free_step(raft_group, |group| group.release_payloads(index))
    }

    /// All steps of [`RaftShard::release_payloads`], for each of `flushed`.
    pub async fn release_flushed(&self, flushed: &BTreeMap<RaftGroupId, RaftIndex>) {
        for (id, index) in flushed {
            run_steps(|| self.release_payloads(*id, *index)).await;
        }
    }

    /// Like [`RaftShard::release_flushed`], but also frees payloads that members outside the ISR
    /// need, if the logs of all groups take more than `bytes_max`.
    pub async fn release_excess(
        &self,
        flushed: &BTreeMap<RaftGroupId, RaftIndex>,
        bytes_max: usize,
    ) {
        let log_bytes = self.stats().log_bytes;
        if log_bytes <= bytes_max {
            return;
        }
        for (id, index) in flushed {
            let memory_bytes = |group: &Group| group.raft.raft_log.store.memory_bytes() as u128;
            let Some(own) = self.state.borrow().group(*id).map(memory_bytes) else { continue };
            // Every group keeps the same fraction of its log.
            let share = (own * bytes_max as u128 / log_bytes as u128) as usize;
            run_steps(|| self.free_step(*id, |group| group.release_excess(*index, share))).await;
        }
    }

    /// Drops the entries that [`RaftShard::checkpointed`] has left after its one step.
    pub async fn finish_truncation(&self, checkpoint: &ShardCheckpoint) {
        let share = self.state.borrow().peer_log_share();
        for done in &checkpoint.groups {
            let truncate = |group: &mut Group| {
                group.raft.raft_log.store.is_truncating()
                    && group.truncate_prefix(done.start.index.min(group.checkpointed), share)
            };
            run_steps(|| self.free_step(done.raft_group, truncate)).await;
        }
    }

    fn free_step(&self, id: RaftGroupId, step: impl FnOnce(&mut Group) -> bool) -> bool {
        self.state.borrow_mut().group_mut(id).is_some_and(|(group, _, _)| step(group))
    }
}

/// Calls `step` until it returns false.
async fn run_steps(step: impl Fn() -> bool) {
    loop {
        yield_if_slice_used().await;
        if !step() {
            return;
        }
    }
}
