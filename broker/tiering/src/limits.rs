//! A shard's share of the node's memory and bandwidth for tiered storage.

use std::cell::Cell;
use std::time::Duration;

use context::{MemoryShare, NodeContext};
use limiter::TokenBucket;
use runtime::time::{Instant, sleep};

/// A block ends at the first batch boundary after this size. The simulator's segments are tiny.
pub(crate) const BLOCK_BYTES: usize = if cfg!(simulation) { 512 } else { 1 << 20 };
const PART_BLOCKS_MAX: usize = if cfg!(simulation) { 4 } else { 8 };
/// Parts that a shard assembles or uploads at a time.
const PARTS_MAX: usize = 4;

/// How a shard divides its share of memory.
#[derive(Clone, Copy)]
pub(crate) struct MemoryPlan {
    /// Parts in memory at a time.
    pub parts: usize,
    /// A part ends at the first block boundary after this size, or earlier if the store is slow.
    pub part_bytes: usize,
    pub cache_bytes: usize,
}

impl MemoryPlan {
    /// Uploads get up to a third of the shard's share of memory; the caches default to the rest.
    pub fn of(node: &NodeContext) -> MemoryPlan {
        let share = node.memory.shard_bytes(MemoryShare::Remote);
        let blocks = share / 3 / BLOCK_BYTES;
        let parts = blocks.clamp(1, PARTS_MAX);
        let part_bytes = (blocks / parts).clamp(1, PART_BLOCKS_MAX) * BLOCK_BYTES;
        let mut cache_bytes = node.config.remote.cache_bytes;
        if node.config.values.set_value("millrace.remote.cache.bytes").is_none() {
            cache_bytes = cache_bytes.min(share.saturating_sub(parts * part_bytes));
        }
        MemoryPlan { parts, part_bytes, cache_bytes }
    }
}

/// Spaces transfers so that they average a rate.
#[derive(Default)]
pub(crate) struct Throttle {
    /// The debt of the transfers so far, and the rate at which they were charged.
    debt: Cell<(TokenBucket, u64)>,
}

impl Throttle {
    /// Waits until the earlier transfers are paid for, or the rate is changed.
    pub async fn admit(&self, bytes: usize, bytes_per_second: impl Fn() -> u64) {
        const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
        loop {
            let ((bucket, charged), rate) = (self.debt.get(), bytes_per_second().max(1));
            let mut bucket = if charged == rate { bucket } else { TokenBucket::default() };
            bucket.refill(rate as f64, 0.0, Instant::now().since_origin());
            let pause = bucket.time_until(0.0, rate as f64);
            if pause.is_zero() {
                bucket.take(bytes as f64);
                return self.debt.set((bucket, rate));
            }
            sleep(pause.min(RECHECK_INTERVAL)).await;
        }
    }
}
