//! Writes copied batches straight to the segments, and records the ranges that a copy skips.
//!
//! Lives on: the shard that owns the partition. A skipped range becomes a placeholder segment:
//! reads of it fail, unlike reads of a gap that compaction left, and `repair.rs` replaces it when a
//! replica with valid batches is available.

use std::rc::Rc;

use context::ShardContext;
use local_store::log::LogError;
use record::BatchHeader;
use replica::{DiskState, LogLocks, Partition, ReplicaShard};

use super::buffer::CopyBuffer;
use super::copier::Copier;
use super::error::CopyError;
use super::skipped_entries::SkippedEntries;
use crate::offline::OfflineReplicas;

/// Extends partitions by committed batches that bypass the Raft log.
pub(crate) struct CopyWriter {
    copier: Rc<Copier>,
    offline: Rc<OfflineReplicas>,
    skipped: SkippedEntries,
    shard: ShardContext,
    disk: Rc<DiskState>,
    log_locks: Rc<LogLocks>,
}

impl CopyWriter {
    pub(crate) fn new(
        replicas: &ReplicaShard,
        copier: &Rc<Copier>,
        offline: &Rc<OfflineReplicas>,
    ) -> Rc<CopyWriter> {
        Rc::new(CopyWriter {
            copier: copier.clone(),
            offline: offline.clone(),
            skipped: SkippedEntries::new(replicas),
            shard: replicas.shard.clone(),
            disk: replicas.disk.clone(),
            log_locks: replicas.log_locks.clone(),
        })
    }

    /// Writes committed batches that bypassed the Raft log directly to the segments.
    pub(crate) async fn store_copied(
        &self,
        partition: &Rc<Partition>,
        copied: &mut CopyBuffer,
    ) -> Result<(), CopyError> {
        let aborted = self.copier.index_entries(partition, copied).await;
        let batches = copied.drain();
        if batches.is_empty() {
            return Ok(());
        }
        let log = self.log_locks.lock(partition).await?;
        match log.append(batches, &aborted).await {
            Ok(bytes) => {
                self.shard.metrics.destaged_bytes.add(bytes);
                Ok(())
            }
            Err(error) => {
                if error.is_disk_full() {
                    self.disk.found_no_space(&[partition.flush_drive()]);
                } else if error.is_file_failure() {
                    self.offline.take_offline(log.lock(), partition, &error);
                }
                Err(error.into())
            }
        }
    }

    /// Appends the offsets of `gap`, a batch without records, as missing. Returns false, and
    /// changes nothing, if Raft entries have advanced the partition meanwhile.
    pub(crate) async fn store_missing(
        &self,
        partition: &Rc<Partition>,
        gap: &BatchHeader,
    ) -> Result<bool, LogError> {
        let log = self.log_locks.lock(partition).await?;
        self.skipped.keep(partition, gap.next_offset()).await?;
        log.append_missing(gap).await
    }
}

#[cfg(test)]
mod tests {
    use cluster::ClusterShard;
    use metadata::{PartitionId, RaftGroupId};
    use raft_group::EntryKind;
    use record::BatchBuilder;
    use replica::entry::item_header;
    use replica::fixture::{TOPIC, on_a_shard};
    use replica::{ItemKind, without_records};

    use super::*;
    use crate::peer_reads::PeerReads;

    #[test]
    fn a_skip_keeps_the_batches_of_entries_that_are_not_known_to_be_committed() {
        on_a_shard(|bench| async move {
            let (shard, cluster) = (&bench.shard, ClusterShard::new(&bench.shard));
            let copier = Copier::new(&cluster, &PeerReads::new(&cluster));
            let writer = CopyWriter::new(shard, &copier, &OfflineReplicas::new(shard));
            let ids = [0, 1].map(|index| PartitionId { topic: TOPIC, index });
            let mut batch = BatchBuilder::new();
            batch.push(1, None, Some(b"v"), &[]).unwrap();
            let batch = batch.finish().unwrap();
            let item =
                |id| [&item_header(ItemKind::Batch, false, id, batch.len())[..], batch].concat();
            shard.raft.propose(RaftGroupId(1), EntryKind::Inline, &ids.map(item).concat()).unwrap();

            let gap = BatchHeader::parse(&without_records(0, 5, 0)).unwrap();
            let partition = shard.partitions.get(ids[0]).unwrap();
            assert!(writer.store_missing(&partition, &gap).await.unwrap());
            let strays = upkeep::list_strays(&shard.shard.node.config.data_dir).await.unwrap();
            assert_eq!(strays.len(), 1);
            let segment = strays[0].path.join("00000000000000000000.log");
            assert_eq!(runtime::fs::read(segment).await.unwrap(), batch);
        });
    }
}
