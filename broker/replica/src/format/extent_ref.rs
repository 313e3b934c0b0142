//! The payload of an `ExtentRef` entry: consecutive batches of one partition that are durable in
//! its segment. Written from format version 6 on. Little endian, without padding:
//!
//! | offset | size | field |
//! |--:|--:|---|
//! | 0 | 16 | topic id |
//! | 16 | 4 | partition index |
//! | 20 | 8 | base offset of the segment |
//! | 28 | 4 | position of the first batch in the segment |
//! | 32 | 61 each | the header of each batch, as stored; at least one |
//!
//! The headers carry the checksums, and the offsets and sequences that must survive even if the
//! segment does not.

use bytes::Bytes;
use local_store::log::SegmentPosition;
use metadata::{PartitionId, TopicId};
use record::layout::BATCH_OVERHEAD;
use record::{BatchHeader, BatchView};

use crate::format::entry::EntryError;

const PREFIX_BYTES: usize = 32;

/// A decoded reference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExtentRef {
    pub partition: PartitionId,
    pub start: SegmentPosition,
    /// Each header, parsed and as stored.
    pub headers: Vec<(BatchHeader, Bytes)>,
}

impl ExtentRef {
    /// The payload that refers to `batches`, which begin at `start`.
    pub fn encode(partition: PartitionId, start: SegmentPosition, batches: &[Bytes]) -> Vec<u8> {
        let mut payload = Vec::with_capacity(PREFIX_BYTES + batches.len() * BATCH_OVERHEAD);
        payload.extend_from_slice(&partition.topic.0);
        payload.extend_from_slice(&partition.index.to_le_bytes());
        payload.extend_from_slice(&start.segment.to_le_bytes());
        payload.extend_from_slice(&start.position.to_le_bytes());
        for batch in batches {
            payload.extend_from_slice(&batch[..BATCH_OVERHEAD]);
        }
        payload
    }

    pub fn decode(payload: &Bytes) -> Result<ExtentRef, EntryError> {
        let malformed = |position| EntryError { position, len: payload.len() };
        let prefix = || {
            let (topic, rest) = payload.split_first_chunk()?;
            let (index, rest) = rest.split_first_chunk()?;
            let (segment, rest) = rest.split_first_chunk()?;
            let (position, rest) = rest.split_first_chunk()?;
            let (segment, position) = (i64::from_le_bytes(*segment), u32::from_le_bytes(*position));
            let partition =
                PartitionId { topic: TopicId(*topic), index: i32::from_le_bytes(*index) };
            (!rest.is_empty()).then_some((partition, SegmentPosition { segment, position }))
        };
        let (partition, start) = prefix().ok_or(malformed(0))?;
        let header = |at: usize| match BatchHeader::parse_prefix(&payload[at..]) {
            Ok(header) => Ok((header, payload.slice(at..at + BATCH_OVERHEAD))),
            Err(_) => Err(malformed(at)),
        };
        let headers = (PREFIX_BYTES..payload.len()).step_by(BATCH_OVERHEAD).map(header);
        Ok(ExtentRef { partition, start, headers: headers.collect::<Result<_, _>>()? })
    }

    /// Splits the bytes that were `found` at the start into the batches, each with whether it is
    /// intact. One that is not gets its header and size, and what was found of its records.
    pub fn batches(&self, mut found: Bytes) -> impl Iterator<Item = (&BatchHeader, Bytes, bool)> {
        self.headers.iter().map(move |(header, stored_header)| {
            let batch = found.split_to(header.size.min(found.len()));
            if BatchView::parse(&batch)
                .is_ok_and(|it| it.header == *header && it.verify_crc().is_ok())
            {
                return (header, batch, true);
            }
            let mut batch = batch.to_vec();
            batch.resize(header.size, 0);
            batch[..stored_header.len()].copy_from_slice(stored_header);
            (header, batch.into(), false)
        })
    }

    /// The size of the batches.
    pub fn bytes(&self) -> usize {
        self.headers.iter().map(|(header, _)| header.size).sum()
    }

    /// The position after the last batch.
    pub fn end(&self) -> SegmentPosition {
        SegmentPosition { position: self.start.position + self.bytes() as u32, ..self.start }
    }

    /// The offset after the last batch.
    pub fn end_offset(&self) -> i64 {
        self.headers.last().map_or(0, |(header, _)| header.next_offset())
    }
}

#[cfg(test)]
mod tests {
    use record::BatchBuilder;

    use super::*;

    #[test]
    fn a_reference_keeps_its_bytes_and_a_truncated_one_is_an_error() {
        let mut batch = BatchBuilder::new();
        batch.push(1_000, None, Some(b"value"), &[]).unwrap();
        let batch = Bytes::copy_from_slice(batch.finish().unwrap());
        let partition = PartitionId { topic: TopicId([b'T'; 16]), index: 3 };
        let start = SegmentPosition { segment: 258, position: 65_536 };
        let payload =
            Bytes::from(ExtentRef::encode(partition, start, &[batch.clone(), batch.clone()]));
        let prefix = b"TTTTTTTTTTTTTTTT\x03\0\0\0\x02\x01\0\0\0\0\0\0\0\0\x01\0";
        assert_eq!(payload, [&prefix[..], &batch[..61], &batch[..61]].concat());

        let reference = ExtentRef::decode(&payload).unwrap();
        assert_eq!((reference.partition, reference.start), (partition, start));
        assert_eq!(reference.end().position as usize, 65_536 + 2 * batch.len());
        for cut in 0..payload.len() {
            assert_eq!(ExtentRef::decode(&payload.slice(..cut)).is_ok(), cut == 32 + 61, "{cut}");
        }
    }
}
