//! Reusable buffers for large reads from files and peers.
//!
//! The allocator returns large blocks to the system when they are freed, and a fresh page costs
//! more than the copy into it. Each thread therefore keeps the buffers that it has allocated. One
//! that another thread drops goes back to its origin: a fetch reads on one shard and may be sent
//! from another, which would otherwise collect buffers that it never uses.
//!
//! Invariants: a thread keeps at most [`FREE_BYTES_MAX`], and as much again may be on its way back.
//! A buffer is at most twice as large as requested. A process with a small footprint keeps none.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, ThreadId};

use bytes::Bytes;

use crate::memory::has_small_footprint;

/// The allocator reuses smaller buffers by itself.
const POOLED_BYTES_MIN: usize = 32 << 10;
/// The most that a thread keeps: a fetch response of Kafka's default size, and part of the next.
const FREE_BYTES_MAX: usize = 64 << 20;
/// A larger buffer would displace too many others.
const POOLED_BYTES_MAX: usize = FREE_BYTES_MAX / 2;

thread_local! {
    static POOL: RefCell<Pool> = RefCell::new(Pool::new());
}

struct Pool {
    /// The most recently used buffer is last.
    free: VecDeque<Vec<u8>>,
    free_bytes: usize,
    origin: Arc<Origin>,
    returned: Receiver<Vec<u8>>,
}

/// The way back to the thread that allocated a buffer.
struct Origin {
    thread: ThreadId,
    sender: Sender<Vec<u8>>,
    /// The capacity of the buffers in the channel.
    sent_bytes: AtomicUsize,
}

impl Origin {
    fn send(&self, buffer: Vec<u8>) {
        let add = |sent| Some(sent + buffer.capacity()).filter(|sent| *sent <= FREE_BYTES_MAX);
        if self.sent_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok() {
            drop(self.sender.send(buffer));
        }
    }
}

impl Pool {
    fn new() -> Pool {
        let (sender, returned) = channel();
        let origin =
            Arc::new(Origin { thread: thread::current().id(), sender, sent_bytes: 0.into() });
        Pool { free: VecDeque::new(), free_bytes: 0, origin, returned }
    }

    fn receive_returned(&mut self) {
        while let Ok(buffer) = self.returned.try_recv() {
            self.origin.sent_bytes.fetch_sub(buffer.capacity(), Ordering::Relaxed);
            self.put(buffer);
        }
    }

    fn take(&mut self, capacity: usize) -> Vec<u8> {
        self.receive_returned();
        let fits = |buffer: &Vec<u8>| (capacity..=2 * capacity).contains(&buffer.capacity());
        let Some(buffer) = self.free.iter().rposition(fits).and_then(|at| self.free.remove(at))
        else {
            // Four sizes per power of two, so that similar requests share their buffers.
            return Vec::with_capacity(capacity.next_multiple_of(capacity.next_power_of_two() / 8));
        };
        self.free_bytes -= buffer.capacity();
        buffer
    }

    fn put(&mut self, mut buffer: Vec<u8>) {
        buffer.clear();
        self.free_bytes += buffer.capacity();
        self.free.push_back(buffer);
        while self.free_bytes > FREE_BYTES_MAX
            && let Some(oldest) = self.free.pop_front()
        {
            self.free_bytes -= oldest.capacity();
        }
    }
}

/// An empty buffer for at least `capacity` bytes. [`freeze`] lets it be used again.
pub fn take(capacity: usize) -> Vec<u8> {
    match is_pooled(capacity) {
        true => POOL.with_borrow_mut(|pool| pool.take(capacity)),
        false => Vec::with_capacity(capacity),
    }
}

/// The buffer as shared bytes. It joins this thread's pool when the last slice of it is dropped.
pub fn freeze(mut buffer: Vec<u8>) -> Bytes {
    let is_sparse = buffer.len() < buffer.capacity() / 2;
    if !is_pooled(buffer.capacity()) {
        if is_sparse {
            buffer.shrink_to_fit();
        }
        return Bytes::from(buffer);
    }
    let lent = Lent { buffer, origin: POOL.with_borrow(|pool| pool.origin.clone()) };
    if is_sparse { Bytes::copy_from_slice(&lent.buffer) } else { Bytes::from_owner(lent) }
}

