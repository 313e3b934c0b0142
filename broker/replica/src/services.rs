//! The services of the layer. Each borrows the shard, and keeps its own state private to its module.

use std::rc::Rc;

use crate::{
    AbortLookup, Appender, Checkpointer, Flusher, GroupHost, ImageInstaller, LeaderTracker,
    LogOpener, LogStartProposer, PartitionReader, ReassignedReplicas, ReplicaShard,
};

impl ReplicaShard {
    /// Looks up aborted transactions.
    pub fn aborts(&self) -> &Rc<AbortLookup> {
        &self.aborts
    }

    /// Appends batches to partitions.
    pub fn appender(&self) -> &Rc<Appender> {
        &self.appender
    }

    /// Writes checkpoints.
    pub fn checkpointer(&self) -> &Rc<Checkpointer> {
        &self.checkpointer
    }

    /// Recovers the batches that the WAL refers to.
    pub fn extent_replay(&self) -> &Rc<crate::ExtentReplay> {
        &self.extent_replay
    }

    /// Flushes committed batches to segments.
    pub fn flusher(&self) -> &Rc<Flusher> {
        &self.flusher
    }

    /// Starts and stops Raft groups.
    pub fn group_host(&self) -> &Rc<GroupHost> {
        &self.group_host
    }

    /// Creates, updates and drops partitions as the metadata changes.
    pub fn installer(&self) -> &Rc<ImageInstaller> {
        &self.installer
    }

    /// Applies leadership changes, and defers entries that need newer metadata.
    pub fn leadership(&self) -> &Rc<LeaderTracker> {
        &self.leadership
    }

    /// Moves log start offsets through the Raft log.
    pub fn log_start(&self) -> &Rc<LogStartProposer> {
        &self.log_start
    }

    /// Opens partitions and their logs.
    pub fn logs(&self) -> &Rc<LogOpener> {
        &self.logs
    }

    /// Moves partitions between the shards of this node.
    pub fn moves(&self) -> &Rc<crate::ShardMoves> {
        &self.moves
    }

    /// Reads committed batches.
    pub fn reader(&self) -> &Rc<PartitionReader> {
        &self.reader
    }

    /// Opens and removes the replicas that reassignments move.
    pub fn reassigned(&self) -> &Rc<ReassignedReplicas> {
        &self.reassigned
    }

    /// Uploads, reads and deletes remote segments.
    pub fn tiering(self: &Rc<Self>) -> crate::Tiering<'_> {
        crate::Tiering { shard: self }
    }
}

// Transitional.
impl Flusher {
    /// The last entry of a group that was applied on this shard.
    pub fn applied(&self, group: raft_group::RaftGroupId) -> Option<raft_group::RaftIndex> {
        self.backlog.applied(group)
    }

    /// Whether produce must wait for a flush.
    pub fn is_backlogged(&self) -> bool {
        self.backlog.is_backlogged()
    }

    /// Whether this node's replicas accept only small entries. The threshold is above the one for
    /// producers, because a leader with a smaller backlog would keep sending entries that are
    /// rejected here.
    pub fn is_far_backlogged(&self) -> bool {
        self.backlog.is_far_backlogged()
    }

    /// Waits until a flush has made room.
    pub async fn room(&self) {
        self.backlog.room().await;
    }

    /// Wakes the appends that wait for room, because a full disk will not make any.
    pub fn wake_flush_waiters(&self) {
        self.backlog.wake_flush_waiters();
    }
}
