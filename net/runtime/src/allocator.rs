//! The global allocator: the system's, with a cache of small free blocks on each shard.
//!
//! A commit completes hundreds of requests at once. glibc caches only seven blocks of a size for a
//! thread; it merges the others into its heap and searches there for the next requests, which takes
//! a sixth of a saturated shard's CPU time. A cached block is also likely to be in the CPU's cache.
//!
//! Every block is the system allocator's, so any thread may free it, with or without a cache, and
//! [`crate::memory`] can return its pages once the cache is released.
//!
//! Invariants: a small block always has the size of its class; a cached block is in the list of its
//! class on one thread, and its first word points to the next.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr;

/// Larger blocks are never cached.
const SMALL_BYTES_MAX: usize = 8 << 10;
/// The alignment of small blocks, and the distance between their sizes.
const STEP_BYTES: usize = 16;
/// glibc's blocks hold 24, 40, 56, … bytes, so rounding up to these sizes takes no memory.
const FIRST_CLASS_BYTES: usize = 24;
/// The last class is for aligned pages, the smallest WAL frames, which glibc is slow to find.
const PAGE_CLASS: Class = Class((SMALL_BYTES_MAX - FIRST_CLASS_BYTES).div_ceil(STEP_BYTES) + 1);
const PAGE_BYTES: usize = crate::fs::ALIGNMENT;
const CLASSES: usize = PAGE_CLASS.0 + 1;
/// An eviction from the tail cache frees far more blocks of one size, and must not displace others.
const CLASS_BLOCKS_MAX: usize = 2_048;

thread_local! {
    /// The cache has no destructor, because registering one may allocate.
    static CACHE: Cache = const { Cache::new() };
    static AT_EXIT: DisableAtExit = const { DisableAtExit };
}

/// The allocator for `#[global_allocator]`. A thread has no cache until it calls [`enable_cache`].
pub struct CachingAllocator;

/// Lets this thread keep up to `bytes_max` of free blocks.
pub fn enable_cache(bytes_max: usize) {
    AT_EXIT.with(|_| ());
    CACHE.with(|cache| cache.resize(bytes_max));
}

/// Passes this thread's free blocks to the system allocator.
#[cfg(not(simulation))]
pub(crate) async fn release_cache() {
    /// A few hundred of the smallest blocks.
    const STEP_BYTES: usize = 8 << 10;
    for kept in (0..CACHE.with(|cache| cache.bytes.get())).step_by(STEP_BYTES).rev() {
        CACHE.with(|cache| cache.shrink_to(kept));
        crate::task::yield_if_slice_used().await;
    }
}

struct DisableAtExit;

impl Drop for DisableAtExit {
    fn drop(&mut self) {
        CACHE.with(|cache| cache.resize(0));
    }
}

/// A size of small blocks.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Class(usize);

impl Class {
    #[inline]
    fn of(bytes: usize, align: usize) -> Option<Class> {
        if align > STEP_BYTES {
            return ((bytes, align) == (PAGE_BYTES, PAGE_BYTES)).then_some(PAGE_CLASS);
        }
        (bytes <= SMALL_BYTES_MAX)
            .then(|| Class(bytes.saturating_sub(FIRST_CLASS_BYTES).div_ceil(STEP_BYTES)))
    }

    #[inline]
    fn bytes(self) -> usize {
        if self == PAGE_CLASS { PAGE_BYTES } else { FIRST_CLASS_BYTES + self.0 * STEP_BYTES }
    }

    #[inline]
    fn layout(self) -> Layout {
        let align = if self == PAGE_CLASS { PAGE_BYTES } else { STEP_BYTES };
        // SAFETY: the alignment is a power of two, and the size is small.
        unsafe { Layout::from_size_align_unchecked(self.bytes(), align) }
    }
}

struct FreeList {
    first: Cell<*mut u8>,
    blocks: Cell<usize>,
}

struct Cache {
    bytes: Cell<usize>,
    bytes_max: Cell<usize>,
    /// The class that gives up its blocks next. It rotates, so that unused sizes are evicted too.
    victim: Cell<usize>,
    lists: [FreeList; CLASSES],
}

impl Cache {
    const fn new() -> Cache {
        Cache {
            bytes: Cell::new(0),
            bytes_max: Cell::new(0),
            victim: Cell::new(0),
            lists: [const { FreeList { first: Cell::new(ptr::null_mut()), blocks: Cell::new(0) } };
                CLASSES],
        }
    }

