//! The pages behind the free part of a thread's heap.
//!
//! The allocator does not say which memory it will hand out next, so a thread allocates a
//! [`FreeBlock`] to find out. Another thread can then map or unmap the pages of that block without
//! the allocator's lock.

use std::ops::Range;

use crate::seccomp::OptionalCall;

/// A block of the heap that holds nothing.
pub(super) struct FreeBlock(Vec<u8>);

impl FreeBlock {
    pub fn take(bytes: usize) -> FreeBlock {
        FreeBlock(std::hint::black_box(Vec::with_capacity(bytes)))
    }

    /// The whole pages within the block.
    pub fn pages(&self) -> Pages {
        let (start, page) = (self.0.as_ptr().addr(), page_bytes());
        Pages(start.next_multiple_of(page)..(start + self.0.capacity()) / page * page)
    }

    /// Returns the block's pages to the system.
    pub fn discard(&mut self) {
        let Pages(range) = self.pages();
        // SAFETY: the pages are within this block, and their contents are not used.
        unsafe { libc::madvise(range.start as _, range.len(), libc::MADV_DONTNEED) };
    }
}

/// Addresses that may be in use again, or even unmapped. Nothing here changes their contents.
pub(super) struct Pages(Range<usize>);

impl Pages {
    /// The part from the first page that is not resident, if there is one.
    pub fn missing(self) -> Option<Pages> {
        if !OptionalCall::Mincore.is_allowed() {
            return None;
        }

        let mut flags = vec![1; self.0.len() / page_bytes()];
        // SAFETY: `flags` has a byte for each page. The call fails for an unmapped address.
        unsafe { libc::mincore(self.0.start as _, self.0.len(), flags.as_mut_ptr()) };
        let first = flags.iter().position(|flags| flags & 1 == 0)?;
        Some(Pages(self.0.start + first * page_bytes()..self.0.end))
    }

    /// Takes the page faults on the calling thread. It does nothing before Linux 5.14.
    pub fn populate(self) {
        /// The call holds the lock for which a shard's `mmap` waits, and maybe the shard's CPU.
        const STEP_BYTES: usize = 128 << 10;
        for start in self.0.clone().step_by(STEP_BYTES) {
            let bytes = STEP_BYTES.min(self.0.end - start);
            // SAFETY: the call changes no byte, and fails for an unmapped address.
            unsafe { libc::madvise(start as _, bytes, libc::MADV_POPULATE_WRITE) };
            std::thread::yield_now();
        }
    }
}

fn page_bytes() -> usize {
    // SAFETY: the call takes no pointers.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as usize }
}

/// From now on, freeing a block of up to `block_bytes` returns no memory to the system.
pub(super) fn keep_freed_memory(block_bytes: usize) {
    static ONCE: std::sync::Once = std::sync::Once::new();
    #[cfg(not(target_env = "gnu"))]
    let _ = (block_bytes, &ONCE);
    // SAFETY: these calls take plain integers and only change later allocations.
    #[cfg(target_env = "gnu")]
    ONCE.call_once(|| unsafe {
        /// A thread's arena consists of mappings of this size. With as much padding, each is
        /// writable from the start, and is neither shrunk nor deleted.
        const MAPPING_BYTES: libc::c_int = 64 << 20;
        libc::mallopt(libc::M_TOP_PAD, MAPPING_BYTES);
        libc::mallopt(libc::M_MMAP_THRESHOLD, 2 * block_bytes as libc::c_int);
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discarded_pages_are_missing_and_populating_keeps_their_contents() {
        let mut block = FreeBlock(vec![7; 1 << 20]);
        block.pages().populate();
        assert!(block.pages().missing().is_none() && block.0.iter().all(|it| *it == 7));
        block.discard();
        assert_eq!(block.pages().missing().unwrap().0, block.pages().0);
    }
}
