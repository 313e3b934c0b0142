//! Tracks which bytes of a WAL file may still hold old frames.
//!
//! Pure bookkeeping. A byte is *stale* if it may belong to a frame from before the last mark
//! (`erasure.rs`). Invariant: the file has only zeros from `used_bytes` on, and no stale byte before
//! `stale_from`. The frames of its current use count once the stream has released it.

use std::ops::Range;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Residue {
    stale_from: u64,
    used_bytes: u64,
}

impl Residue {
    /// For a file of this size with unknown contents.
    pub fn unknown(bytes: u64) -> Residue {
        Residue { stale_from: 0, used_bytes: bytes }
    }

    /// The bytes that are still to be overwritten.
    pub fn stale(&self) -> Range<u64> {
        self.stale_from..self.used_bytes
    }

    pub fn is_stale(&self) -> bool {
        !self.stale().is_empty()
    }

    /// Makes all present contents stale.
    pub fn mark(&mut self) {
        self.stale_from = 0;
    }

    /// Records that new frames have overwritten the file up to `end`.
    pub fn overwritten_until(&mut self, end: u64) {
        self.stale_from = self.stale_from.max(end);
        self.used_bytes = self.used_bytes.max(end);
    }

    /// Records that the file has only zeros from `offset` on.
    pub fn zeroed_from(&mut self, offset: u64) {
        assert!(self.stale().contains(&offset), "zeroed from {offset}, outside of {self:?}");
        self.used_bytes = offset;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bytes_that_were_used_and_not_overwritten_since_the_mark_are_stale() {
        let mut residue = Residue::default();
        residue.overwritten_until(100);
        assert!(!residue.is_stale());

        residue.mark();
        residue.overwritten_until(90);
        assert_eq!(residue.stale(), 90..100);

        residue.zeroed_from(90);
        assert!(!residue.is_stale());
        residue.mark();
        assert_eq!(residue.stale(), 0..90);
    }
}
