//! Flushes the batches of extents: the log takes them without writing them again.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::join_all;
use local_store::log::LogError;
use metadata::PartitionId;
use partition::cached_bytes;

use crate::segment_flush::Flusher;
use crate::shard::Partition;

/// The most logs that are synced concurrently.
const CONCURRENT_SYNCS_MAX: usize = 32;

fn has_unflushed_extents(partition: &Partition) -> bool {
    partition.extents.committed_end() > partition.state.borrow().flushed_end()
        && !partition.is_offline()
}

impl Flusher {
    /// [`Flusher::flush_extents`] for those of `partitions` that have any, concurrently.
    pub(crate) async fn flush_all_extents(
        &self,
        partitions: &[Rc<Partition>],
    ) -> Result<BTreeMap<PartitionId, i64>, LogError> {
        let partitions: Vec<_> = partitions.iter().filter(|it| has_unflushed_extents(it)).collect();
        let mut ends = BTreeMap::new();
        for together in partitions.chunks(CONCURRENT_SYNCS_MAX) {
            let flushed = join_all(together.iter().map(|it| self.flush_extents(it))).await;
            for (partition, end) in together.iter().zip(flushed) {
                ends.insert(partition.id, end?);
            }
        }
        Ok(ends)
    }

    /// Flushes a partition up to its last referenced batch, and syncs its log. Returns the offset up to
    /// which the flush continues: the high watermark at the call, or 0 if the replica has gone offline.
    /// The caller holds the maintenance lock.
    pub(crate) async fn flush_extents(&self, partition: &Rc<Partition>) -> Result<i64, LogError> {
        let until = partition.state.borrow().high_watermark();
        if !has_unflushed_extents(partition) {
            return Ok(until);
        }
        let end = partition.extents.committed_end();
        let (batches, aborted) = {
            let state = partition.state.borrow();
            let unflushed =
                state.tail().iter_unflushed().take_while(|batch| batch.last_offset < end);
            let batches: Vec<Bytes> = unflushed.map(|batch| batch.bytes.clone()).collect();
            let aborted = state.transactions().aborted_among(&batches);
            (batches, aborted)
        };
        let stored = async {
            partition.log.append(&batches, &aborted).await?;
            partition.log.sync().await
        };
        // Boxed to keep the future of every flush small.
        if let Err(error) = Box::pin(stored).await {
            return self.spills.contain_failure(partition, error).map(|()| 0);
        }
        partition.state.borrow_mut().mark_flushed(end);
        self.shard.metrics.destaged_bytes.add(batches.iter().map(|batch| batch.len() as u64).sum());
        let cached = batches.iter().map(|batch| cached_bytes(batch.len())).sum();
        self.state.push(partition, cached);
        Ok(until)
    }
}
