//! Where a mirror partition continues, and whether the source is still a continuation of it.
//!
//! Pure. A new position first fetches the mirror's last batch again and compares the two. From then
//! on the source's leader epoch fences every fetch: a truncation needs another leader or a restart,
//! and either ends the position. Comparing leader epochs (KIP-320) instead would need the source's
//! epochs stored beside the mirror's own, and would miss a broker that lost its unsynced tail.

use bytes::Bytes;
use record::{BatchError, BatchHeader, BatchView};
use runtime::Mutant;

use crate::error::Divergence;

/// One append takes about this many bytes, so that the task can yield between appends.
const APPEND_BYTES: usize = 256 << 10;
/// Higher offsets are corrupt, and would overflow.
const OFFSET_MAX: i64 = 1 << 62;

/// The state of a partition once everything that was fetched has been appended.
#[derive(Clone, Debug)]
pub(super) struct Position {
    pub log_start: i64,
    pub end: i64,
    pub fetch_offset: i64,
    /// The mirror's last batch, until it has been compared with the source's.
    unverified: Option<BatchHeader>,
}

/// Whole batches to append if the log ends at `expected_end`.
#[derive(Debug)]
pub(super) struct Append {
    pub expected_end: i64,
    pub batches: Bytes,
    pub log_start: i64,
}

