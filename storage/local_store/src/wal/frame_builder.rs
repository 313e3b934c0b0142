//! Collects the payload of one frame in place.
//!
//! The buffer reserves room for the header, so sealing a large frame copies nothing: the disk, the
//! peers and the tail cache all share the appended bytes. A small frame is copied, since a record of
//! a hundred bytes would otherwise pin a whole page for minutes.
//!
//! Large frames are allocated consecutively from slabs. The unused remainders are kept for later
//! frames, several of them because several frames are open at a time. Small frames have their own
//! allocation, since a long-lived batch would otherwise pin a slab.

use std::cell::RefCell;
use std::ops::Range;

use bytes::Bytes;
use runtime::fs::{AlignedBuf, SLAB_BYTES, SlabRemainders};
use runtime::memory::MAPPED_BYTES_MIN;

use super::FRAME_ALIGNMENT;
use super::frame::{FrameHeader, HEADER_BYTES, frame_bytes};

/// Largest payload of a frame: with its header it just fills a file of 64 MiB.
pub const PAYLOAD_BYTES_MAX: usize = (64 << 20) - HEADER_BYTES;

/// Frames with a payload up to this size are small: they are copied out of their buffer.
const COPIED_PAYLOAD_BYTES_MAX: usize = 4 << 10;

/// A payload that fills less than this fraction of its buffer is copied too.
const SPARSE_DIVISOR: usize = 4;
/// Frames that expect less than this do not come from slabs.
const SLAB_FRAME_BYTES_MIN: usize = 128 << 10;

/// Slab remainders kept per thread: about the number of frames open on a shard at a time.
const RESTS_MAX: usize = 4;

thread_local! {
    /// The unused remainders of this thread's slabs.
    static RESTS: RefCell<SlabRemainders> = const { RefCell::new(SlabRemainders::new(RESTS_MAX)) };
}

/// Gives up this thread's partly used slabs, which are then freed with their last frames.
pub fn release_slab_remainders() {
    RESTS.with_borrow_mut(SlabRemainders::clear);
}

fn room_for(bytes: usize) -> AlignedBuf {
    RESTS.with_borrow_mut(|rests| rests.take(bytes))
}

/// The payload of a frame that is still open. Ranges are relative to the payload.
pub struct FrameBuilder {
    /// Header and payload.
    buffer: AlignedBuf,
    /// The length of the payload's prefix whose checksum is known, and that checksum.
    known: (usize, u32),
}

impl FrameBuilder {
    /// An empty payload with room for `capacity` bytes; it grows beyond them by copying.
    pub fn new(capacity: usize) -> FrameBuilder {
        let bytes = frame_bytes(capacity.min(PAYLOAD_BYTES_MAX));
        let mut buffer = match bytes {
            SLAB_FRAME_BYTES_MIN..=SLAB_BYTES => room_for(bytes),
            _ => AlignedBuf::with_capacity(bytes),
        };
        buffer.resize(HEADER_BYTES);
        FrameBuilder { buffer, known: (0, 0) }
    }

    /// Copies a whole payload. If the caller passes its CRC-32C as `checksum`, sealing skips the
    /// checksum pass; a wrong value is detected when the frame is read.
    pub fn copy_of(payload: &[u8], checksum: Option<u32>) -> FrameBuilder {
        let mut frame = FrameBuilder::new(payload.len());
        frame.append(payload);
        frame.known = checksum.map_or((0, 0), |checksum| (payload.len(), checksum));
        frame
    }

    /// Bytes of payload so far.
    pub fn len(&self) -> usize {
        self.buffer.len() - HEADER_BYTES
    }

    /// Whether nothing was appended.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether `bytes` more stay within [`PAYLOAD_BYTES_MAX`].
    pub fn fits(&self, bytes: usize) -> bool {
        bytes <= PAYLOAD_BYTES_MAX - self.len()
    }

    /// Appends `bytes` to the payload and returns their range.
    ///
    /// Panics above [`PAYLOAD_BYTES_MAX`]; check [`FrameBuilder::fits`] first.
    pub fn append(&mut self, bytes: &[u8]) -> Range<usize> {
        assert!(self.fits(bytes.len()), "{} + {} bytes in a frame", self.len(), bytes.len());
        let start = self.len();
        self.make_room(bytes.len());
        self.buffer.extend_from_slice(bytes);
        start..self.len()
    }

    /// Moves a frame that outgrows its buffer to a slab, if it is large and fits into one.
    fn make_room(&mut self, bytes: usize) {
        let wanted = (self.buffer.len() + bytes).next_multiple_of(FRAME_ALIGNMENT);
        let outgrows_buffer = wanted > self.buffer.capacity();
        if outgrows_buffer && (SLAB_FRAME_BYTES_MIN..=SLAB_BYTES).contains(&wanted) {
            // Reserve extra room: the frame may keep growing, and each move is a copy.
            let mut larger = room_for(wanted.max(SLAB_BYTES / 4));
            larger.extend_from_slice(&self.buffer);
            self.buffer = larger;
        }
    }

    /// A part of the payload, to stamp offsets in place.
    pub fn bytes_mut(&mut self, range: Range<usize>) -> &mut [u8] {
        if range.start < self.known.0 {
            self.known = (0, 0);
        }
        &mut self.buffer[HEADER_BYTES + range.start..HEADER_BYTES + range.end]
    }

    /// The payload so far.
    pub fn payload(&self) -> &[u8] {
        &self.buffer[HEADER_BYTES..]
    }

