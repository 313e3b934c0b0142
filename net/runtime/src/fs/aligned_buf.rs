//! Memory for direct I/O: aligned to 4096 bytes, grown in steps of 4096.
//!
//! A buffer owns either an allocation or a part of a slab. [`AlignedBuf::split_remainder`] splits
//! off the unused remainder of a slab, so that consecutive frames waste no memory.
//!
//! Invariants: `ptr` is aligned to [`ALIGNMENT`]; `capacity` is a multiple of it; `len <=
//! capacity`; the first `len` bytes are initialised; the `capacity` bytes belong to this buffer
//! alone. New memory is not zeroed, which for a 1 MiB frame would cost more than writing it.

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;
use std::sync::Arc;

use bytes::buf::UninitSlice;
use bytes::{BufMut, Bytes};

use super::slab::{SLAB_BYTES, Slab};

/// Alignment of address, length and file position in direct I/O.
pub const ALIGNMENT: usize = 4096;

/// A growable byte buffer whose address is a multiple of [`ALIGNMENT`].
pub struct AlignedBuf {
    ptr: NonNull<u8>,
    len: usize,
    capacity: usize,
    /// `None` if the buffer has its own allocation.
    slab: Option<Arc<Slab>>,
}

// SAFETY: the buffer owns its memory alone, like a `Vec<u8>`.
unsafe impl Send for AlignedBuf {}
// SAFETY: shared references only read.
unsafe impl Sync for AlignedBuf {}

impl AlignedBuf {
    /// An empty buffer without memory.
    pub const fn new() -> AlignedBuf {
        AlignedBuf { ptr: NonNull::dangling(), len: 0, capacity: 0, slab: None }
    }

    /// An empty buffer that holds `capacity` bytes (rounded up to [`ALIGNMENT`]) without growing.
    pub fn with_capacity(capacity: usize) -> AlignedBuf {
        let mut buf = AlignedBuf::new();
        buf.grow_to(capacity);
        buf
    }

    /// An empty buffer of [`SLAB_BYTES`]. The slab is reused once this buffer and everything split
    /// from it are dropped; a small surviving part pins the whole slab.
    pub fn in_slab() -> AlignedBuf {
        let slab = Arc::new(Slab::new());
        AlignedBuf { ptr: slab.start(), len: 0, capacity: SLAB_BYTES, slab: Some(slab) }
    }

    /// Splits off the unused capacity, from the next multiple of [`ALIGNMENT`], as a separate
    /// buffer. Only slabs can be split; returns `None` for a plain allocation.
    pub fn split_remainder(&mut self) -> Option<AlignedBuf> {
        self.split_remainder_after(self.len)
    }

    /// As [`AlignedBuf::split_remainder`], but this buffer keeps a capacity of at least `bytes`.
    pub fn split_remainder_after(&mut self, bytes: usize) -> Option<AlignedBuf> {
        let slab = Arc::clone(self.slab.as_ref()?);
        let used = bytes.max(self.len).next_multiple_of(ALIGNMENT);
        let remainder = self.capacity.saturating_sub(used);
        if remainder == 0 {
            return None;
        }
        self.capacity = used;
        // SAFETY: within the slab, which the new buffer holds too.
        let ptr = unsafe { self.ptr.add(used) };
        Some(AlignedBuf { ptr, len: 0, capacity: remainder, slab: Some(slab) })
    }

    /// `len` zero bytes.
    pub fn zeroed(len: usize) -> AlignedBuf {
        let mut buf = AlignedBuf::with_capacity(len);
        buf.resize(len);
        buf
    }

    /// Bytes that fit without growing.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Reserves capacity for `additional` more bytes; the capacity at least doubles when it grows.
    pub fn reserve(&mut self, additional: usize) {
        let needed = self.len.checked_add(additional).expect("a buffer fits in memory");
        if needed > self.capacity {
            self.grow_to(needed.max(self.capacity * 2));
        }
    }

    /// Appends `bytes`.
    pub fn extend_from_slice(&mut self, bytes: &[u8]) {
        self.reserve(bytes.len());
        // SAFETY: `reserve` made room for `bytes.len()` bytes after `len`; `bytes` is another
        // allocation, because this one is borrowed exclusively.
        unsafe {
            let end = self.ptr.as_ptr().add(self.len);
            std::ptr::copy_nonoverlapping(bytes.as_ptr(), end, bytes.len());
        }
        self.len += bytes.len();
    }

    /// Truncates to `len` bytes or extends with zeros.
    pub fn resize(&mut self, len: usize) {
        let old = self.len;
        if len > old {
            self.reserve(len - old);
            // SAFETY: `reserve` made room for `len` bytes.
            unsafe { std::ptr::write_bytes(self.ptr.as_ptr().add(old), 0, len - old) };
        }
        self.len = len;
    }

    /// Truncates to `len` bytes if longer.
    pub fn truncate(&mut self, len: usize) {
        self.len = self.len.min(len);
    }

    /// Extends with zeros to a multiple of [`ALIGNMENT`].
    pub fn pad(&mut self) {
        self.resize(self.len.next_multiple_of(ALIGNMENT));
    }

