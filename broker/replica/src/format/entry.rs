//! The payload of a data group's `Inline` entry: the batches and partition controls of one commit
//! window.
//!
//! The leader's shard writes it into the open window (the only copy of the payload inside the
//! node), and `apply` reads it on every voter. Items are little endian, without padding:
//!
//! | offset | size | field |
//! |--:|--:|---|
//! | 0 | 1 | kind: 0 batch, 1 set log start offset, 2 change the cold log, 3 run, 4 change the claim |
//! | 1 | 1 | durability: 0 disk, 1 memory |
//! | 2 | 1 | 1 if retention has set the log start offset, else 0; releases up to 0.5 ignore it |
//! | 3 | 1 | reserved, zero |
//! | 4 | 4 | partition index |
//! | 8 | 16 | topic id |
//! | 24 | 4 | length of the body |
//! | 28 | n | body: one record batch as stored, an i64 offset, bytes of the cold log's owner, several batches, or a claim |
//!
//! A *run* is consecutive batches that the leader has written as an extent (`extents/`). It is the
//! only item of its entry, and exists from format version 8 on. Readers get one item per batch.
//!
//! Invariant: the leader assigns a batch's base offset and stores it in the batch. A reader checks
//! that offset and never computes it.

use bytes::Bytes;
use metadata::{PartitionId, TopicId};
use raft_group::{Window, WindowFull};
use record::BatchHeader;

/// Bytes of an item before its body.
pub const ITEM_HEADER_BYTES: usize = 28;
/// The kind of a run.
const RUN: u8 = 3;

/// The operation that an item applies to its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ItemKind {
    /// The body is a record batch, stamped with its base offset and leader epoch.
    Batch,
    /// The body is the new log start offset. The records before it are erased.
    LogStart,
    /// The same for retention, which deletes only whole segments.
    Expiry,
    /// The body is for [`crate::ColdLogs::apply`].
    ColdLog,
    /// The body is a [`partition::Claim`]; from format version 15 on.
    Claim,
}

/// One item of an entry; `body` is a slice of the entry's payload, no copy.
#[derive(Clone, Debug)]
pub struct Item {
    /// The operation.
    pub kind: ItemKind,
    /// The partition's topic asks only for memory durability.
    pub memory: bool,
    /// The partition it concerns.
    pub partition: PartitionId,
    /// See [`ItemKind`].
    pub body: Bytes,
}

/// A malformed entry payload. The frame's checksum was valid, so the cause is a bug or an
/// incompatible version, never a torn write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("entry payload of {len} bytes is malformed at {position}")]
pub struct EntryError {
    /// Where reading stopped.
    pub position: usize,
    /// Payload length.
    pub len: usize,
}

/// Encodes the header that precedes a body of `len` bytes.
pub fn item_header(
    kind: ItemKind,
    memory: bool,
    partition: PartitionId,
    len: usize,
) -> [u8; ITEM_HEADER_BYTES] {
    let mut h = [0u8; ITEM_HEADER_BYTES];
    h[0] = match kind {
        ItemKind::Batch => 0,
        ItemKind::LogStart | ItemKind::Expiry => 1,
        ItemKind::ColdLog => 2,
        ItemKind::Claim => 4,
    };
    h[1] = memory as u8;
    h[2] = u8::from(kind == ItemKind::Expiry);
    h[4..8].copy_from_slice(&partition.index.to_le_bytes());
    h[8..24].copy_from_slice(&partition.topic.0);
    h[24..28].copy_from_slice(&(len as u32).to_le_bytes());
    h
}

/// Encodes the header that precedes a run of `len` bytes.
pub(crate) fn run_header(partition: PartitionId, len: usize) -> [u8; ITEM_HEADER_BYTES] {
    let mut header = item_header(ItemKind::Batch, false, partition, len);
    header[0] = RUN;
    header
}

/// The contents of an entry that is a run.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub partition: PartitionId,
    pub batches: Bytes,
    pub base_offset: i64,
    pub end_offset: i64,
    pub leader_epoch: i32,
}

impl Run {
    /// `None` if the payload of an inline entry is something else.
    pub fn of(payload: &Bytes) -> Option<Run> {
        if payload.first() != Some(&RUN) {
            return None;
        }
        let (_, Item { partition, body: batches, .. }) = items(payload).parse().ok()?;
        let mut headers = record::batches(&batches).map(|batch| batch.map(|it| it.header));
        let first = headers.next()?.ok()?;
        let end_offset = headers.last().unwrap_or(Ok(first)).ok()?.next_offset();
        let (base_offset, leader_epoch) = (first.base_offset, first.partition_leader_epoch);
        (ITEM_HEADER_BYTES + batches.len() == payload.len()).then_some(Run {
            partition,
            batches,
            base_offset,
            end_offset,
            leader_epoch,
        })
    }

    /// Whether one leader has appended this run directly after `earlier`.
    pub fn continues(&self, earlier: &Run) -> bool {
        (self.base_offset, self.leader_epoch) == (earlier.end_offset, earlier.leader_epoch)
    }
}

/// Walks the items of a payload; the iterator ends after the first error.
pub fn items(payload: &Bytes) -> Items {
    Items { payload: payload.clone(), position: 0, run: None }
}

