//! A shard's state for tiered storage, and its share of the node's memory and bandwidth.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use context::{MemoryShare, NodeContext};
use limiter::TokenBucket;
use metadata::PartitionId;
use runtime::sync::Semaphore;
use runtime::time::{Instant, sleep};

use super::bucket::{Bucket, Health};
use super::findings::Findings;
use super::loader::Caches;
use super::scheduler::Schedule;
use super::window::Window;
use crate::shard::ReplicaShard;

/// A block ends at the first batch boundary after this size. The simulator's segments are tiny.
pub(super) const BLOCK_BYTES: usize = if cfg!(simulation) { 512 } else { 1 << 20 };
const PART_BLOCKS_MAX: usize = if cfg!(simulation) { 4 } else { 8 };
/// Parts that a shard assembles or uploads at a time.
const PARTS_MAX: usize = 4;

/// Nothing here allocates or runs until the shard has a tiered partition.
pub(crate) struct TieringState {
    pub(super) schedule: Schedule,
    pub(super) caches: Caches,
    pub(super) health: Health,
    pub(super) findings: Findings,
    /// One permit per part in memory.
    pub(super) parts: Semaphore,
    /// A part ends at the first block boundary after this size, or earlier if the store is slow.
    pub(super) part_bytes: usize,
    pub(super) uploads: Rc<Window>,
    pub(super) downloads: Rc<Window>,
    pub(super) upload_throttle: Throttle,
    pub(super) read_throttle: Throttle,
}

impl TieringState {
    /// Uploads get up to a third of the shard's share of memory, and the caches the rest.
    pub fn new(node: &NodeContext) -> TieringState {
        let share = node.memory.shard_bytes(MemoryShare::Remote);
        let blocks = share / 3 / BLOCK_BYTES;
        let parts = blocks.clamp(1, PARTS_MAX);
        let part_bytes = (blocks / parts).clamp(1, PART_BLOCKS_MAX) * BLOCK_BYTES;
        let cache_bytes = share.saturating_sub(parts * part_bytes);
        TieringState {
            schedule: Schedule::default(),
            caches: Caches::new(cache_bytes.min(node.config.remote.cache_bytes)),
            health: Health::default(),
            findings: Findings::default(),
            parts: Semaphore::new(parts),
            part_bytes,
            uploads: Window::new(node.config.remote.request_timeout),
            downloads: Window::new(node.config.remote.request_timeout),
            upload_throttle: Throttle::default(),
            read_throttle: Throttle::default(),
        }
    }
}

/// Spaces transfers so that they average a rate.
#[derive(Default)]
pub(super) struct Throttle {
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

/// Uploads, reads and deletes remote segments.
#[derive(Clone, Copy)]
pub struct Tiering<'a> {
    pub(crate) shard: &'a Rc<ReplicaShard>,
}

impl Tiering<'_> {
    /// The cluster's objects; `None` until the metadata names their directory.
    pub fn bucket(self) -> Option<Bucket> {
        Some(Bucket::new(self.shard.clone(), self.shard.image().remote_directory.clone()?))
    }

    /// A directory that the cluster may take; see [`Bucket::claim`].
    pub fn candidate_bucket(self, directory: &str) -> Bucket {
        Bucket::new(self.shard.clone(), directory.into())
    }

    /// While a shard is on probation, it changes nothing in the bucket. A starting node is, until it
    /// knows that it is no backup or clone.
    pub fn begin_probation(self) {
        self.shard.tiering.health.is_on_probation.set(true);
    }

    /// Ends the probation. Records are deleted from the bucket only after the delay.
    pub fn admit(self, deletion_delay: Duration) {
        let health = &self.shard.tiering.health;
        health.is_on_probation.set(false);
        health.deletes_from.set(Some(Instant::now() + deletion_delay));
    }

    /// See [`Tiering::begin_probation`].
    pub fn is_on_probation(self) -> bool {
        self.shard.tiering.health.is_on_probation.get()
    }

    /// The bucket, and the partition's directory in it.
    pub(super) fn locate(self, id: PartitionId) -> Option<(Bucket, String)> {
        let bucket = self.bucket()?;
        let dir = bucket.layout().partition(id.topic.0, id.index);
        Some((bucket, dir))
    }
}
