//! Large reusable blocks of memory, from which WAL frames are allocated.
//!
//! New memory costs a page fault per page, which on a virtual machine is more expensive than the
//! copy into it. Also, frames of a few megabytes that are freed out of order leave resident holes
//! in an allocator. A slab is mapped once, in huge pages if available. The thread that drops the
//! last reference keeps the slab for reuse.
//!
//! Slabs are freed in bulk, when cached batches have been flushed to segments, and are needed again
//! one by one soon after. So a thread keeps them all, and every [`TRIM_INTERVAL_DROPS`] drops it
//! unmaps half of those that stayed unused in that period. [`release_free_slabs`] releases them
//! when the load has ended.
//!
//! Invariants: a thread keeps at most [`FREE_SLABS_MAX`] slabs, because it may drop slabs that
//! other threads allocated; only threads that have allocated a slab keep any.

use std::cell::{Cell, RefCell};
use std::ptr::NonNull;
use std::time::Duration;

/// The size of a slab: twice the largest window of a Raft group, with headers.
pub const SLAB_BYTES: usize = (16 << 20) + (2 << 20);
/// Trimming never reduces a thread's free slabs below this number.
const FREE_SLABS_MIN: usize = 8;
/// Maximum free slabs per thread: 576 MiB.
const FREE_SLABS_MAX: usize = 32;
/// Drops between two trims of the free list. It spans many checkpoints, because the slabs in use
/// peak while one is written.
const TRIM_INTERVAL_DROPS: u32 = 512;
const SLOW_RELEASE_INTERVAL: Duration = Duration::from_secs(1);
/// Slabs are aligned to a huge page.
const HUGE_PAGE: usize = 2 << 20;

thread_local! {
    static FREE_LIST: RefCell<FreeList> = const { RefCell::new(FreeList::new()) };
    static ALLOCATES: Cell<bool> = const { Cell::new(false) };
}

/// The free slabs of a thread.
struct FreeList {
    slabs: Vec<Mapping>,
    /// The minimum number of free slabs since the last trim.
    spare: usize,
    drops: u32,
}

impl FreeList {
    const fn new() -> FreeList {
        FreeList { slabs: Vec::new(), spare: 0, drops: 0 }
    }

    fn take(&mut self) -> Option<Mapping> {
        let slab = self.slabs.pop();
        self.spare = self.spare.min(self.slabs.len());
        slab
    }

    fn release(&mut self) {
        self.slabs.truncate(FREE_SLABS_MIN);
        self.spare = self.spare.min(self.slabs.len());
    }

    fn put(&mut self, slab: Mapping) {
        self.drops += 1;
        if self.slabs.len() < FREE_SLABS_MAX {
            self.slabs.push(slab);
        }
        if self.drops >= TRIM_INTERVAL_DROPS {
            let spare = self.spare.saturating_sub(FREE_SLABS_MIN).div_ceil(2);
            self.slabs.truncate(self.slabs.len() - spare);
            self.spare = self.slabs.len();
            self.drops = 0;
        }
    }
}

/// Returns all but a few of this thread's free slabs to the operating system.
pub fn release_free_slabs() {
    FREE_LIST.with_borrow_mut(FreeList::release);
}

/// Returns all of this thread's free slabs to the operating system.
pub fn release_all_free_slabs() {
    FREE_LIST.set(FreeList::new());
}

/// Returns this thread's free slabs to the operating system one at a time, and at most as many as
/// are free now. A hypervisor that reclaims freed pages stalls the guest's disks meanwhile.
pub async fn release_free_slabs_slowly() {
    let free = FREE_LIST.with_borrow(|kept| kept.slabs.len());
    // The timers do not depend on `free`, because simulated worlds share their thread's list.
    for nth in 0..FREE_SLABS_MAX {
        if nth < free {
            drop(FREE_LIST.with_borrow_mut(FreeList::take));
        }
        crate::time::sleep(SLOW_RELEASE_INTERVAL).await;
    }
}

/// Memory of [`SLAB_BYTES`]; not cleared.
pub(super) struct Slab {
    mapping: Option<Mapping>,
}

impl Slab {
    pub fn new() -> Slab {
        ALLOCATES.set(true);
        let kept = FREE_LIST.with_borrow_mut(FreeList::take);
        Slab { mapping: Some(kept.unwrap_or_else(Mapping::new)) }
    }

    pub fn start(&self) -> NonNull<u8> {
        self.mapping.as_ref().expect("present until the drop").start
    }
}

impl Drop for Slab {
    fn drop(&mut self) {
        let Some(mapping) = self.mapping.take() else { return };
        // The free list may already be destroyed while the thread exits.
        let _ = FREE_LIST.try_with(|kept| {
            if ALLOCATES.get() {
                kept.borrow_mut().put(mapping);
            }
        });
    }
}