/// The iterator that [`items`] returns.
pub struct Items {
    payload: Bytes,
    position: usize,
    /// The batches of a run that were not returned yet.
    run: Option<Item>,
}

impl Items {
    /// The next item or batch of a run.
    fn next_item(&mut self) -> Result<Item, EntryError> {
        let (is_run, mut item) = match self.run.take() {
            Some(rest) => (true, rest),
            None => self.parse()?,
        };
        if is_run {
            let (position, len) = (self.position - item.body.len(), self.payload.len());
            let header =
                BatchHeader::parse(&item.body).map_err(|_| EntryError { position, len })?;
            let body = item.body.split_off(header.size);
            self.run = (!body.is_empty()).then_some(Item { body, ..item });
        }
        Ok(item)
    }

    /// The item at the position, and whether it is a run.
    fn parse(&mut self) -> Result<(bool, Item), EntryError> {
        let at = self.position;
        let malformed = EntryError { position: at, len: self.payload.len() };
        let h = self.payload.get(at..at + ITEM_HEADER_BYTES).ok_or(malformed)?;
        let kind = match h[0] {
            0 | RUN => ItemKind::Batch,
            1 if h[2] == 1 => ItemKind::Expiry,
            1 => ItemKind::LogStart,
            2 => ItemKind::ColdLog,
            4 => ItemKind::Claim,
            _ => return Err(malformed),
        };
        let memory = h[1] == 1;
        let index = i32::from_le_bytes([h[4], h[5], h[6], h[7]]);
        let mut topic = [0u8; 16];
        topic.copy_from_slice(&h[8..24]);
        let len = u32::from_le_bytes([h[24], h[25], h[26], h[27]]) as usize;
        let start = at + ITEM_HEADER_BYTES;
        if len > self.payload.len() - start {
            return Err(malformed);
        }
        self.position = start + len;
        let partition = PartitionId { topic: TopicId(topic), index };
        let body = self.payload.slice(start..start + len);
        Ok((h[0] == RUN, Item { kind, memory, partition, body }))
    }
}

impl Iterator for Items {
    type Item = Result<Item, EntryError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.position >= self.payload.len() && self.run.is_none() {
            return None;
        }
        let parsed = self.next_item();
        if parsed.is_err() {
            self.position = self.payload.len();
        }
        Some(parsed)
    }
}

/// Appends the item of a validated batch. `stamp` turns its copy into the stored batch.
pub(crate) fn append_batch(
    window: &mut Window,
    memory: bool,
    partition: PartitionId,
    batch: &[u8],
    stamp: impl FnOnce(&mut [u8]),
) -> Result<(), WindowFull> {
    let header = item_header(ItemKind::Batch, memory, partition, batch.len());
    let at = window.append_all(&[&header, batch])?;
    stamp(window.bytes_mut(at.start + header.len()..at.end));
    window.ends_with_verified_batch(at.start + header.len());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_yields_its_batches_and_one_that_ends_within_a_batch_is_an_error() {
        let batches = [5, 6].map(|offset| {
            let mut batch = record::BatchBuilder::new().base_offset(offset);
            batch.push(1_000, None, Some(b"value"), &[]).unwrap();
            batch.finish().unwrap().to_vec()
        });
        let (p, all) = (PartitionId { topic: TopicId([7; 16]), index: 3 }, batches.concat());
        let payload = |len: usize| Bytes::from([&run_header(p, len), &all[..len]].concat());
        let whole = payload(all.len());
        assert_eq!(whole[..8], [3, 0, 0, 0, 3, 0, 0, 0]);
        assert_eq!(items(&whole).map(|it| it.unwrap().body).collect::<Vec<_>>(), batches);
        let run = Run::of(&whole).unwrap();
        assert_eq!((run.partition, run.base_offset, run.end_offset), (p, 5, 7));
        for len in 0..all.len() {
            let is_whole = len == batches[0].len();
            assert_eq!(items(&payload(len)).all(|it| it.is_ok()), is_whole, "{len}");
            assert_eq!(Run::of(&payload(len)).is_some(), is_whole, "{len}");
        }
    }

    #[test]
    fn items_round_trip_and_a_truncated_payload_is_an_error() {
        let p = PartitionId { topic: TopicId([7; 16]), index: 3 };
        let mut bytes = Vec::new();
        bytes.extend_from_slice(&item_header(ItemKind::Batch, false, p, 5));
        bytes.extend_from_slice(b"batch");
        bytes.extend_from_slice(&item_header(ItemKind::LogStart, true, p, 8));
        bytes.extend_from_slice(&42i64.to_le_bytes());
        let whole: Vec<_> = items(&Bytes::from(bytes.clone())).map(|i| i.unwrap()).collect();
        assert_eq!(whole.len(), 2);
        assert_eq!((whole[0].kind, whole[0].memory), (ItemKind::Batch, false));
        assert_eq!(&whole[0].body[..], b"batch");
        assert_eq!((whole[1].kind, whole[1].memory), (ItemKind::LogStart, true));
        assert_eq!(whole[1].partition, p);
        for cut in 1..bytes.len() {
            let boundary = cut == ITEM_HEADER_BYTES + 5;
            let ok = items(&Bytes::from(bytes[..cut].to_vec())).all(|i| i.is_ok());
            assert_eq!(ok, boundary, "cut at {cut}");
        }
    }
}
