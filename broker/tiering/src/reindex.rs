//! Rebuilds the index of a remote segment from its parts, if its index object is missing or corrupt.
//!
//! The result is only cached. Writing it back would make a fault of this one read permanent, and
//! would race with the segment's deletion. A shard rebuilds one index at a time, part by part.

use std::rc::Rc;

use context::{Images, MemoryShare, ShardContext};
use remote_log::{
    IndexRebuild, Outcomes, Part, SegmentIndex, SegmentName, StoreError, part_numbers,
    read_repeatedly,
};
use replica::Partition;
use runtime::sync::Semaphore;
use runtime::{Mutant, task};

use crate::bucket::Bucket;
use crate::cache::Miss;
use crate::limits::{BLOCK_BYTES, Throttle};
use crate::salvage::Salvage;
use crate::state::RemoteState;

/// Rebuilds the indexes of a shard.
pub(crate) struct Reindexer {
    pub shard: ShardContext,
    pub images: Images,
    pub salvage: Rc<Salvage>,
    /// Shared with the loads of blocks.
    pub read_throttle: Rc<Throttle>,
    pub part_bytes: usize,
    /// Held while an index is rebuilt for readers.
    pub rebuilding: Semaphore,
}

impl Reindexer {
    /// The index of a segment in a partition's `dir`, without its aborted transactions.
    ///
    /// It decides whether the segment is deleted or replaced. A response that is corrupted in
    /// transit would hide batches, so all reads must agree.
    pub async fn index_of_parts(
        &self,
        bucket: &Bucket,
        dir: &str,
        name: SegmentName,
    ) -> Result<SegmentIndex, StoreError> {
        let read = async || {
            let mut outcomes = Outcomes::until(name.end_offset);
            let index = self.read_segment((bucket, dir), name, &mut outcomes).await;
            index.map_err(|_| StoreError::Failed(format!("the parts of {name} cannot be read")))
        };

        read_repeatedly(&name.dir(dir), read).await
    }

    /// Reads the segment, and then the log after it until the segment's transactions have ended.
    pub async fn rebuild(
        &self,
        partition: &Rc<Partition>,
        place: (&Bucket, &str),
        name: SegmentName,
    ) -> Result<SegmentIndex, Miss> {
        let mut outcomes = Outcomes::until(name.end_offset);
        let _permit = self.rebuilding.acquire(1).await;
        let mut index = self.read_segment(place, name, &mut outcomes).await?;
        let mut offset = name.end_offset;
        while !outcomes.is_settled_at(offset) {
            let (local_start, next) = {
                let state = partition.state();
                let next = state.remote().and_then(|remote| remote.find(offset));
                (state.log_start_offset(), next.map(|next| next.name))
            };
            if offset >= local_start {
                let scan = self.salvage.scan(partition, offset, &mut outcomes);
                scan.await.or(Err(Miss::Failed))?;
                break;
            }
            match next {
                Some(next) => {
                    offset = self.read_segment(place, next, &mut outcomes).await?.name.end_offset
                }
                None => outcomes.lose(offset),
            }
        }
        index.aborted = outcomes.finish();
        index
            .aborted
            .retain(|it| !(it.is_undecided() && Mutant::UndecidedCountsAsCommitted.is_on()));
        self.shard.metrics.remote_indexes_rebuilt.add(1);
        Ok(index)
    }

    /// The index is incomplete if the outcomes were settled before the segment's end.
    async fn read_segment(
        &self,
        (bucket, dir): (&Bucket, &str),
        name: SegmentName,
        outcomes: &mut Outcomes,
    ) -> Result<SegmentIndex, Miss> {
        let (shard, mut rebuild) = (&self.shard, IndexRebuild::new(name, BLOCK_BYTES));
        let _memory = shard.node.memory.reserve(MemoryShare::Remote, self.part_bytes);
        let names = bucket.list(&name.dir(dir)).await.or(Err(Miss::Failed))?;
        for number in part_numbers(&names) {
            if outcomes.is_settled_at(rebuild.offset()) {
                break;
            }
            let bytes = match bucket.get(&name.part_key(dir, number), None).await {
                Ok(bytes) => bytes,
                Err(StoreError::NotFound) => return Err(Miss::Missing),
                Err(StoreError::Failed(_)) => return Err(Miss::Failed),
            };
            let rate = || self.images.settings().remote.fetch_bytes_per_second / shard.count as u64;
            self.read_throttle.admit(bytes.len(), rate).await;
            let mut part = Part::new(number, bytes);
            while rebuild.step(&mut part, outcomes) {
                task::yield_if_needed().await;
            }
        }
        Ok(rebuild.finish(outcomes))
    }
}

#[cfg(test)]
mod tests;
