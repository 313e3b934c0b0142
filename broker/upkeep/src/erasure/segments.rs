//! Rewrites the segment in which a trimmed log begins.
//!
//! Lives on: every shard, one background task, one partition at a time. A partition costs at most one
//! segment per period, however often it is trimmed. Every replica erases its own files.

use std::rc::Rc;

use context::ShardContext;
use local_store::log::Erasure;
use replica::{
    Backlog, Checkpointer, DiskState, OnlineLog, Partitions, SegmentErrors, pause_between_passes,
};
use runtime::task::{self, Class};
use runtime::time::sleep;

use super::period::period;

/// The first checkpoint of a pass flushes the deleted records, and the second records their segment
/// as closed.
const CHECKPOINTS_MAX: usize = 2;

/// A log, and the offset before which this pass erases it.
struct Pending {
    log: OnlineLog,
    offset: i64,
}

/// Erases deleted records from segments.
pub(crate) struct SegmentEraser {
    pub shard: ShardContext,
    pub partitions: Partitions,
    pub backlog: Rc<Backlog>,
    pub disk: Rc<DiskState>,
    pub checkpointer: Rc<Checkpointer>,
    pub segment_errors: Rc<SegmentErrors>,
}

impl SegmentEraser {
    /// Starts the background task.
    pub fn start(self: Rc<Self>) {
        let run = async move {
            loop {
                sleep(pause_between_passes(&self.partitions, period(&self.shard.node.config)))
                    .await;
                if self.checkpointer.is_settled() {
                    self.run_pass().await;
                }
            }
        };
        task::spawn(Class::Background, run).detach();
    }

    /// All partitions share the checkpoints.
    async fn run_pass(&self) {
        let mut waiting = self.erase_all(self.list_pending().await).await;
        for _ in 0..CHECKPOINTS_MAX {
            if waiting.is_empty() {
                return;
            }

            // Also has the flush task retry if this one fails.
            self.backlog.schedule_checkpoint();
            if let Err(error) = self.checkpointer.checkpoint_now().await {
                return tracing::debug!(%error, "the erasure of deleted records waits for a checkpoint");
            }
            waiting = self.erase_all(waiting).await;
        }
    }

    async fn list_pending(&self) -> Vec<Pending> {
        let mut pending = Vec::new();
        for partition in self.partitions.owned() {
            let unerased_end = partition.state().unerased_end();
            if let Some(offset) = unerased_end
                && let Ok(log) = OnlineLog::of(&partition)
            {
                pending.push(Pending { log, offset });
            }
            task::yield_if_slice_used().await;
        }
        pending
    }

    /// Returns the logs that wait for a checkpoint.
    async fn erase_all(&self, pending: Vec<Pending>) -> Vec<Pending> {
        let mut waiting = Vec::new();
        for Pending { log, offset } in pending {
            let partition = log.partition();
            // The rewrite would take the space that deletions need.
            if self.disk.is_full_for(partition.id) {
                continue;
            }

            match log.erase_before(offset).await {
                Ok(Erasure::Done) => {}
                Ok(Erasure::WaitsForCheckpoint) => waiting.push(Pending { log, offset }),
                Err(_) if log.check().is_err() => {}
                Err(error) => {
                    tracing::warn!(partition = partition.name(), %error, "failed to erase deleted records; will retry");
                    self.segment_errors.report(partition, &error);
                }
            }
            task::yield_now().await;
        }
        waiting
    }
}
