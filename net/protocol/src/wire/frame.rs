//! Builds one frame from written fields and attached record bytes.
//!
//! All fields go into one buffer, and each attachment records its position in it. Finishing splits
//! the buffer at those positions, which costs a reference count per chunk and no copy.

use bytes::{BufMut, Bytes, BytesMut};

/// A frame under construction. The length field comes first and is filled in by
/// [`FrameBuilder::finish`].
#[derive(Debug)]
pub struct FrameBuilder {
    out: BytesMut,
    attached: Vec<(usize, Bytes)>,
    attached_bytes: usize,
}

impl FrameBuilder {
    /// `out` is an empty buffer with the capacity the caller expects to need.
    pub fn new(mut out: BytesMut) -> Self {
        debug_assert!(out.is_empty());
        out.put_i32(0);
        Self { out, attached: Vec::new(), attached_bytes: 0 }
    }

    /// The buffer that fields are written to.
    pub fn out(&mut self) -> &mut BytesMut {
        &mut self.out
    }

    /// Inserts `bytes` at the current position without copying.
    pub fn attach(&mut self, bytes: Bytes) {
        if !bytes.is_empty() {
            self.attached_bytes += bytes.len();
            self.attached.push((self.out.len(), bytes));
        }
    }

    /// Bytes so far, attached ones included.
    pub fn len(&self) -> usize {
        self.out.len() + self.attached_bytes
    }

    pub fn is_empty(&self) -> bool {
        false
    }

    /// Returns the frame as chunks. A frame without attachments is a single chunk.
    pub fn finish(mut self) -> Vec<Bytes> {
        let len = (self.len() - 4) as i32;
        self.out[..4].copy_from_slice(&len.to_be_bytes());
        let fields = self.out.freeze();
        let mut chunks = Vec::with_capacity(2 * self.attached.len() + 1);
        let mut from = 0;
        for (at, bytes) in self.attached {
            if at > from {
                chunks.push(fields.slice(from..at));
                from = at;
            }
            chunks.push(bytes);
        }
        if from < fields.len() {
            chunks.push(fields.slice(from..));
        }
        chunks
    }
}
