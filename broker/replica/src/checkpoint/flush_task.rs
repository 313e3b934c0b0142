//! Flushes the backlog to segments, and writes checkpoints when they are due.
//!
//! Lives on: every shard, as one task, so the two never run concurrently. It sleeps without a timer
//! while there is nothing to do.

use std::rc::Rc;
use std::time::Duration;

use context::ShardContext;
use local_store::wal::Wal;
use runtime::task::{self, Class};
use runtime::time;

use crate::checkpoint::checkpointer::{CheckpointFailure, Checkpointer};
use crate::flush::flusher::Flusher;
use crate::handles::backlog::Backlog;
use crate::handles::disk_state::DiskState;
use crate::handles::maintenance::Maintenance;

/// The delay before a failed flush (a full disk) is retried.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Drives the flusher and the checkpointer.
pub(crate) struct FlushTask {
    pub shard: ShardContext,
    pub wal: Rc<Wal>,
    pub maintenance: Maintenance,
    pub backlog: Rc<Backlog>,
    pub disk: Rc<DiskState>,
    pub flusher: Rc<Flusher>,
    pub checkpointer: Rc<Checkpointer>,
}

impl FlushTask {
    /// Starts the flush task.
    pub fn spawn(self: Rc<Self>) {
        let run = async move {
            let mut stuck = false;
            loop {
                self.backlog.wait_until_flush_due().await;
                let Err(error) = self.flush_or_checkpoint().await else {
                    stuck = false;
                    self.disk.flush_succeeded();
                    continue;
                };
                if error.is_disk_full() {
                    self.make_room(&error).await;
                }
                if !std::mem::replace(&mut stuck, true) {
                    tracing::warn!(%error, "failed to flush to segments; batches stay in the WAL; will retry");
                }
                time::sleep(RETRY_AFTER).await;
            }
        };
        // Producers wait for this task when the backlog is large, and consumers of old data would
        // starve it in the background class.
        task::spawn(Class::Latency, run).detach();
    }

    async fn flush_or_checkpoint(&self) -> Result<(), CheckpointFailure> {
        let lock = self.maintenance.lock().await;
        let moved = self.flusher.flush_to_segments(&lock).await.map_err(CheckpointFailure::from);
        let done = match moved {
            Ok(_) if self.checkpointer.checkpoint_is_due() => {
                self.checkpointer.checkpoint(&lock).await
            }
            moved => moved.map(drop),
        };
        if let Err(error) = &done {
            self.stop_if_fatal(error);
        }
        done
    }

    fn stop_if_fatal(&self, error: &CheckpointFailure) {
        if error.is_fatal() && !error.blame_drive(&self.shard.node.drives) {
            self.shard.node.fail(format!("{error}; acknowledged records are safe in the WAL"));
            runtime::shards::fail_stop("segments cannot be synced");
        }
    }

    /// Handles a write that found no space. If a deletion is waiting for a checkpoint, amends the
    /// last one: the segments deleted as a result may be the only space that can be freed.
    async fn make_room(&self, failure: &CheckpointFailure) {
        self.disk.flush_found_no_space(failure);
        self.wal.delete_spare_files();
        if self.checkpointer.is_settled() && self.backlog.is_checkpoint_needed() {
            if let Err(error) = self.checkpointer.amend_checkpoint().await {
                self.stop_if_fatal(&error);
                tracing::debug!(%error, "failed to amend the checkpoint; retention is delayed");
            }
            // Even after a failure: no other checkpoint will come, and the waiters have more to
            // check.
            self.backlog.checkpoint_amended();
        }
    }
}