    /// Whether the frame is copied into its write, where it may share a page.
    pub(crate) fn is_small(&self) -> bool {
        self.len() <= COPIED_PAYLOAD_BYTES_MAX
    }

    /// CRC-32C of the payload: one pass over the part for which it is not known.
    pub fn checksum(&self) -> u32 {
        self.checksum_before(self.len())
    }

    fn checksum_before(&self, end: usize) -> u32 {
        let (known_bytes, checksum) = self.known;
        crc32c::crc32c_append(checksum, &self.payload()[known_bytes..end])
    }

    /// Declares that the payload ends with a batch from `start` on, whose checksum was verified.
    /// Sealing then need not read it.
    pub fn ends_with_verified_batch(&mut self, start: usize) {
        let batch = &self.payload()[start..];
        if batch.len() >= record::COMBINED_BYTES_MIN {
            let checksum = record::crc32c_append_batch(self.checksum_before(start), batch);
            self.known = (self.len(), checksum);
        }
    }

    /// Writes the header. Returns the frame and its payload. Unless it is small, the frame is
    /// aligned and padded for direct I/O.
    pub(crate) fn finish(mut self, header: &FrameHeader) -> (Bytes, Bytes) {
        header.write_to(&mut self.buffer);
        let end = self.buffer.len();
        if let Some(rest) = self.buffer.split_remainder() {
            RESTS.with_borrow_mut(|rests| rests.keep(rest));
        }

        if self.is_small() {
            let frame = Bytes::copy_from_slice(&self.buffer);
            let payload = frame.slice(HEADER_BYTES..);
            return (frame, payload);
        }

        self.buffer.pad();
        // Room that was reserved for a larger window. In a mapping it was never touched.
        let capacity = self.buffer.capacity();
        let is_sparse = capacity < MAPPED_BYTES_MIN && end < capacity / SPARSE_DIVISOR;

        let frame = self.buffer.freeze();
        let payload = frame.slice(HEADER_BYTES..end);
        (frame, if is_sparse { Bytes::copy_from_slice(&payload) } else { payload })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wal::{FrameTag, WalPosition};

    fn sealed(fill: u8, bytes: usize) -> (Bytes, Bytes) {
        let mut builder = FrameBuilder::new(SLAB_FRAME_BYTES_MIN);
        builder.append(&vec![fill; bytes]);
        let header = FrameHeader {
            stream: 1,
            epoch: 1,
            position: WalPosition::START,
            write_first: 1,
            payload_bytes: bytes as u32,
            payload_checksum: builder.checksum(),
            tag: FrameTag::default(),
        };
        builder.finish(&header)
    }

    #[test]
    fn a_small_frame_keeps_no_padding_and_a_large_one_is_not_copied() {
        let (frame, payload) = sealed(7, COPIED_PAYLOAD_BYTES_MAX);
        assert_eq!(frame.slice(HEADER_BYTES..), payload);
        let (frame, payload) = sealed(7, COPIED_PAYLOAD_BYTES_MAX + 1);
        assert!(holds(&frame, &payload));
    }

    #[test]
    fn a_supplied_checksum_is_used_until_its_bytes_change() {
        let computed = crc32c::crc32c(b"payload");
        assert_eq!(FrameBuilder::copy_of(b"payload", None).checksum(), computed);
        let known = || FrameBuilder::copy_of(b"payload", Some(7));
        assert_eq!(known().checksum(), 7);
        let (mut longer, mut other) = (known(), known());
        longer.append(b"s");
        assert_eq!(longer.checksum(), crc32c::crc32c_append(7, b"s"));
        other.bytes_mut(0..1)[0] = b'q';
        assert_eq!(other.checksum(), crc32c::crc32c(b"qayload"));
    }

    #[test]
    fn the_checksum_follows_from_those_of_verified_batches() {
        let mut frame = FrameBuilder::new(0);
        for bytes in [10, 16_000, 20_000, 10] {
            let mut batch = record::BatchBuilder::new();
            batch.push(1_000, None, Some(&vec![7; bytes]), &[]).unwrap();
            frame.append(b"item");
            let at = frame.append(batch.finish().unwrap());
            record::stamp(frame.bytes_mut(at.clone()), 5, 3);
            frame.ends_with_verified_batch(at.start);
            assert_eq!(frame.checksum(), crc32c::crc32c(frame.payload()));
        }
        assert!(frame.len() - frame.known.0 < 100, "only the last batch is left to read");
    }

    /// Whether `part` lies in `whole`.
    fn holds(whole: &Bytes, part: &Bytes) -> bool {
        whole.as_ptr_range().contains(&part.as_ptr())
    }

    #[test]
    fn large_frames_are_adjacent_in_a_slab_and_keep_their_bytes() {
        let frames: Vec<(Bytes, Bytes)> =
            (0..40).map(|i| sealed(i, 1_000_000 + 999 * usize::from(i))).collect();
        let neighbours = frames.windows(2).filter(|pair| {
            let end = pair[0].0.as_ptr() as usize + pair[0].0.len();
            end == pair[1].0.as_ptr() as usize
        });
        assert!(neighbours.count() > 30, "a slab holds many frames");
        for (i, (frame, payload)) in frames.iter().enumerate() {
            assert_eq!(frame.as_ptr() as usize % 4096, 0);
            assert!(payload.iter().all(|&byte| usize::from(byte) == i));
        }
    }
}