    /// The memory, for the kernel to write to; followed by [`AlignedBuf::set_len`].
    #[cfg(not(simulation))]
    pub(crate) fn as_mut_ptr(&mut self) -> *mut u8 {
        self.ptr.as_ptr()
    }

    /// # Safety
    /// The first `len` bytes are initialised and `len <= capacity`.
    #[cfg(not(simulation))]
    pub(crate) unsafe fn set_len(&mut self, len: usize) {
        debug_assert!(len <= self.capacity);
        self.len = len;
    }

    /// The buffer as shared bytes, without a copy; slices keep the whole buffer alive.
    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }

    fn grow_to(&mut self, capacity: usize) {
        let capacity = capacity.next_multiple_of(ALIGNMENT);
        if capacity <= self.capacity {
            return;
        }
        let layout = Self::layout(capacity);
        // SAFETY: the layout is not of size zero, because `capacity > self.capacity >= 0`.
        let ptr = unsafe { alloc(layout) };
        let Some(ptr) = NonNull::new(ptr) else { handle_alloc_error(layout) };
        // SAFETY: both ranges are valid for `len` bytes and belong to different allocations.
        unsafe { std::ptr::copy_nonoverlapping(self.ptr.as_ptr(), ptr.as_ptr(), self.len) };
        self.free();
        self.ptr = ptr;
        self.capacity = capacity;
    }

    fn layout(capacity: usize) -> Layout {
        Layout::from_size_align(capacity, ALIGNMENT).expect("a buffer fits in memory")
    }

    fn free(&mut self) {
        if self.slab.take().is_none() && self.capacity > 0 {
            // SAFETY: allocated in `grow_to` with this very layout, and not used afterwards.
            unsafe { dealloc(self.ptr.as_ptr(), Self::layout(self.capacity)) };
        }
    }
}

// SAFETY: `chunk_mut` returns memory after the first `len` bytes and within the capacity, and
// `advance_mut` never advances beyond it.
unsafe impl BufMut for AlignedBuf {
    fn remaining_mut(&self) -> usize {
        self.capacity - self.len
    }

    unsafe fn advance_mut(&mut self, bytes: usize) {
        assert!(bytes <= self.remaining_mut(), "{bytes} bytes beyond the capacity");
        self.len += bytes;
    }

    fn chunk_mut(&mut self) -> &mut UninitSlice {
        let room = self.remaining_mut();
        // SAFETY: the capacity belongs to this buffer alone.
        unsafe { UninitSlice::from_raw_parts_mut(self.ptr.as_ptr().add(self.len), room) }
    }
}

impl Default for AlignedBuf {
    fn default() -> Self {
        AlignedBuf::new()
    }
}

impl Drop for AlignedBuf {
    fn drop(&mut self) {
        self.free();
    }
}

impl Deref for AlignedBuf {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        // SAFETY: `len <= capacity` initialised bytes (dangling is fine for length zero).
        unsafe { std::slice::from_raw_parts(self.ptr.as_ptr(), self.len) }
    }
}

impl DerefMut for AlignedBuf {
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as in `deref`, and `&mut self` makes it unique.
        unsafe { std::slice::from_raw_parts_mut(self.ptr.as_ptr(), self.len) }
    }
}

impl AsRef<[u8]> for AlignedBuf {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl fmt::Debug for AlignedBuf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AlignedBuf({} of {} bytes)", self.len, self.capacity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_stays_aligned_and_keeps_its_bytes_while_it_grows() {
        let mut buf = AlignedBuf::new();
        for i in 0..10_000u32 {
            buf.extend_from_slice(&i.to_le_bytes());
        }
        buf.pad();
        assert_eq!(buf.len(), 40_960);
        let bytes = buf.freeze();
        assert_eq!(bytes.as_ptr() as usize % ALIGNMENT, 0);
        for i in 0..10_000u32 {
            let at = i as usize * 4;
            assert_eq!(bytes[at..at + 4], i.to_le_bytes());
        }
        assert!(bytes[40_000..].iter().all(|&b| b == 0));
    }

    #[test]
    fn the_remainder_of_a_slab_is_a_separate_buffer() {
        let mut first = AlignedBuf::in_slab();
        first.extend_from_slice(&[1; 5000]);
        let mut second = first.split_remainder().expect("a slab is larger");
        assert_eq!((first.capacity(), second.capacity()), (8192, SLAB_BYTES - 8192));
        second.extend_from_slice(&[2; 100]);
        first.pad();
        assert_eq!(first.as_ptr() as usize + first.capacity(), second.as_ptr() as usize);
        // A buffer that outgrows its part moves, and the other one is unaffected.
        first.extend_from_slice(&[3; 5000]);
        assert_eq!((first[4999], first[8191], first[8192]), (1, 0, 3));
        assert_eq!(second[..], [2; 100]);
        assert!(first.split_remainder().is_none(), "an allocation has no remainder");
        let (first, second) = (first.freeze(), second.freeze());
        drop(first);
        assert_eq!(second[..], [2; 100]);
    }

    #[test]
    fn truncated_bytes_are_zero_after_a_resize() {
        let mut buf = AlignedBuf::new();
        buf.extend_from_slice(&[7; 100]);
        buf.truncate(10);
        buf.resize(20);
        assert_eq!(buf[..10], [7; 10]);
        assert_eq!(buf[10..], [0; 10]);
    }
}
