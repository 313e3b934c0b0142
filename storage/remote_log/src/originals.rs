//! What a purge has copied a remote segment from. From format version 15 on.
//!
//! The purge deletes the original. A replica that has missed the replacement may continue the
//! partition after a fork, and finds the copy by these names.

use bytes::Bytes;

use crate::envelope::{decode_object, encode_object};
use crate::index::SegmentIndex;
use crate::segment::SegmentName;

/// Precedes the names. A [`BackupNote`](crate::BackupNote) has the same place and begins with a
/// boolean, so no release takes the names for a note.
const TAG: u8 = 2;

/// The uploads that had a segment's records before it, oldest first. They follow its index in the
/// same object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Originals(pub Vec<SegmentName>);

impl Originals {
    /// The index object of a copy.
    pub fn encode_after(&self, index: &SegmentIndex) -> Bytes {
        encode_object(&(index, TAG, &self.0))
    }

    /// Decodes a valid index object. A segment that is no copy has no originals.
    pub fn decode(bytes: &[u8]) -> Originals {
        match decode_object::<(SegmentIndex, u8, Vec<SegmentName>)>(bytes) {
            Ok((_, TAG, names)) => Originals(names),
            _ => Originals::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BackupNote;

    #[test]
    fn originals_keep_their_bytes_and_are_not_confused_with_a_note() {
        let original = SegmentName { base_offset: 1, end_offset: 5, leader_epoch: 6, id: 7 };
        let name = SegmentName { base_offset: 3, ..original };
        let mut index = SegmentIndex::new(name);
        index.push_lost(5);

        let originals = Originals(vec![original]);
        let object = originals.encode_after(&index);
        assert_eq!(object[encode_object(&index).len()..], [2, 1, 2, 10, 12, 7]);
        assert_eq!(Originals::decode(&object), originals);
        assert_eq!(SegmentIndex::decode(&object, name), Ok(index.clone()));
        assert!(BackupNote::decode(&object, name).is_err());

        for other in [encode_object(&index), encode_object(&(&index, BackupNote::default()))] {
            assert_eq!(Originals::decode(&other), Originals::default());
        }
    }
}
