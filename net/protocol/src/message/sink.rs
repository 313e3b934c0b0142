//! The destinations of an encoded message.

use bytes::{Bytes, BytesMut};

use crate::wire::WriteWire;
use crate::wire::frame::FrameBuilder;

pub(crate) trait Sink {
    fn write(&mut self, bytes: &[u8]);

    /// Writes record batches, without a copy if the sink can share them.
    fn write_shared(&mut self, bytes: &Bytes) {
        self.write(bytes);
    }

    /// Writes the length prefix of a compact string, array or record set that is not null.
    fn write_len(&mut self, len: usize) {
        let mut varint = [0; 5];
        let mut unused = &mut varint[..];
        unused.put_uvarint(len as u32 + 1);
        let used = 5 - unused.len();
        self.write(&varint[..used]);
    }
}

impl Sink for BytesMut {
    fn write(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}

impl Sink for FrameBuilder {
    fn write(&mut self, bytes: &[u8]) {
        self.out().extend_from_slice(bytes);
    }

    fn write_shared(&mut self, bytes: &Bytes) {
        self.attach(bytes.clone());
    }
}

/// Measures a message without encoding it.
pub(crate) struct ByteCount(pub usize);

impl Sink for ByteCount {
    fn write(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }
}