    /// The block of `class` that was freed last.
    #[inline]
    fn pop(&self, class: Class) -> Option<*mut u8> {
        let list = &self.lists[class.0];
        let block = Some(list.first.get()).filter(|block| !block.is_null())?;
        // SAFETY: `push` wrote this word, and nothing else has had the block since.
        list.first.set(unsafe { block.cast::<*mut u8>().read() });
        list.blocks.set(list.blocks.get() - 1);
        self.bytes.set(self.bytes.get() - class.bytes());
        Some(block)
    }

    /// Keeps `block`, or frees it.
    ///
    /// # Safety
    /// `block` is from [`System`] with the layout of `class`, and the caller gives it up.
    #[inline]
    unsafe fn push(&self, class: Class, block: *mut u8) {
        let (list, bytes_max) = (&self.lists[class.0], self.bytes_max.get());
        if class.bytes() > bytes_max || list.blocks.get() == CLASS_BLOCKS_MAX {
            // SAFETY: the caller's promise.
            return unsafe { System.dealloc(block, class.layout()) };
        }
        // SAFETY: every class is large enough and aligned for a pointer.
        unsafe { block.cast::<*mut u8>().write(list.first.replace(block)) };
        list.blocks.set(list.blocks.get() + 1);
        self.bytes.set(self.bytes.get() + class.bytes());
        if self.bytes.get() > bytes_max {
            self.shrink_to(bytes_max);
        }
    }

    fn resize(&self, bytes_max: usize) {
        self.bytes_max.set(bytes_max);
        self.shrink_to(bytes_max);
    }

    #[cold]
    fn shrink_to(&self, bytes: usize) {
        while self.bytes.get() > bytes {
            let class = Class(self.victim.get());
            if let Some(block) = self.pop(class) {
                // SAFETY: the block came to `push` with this layout.
                unsafe { System.dealloc(block, class.layout()) };
            }
            if self.lists[class.0].blocks.get() == 0 {
                self.victim.set((class.0 + 1) % CLASSES);
            }
        }
    }
}

