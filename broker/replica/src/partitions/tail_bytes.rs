//! Accounts for the memory in the tail caches of a shard's partitions.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use context::{ShardContext, ShardMetrics};
use runtime::memory::CacheCapacity;

/// The size of a shard's tail caches. Cheap to clone.
#[derive(Clone)]
pub struct TailBytes {
    bytes: Rc<Cell<usize>>,
    /// The size to which a flush shrinks them.
    pub(crate) capacity: Rc<CacheCapacity>,
    metrics: Arc<ShardMetrics>,
}

impl TailBytes {
    pub(crate) fn new(shard: &ShardContext) -> TailBytes {
        let node = &shard.node;
        let capacity = Rc::new(CacheCapacity::default());
        capacity.set_limits(
            node.memory.flushed_cache_base_bytes(&node.config),
            node.memory.flushed_cache_bytes_max(&node.config),
        );
        TailBytes { bytes: Rc::default(), capacity, metrics: shard.metrics.clone() }
    }

    pub(crate) fn get(&self) -> usize {
        self.bytes.get()
    }

    /// Records that the tail caches grew by `bytes`.
    pub(crate) fn grew(&self, bytes: usize) {
        self.bytes.set(self.bytes.get() + bytes);
        runtime::memory::cache_grew(bytes, self.bytes.get());
        self.metrics.tail_cache_added_bytes.add(bytes as u64);
        self.metrics.tail_cache_bytes.set(self.bytes.get() as u64);
    }

    /// Records that the tail caches shrank by `bytes`.
    pub(crate) fn shrank(&self, bytes: usize) {
        let cached = self.bytes.get();
        assert!(bytes <= cached, "freed {bytes} bytes of tail caches that hold {cached}");
        self.bytes.set(cached - bytes);
        self.metrics.tail_cache_bytes.set(self.bytes.get() as u64);
    }
}
