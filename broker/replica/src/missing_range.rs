//! Records a range of committed offsets that a replica could not copy, so that its log continues.
//!
//! Lives on: the shard that owns the partition. The range becomes a placeholder segment: reads of
//! it fail, unlike reads of a gap that compaction left, and `broker/cluster/src/repair.rs` replaces it when a
//! replica with valid batches is available.

use std::rc::Rc;

use local_store::log::LogError;
use record::BatchHeader;

use crate::pace::Pace;
use crate::shard::{Partition, ReplicaShard};

/// Appends the offsets of `gap`, a batch without records, as missing. Returns false, and
/// changes nothing, if Raft entries have advanced the partition meanwhile.
pub async fn store_missing(
    shard: &Rc<ReplicaShard>,
    partition: &Rc<Partition>,
    gap: &BatchHeader,
) -> Result<bool, LogError> {
    let _lock = shard.maintenance.acquire(1).await;
    if partition.state.borrow().tail().is_dirty() {
        shard.flusher().flush_to_segments(Pace::Throttled).await?;
    }
    if partition.state.borrow().high_watermark() != gap.base_offset {
        return Ok(false);
    }
    if partition.is_offline() {
        shard.spills.skip_to(partition, gap.next_offset());
        return Ok(true);
    }
    partition.log.append_missing(gap.base_offset..gap.next_offset()).await?;
    let now_ms = shard.clock_ms();
    let freed = partition.state.borrow_mut().commit_stored(
        [(gap, &[][..])],
        &[],
        gap.next_offset(),
        now_ms,
    );
    shard.tail_shrank(freed);
    shard.segment_flush.schedule_checkpoint();
    Ok(true)
}