// SAFETY: a block is either the system allocator's for the caller's layout, or one of a class that
// is at least as large and as aligned. The layout that frees it gives the same class. Nothing here
// allocates or unwinds.
unsafe impl GlobalAlloc for CachingAllocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let Some(class) = Class::of(layout.size(), layout.align()) else {
            // SAFETY: the caller's promise.
            return unsafe { System.alloc(layout) };
        };
        // SAFETY: no class has the size zero.
        CACHE
            .with(|cache| cache.pop(class))
            .unwrap_or_else(|| unsafe { System.alloc(class.layout()) })
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: `block` was allocated with `layout`, and so with this class or without one.
        unsafe {
            match Class::of(layout.size(), layout.align()) {
                Some(class) => CACHE.with(|cache| cache.push(class, block)),
                None => System.dealloc(block, layout),
            }
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promise; a block has at least the size of its layout.
        unsafe {
            if Class::of(layout.size(), layout.align()).is_none() {
                return System.alloc_zeroed(layout);
            }
            let block = self.alloc(layout);
            if !block.is_null() {
                block.write_bytes(0, layout.size());
            }
            block
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        match (Class::of(layout.size(), layout.align()), Class::of(bytes, layout.align())) {
            // SAFETY: the caller's promise.
            (None, None) => unsafe { System.realloc(block, layout, bytes) },
            (old, new) if old == new => block,
            // SAFETY: the caller promises that the new layout is valid. The blocks are distinct,
            // and both hold the bytes that are copied.
            _ => unsafe {
                let moved = self.alloc(Layout::from_size_align_unchecked(bytes, layout.align()));
                if !moved.is_null() {
                    moved.copy_from_nonoverlapping(block, layout.size().min(bytes));
                    self.dealloc(block, layout);
                }
                moved
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A block of the allocator under test.
    struct Block {
        start: usize,
        layout: Layout,
    }

    impl Block {
        fn zeroed(bytes: usize, align: usize) -> Block {
            let layout = Layout::from_size_align(bytes, align).unwrap();
            // SAFETY: no test asks for zero bytes.
            let start = unsafe { CachingAllocator.alloc_zeroed(layout) } as usize;
            assert!(start != 0 && start.is_multiple_of(align));
            Block { start, layout }
        }

        fn bytes(&mut self) -> &mut [u8] {
            // SAFETY: the block is ours and initialized.
            unsafe { std::slice::from_raw_parts_mut(self.start as *mut u8, self.layout.size()) }
        }

        /// Fills the added bytes with `value`.
        fn resize(&mut self, bytes: usize, value: u8) {
            let kept = self.layout.size().min(bytes);
            // SAFETY: the block is ours, and has `bytes` afterwards.
            unsafe {
                let start = CachingAllocator.realloc(self.start as *mut u8, self.layout, bytes);
                start.add(kept).write_bytes(value, bytes - kept);
                self.start = start as usize;
            }
            self.layout = Layout::from_size_align(bytes, self.layout.align()).unwrap();
        }
    }

    impl Drop for Block {
        fn drop(&mut self) {
            // SAFETY: the block is ours.
            unsafe { CachingAllocator.dealloc(self.start as *mut u8, self.layout) };
        }
    }

    fn cached_bytes() -> usize {
        CACHE.with(|cache| cache.bytes.get())
    }

    fn free_at_once(blocks: usize, bytes: usize) {
        drop((0..blocks).map(|_| Block::zeroed(bytes, 8)).collect::<Vec<_>>());
    }

    #[test]
    fn every_small_size_has_the_smallest_class_that_holds_it() {
        for bytes in 1..=SMALL_BYTES_MAX {
            let class = Class::of(bytes, 1).unwrap();
            assert!(class.0 < CLASSES && class.bytes() >= bytes, "{bytes}");
            assert!(class.0 == 0 || class.bytes() < bytes + STEP_BYTES, "{bytes}");
        }
    }

    #[test]
    fn only_a_thread_with_a_cache_keeps_blocks_and_only_small_plain_ones() {
        free_at_once(10, 100);
        assert_eq!(cached_bytes(), 0);
        enable_cache(1 << 20);
        drop((Block::zeroed(SMALL_BYTES_MAX + 1, 8), Block::zeroed(64, 64)));
        assert_eq!(cached_bytes(), 0);
        let foreign = std::thread::spawn(|| Block::zeroed(90, 1)).join().unwrap();
        let start = foreign.start;
        drop(foreign);
        assert_eq!(cached_bytes(), 104);
        assert_eq!(Block::zeroed(104, 16).start, start);
        CACHE.with(|cache| cache.shrink_to(0));
        assert_eq!(cached_bytes(), 0);
    }

    #[test]
    fn an_aligned_page_is_reused_only_as_one() {
        enable_cache(1 << 20);
        let start = Block::zeroed(PAGE_BYTES, PAGE_BYTES).start;
        let others = [(PAGE_BYTES, 8), (PAGE_BYTES, 2 * PAGE_BYTES), (2 * PAGE_BYTES, PAGE_BYTES)];
        let others = others.map(|(bytes, align)| Block::zeroed(bytes, align));
        assert_eq!(cached_bytes(), PAGE_BYTES);
        drop(others);
        assert_eq!(Block::zeroed(PAGE_BYTES, PAGE_BYTES).start, start);
    }

    #[test]
    fn the_cache_is_bounded_and_makes_room_for_new_sizes() {
        enable_cache(1 << 20);
        free_at_once(3 * CLASS_BLOCKS_MAX, 24);
        assert_eq!(cached_bytes(), 24 * CLASS_BLOCKS_MAX);
        free_at_once(1_000, 4_008);
        assert_eq!(cached_bytes(), (1 << 20) / 4_008 * 4_008);
        free_at_once(100, 1_000);
        assert!(cached_bytes() <= 1 << 20);
        assert_eq!(CACHE.with(|it| it.lists[Class::of(1_000, 8).unwrap().0].blocks.get()), 100);
    }

    #[test]
    fn a_cache_that_is_full_of_an_unused_size_takes_the_size_in_use() {
        enable_cache(100 * 1_000);
        free_at_once(100, 1_000);
        free_at_once(1, 24);
        free_at_once(1, 24);
        assert_eq!(cached_bytes(), 99 * 1_000 + 24);
    }

    #[test]
    fn blocks_never_overlap_and_keep_their_bytes_when_they_are_resized() {
        enable_cache(64 << 10);
        let sizes = [1, 8, 24, 25, 40, 41, 1_000, SMALL_BYTES_MAX, SMALL_BYTES_MAX + 1, 40_000];
        let mut blocks: Vec<Option<Block>> = (0..61).map(|_| None).collect();
        for step in 0..20_000 {
            let (at, bytes) = (step % blocks.len(), sizes[(step * step / 7) % sizes.len()]);
            let value = at as u8 + 1;
            match &mut blocks[at] {
                Some(block) => {
                    block.resize(bytes, value);
                    assert!(block.start.is_multiple_of(block.layout.align()));
                    let expected = vec![value; bytes];
                    assert!(block.bytes() == expected, "step {step}");
                    blocks[at].take_if(|_| step % 3 == 0);
                }
                empty => {
                    let block = empty.insert(Block::zeroed(bytes, 1 << (step % 7)));
                    assert!(block.bytes() == vec![0; bytes], "step {step}");
                    block.bytes().fill(value);
                }
            }
        }
    }
}
