//! Rebuilds the index of a remote segment from its parts, if its index object is missing or corrupt.
//!
//! The result is only cached. Writing it back would make a fault of this one read permanent, and
//! would race with the segment's deletion. A shard rebuilds one index at a time, part by part.

use std::rc::Rc;

use context::MemoryShare;
use remote_log::{
    IndexRebuild, Outcomes, Part, SegmentIndex, SegmentName, StoreError, part_numbers,
};
use runtime::{Mutant, task};

use super::bucket::Bucket;
use super::cache::Miss;
use super::salvage;
use super::tiering::BLOCK_BYTES;
use crate::shard::{Partition, ReplicaShard};

/// One rebuild.
pub(super) struct Reindex<'a> {
    shard: &'a Rc<ReplicaShard>,
    bucket: &'a Bucket,
    dir: &'a str,
    name: SegmentName,
    outcomes: Outcomes,
}

impl<'a> Reindex<'a> {
    pub fn new(
        shard: &'a Rc<ReplicaShard>,
        bucket: &'a Bucket,
        dir: &'a str,
        name: SegmentName,
    ) -> Reindex<'a> {
        Reindex { shard, bucket, dir, name, outcomes: Outcomes::until(name.end_offset) }
    }

    /// Reads the segment, and then the log after it until the segment's transactions have ended.
    pub async fn run(mut self, partition: &Rc<Partition>) -> Result<SegmentIndex, Miss> {
        let _permit = self.shard.tiering.caches.rebuilding.acquire(1).await;
        let mut index = self.read_segment(self.name).await?;
        let mut offset = self.name.end_offset;
        while !self.outcomes.is_settled_at(offset) {
            let (local_start, next) = {
                let state = partition.state.borrow();
                let next = state.remote().and_then(|remote| remote.find(offset));
                (state.log_start_offset(), next.map(|next| next.name))
            };
            if offset >= local_start {
                let scan = salvage::scan(self.shard, partition, offset, &mut self.outcomes);
                scan.await.or(Err(Miss::Failed))?;
                break;
            }
            match next {
                Some(next) => offset = self.read_segment(next).await?.name.end_offset,
                None => self.outcomes.lose(offset),
            }
        }
        index.aborted = self.outcomes.finish();
        index
            .aborted
            .retain(|it| !(it.is_undecided() && Mutant::UndecidedCountsAsCommitted.is_on()));
        self.shard.metrics.remote_indexes_rebuilt.add(1);
        Ok(index)
    }

    /// The index is incomplete if the outcomes were settled before the segment's end.
    pub async fn read_segment(&mut self, name: SegmentName) -> Result<SegmentIndex, Miss> {
        let (shard, mut rebuild) = (self.shard, IndexRebuild::new(name, BLOCK_BYTES));
        let _memory = shard.node.memory.reserve(MemoryShare::Remote, shard.tiering.part_bytes);
        let names = self.bucket.list(&name.dir(self.dir)).await.or(Err(Miss::Failed))?;
        for number in part_numbers(&names) {
            if self.outcomes.is_settled_at(rebuild.offset()) {
                break;
            }
            let bytes = match self.bucket.get(&name.part_key(self.dir, number), None).await {
                Ok(bytes) => bytes,
                Err(StoreError::NotFound) => return Err(Miss::Missing),
                Err(StoreError::Failed(_)) => return Err(Miss::Failed),
            };
            let rate = || shard.settings().remote.fetch_bytes_per_second / shard.count as u64;
            shard.tiering.read_throttle.admit(bytes.len(), rate).await;
            let mut part = Part::new(number, bytes);
            while rebuild.step(&mut part, &mut self.outcomes) {
                task::yield_if_needed().await;
            }
        }
        Ok(rebuild.finish(&mut self.outcomes))
    }
}
