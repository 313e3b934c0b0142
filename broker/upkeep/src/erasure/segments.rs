//! Rewrites the segment in which a trimmed log begins.
//!
//! Lives on: every shard, one background task, one partition at a time. A partition costs at most one
//! segment per period, however often it is trimmed. Every replica erases its own files.
//!
//! The task pauses between two rewrites, not within one, because retention waits for a rewrite.

use std::rc::Rc;
use std::time::Duration;

use context::ShardContext;
use local_store::log::{Erasure, WholeBatch};
use replica::{
    Backlog, Checkpointer, DiskState, OnlineLog, Partitions, SegmentErrors, pause_between_passes,
};
use runtime::task::{self, Class};
use runtime::time::sleep;

use super::period::period;
use crate::free_space::kept_free_bytes;

/// The first checkpoint of a pass flushes the deleted records, and the second records their segment
/// as closed.
const CHECKPOINTS_MAX: usize = 2;
/// The average rate of a node's rewrites, which its shards share equally.
const BYTES_PER_SECOND_MAX: u64 = 64 << 20;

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

            match log.erase_before(offset, kept_free_bytes(&self.shard)).await {
                Ok(Erasure::Done { written_bytes, kept_whole }) => {
                    if let Some(WholeBatch { next_offset, cause }) = kept_whole {
                        tracing::warn!(partition = partition.name(), next_offset, %cause, "failed to erase the deleted records of the first batch; trim this partition to next_offset to erase that whole batch");
                    }
                    if written_bytes > 0 {
                        sleep(pause_after(written_bytes, self.shard.count)).await;
                    }
                }
                Ok(Erasure::LacksSpace { needed_bytes }) => {
                    tracing::warn!(
                        partition = partition.name(),
                        needed_bytes,
                        "no space above the drive's reserve to erase deleted records; will retry"
                    );
                }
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

/// The pause after a rewrite of `bytes`, on one of a node's `shards`.
fn pause_after(bytes: u64, shards: usize) -> Duration {
    Duration::from_secs_f64(bytes as f64 * shards as f64 / BYTES_PER_SECOND_MAX as f64)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use cluster::ClusterShard;
    use metadata::PartitionId;
    use record::BatchBuilder;
    use replica::fixture::{Before, TOPIC, on_a_shard};
    use replica::{AppendPart, Origin};

    use super::*;
    use crate::Upkeep;

    #[test]
    fn the_tail_cache_drops_a_batch_once_its_deleted_records_are_erased() {
        on_a_shard(|bench| async move {
            let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
            let id = PartitionId { topic: TOPIC, index: 0 };
            let partition = bench.shard.partitions.get(id).unwrap();

            let mut batch = BatchBuilder::new();
            batch.push(1_000, None, Some(b"deleted"), &[]).unwrap();
            batch.push(1_000, None, Some(b"kept"), &[]).unwrap();
            let records = Bytes::copy_from_slice(batch.finish().unwrap());
            let part = AppendPart { slot: 0, partition: id, records, missing: None };
            let origin =
                Origin::Client { api_version: 9, all: true, sender: replica::Sender::NODE };
            let _ = bench.shard.appender.append(vec![part], origin, None).await;
            bench.write(0, 1_000).await;
            bench.shard.flusher.flush().await.unwrap();

            partition.delete_records(&Before(1));
            assert_eq!(partition.state().tail().start(), Some(0));

            bench.run_with(upkeep.segment_eraser.run_pass()).await;
            assert_eq!(partition.state().unerased_end(), None);
            assert_eq!(partition.state().tail().start(), Some(2));
        });
    }

    #[test]
    fn the_shards_of_a_node_share_the_rate_of_rewrites() {
        assert_eq!(pause_after(1 << 30, 1), Duration::from_secs(16));
        assert_eq!(pause_after(1 << 30, 4), Duration::from_secs(64));
    }
}
