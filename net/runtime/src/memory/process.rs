//! The memory of the process: how much is resident, and how readily it returns to the system.
//!
//! By default freed memory is kept for reuse, in slabs and in the allocator's arenas, because fresh
//! pages are expensive. A process with little memory calls [`prefer_small_footprint`] instead. The
//! simulated world has no resident memory, and there these functions do nothing. An embedded node
//! neither measures nor trims the memory of the program that it runs in.

use std::sync::atomic::{AtomicBool, Ordering};

static HAS_SMALL_FOOTPRINT: AtomicBool = AtomicBool::new(false);

/// With a small footprint, each allocation of at least this size is a mapping of its own.
pub const MAPPED_BYTES_MIN: usize = 256 << 10;

/// Makes the whole process use neither slabs nor huge pages, and unmap large buffers when they are
/// freed. Resident memory then follows the bytes in use, at the cost of page faults. Call it before
/// the shards start.
pub fn prefer_small_footprint() {
    HAS_SMALL_FOOTPRINT.store(true, Ordering::Relaxed);
    // SAFETY: these calls take plain integers and only change later allocations.
    #[cfg(all(target_env = "gnu", not(simulation)))]
    unsafe {
        /// Free memory that an arena keeps at its end.
        const KEPT_BYTES: libc::c_int = 1 << 20;
        libc::mallopt(libc::M_MMAP_THRESHOLD, MAPPED_BYTES_MIN as libc::c_int);
        libc::mallopt(libc::M_TRIM_THRESHOLD, KEPT_BYTES);
        let (on, unused): (libc::c_ulong, libc::c_ulong) = (1, 0);
        libc::prctl(libc::PR_SET_THP_DISABLE, on, unused, unused, unused);
    }
}

pub(crate) fn has_small_footprint() -> bool {
    HAS_SMALL_FOOTPRINT.load(Ordering::Relaxed)
}

/// Whether the memory of the process is the node's.
pub(super) fn owns_process() -> bool {
    #[cfg(not(simulation))]
    return !crate::embedding::is_embedded();
    #[cfg(simulation)]
    return false;
}

/// The resident memory of the process; `None` if `/proc` cannot be read.
pub fn resident_bytes() -> Option<usize> {
    if !owns_process() {
        return None;
    }
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_whitespace().next()?.parse::<usize>().ok().map(|kib| kib << 10)
}

/// Returns the free pages of all allocator arenas to the system, from another thread. Each arena is
/// locked meanwhile, which can stop its shard, so this is the last resort after [`super::release`].
pub async fn trim_heap() {
    #[cfg(all(target_env = "gnu", not(simulation)))]
    if owns_process() {
        // SAFETY: `malloc_trim` is thread-safe and touches only free memory.
        crate::task::blocking(|| unsafe { libc::malloc_trim(0) }).await;
    }
}

/// Trims the heap of the whole process on this thread, and returns the bytes that are in use on it.
/// This is for finding leaks: it walks all free blocks. It is inline so that only its callers need
/// glibc 2.33.
#[cfg(all(target_env = "gnu", not(simulation)))]
#[inline]
pub fn trim_and_measure_heap() -> usize {
    // SAFETY: both calls are thread-safe and take no pointers.
    let heap = unsafe {
        libc::malloc_trim(0);
        libc::mallinfo2()
    };
    heap.uordblks + heap.hblkhd
}