/// Copies these slices of a buffer if they use less than half of it. Memory budgets count a slice
/// by its length, but it keeps the whole buffer alive.
pub fn detach_if_sparse(slices: &mut [Bytes], buffer_bytes: usize) {
    if slices.iter().map(Bytes::len).sum::<usize>() < buffer_bytes / 2 {
        slices.iter_mut().for_each(|slice| *slice = Bytes::copy_from_slice(slice));
    }
}

/// One range of a buffer, copied if it is small; see [`detach_if_sparse`].
pub fn slice(buffer: &Bytes, range: Range<usize>) -> Bytes {
    let mut slice = buffer.slice(range);
    detach_if_sparse(std::slice::from_mut(&mut slice), buffer.len());
    slice
}

/// Frees this thread's unused buffers.
pub fn release() {
    POOL.with_borrow_mut(|pool| {
        pool.receive_returned();
        (pool.free, pool.free_bytes) = (VecDeque::new(), 0);
    });
}

fn is_pooled(capacity: usize) -> bool {
    (POOLED_BYTES_MIN..=POOLED_BYTES_MAX).contains(&capacity) && !has_small_footprint()
}

struct Lent {
    buffer: Vec<u8>,
    origin: Arc<Origin>,
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        let buffer = std::mem::take(&mut self.buffer);
        // If either thread has exited or is exiting, the buffer is freed.
        let _ = POOL.try_with(|pool| {
            let mut pool = pool.borrow_mut();
            match pool.origin.thread == self.origin.thread {
                true => pool.put(buffer),
                false => self.origin.send(buffer),
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn filled(len: usize) -> Bytes {
        let mut buffer = take(len);
        assert!(buffer.is_empty());
        buffer.resize(len, 7);
        freeze(buffer)
    }

    fn free_bytes() -> usize {
        POOL.with_borrow(|pool| pool.free_bytes)
    }

    #[test]
    fn a_buffer_is_reused_after_its_last_slice_is_dropped_and_only_for_a_similar_size() {
        let slice = filled(MIB - 100).slice(..10);
        let other = filled(MIB);
        assert_ne!(other.as_ptr(), slice.as_ptr());
        assert_eq!((&slice[..], free_bytes()), (&[7; 10][..], 0));
        let address = slice.as_ptr();
        drop(slice);
        assert_eq!(free_bytes(), MIB);
        assert_eq!(take(MIB / 4).capacity(), MIB / 4);
        assert_eq!(filled(MIB).as_ptr(), address);
    }

    #[test]
    fn a_buffer_that_another_thread_drops_returns_to_its_origin() {
        let bytes = filled(MIB);
        let dropper = thread::spawn(move || {
            drop(bytes);
            free_bytes()
        });
        assert_eq!(dropper.join().expect("no panic"), 0);
        drop(take(MIB / 4));
        assert_eq!(free_bytes(), MIB);
    }

    #[test]
    fn the_buffers_on_their_way_back_are_bounded() {
        let buffers: Vec<_> = (0..10).map(|_| filled(8 * MIB)).collect();
        thread::spawn(move || drop(buffers)).join().expect("no panic");
        assert_eq!(POOL.with_borrow(|pool| pool.returned.try_iter().count()), 8);
    }

    #[test]
    fn a_short_read_pins_no_large_buffer() {
        let mut buffer = take(MIB);
        buffer.extend_from_slice(b"short");
        let bytes = freeze(buffer);
        assert_eq!((&bytes[..], free_bytes()), (&b"short"[..], MIB));
    }

    #[test]
    fn the_pool_is_bounded_and_can_be_emptied() {
        let buffers: Vec<_> = (0..10).map(|_| take(8 * MIB)).collect();
        buffers.into_iter().for_each(|buffer| drop(freeze(buffer)));
        assert_eq!(free_bytes(), FREE_BYTES_MAX);
        release();
        assert_eq!(free_bytes(), 0);
    }
}
