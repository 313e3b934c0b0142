//! The FIFO queue of frames for one connection, bounded in bytes.
//!
//! Bytes count against the limit until they are written, not just dequeued. There is one consumer.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use runtime::sync::Notify;

use crate::frame::OutFrame;

/// A write takes no more frames once it has this many bytes.
const WRITE_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Outbox {
    frames: RefCell<VecDeque<OutFrame>>,
    bytes: Cell<usize>,
    bytes_max: usize,
    notify: Notify,
}

impl Outbox {
    pub fn new(bytes_max: usize) -> Outbox {
        Outbox { frames: RefCell::default(), bytes: Cell::new(0), bytes_max, notify: Notify::new() }
    }

    /// Bytes queued or being written.
    pub fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Whether a frame of this size may be queued. An empty queue accepts any frame.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.bytes.get() == 0 || self.bytes.get() + bytes <= self.bytes_max
    }

    /// Queues a frame. The caller has checked for room.
    pub fn push(&self, frame: OutFrame) {
        self.bytes.set(self.bytes.get() + frame.bytes);
        self.frames.borrow_mut().push_back(frame);
        self.notify.notify_one();
    }

    pub fn is_empty(&self) -> bool {
        self.frames.borrow().is_empty()
    }

    /// Waits until something is queued.
    pub async fn filled(&self) {
        while self.is_empty() {
            self.notify.notified().await;
        }
    }

    /// Dequeues frames for one write, skipping abandoned calls. Returns their size, which the
    /// caller passes to [`Outbox::written`].
    pub fn take(&self, out: &mut Vec<Bytes>, wanted: impl Fn(u64) -> bool) -> usize {
        let mut frames = self.frames.borrow_mut();
        let mut taken = 0;
        while taken < WRITE_BYTES_MAX
            && let Some(frame) = frames.pop_front()
        {
            if frame.call.is_some_and(|call| !wanted(call)) {
                self.bytes.set(self.bytes.get() - frame.bytes);
                continue;
            }

            taken += frame.bytes;
            out.extend(frame.pieces);
        }
        taken
    }

    /// Releases the space of bytes that have been written.
    pub fn written(&self, bytes: usize) {
        let counted = self.bytes.get();
        assert!(bytes <= counted, "wrote {bytes} bytes, but the outbox counts only {counted}");
        self.bytes.set(counted - bytes);
    }

    /// Drops all frames and releases the space of the write in progress.
    pub fn clear(&self) {
        self.frames.borrow_mut().clear();
        self.bytes.set(0);
    }

    /// The ids of the calls that are still queued.
    pub fn queued_calls(&self) -> BTreeSet<u64> {
        self.frames.borrow().iter().filter_map(|frame| frame.call).collect()
    }

    /// The number of queued frames that are not calls.
    pub fn queued_messages(&self) -> u64 {
        self.frames.borrow().iter().filter(|frame| frame.call.is_none()).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::{FrameKind, HEADER_BYTES};

    fn frame(kind: FrameKind, call: u64, bytes: usize) -> OutFrame {
        OutFrame::new(kind, 1, call, vec![Bytes::from(vec![0; bytes - HEADER_BYTES])])
    }

    #[test]
    fn the_queue_is_bounded_but_one_large_frame_always_passes() {
        let outbox = Outbox::new(1000);
        assert!(outbox.has_room(5000), "an empty queue takes any frame");
        outbox.push(frame(FrameKind::Message, 0, 600));
        assert!(outbox.has_room(400));
        assert!(!outbox.has_room(401));
        let mut pieces = Vec::new();
        let taken = outbox.take(&mut pieces, |_| true);
        assert_eq!((taken, pieces.len()), (600, 2));
        assert!(!outbox.has_room(401), "what is being written counts");
        outbox.written(taken);
        assert_eq!(outbox.bytes(), 0);
    }

    #[test]
    fn abandoned_calls_are_not_written() {
        let outbox = Outbox::new(10_000);
        for call in 1..=3 {
            outbox.push(frame(FrameKind::Call, call, 100));
        }
        let mut pieces = Vec::new();
        assert_eq!(outbox.take(&mut pieces, |call| call == 2), 100);
        assert_eq!(outbox.bytes(), 100);
    }

    #[test]
    fn unwritten_frames_are_reported_and_clear_drops_them() {
        let outbox = Outbox::new(10_000);
        outbox.push(frame(FrameKind::Message, 0, 100));
        outbox.push(frame(FrameKind::Call, 1, 50));
        assert_eq!((outbox.queued_calls(), outbox.queued_messages()), ([1].into(), 1));
        outbox.clear();
        assert_eq!((outbox.bytes(), outbox.is_empty()), (0, true));
    }
}
