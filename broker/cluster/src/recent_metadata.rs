//! The entries of the metadata log that the last checkpoint may lack. The next one appends them to
//! its journal, instead of writing the whole image.
//!
//! Lives on: the metadata shard.

use std::collections::VecDeque;

use bytes::Bytes;

/// Beyond this many bytes the entries are dropped, and the next checkpoint writes a snapshot.
const BYTES_MAX: usize = 4 << 20;

/// Every applied entry with records after the index `known_after`.
#[derive(Default)]
pub(crate) struct RecentMetadata {
    known_after: u64,
    entries: VecDeque<(u64, Bytes)>,
    bytes: usize,
}

impl RecentMetadata {
    /// No entries, for an image that includes everything up to `index`.
    pub fn after(index: u64) -> RecentMetadata {
        RecentMetadata { known_after: index, ..RecentMetadata::default() }
    }

    pub fn push(&mut self, index: u64, payload: &[u8]) {
        self.bytes += payload.len();
        if self.bytes > BYTES_MAX {
            *self = RecentMetadata::after(index);
        } else {
            // A copy, because the payload is a slice of a WAL frame.
            self.entries.push_back((index, Bytes::copy_from_slice(payload)));
        }
    }

    /// The entries after `index`, if all are known. Forgets the others.
    pub fn since(&mut self, index: u64) -> Option<Vec<(u64, Bytes)>> {
        if index < self.known_after {
            return None;
        }
        while let Some((_, payload)) = self.entries.pop_front_if(|(at, _)| *at <= index) {
            self.bytes -= payload.len();
        }
        self.known_after = index;
        Some(self.entries.iter().cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_returned_until_a_checkpoint_has_them_or_they_exceed_the_limit() {
        let mut recent = RecentMetadata::after(3);
        recent.push(5, b"a");
        recent.push(6, b"b");
        assert_eq!(recent.since(2), None);
        assert_eq!(recent.since(3).map(|entries| entries.len()), Some(2));
        assert_eq!(recent.since(5), Some(vec![(6, Bytes::from_static(b"b"))]));
        assert_eq!(recent.since(3), None);
        recent.push(7, &vec![0; BYTES_MAX]);
        assert_eq!((recent.since(6), recent.since(7)), (None, Some(Vec::new())));
    }
}
