//! Applies committed references, and flushes their batches to the log's state.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::join_all;
use local_store::log::LogError;
use metadata::PartitionId;
use partition::cached_bytes;
use raft_group::Committed;

use super::reference::ExtentRef;
use crate::apply::apply_item;
use crate::entry::{Item, ItemKind};
use crate::shard::{Partition, ReplicaShard};

/// The most logs that are synced concurrently.
const CONCURRENT_SYNCS_MAX: usize = 32;

/// Applies an `ExtentRef` entry. Returns the size of the batches that it has added.
pub(crate) fn apply_reference(shard: &Rc<ReplicaShard>, committed: &Committed) -> usize {
    let reference = ExtentRef::decode(&committed.payload)
        .unwrap_or_else(|e| panic!("{e}: written by another version?"));
    let id = reference.partition;
    let is_in_group = |it: &Rc<Partition>| it.state.borrow().group() == committed.raft_group;
    let Some(partition) = shard.partition(id).filter(is_in_group) else { return 0 };
    let mut bytes = 0;
    for (header, _) in &reference.headers {
        let is_next = |(base_offset, _): &(i64, Bytes)| *base_offset == header.base_offset;
        let mut stages = partition.extents.stages();
        if !stages.referenced.front().is_some_and(is_next) {
            // A replay meets batches that the checkpoint covers.
            let (offset, end) = (header.base_offset, partition.state.borrow().high_watermark());
            assert!(offset < end, "{id:?}: the referenced batch at {offset} was not loaded");
            continue;
        }
        let (_, body) = stages.referenced.pop_front().expect("it has a front");
        stages.committed_end = header.next_offset();
        drop(stages);
        bytes += body.len();
        let item = Item { kind: ItemKind::Batch, memory: false, partition: id, body };
        apply_item(shard, &partition, item, false);
    }
    partition.wake(partition.state.borrow().announce());
    shard.extent_queues().release(bytes);
    shard.extents.replayed_bytes.update(|replayed| replayed + bytes as u64);
    bytes
}

fn has_unflushed_extents(partition: &Partition) -> bool {
    partition.extents.committed_end() > partition.state.borrow().flushed_end()
        && !partition.is_offline()
}

/// [`flush_extents`] for those of `partitions` that have any, concurrently.
pub(crate) async fn flush_all_extents(
    shard: &Rc<ReplicaShard>,
    partitions: &[Rc<Partition>],
) -> Result<BTreeMap<PartitionId, i64>, LogError> {
    let partitions: Vec<_> = partitions.iter().filter(|it| has_unflushed_extents(it)).collect();
    let mut ends = BTreeMap::new();
    for together in partitions.chunks(CONCURRENT_SYNCS_MAX) {
        let flushed = join_all(together.iter().map(|it| flush_extents(shard, it))).await;
        for (partition, end) in together.iter().zip(flushed) {
            ends.insert(partition.id, end?);
        }
    }
    Ok(ends)
}

/// Flushes a partition up to its last referenced batch, and syncs its log. Returns the offset up to
/// which the flush continues: the high watermark at the call, or 0 if the replica has gone offline.
/// The caller holds the maintenance lock.
pub(crate) async fn flush_extents(
    shard: &Rc<ReplicaShard>,
    partition: &Rc<Partition>,
) -> Result<i64, LogError> {
    let until = partition.state.borrow().high_watermark();
    if !has_unflushed_extents(partition) {
        return Ok(until);
    }
    let end = partition.extents.committed_end();
    let (batches, aborted) = {
        let state = partition.state.borrow();
        let unflushed = state.tail().iter_unflushed().take_while(|batch| batch.last_offset < end);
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
        return shard.offline().contain_failure(partition, error).map(|()| 0);
    }
    partition.state.borrow_mut().mark_flushed(end);
    shard.metrics.destaged_bytes.add(batches.iter().map(|batch| batch.len() as u64).sum());
    let cached = batches.iter().map(|batch| cached_bytes(batch.len())).sum();
    shard.cached.push(partition, cached);
    Ok(until)
}
