//! What the WAL stores in the place of a run (`entry.rs`) that is durable in its segment. Each
//! replica has its own, and never sends it. Written from format version 8 on:
//!
//! | size | field |
//! |--:|---|
//! | 2 | length of the name, little endian |
//! | n | name of the partition's directory |
//! | rest | as the payload of an `ExtentRef` entry |
//!
//! The name lets a start read the run before it knows any topic.

use bytes::Bytes;
use local_store::log::{Log, SegmentPosition};
use metadata::PartitionId;

use crate::format::entry::EntryError;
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
}
