//! The unused remainders of slabs, kept for later buffers of the same kind.
//!
//! Each list serves one purpose, because buffers from one slab should have similar lifetimes: the
//! longest-lived one pins the whole slab.

use super::aligned_buf::AlignedBuf;
use super::slab::SLAB_BYTES;

/// At most `pieces_max` remainders; on overflow the smallest is dropped.
#[derive(Debug)]
pub struct SlabRemainders {
    pieces: Vec<AlignedBuf>,
    pieces_max: usize,
}

impl SlabRemainders {
    /// `pieces_max` should be about the number of buffers that are open at a time.
    pub const fn new(pieces_max: usize) -> SlabRemainders {
        SlabRemainders { pieces: Vec::new(), pieces_max }
    }

    /// The smallest piece that fits `bytes` (at most [`SLAB_BYTES`]), or a new slab. The caller
    /// should return its remainder. A process with a small footprint gets a plain allocation.
    pub fn take(&mut self, bytes: usize) -> AlignedBuf {
        assert!(bytes <= SLAB_BYTES, "{bytes} bytes in a slab");
        if crate::memory::has_small_footprint() {
            return AlignedBuf::with_capacity(bytes);
        }
        let fits = self.pieces.iter().enumerate().filter(|(_, piece)| piece.capacity() >= bytes);
        let smallest = fits.min_by_key(|(_, piece)| piece.capacity()).map(|(at, _)| at);
        smallest.map_or_else(AlignedBuf::in_slab, |at| self.pieces.swap_remove(at))
    }

    /// Takes a piece of just `bytes`, rounded up, and keeps the remainder in the list.
    pub fn cut(&mut self, bytes: usize) -> AlignedBuf {
        let mut piece = self.take(bytes);
        if let Some(remainder) = piece.split_remainder_after(bytes) {
            self.keep(remainder);
        }
        piece
    }

    /// Drops all remainders, each of which pins its slab.
    pub fn clear(&mut self) {
        self.pieces.clear();
    }

    /// Keeps the remainder of a buffer.
    pub fn keep(&mut self, remainder: AlignedBuf) {
        self.pieces.push(remainder);
        if self.pieces.len() > self.pieces_max {
            let sizes = self.pieces.iter().map(AlignedBuf::capacity).enumerate();
            let smallest = sizes.min_by_key(|(_, size)| *size).map_or(0, |(at, _)| at);
            self.pieces.swap_remove(smallest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_of_one_slab_are_contiguous_and_the_largest_remainders_are_kept() {
        let mut remainders = SlabRemainders::new(2);
        let first = remainders.cut(5_000);
        let second = remainders.cut(1);
        assert_eq!(first.capacity(), 8_192);
        assert_eq!(second.as_ptr(), first.as_ptr().wrapping_add(8_192));
        let other = remainders.take(SLAB_BYTES);
        assert_eq!(other.capacity(), SLAB_BYTES);
        remainders.keep(AlignedBuf::with_capacity(4_096));
        remainders.keep(other);
        assert_eq!(remainders.take(SLAB_BYTES).capacity(), SLAB_BYTES);
        assert_eq!(remainders.take(1).capacity(), SLAB_BYTES - 3 * 4_096);
    }
}
