//! A shard's reserve of free memory whose pages are mapped: slabs for large batches, and heap for
//! small ones.
//!
//! Lives on: every shard. Its compute threads map and unmap the pages, so the shard takes no page
//! fault for its cache and waits for no lock of the allocator.

use std::cell::Cell;

use super::heap::{FreeBlock, keep_freed_memory};
use super::process::{has_small_footprint, owns_process, resident_bytes};
use crate::fs::{Mapping, SLAB_BYTES, slabs_taken, with_free_slabs};
use crate::sync::Semaphore;
use crate::task::{Class, compute, compute_urgent, spawn};

/// The reserve is checked whenever this much was cached. A node without load never has one.
const CHECK_INTERVAL_BYTES: usize = 1 << 20;
const HEAP_RESERVE_BYTES: usize = 8 << 20;
const SLAB_RESERVE: usize = 2;
/// Smaller gaps in the heap stay resident, and so does one page of each block.
const RELEASED_BLOCK_BYTES: usize = 256 << 10;
const RELEASED_BLOCKS_PER_STEP: usize = 16;

thread_local! {
    static UNCHECKED_BYTES: Cell<usize> = const { Cell::new(0) };
    static TOUCHING: Semaphore = Semaphore::new(1);
    static IS_REFILLING: Cell<bool> = const { Cell::new(false) };
}

fn has_reserve() -> bool {
    owns_process() && !has_small_footprint()
}

/// Keeps the reserve ahead of this shard's cache, which has grown by `added_bytes` to `cache_bytes`.
#[inline]
pub fn cache_grew(added_bytes: usize, cache_bytes: usize) {
    UNCHECKED_BYTES.set(UNCHECKED_BYTES.get() + added_bytes);
    if UNCHECKED_BYTES.get() >= CHECK_INTERVAL_BYTES {
        start_refill(cache_bytes);
    }
}

fn start_refill(cache_bytes: usize) {
    UNCHECKED_BYTES.set(0);
    if has_reserve() && !IS_REFILLING.replace(true) {
        let refill = async move {
            fill_heap(1, HEAP_RESERVE_BYTES.min(2 * cache_bytes)).await;
            fill_slabs(slab_reserve(cache_bytes, slabs_taken())).await;
            IS_REFILLING.set(false);
        };
        spawn(Class::Latency, refill).detach();
    }
}

/// The free slabs that a shard keeps. The copies of its flushes need one slab, which they never
/// give up. Only a shard that has taken more has large batches, and will take further ones.
fn slab_reserve(cache_bytes: usize, slabs_taken: usize) -> usize {
    match slabs_taken {
        0 => usize::from(cache_bytes >= SLAB_BYTES),
        _ => SLAB_RESERVE.min(slabs_taken - 1),
    }
}

/// Maps the memory for a cache of `bytes` now, whatever the size of its batches will be.
pub async fn touch(bytes: usize) {
    if bytes > 0 && has_reserve() {
        // A frame on the heap has room to grow, which the cache does not count.
        fill_heap(2 * bytes.div_ceil(HEAP_RESERVE_BYTES), HEAP_RESERVE_BYTES).await;
        fill_slabs(bytes.div_ceil(SLAB_BYTES)).await;
    }
}

/// Returns once this shard has a free slab whose pages are mapped.
pub async fn wait_for_slab() {
    let is_missing = || has_reserve() && with_free_slabs(|free| free.is_empty());
    if is_missing() {
        let _alone = TOUCHING.with(Semaphore::clone).acquire(1).await;
        if is_missing() {
            let slab = compute_urgent(Mapping::touched).await;
            with_free_slabs(|free| free.push(slab));
        }
    }
}

async fn fill_heap(blocks: usize, block_bytes: usize) {
    keep_freed_memory(HEAP_RESERVE_BYTES);
    let blocks = Vec::from_iter((0..blocks).map(|_| FreeBlock::take(block_bytes)));
    // The blocks are freed first, or the shard would meanwhile allocate the memory beyond them.
    let missing = Vec::from_iter(blocks.into_iter().filter_map(|block| block.pages().missing()));
    for pages in missing {
        compute(|| pages.populate()).await;
    }
}

async fn fill_slabs(slabs: usize) {
    for _ in with_free_slabs(|free| free.len())..slabs {
        let slab = compute(Mapping::touched).await;
        with_free_slabs(|free| free.insert(0, slab));
    }
}

/// Returns this shard's free slabs to the system, and up to `heap_bytes_max` of its free heap.
pub async fn release(heap_bytes_max: usize) {
    crate::world::gather::release();
    let slabs = with_free_slabs(std::mem::take);
    // The budget may depend on this, so it does not wait for a thread of low priority.
    compute_urgent(|| drop(slabs)).await;
    crate::allocator::release_cache().await;
    let heap_bytes = heap_bytes_max.min(resident_bytes().unwrap_or(0));
    // All blocks stay allocated until the end, so that each step gets others.
    let mut released = Vec::new();
    for _ in 0..heap_bytes.div_ceil(RELEASED_BLOCKS_PER_STEP * RELEASED_BLOCK_BYTES) {
        let mut blocks = [RELEASED_BLOCK_BYTES; RELEASED_BLOCKS_PER_STEP].map(FreeBlock::take);
        let discard = move || {
            blocks.iter_mut().for_each(FreeBlock::discard);
            blocks
        };
        released.push(compute_urgent(discard).await);
    }
    for blocks in released {
        drop(blocks);
        crate::task::yield_if_slice_used().await;
    }
}

#[cfg(all(test, target_env = "gnu"))]
mod tests {
    use super::*;

    #[test]
    fn only_a_shard_with_large_batches_keeps_more_slabs_than_its_flushes_need() {
        let reserves = |cache_bytes| [0, 1, 2, 3, 9].map(|taken| slab_reserve(cache_bytes, taken));
        assert_eq!(reserves(SLAB_BYTES / 2)[..2], [0, 0]);
        assert_eq!(reserves(9 * SLAB_BYTES), [1, 0, 1, 2, 2]);
    }

    #[test]
    fn touched_slabs_stay_until_they_are_released() {
        crate::block_on(async {
            touch(SLAB_BYTES + 1).await;
            assert_eq!(with_free_slabs(|free| free.len()), 2);
            release(SLAB_BYTES).await;
            assert_eq!(with_free_slabs(|free| free.len()), 0);
        });
    }
}