/// Why a response cannot be used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unusable {
    #[error(transparent)]
    Diverged(#[from] Divergence),
    #[error("the source sent an invalid batch: {0}")]
    Batch(#[from] BatchError),
    #[error("the source sent a batch with the invalid offset {0}")]
    Offset(i64),
}

impl Position {
    /// The position of a log whose batches are all committed.
    pub(super) fn new(log_start: i64, end: i64, last: Option<BatchHeader>) -> Position {
        if Mutant::LinkResumesPastItsEnd.is_on() && end > 0 {
            return Position { log_start, end, fetch_offset: end + 1, unverified: None };
        }
        let unverified = last.filter(|last| last.next_offset() == end && last.records_count > 0);
        let fetch_offset = end - i64::from(unverified.is_some());
        Position { log_start, end, fetch_offset, unverified }
    }

    pub(super) fn is_verified(&self) -> bool {
        self.unverified.is_none()
    }

    /// Advances past the whole batches of a response, and returns the appends for them.
    pub(super) fn advance(
        &mut self,
        mut records: Bytes,
        source_start: i64,
    ) -> Result<Vec<Append>, Unusable> {
        let log_start = source_start.min(self.fetch_offset).max(self.log_start);
        let mut appends = Vec::new();
        let (mut taken, mut expected_end) = (0, self.end);
        while let Some(batch) = next_batch(&records[taken..])? {
            let header = batch.header;
            if let Some(last) = self.unverified.take() {
                self.compare(&last, &batch)?;
            }
            if header.next_offset() <= self.end {
                // Only the batch that was fetched again may precede the end.
                if taken > 0 || !appends.is_empty() {
                    return Err(Unusable::Offset(header.base_offset));
                }
                records = records.slice(header.size..);
                continue;
            }
            (taken, self.end) = (taken + header.size, header.next_offset());
            if taken >= APPEND_BYTES {
                appends.push(Append { expected_end, batches: records.split_to(taken), log_start });
                (taken, expected_end) = (0, self.end);
            }
        }
        if self.is_verified() {
            if taken > 0 || (appends.is_empty() && log_start > self.log_start) {
                appends.push(Append { expected_end, batches: records.slice(..taken), log_start });
            }
            (self.log_start, self.end) = (log_start, self.end.max(log_start));
            self.fetch_offset = self.end.max(self.fetch_offset);
        }
        Ok(appends)
    }

    /// Compares the mirror's last batch with the first that the source has at or after it.
    fn compare(&self, ours: &BatchHeader, theirs: &BatchView<'_>) -> Result<(), Unusable> {
        theirs.verify_crc()?;
        let header = &theirs.header;
        if header.base_offset >= self.end || header.records_count == 0 {
            // Compaction has removed it from the source.
            return Ok(());
        }
        // The mirror's first batch loses the records before the log start offset.
        let is_trimmed =
            header.base_offset < ours.base_offset && ours.base_offset <= self.log_start;
        let is_same = match (header.last_offset() == ours.last_offset(), is_trimmed) {
            (false, _) => false,
            (true, true) => true,
            (true, false) if header.base_offset != ours.base_offset => false,
            (true, false) if is_compacted(header) || is_compacted(ours) => true,
            // After a reversal, ours is the original and theirs the copy.
            (true, false) => record::mirrored::is_same_but_for_producer(theirs, ours),
        };
        if is_same {
            Ok(())
        } else {
            Err(Divergence::Rewritten { offset: ours.last_offset() }.into())
        }
    }

    /// Reacts to the offsets that the source has, after it found the fetch offset out of range.
    /// Returns whether the fetch offset changed.
    pub(super) fn relocate(
        &mut self,
        source_start: i64,
        source_end: i64,
    ) -> Result<bool, Divergence> {
        let end = self.end;
        if source_end < end {
            return Err(Divergence::Truncated { source_end, end });
        }
        // An empty mirror begins wherever the source does.
        if source_start > end && end > 0 {
            return Err(Divergence::Deleted { end, source_start });
        }
        let is_moved = self.fetch_offset < source_start && source_start < OFFSET_MAX;
        if is_moved {
            (self.fetch_offset, self.unverified) = (source_start, None);
        }
        Ok(is_moved)
    }
}

/// The batch at the start of `bytes`. A response may end with a part of one.
fn next_batch(bytes: &[u8]) -> Result<Option<BatchView<'_>>, Unusable> {
    match BatchView::parse(bytes) {
        Ok(batch) => {
            let BatchHeader { base_offset, last_offset_delta, .. } = batch.header;
            let is_valid = (0..OFFSET_MAX).contains(&base_offset) && last_offset_delta >= 0;
            if is_valid { Ok(Some(batch)) } else { Err(Unusable::Offset(base_offset)) }
        }
        Err(BatchError::Truncated { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The batches of a response up to the first that is invalid.
pub(super) fn valid_batches(mut bytes: &[u8]) -> impl Iterator<Item = BatchView<'_>> {
    std::iter::from_fn(move || {
        let batch = next_batch(bytes).ok()??;
        bytes = &bytes[batch.header.size..];
        Some(batch)
    })
}

/// Whether compaction has rewritten the batch, which each side does at its own time.
pub(crate) fn is_compacted(batch: &BatchHeader) -> bool {
    batch.records_count <= batch.last_offset_delta || batch.attributes.has_delete_horizon()
}

#[cfg(test)]
mod tests {
    use record::BatchBuilder;

    use super::*;

    /// A batch of `count` offsets, of which the first `kept` have a record.
    fn sparse(base: i64, count: i32, kept: i32, value: &[u8]) -> Bytes {
        let mut batch = BatchBuilder::new().base_offset(base);
        (0..kept).for_each(|_| batch.push(1, None, Some(value), &[]).unwrap());
        batch.set_last_offset_delta(count - 1);
        Bytes::copy_from_slice(batch.finish().unwrap())
    }

    fn batch(base: i64, count: i32, value: &[u8]) -> Bytes {
        sparse(base, count, count, value)
    }

    /// A mirror that ends with offsets 7 to 9.
    fn resumed() -> Position {
        Position::new(0, 10, Some(BatchHeader::parse(&batch(7, 3, b"a")).unwrap()))
    }

    #[test]
    fn the_last_batch_is_fetched_again_and_only_whole_later_batches_are_appended() {
        let (mut position, new) = (resumed(), batch(10, 2, b"b"));
        assert!(position.advance(Bytes::new(), 0).unwrap().is_empty());
        assert_eq!((position.fetch_offset, position.is_verified()), (9, false));
        let sent = [batch(7, 3, b"a"), new.clone(), batch(12, 1, b"c").slice(..30)].concat();
        let appends = position.advance(sent.into(), 4).unwrap();
        let [Append { expected_end: 10, batches, log_start: 4 }] = &appends[..] else {
            panic!("{appends:?}")
        };
        assert_eq!((batches, position.fetch_offset, position.is_verified()), (&new, 12, true));
    }

    #[test]
    fn other_records_at_the_last_offset_are_a_divergence() {
        for sent in [batch(7, 3, b"x"), batch(8, 2, b"a"), batch(7, 4, b"a"), batch(6, 4, b"a")] {
            let error = resumed().advance(sent, 0).unwrap_err();
            assert_eq!(error, Divergence::Rewritten { offset: 9 }.into());
        }
    }

    #[test]
    fn a_corrupt_response_is_not_a_divergence() {
        let mut sent = batch(7, 3, b"a").to_vec();
        *sent.last_mut().unwrap() ^= 1;
        assert!(matches!(resumed().advance(sent.into(), 0), Err(Unusable::Batch(_))));
        let backwards = [batch(10, 5, b"a"), batch(11, 1, b"a")].concat();
        assert_eq!(resumed().advance(backwards.into(), 0).unwrap_err(), Unusable::Offset(11));
    }

    #[test]
    fn compaction_of_the_last_batch_in_the_source_is_not_a_divergence() {
        for (sent, end) in
            [(sparse(7, 3, 1, b"a"), 10), (sparse(2, 10, 0, b""), 12), (batch(15, 1, b"z"), 16)]
        {
            let mut position = resumed();
            position.advance(sent, 0).unwrap();
            assert_eq!((position.fetch_offset, position.is_verified()), (end, true));
        }
    }

    #[test]
    fn a_large_response_is_split_into_consecutive_appends() {
        let sent: Vec<_> = (0..5).map(|at| batch(at, 1, &vec![0; APPEND_BYTES / 2])).collect();
        let appends = Position::new(0, 0, None).advance(sent.concat().into(), 0).unwrap();
        assert_eq!(appends.iter().map(|it| it.expected_end).collect::<Vec<_>>(), [0, 2, 4]);
        assert_eq!(
            appends.into_iter().map(|it| it.batches).collect::<Vec<_>>().concat(),
            sent.concat()
        );
    }

    #[test]
    fn only_an_empty_mirror_skips_to_the_start_of_the_source() {
        let mut empty = Position::new(0, 0, None);
        assert_eq!(empty.relocate(50, 50), Ok(true));
        let appends = empty.advance(Bytes::new(), 50).unwrap();
        assert!(matches!(appends[..], [Append { expected_end: 0, log_start: 50, .. }]));
        assert_eq!(empty.end, 50);
        assert_eq!(resumed().relocate(10, 20), Ok(true));
        assert_eq!(resumed().relocate(9, 20), Ok(false));
        assert_eq!(
            resumed().relocate(11, 20),
            Err(Divergence::Deleted { end: 10, source_start: 11 })
        );
        assert_eq!(resumed().relocate(0, 9), Err(Divergence::Truncated { source_end: 9, end: 10 }));
    }
}
