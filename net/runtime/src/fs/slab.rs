//! Large reusable blocks of memory, from which WAL frames are allocated.
//!
//! New memory costs a page fault per page, which on a virtual machine is more expensive than the
//! copy into it. Also, frames of a few megabytes that are freed out of order leave resident holes
//! in an allocator. A slab is mapped once, in huge pages if available.
//!
//! Invariant: a slab returns to the thread that allocated it, whichever thread drops it. Only
//! [`crate::memory`] and the end of that thread unmap it.

use std::cell::{Cell, RefCell};
use std::ptr::NonNull;
use std::sync::mpsc::{Receiver, Sender, channel};

/// The size of a slab: twice the largest window of a Raft group, with headers.
pub const SLAB_BYTES: usize = (16 << 20) + (2 << 20);
/// Slabs are aligned to a huge page.
const HUGE_PAGE: usize = 2 << 20;

thread_local! {
    static FREE_LIST: RefCell<Vec<Mapping>> = const { RefCell::new(Vec::new()) };
    static TAKEN: Cell<usize> = const { Cell::new(0) };
    static RETURNED: (Sender<Mapping>, Receiver<Mapping>) = channel();
}

/// Gives access to this thread's free slabs. The most recently used one is last.
pub(crate) fn with_free_slabs<R>(access: impl FnOnce(&mut Vec<Mapping>) -> R) -> R {
    FREE_LIST.with_borrow_mut(|free| {
        RETURNED.with(|(_, returned)| free.extend(returned.try_iter()));
        access(free)
    })
}

/// How many slabs this thread has taken since it started.
#[cfg(not(simulation))]
pub(crate) fn slabs_taken() -> usize {
    TAKEN.get()
}

/// Memory of [`SLAB_BYTES`]; not cleared.
pub(super) struct Slab {
    mapping: Option<Mapping>,
    origin: Sender<Mapping>,
}

impl Slab {
    pub fn new() -> Slab {
        TAKEN.set(TAKEN.get() + 1);
        let mapping = with_free_slabs(Vec::pop).unwrap_or_else(Mapping::new);
        Slab { mapping: Some(mapping), origin: RETURNED.with(|(origin, _)| origin.clone()) }
    }

    pub fn start(&self) -> NonNull<u8> {
        self.mapping.as_ref().expect("present until the drop").start
    }
}

impl Drop for Slab {
    fn drop(&mut self) {
        drop(self.mapping.take().map(|mapping| self.origin.send(mapping)));
    }
}

/// Memory from the operating system; released on drop.
pub(crate) struct Mapping {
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
    /// A mapping whose page faults the calling thread has taken, which takes milliseconds.
    pub fn touched() -> Mapping {
        let mapping = Mapping::new();
        for offset in (0..SLAB_BYTES).step_by(super::ALIGNMENT) {
            // SAFETY: within the new mapping, which nothing else refers to.
            unsafe { mapping.start.add(offset).write_volatile(0) };
            // The thread may share its shard's CPU.
            if offset.is_multiple_of(HUGE_PAGE / 4) {
                std::thread::yield_now();
            }
        }
        mapping
    }
}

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

    #[test]
    fn a_thread_keeps_as_many_slabs_as_it_has_used_at_once() {
        for at_once in [40, 1, 40] {
            drop(Vec::from_iter((0..at_once).map(|_| Slab::new())));
            assert_eq!(with_free_slabs(|free| free.len()), 40);
        }
    }

    #[test]
    fn a_slab_that_another_thread_drops_returns_to_its_own() {
        let slab = Slab::new();
        let start = slab.start();
        assert_eq!(start.as_ptr() as usize % HUGE_PAGE, 0);
        std::thread::spawn(move || drop(slab)).join().unwrap();
        assert_eq!(with_free_slabs(|free| free.len()), 1);
        assert_eq!(Slab::new().start(), start);
    }
}
