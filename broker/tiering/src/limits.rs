//! A shard's share of the node's memory and bandwidth for tiered storage.

use std::cell::Cell;
use std::time::Duration;

use context::{MemoryShare, NodeContext};
use limiter::TokenBucket;
use runtime::time::{Instant, sleep};

/// A block ends at the first batch boundary after this size. The simulator's segments are tiny.
pub(crate) const BLOCK_BYTES: usize = if cfg!(simulation) { 512 } else { 1 << 20 };
const PART_BYTES_MAX: usize = 8 << 20;
/// The parts in flight of an upload that keeps up: more would only take the network from clients
/// in bursts. A small budget shrinks the parts before it has fewer.
pub(crate) const STEADY_PARTS: usize = 4;
/// Each part in flight takes a connection, out of the descriptors that are set aside for a shard.
pub(crate) const PARTS_MAX: usize = 16;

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
        let tiny_bytes = node.setup.wants_tiny_uploads.then_some(STEADY_PARTS * 4 * BLOCK_BYTES);
        let (parts, part_bytes) = divide((share / 3).min(tiny_bytes.unwrap_or(usize::MAX)));
        let mut cache_bytes = node.config.remote.cache_bytes;
        if node.config.values.set_value("millrace.remote.cache.bytes").is_none() {
            cache_bytes = cache_bytes.min(share.saturating_sub(parts * part_bytes));
        }
        MemoryPlan { parts, part_bytes, cache_bytes }
    }
}

/// The number and the size of the parts that fit into `bytes`.
fn divide(bytes: usize) -> (usize, usize) {
    let part_bytes = (bytes / STEADY_PARTS / BLOCK_BYTES).max(1) * BLOCK_BYTES;
    let part_bytes = part_bytes.min(PART_BYTES_MAX);
    ((bytes / part_bytes).clamp(1, PARTS_MAX), part_bytes)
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
        self.admit_while(bytes, bytes_per_second, || true).await;
    }

    /// Like [`Throttle::admit`], but also returns when the transfer is no longer wanted.
    pub async fn admit_while(
        &self,
        bytes: usize,
        bytes_per_second: impl Fn() -> u64,
        is_wanted: impl Fn() -> bool,
    ) {
        const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
        while is_wanted() {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_follow_the_memory_and_never_exceed_it() {
        let in_mib = |mib: usize| divide(mib << 20);
        assert_eq!([0, 2, 8].map(in_mib), [(1, 1 << 20), (2, 1 << 20), (4, 2 << 20)]);
        assert_eq!([32, 81, 999].map(in_mib), [4, 10, 16].map(|parts| (parts, 8 << 20)));
        assert!((1..200).all(|mib| in_mib(mib).0 * in_mib(mib).1 <= mib << 20));
    }
}
