//! What the WAL stores in the place of a run (`entry.rs`) that is durable in its segment. Each
//! replica has its own. Written from format version 8 on:
//!
//! | size | field |
//! |--:|---|
//! | 2 | length of the name, little endian |
//! | n | name of the partition's directory |
//! | rest | as the payload of an `ExtentRef` entry |
//!
//! The name lets a start read the run before it knows any topic.
//!
//! From format version 13 on, the same bytes are the payload of a `Stub` entry, and describe a run in
//! a survey. Their receiver ignores the name and the position.

use bytes::Bytes;
use local_store::log::{Log, SegmentPosition};
use metadata::PartitionId;
use raft_group::ENTRY_BYTES_MAX;

use crate::format::entry::{self, EntryError};
use crate::format::extent_ref::ExtentRef;

/// A decoded reference to a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RunRef {
    pub dir_name: String,
    pub extent: ExtentRef,
}

impl RunRef {
    /// The reference to `batches`, which begin at `start` in `log`.
    pub fn to(log: &Log, id: PartitionId, start: SegmentPosition, batches: &[Bytes]) -> Vec<u8> {
        let dir = log.dir();
        RunRef::encode(&dir.file_name().unwrap_or_default().to_string_lossy(), id, start, batches)
    }

    fn encode(name: &str, id: PartitionId, start: SegmentPosition, batches: &[Bytes]) -> Vec<u8> {
        let length = u16::try_from(name.len()).expect("file names are short").to_le_bytes();
        [&length, name.as_bytes(), &ExtentRef::encode(id, start, batches)].concat()
    }

    pub fn decode(payload: &Bytes) -> Result<RunRef, EntryError> {
        let name = || {
            let (length, rest) = payload.split_first_chunk()?;
            str::from_utf8(rest.get(..u16::from_le_bytes(*length).into())?).ok()
        };
        let name = name().ok_or(EntryError { position: 0, len: payload.len() })?;
        let extent = ExtentRef::decode(&payload.slice(2 + name.len()..))?;
        Ok(RunRef { dir_name: name.to_owned(), extent })
    }

    /// Decodes a reference or a stub of this node's Raft log.
    pub fn stored(payload: &Bytes) -> RunRef {
        RunRef::decode(payload).unwrap_or_else(|e| panic!("{e}: written by another version?"))
    }

    /// Decodes bytes from another node; `None` unless a leader could have proposed such a run.
    pub fn decode_received(payload: &Bytes) -> Option<RunRef> {
        RunRef::decode(payload).ok().filter(|RunRef { extent, .. }| {
            extent.bytes() <= ENTRY_BYTES_MAX
                && extent.headers.iter().all(|(header, _)| !header.is_control())
                && extent.headers.is_sorted_by(|a, b| a.0.next_offset() == b.0.base_offset)
        })
    }

    /// The payload of the run's entry, with these batches.
    pub fn run_of(&self, batches: impl IntoIterator<Item = Bytes>) -> Bytes {
        let bytes = self.extent.bytes();
        let mut payload = Vec::with_capacity(entry::ITEM_HEADER_BYTES + bytes);
        payload.extend_from_slice(&entry::run_header(self.extent.partition, bytes));
        batches.into_iter().for_each(|batch| payload.extend_from_slice(&batch));
        payload.into()
    }

    /// The payload of the run's entry, with zeros after each header.
    pub fn blank_run(&self) -> Bytes {
        self.run_of(self.extent.batches(Bytes::new()).map(|(_, batch, _)| batch))
    }
}

/// The size of the batches that the payload of a `Stub` entry stands for; `None` if it is invalid.
pub fn stub_bytes(payload: &Bytes) -> Option<usize> {
    RunRef::decode_received(payload).map(|stub| stub.extent.bytes())
}

/// Whether a batch of a Raft log stands for one whose records are lost.
pub fn is_blank(batch: &[u8]) -> bool {
    record::BatchView::parse(batch).is_ok_and(|batch| batch.verify_crc().is_err())
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;
    use record::BatchBuilder;

    use super::*;

    #[test]
    fn a_reference_keeps_its_bytes_and_a_truncated_one_is_an_error() {
        let mut batch = BatchBuilder::new();
        batch.push(1_000, None, Some(b"value"), &[]).unwrap();
        let batches = [Bytes::copy_from_slice(batch.finish().unwrap())];
        let id = PartitionId { topic: TopicId([b'T'; 16]), index: 3 };
        let start = SegmentPosition { segment: 258, position: 65_536 };
        let payload = Bytes::from(RunRef::encode("t-3", id, start, &batches));
        assert_eq!(payload, [&b"\x03\0t-3"[..], &ExtentRef::encode(id, start, &batches)].concat());

        let RunRef { dir_name, extent } = RunRef::decode(&payload).unwrap();
        assert_eq!((&*dir_name, extent.partition, extent.start), ("t-3", id, start));
        assert!((0..payload.len()).all(|cut| RunRef::decode(&payload.slice(..cut)).is_err()));
    }

    #[test]
    fn a_stub_is_invalid_with_a_gap_a_marker_or_more_bytes_than_an_entry() {
        let batch = |offset, is_marker| {
            let mut batch = BatchBuilder::new().base_offset(offset).control(is_marker);
            batch.push(1_000, None, Some(b"value"), &[]).unwrap();
            batch.finish().unwrap().to_vec()
        };
        let bytes = |second: Vec<u8>| {
            let id = PartitionId { topic: TopicId([b'T'; 16]), index: 3 };
            let start = SegmentPosition { segment: 0, position: 0 };
            let batches = [batch(0, false).into(), second.into()];
            stub_bytes(&RunRef::encode("t-3", id, start, &batches).into())
        };
        let mut huge = batch(1, false);
        assert_eq!(bytes(huge.clone()), Some(2 * huge.len()));
        huge[8] = 0x10;
        assert_eq!([batch(2, false), batch(1, true), huge].map(bytes), [None; 3]);
    }
}
