//! Sealed frames that wait to be written, grouped into writes of consecutive frames.
//!
//! Invariant: a write begins and ends at a page boundary. No page belongs to two writes, so a torn
//! write cannot harm a durable frame.

use std::collections::VecDeque;

use bytes::Bytes;
use runtime::fs::AlignedBuf;

use super::file_pool::FilePool;
use super::{FRAME_ALIGNMENT, WalError, WalPosition};

/// A vectored write with this many buffers takes no further frame (the kernel accepts 1024).
const BUFFERS_PER_WRITE_MAX: usize = 256;
/// The maximum size of one vectored write, except that a single frame may be larger.
const BYTES_PER_WRITE_MAX: u64 = 8 << 20;

/// Counters since the stream was started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalStats {
    pub frames: u64,
    pub writes: u64,
    pub written_bytes: u64,
    pub files_created: u64,
    pub files_recycled: u64,
    /// Writes that had to wait for a file to be made ready.
    pub file_waits: u64,
}

/// One pending write: consecutive frames of one file.
pub(super) struct Chunk {
    pub(super) begin: WalPosition,
    /// The position after its last frame, before the write is padded.
    end: WalPosition,
    buffers: Vec<Bytes>,
    /// The small frames that follow `buffers`.
    tail: AlignedBuf,
}

impl Chunk {
    /// Where the next write begins.
    pub(super) fn end(&self) -> WalPosition {
        self.end.aligned()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.end().offset - self.begin.offset
    }

    /// Adds a copy of a small frame, and pads it to `bytes`.
    pub(super) fn copy(&mut self, frame: &[u8], bytes: usize) {
        let end = self.tail.len() + bytes;
        self.tail.extend_from_slice(frame);
        self.tail.resize(end);
    }

    /// Adds a frame that is aligned and padded.
    pub(super) fn share(&mut self, frame: Bytes) {
        self.close_tail();
        self.buffers.push(frame);
    }

    pub(super) fn into_buffers(mut self) -> Vec<Bytes> {
        self.close_tail();
        let bytes: usize = self.buffers.iter().map(Bytes::len).sum();
        assert_eq!(bytes as u64, self.bytes(), "the write from {} to {}", self.begin, self.end);
        self.buffers
    }

    fn close_tail(&mut self) {
        if !self.tail.is_empty() {
            self.tail.pad();
            self.buffers.push(std::mem::take(&mut self.tail).freeze());
        }
    }
}

pub(super) struct State {
    pub(super) pool: FilePool,
    pub(super) next_sequence: u64,
    pub(super) queue: VecDeque<Chunk>,
    pub(super) durable: WalPosition,
    pub(super) failed: Option<WalError>,
    pub(super) stats: WalStats,
}

impl State {
    /// Assigns the next frame its position, and the queued write that it must be added to.
    pub(super) fn place(&mut self, bytes: u64, is_packed: bool) -> (WalPosition, &mut Chunk) {
        let open = self.queue.back().filter(|last| {
            last.buffers.len() < BUFFERS_PER_WRITE_MAX
                && last.bytes() + bytes <= BYTES_PER_WRITE_MAX
        });

        // A packed frame may begin in the padding of the open write's last page.
        let unused = match open {
            Some(last) if is_packed => last.end().offset - last.end.offset,
            _ => 0,
        };
        let (file, offset) = self.pool.place(bytes, unused);
        let position = WalPosition { sequence: self.next_sequence, file, offset };
        self.next_sequence += 1;

        let begins_write = open.is_none_or(|last| last.begin.file != file);
        if begins_write {
            assert!(offset.is_multiple_of(FRAME_ALIGNMENT as u64), "a write begins at {position}");
            let buffers = Vec::new();
            let tail = AlignedBuf::default();
            self.queue.push_back(Chunk { begin: position, end: position, buffers, tail });
        }

        let chunk = self.queue.back_mut().expect("just pushed");
        chunk.end = WalPosition { sequence: self.next_sequence, file, offset: offset + bytes };
        (position, chunk)
    }
}