/// Memory from the operating system; released on drop.
struct Mapping {
    start: NonNull<u8>,
    #[cfg(not(simulation))]
    whole: NonNull<u8>,
}

// SAFETY: plain memory without an owner thread; `Slab` hands it out whole.
unsafe impl Send for Mapping {}
// SAFETY: see above; shared references only expose the address.
unsafe impl Sync for Mapping {}

#[cfg(not(simulation))]
impl Mapping {
    const BYTES: usize = SLAB_BYTES + HUGE_PAGE;

    fn new() -> Mapping {
        // SAFETY: a new anonymous mapping touches nothing that exists.
        let whole = unsafe {
            libc::mmap(
                std::ptr::null_mut(),
                Mapping::BYTES,
                libc::PROT_READ | libc::PROT_WRITE,
                libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE,
                -1,
                0,
            )
        };
        assert!(whole != libc::MAP_FAILED, "failed to map {} bytes", Mapping::BYTES);
        let whole = NonNull::new(whole.cast::<u8>()).expect("a mapping is not at zero");
        let skip = whole.as_ptr().align_offset(HUGE_PAGE);
        // SAFETY: the mapping is longer than a slab by the alignment.
        let start = unsafe { whole.add(skip) };
        // SAFETY: within the mapping. It is a hint only, so its result does not matter.
        unsafe { libc::madvise(start.as_ptr().cast(), SLAB_BYTES, libc::MADV_HUGEPAGE) };
        Mapping { start, whole }
    }
}

#[cfg(not(simulation))]
impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: mapped in `new` with this length; nothing refers to it any more.
        unsafe { libc::munmap(self.whole.as_ptr().cast(), Mapping::BYTES) };
    }
}

#[cfg(simulation)]
impl Mapping {
    fn layout() -> std::alloc::Layout {
        std::alloc::Layout::from_size_align(SLAB_BYTES, HUGE_PAGE).expect("fits in memory")
    }

    fn new() -> Mapping {
        // SAFETY: the layout is not of size zero.
        let start = NonNull::new(unsafe { std::alloc::alloc(Mapping::layout()) });
        Mapping { start: start.expect("failed to allocate a slab") }
    }
}

#[cfg(simulation)]
impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: allocated in `new` with this layout; nothing refers to it any more.
        unsafe { std::alloc::dealloc(self.start.as_ptr(), Mapping::layout()) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept() -> usize {
        FREE_LIST.with_borrow(|kept| kept.slabs.len())
    }

    #[test]
    fn a_slab_is_reused_and_few_are_kept_after_the_load_ends() {
        let first = Slab::new();
        let start = first.start();
        assert_eq!(start.as_ptr() as usize % HUGE_PAGE, 0);
        drop(first);
        let again = Slab::new();
        assert_eq!(again.start(), start);
        let many: Vec<Slab> = (0..FREE_SLABS_MIN + 3).map(|_| Slab::new()).collect();
        drop((again, many));
        assert_eq!(kept(), FREE_SLABS_MIN + 4, "as many as were used at once");
        release_free_slabs();
        assert_eq!(kept(), FREE_SLABS_MIN);
    }

    #[test]
    fn slabs_freed_in_bulk_are_kept_while_they_are_reused_and_released_otherwise() {
        let rounds = |at_once: usize, rounds: usize| {
            for _ in 0..rounds {
                drop((0..at_once).map(|_| Slab::new()).collect::<Vec<_>>());
            }
        };
        rounds(3 * FREE_SLABS_MIN, 20);
        assert_eq!(kept(), 3 * FREE_SLABS_MIN);
        rounds(1, 20 * TRIM_INTERVAL_DROPS as usize);
        assert!(kept() <= FREE_SLABS_MIN + 1, "{}", kept());
    }

    #[test]
    fn released_slabs_no_longer_count_as_spare() {
        let mut kept = FreeList::new();
        let mut put = |slabs| (0..slabs).for_each(|_| kept.put(Mapping::new()));
        put(2 * TRIM_INTERVAL_DROPS - 1);
        kept.release();
        kept.put(Mapping::new());
        assert_eq!(kept.slabs.len(), FREE_SLABS_MIN + 1);
    }

    #[test]
    fn a_thread_keeps_at_most_the_maximum_number_of_free_slabs() {
        drop((0..FREE_SLABS_MAX + 3).map(|_| Slab::new()).collect::<Vec<_>>());
        assert_eq!(kept(), FREE_SLABS_MAX);
    }

    #[test]
    fn a_thread_that_only_drops_slabs_keeps_none() {
        let slab = Slab::new();
        let kept = std::thread::spawn(move || {
            drop(slab);
            kept()
        });
        assert_eq!(kept.join().expect("no panic"), 0);
    }
}
