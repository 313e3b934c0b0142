//! Erases each WAL frame within two periods of its write.
//!
//! Lives on: every shard, one background task. It erases all frames by their age, and need not know
//! which records were deleted: the WAL also holds records that their replica never applied, and those
//! of partitions that have left the shard. `local_store` describes the steps (`wal/erasure.rs`).
//!
//! The zeros are at most what the WAL has written, and once after a start the size of its files. A
//! shard that has erased everything writes nothing until it gets another frame.

use std::rc::Rc;

use context::ShardContext;
use local_store::wal::{Wal, WalError, WalPosition};
use raft_group::GroupError;
use replica::{Backlog, CheckpointFailure, Checkpointer, DiskState, Raft};
use runtime::fs;
use runtime::task::{self, Class};
use runtime::time::sleep;

use super::period::period;
use crate::free_space::kept_free_bytes;

/// The current and the next file may be stale, and the stream may replace a next file that is slow.
const FILLERS_MAX: usize = 4;

#[derive(Debug, thiserror::Error)]
enum EraseError {
    #[error("the node is still starting")]
    Starting,
    #[error("a drive of the WAL is full")]
    DiskFull,
    #[error("a drive of the WAL needs {needed_bytes} free bytes to keep its reserve")]
    LacksSpace { needed_bytes: u64 },
    #[error("a Raft group still needs them, for example because it has no majority")]
    StillNeeded,
    #[error(transparent)]
    Wal(#[from] WalError),
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error(transparent)]
    Checkpoint(#[from] CheckpointFailure),
}

/// Erases old frames from the shard's WAL.
pub(crate) struct WalEraser {
    pub shard: ShardContext,
    pub wal: Rc<Wal>,
    pub raft: Rc<Raft>,
    pub backlog: Rc<Backlog>,
    pub disk: Rc<DiskState>,
    pub checkpointer: Rc<Checkpointer>,
}

impl WalEraser {
    /// Starts the background task.
    pub fn start(self: Rc<Self>) {
        task::spawn(Class::Background, async move { self.run_erasure_loop().await }).detach();
    }

    async fn run_erasure_loop(&self) {
        let config = &self.shard.node.config;
        let period = period(config);
        // The WAL's next sequence, as long as it has no frames but fillers.
        let mut idle_sequence = WalPosition::START.sequence;
        loop {
            while self.wal.next_sequence() == idle_sequence {
                sleep(period).await;
            }

            idle_sequence = self.wal.mark_for_erasure().await;
            sleep(period - config.checkpoint_interval).await;
            // A busy stream gets the time to pass through its stale files by itself.
            self.wal.begin_erasure();
            sleep(config.checkpoint_interval).await;

            let mut has_failed = false;
            while let Err(error) = self.erase(&mut idle_sequence).await {
                // One failure is usual if a leader changes at that moment.
                if has_failed {
                    if matches!(error, EraseError::LacksSpace { .. }) {
                        // The drive is not full, so health reports nothing.
                        tracing::warn!(%error, "old WAL frames are not erased yet; will retry");
                    } else {
                        tracing::info!(%error, "old WAL frames are not erased yet; will retry");
                    }
                }
                has_failed = true;
                sleep(period).await;
            }
        }
    }

    /// Erases the stale frames. Counts the fillers that it writes in `idle_sequence`.
    async fn erase(&self, idle_sequence: &mut u64) -> Result<(), EraseError> {
        if !self.checkpointer.is_settled() {
            return Err(EraseError::Starting);
        }
        // The rest of the current file is reserved for the writes that free space.
        if self.wal.lacks_space() || self.disk.wal_drives().iter().any(|it| it.is_full()) {
            return Err(EraseError::DiskFull);
        }

        for _ in 0..FILLERS_MAX {
            if let Err(error) = self.check_space().await {
                // Releases a file that an earlier filler has left, which the next attempt reuses.
                self.backlog.schedule_checkpoint();
                return Err(error);
            }
            if !self.wal.leave_stale_file().await? {
                break;
            }
            self.raft.write_filler()?;
            *idle_sequence += 1;
            self.raft.all_durable().await?;
        }

        // Also has the flush task retry if this one fails.
        self.backlog.schedule_checkpoint();
        self.checkpointer.checkpoint_now().await?;
        match self.wal.finish_erasure().await? {
            true => Ok(()),
            false => Err(EraseError::StillNeeded),
        }
    }

    /// Fails if leaving a stale file could make a drive full. Retention may then delete the released
    /// file, and each later erasure would stop produce and move leadership again.
    async fn check_space(&self) -> Result<(), EraseError> {
        let added_bytes = self.wal.bytes_to_leave_stale_file().await?;
        if added_bytes == 0 {
            return Ok(());
        }

        // All shards may erase at the same time.
        let all_shards = added_bytes.saturating_mul(self.shard.count as u64);
        let needed_bytes = kept_free_bytes(&self.shard).saturating_add(all_shards);
        for drive in self.disk.wal_drives() {
            let space = fs::disk_space(&drive.path).await;
            if space.is_ok_and(|space| space.available < needed_bytes) {
                return Err(EraseError::LacksSpace { needed_bytes });
            }
        }
        Ok(())
    }
}
