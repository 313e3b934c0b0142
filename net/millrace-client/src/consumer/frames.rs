//! The bytes of fetch responses, until their records are read.
//!
//! Small responses are copied into shared chunks. Copying a large one would hold up the poll, so
//! its connection's buffer becomes a chunk, and the connection gets a spare one.

use std::ops::Range;

use crate::network::Input;

const SHARED_CHUNK_BYTES: usize = 64 << 10;
/// Of each kind of chunk, this much capacity is kept for reuse.
const SPARE_BYTES_MAX: usize = 64 << 20;

/// Bytes in a chunk, which is kept until all its spans are released.
#[derive(Debug)]
pub(super) struct Span {
    pub chunk: usize,
    pub range: Range<usize>,
}

#[derive(Default)]
struct Chunk {
    bytes: Vec<u8>,
    is_shared: bool,
    span_count: usize,
}

#[derive(Default)]
pub(super) struct Frames {
    /// Released in any order, because a paused partition keeps its own.
    chunks: Vec<Chunk>,
    /// The indexes of released chunks.
    free: Vec<usize>,
    newest: usize,
    /// The sum of the chunks' lengths.
    held_bytes: usize,
    spare_shared: Vec<Vec<u8>>,
    spare_inputs: Vec<Vec<u8>>,
}

impl Frames {
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Keeps the input's last frame for this many spans. Returns its chunk and its start there.
    pub fn keep(&mut self, input: &mut Input, span_count: usize) -> (usize, usize) {
        let frame = input.last_frame();
        let mut start = 0;
        match self.chunks.get_mut(self.newest) {
            _ if frame.len() > SHARED_CHUNK_BYTES => {
                let bytes;
                (bytes, start) = input.exchange(self.spare_inputs.pop().unwrap_or_default());
                self.push(Chunk { bytes, is_shared: false, span_count });
            }
            Some(last)
                if last.is_shared && last.bytes.len() + frame.len() <= SHARED_CHUNK_BYTES =>
            {
                start = last.bytes.len();
                last.bytes.extend_from_slice(frame);
                last.span_count += span_count;
                self.held_bytes += frame.len();
            }
            _ => {
                let mut bytes = self.spare_shared.pop().unwrap_or_default();
                bytes.clear();
                bytes.reserve(SHARED_CHUNK_BYTES);
                bytes.extend_from_slice(frame);
                self.push(Chunk { bytes, is_shared: true, span_count });
            }
        }
        (self.newest, start)
    }

    fn push(&mut self, chunk: Chunk) {
        self.held_bytes += chunk.bytes.len();
        self.newest = self.free.pop().unwrap_or(self.chunks.len());
        match self.chunks.get_mut(self.newest) {
            Some(released) => *released = chunk,
            None => self.chunks.push(chunk),
        }
    }

    #[inline]
    pub fn get(&self, span: &Span) -> &[u8] {
        &self.chunks[span.chunk].bytes[span.range.clone()]
    }

    pub fn release(&mut self, span: Span) {
        self.chunks[span.chunk].span_count -= 1;
        if self.chunks[span.chunk].span_count == 0 {
            let chunk = std::mem::take(&mut self.chunks[span.chunk]);
            self.free.push(span.chunk);
            self.held_bytes -= chunk.bytes.len();
            let spares =
                if chunk.is_shared { &mut self.spare_shared } else { &mut self.spare_inputs };
            if spares.iter().chain([&chunk.bytes]).map(Vec::capacity).sum::<usize>()
                <= SPARE_BYTES_MAX
            {
                spares.push(chunk.bytes);
            }
        }
    }
}
