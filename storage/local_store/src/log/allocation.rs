//! Counts the read cache's memory until it is freed, which may be long after its eviction.
//!
//! A response that waits for a slow consumer keeps the whole allocation of each of its slices alive.
//! Any shard may drop the last slice.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use runtime::fs::AlignedBuf;

/// The total size of one cache's live allocations.
#[derive(Default)]
pub(super) struct LiveBytes(Arc<AtomicUsize>);

impl LiveBytes {
    pub fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub fn count(&self, bytes: usize) -> Arc<Allocation> {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        Arc::new(Allocation { bytes, total: Arc::clone(&self.0) })
    }
}

/// Stands for a slab, or a buffer on the heap.
pub(super) struct Allocation {
    pub bytes: usize,
    total: Arc<AtomicUsize>,
}

impl Allocation {
    /// A buffer of this allocation as shared bytes, whose slices keep it counted.
    pub fn freeze(self: Arc<Allocation>, buffer: AlignedBuf) -> Bytes {
        Bytes::from_owner(Counted { buffer, _allocation: self })
    }
}

impl Drop for Allocation {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

struct Counted {
    buffer: AlignedBuf,
    _allocation: Arc<Allocation>,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}
