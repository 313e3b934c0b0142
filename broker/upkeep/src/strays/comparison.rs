//! Compares the contents of a stray with the partition's committed batches. Pure.
//!
//! The stray's parts are queued in order. Each leaves the queue once the partition is shown to have
//! it, or to have released it.

use std::collections::VecDeque;
use std::ops::Range;

use local_store::log::Stored;
use record::BatchHeader;
use record::layout::NO_TIMESTAMP;

/// What may explain a difference between a stray and its partition.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rules {
    /// Replicas compact independently, so either batch may have been rewritten.
    pub may_compact: bool,
    /// The stray's batches were not known to be committed, so a later leader could replace them.
    pub is_replaceable: bool,
    /// Other records may have taken the offsets of committed ones, so invalid bytes, which cannot be
    /// compared, may be a last copy.
    pub may_have_forked: bool,
}

/// The partition has continued without a part of the stray.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Differs;

/// The parts of a stray that were read and are not accounted for.
#[derive(Default)]
pub(super) struct Comparison(VecDeque<Stored>);

impl Comparison {
    /// Queues the next parts. Batches without records have nothing to lose.
    pub fn extend(&mut self, parts: Vec<Stored>) {
        self.0.extend(parts.into_iter().filter(|part| match part {
            Stored::Batch(header) => header.records_count > 0,
            Stored::Invalid { .. } => true,
        }));
    }

    /// The offset to read next; `None` if the queue is empty.
    pub fn wanted(&self) -> Option<i64> {
        self.0.front().map(|part| offsets_of(part).start)
    }

    /// Accounts for the offsets before the partition's log start offset.
    pub fn release_before(&mut self, log_start: i64) {
        while self.0.front().is_some_and(|part| offsets_of(part).end <= log_start) {
            self.0.pop_front();
        }
        if let Some(Stored::Invalid { offsets, .. }) = self.0.front_mut() {
            offsets.start = offsets.start.max(log_start);
        }
    }

    /// Accounts for the parts that the partition's next batch decides.
    pub fn accept(&mut self, found: &BatchHeader, rules: Rules) -> Result<(), Differs> {
        while let Some(part) = self.0.front_mut() {
            match part {
                Stored::Batch(kept) if kept.last_offset() > found.last_offset() => break,
                Stored::Batch(kept) if is_redundant(kept, found, rules) => {}
                Stored::Batch(_) => return Err(Differs),
                Stored::Invalid { .. } if rules.may_have_forked => return Err(Differs),
                Stored::Invalid { offsets, .. } if offsets.is_empty() => {}
                Stored::Invalid { offsets, .. } if offsets.start > found.last_offset() => break,
                // A replica that has lost its sources fills their offsets with such a batch.
                Stored::Invalid { .. } if found.records_count == 0 && !rules.may_compact => {
                    return Err(Differs);
                }
                Stored::Invalid { offsets, bytes } => {
                    offsets.start = found.next_offset();
                    // Without an end offset, the size bounds what the bytes can have held.
                    if offsets.end == i64::MAX {
                        *bytes = bytes.saturating_sub(found.size as u64);
                    }
                    if *bytes > 0 && !offsets.is_empty() {
                        break;
                    }
                }
            }
            self.0.pop_front();
        }
        Ok(())
    }

    /// Whether the first part is invalid bytes. Nothing is left to read for those at the end of the
    /// partition, whereas a valid batch has to wait.
    pub fn is_at_invalid_bytes(&self) -> bool {
        matches!(self.0.front(), Some(Stored::Invalid { .. }))
    }

    /// Accounts for invalid bytes whose offsets the partition has not reached.
    pub fn accept_end(&mut self, rules: Rules) -> Result<(), Differs> {
        assert!(self.is_at_invalid_bytes(), "a valid batch lies beyond the partition's end");
        if rules.may_have_forked {
            return Err(Differs);
        }
        self.0.pop_front();
        Ok(())
    }
}

/// The offsets at which a part is compared. The index leads to a batch by its last offset.
fn offsets_of(part: &Stored) -> Range<i64> {
    match part {
        Stored::Batch(header) => header.last_offset()..header.next_offset(),
        Stored::Invalid { offsets, .. } => offsets.clone(),
    }
}

/// Compares a batch of a stray with the first committed batch that reaches its last offset.
fn is_redundant(kept: &BatchHeader, found: &BatchHeader, rules: Rules) -> bool {
    let identity =
        |it: &BatchHeader| (it.base_offset, it.last_offset_delta, it.producer_id, it.base_sequence);
    let is_in_place = identity(kept) == identity(found);
    if is_in_place && kept.crc == found.crc {
        return true;
    }

    let is_replaced = found.records_count > 0
        && found.base_offset <= kept.last_offset()
        && found.partition_leader_epoch > kept.partition_leader_epoch;

    let is_rewritten = |it: &BatchHeader| {
        it.records_count <= it.last_offset_delta
            || (it.attributes.has_delete_horizon() && kept.max_timestamp == found.max_timestamp)
    };
    let is_compacted = found.records_count == 0
        || found.base_offset > kept.last_offset()
        || (is_in_place && (is_rewritten(kept) || is_rewritten(found)));

    // Each replica erases the deleted front of its first batch at its own time.
    let origin = |it: &BatchHeader| (it.partition_leader_epoch, it.base_timestamp);
    let is_trimmed = is_in_place
        && origin(kept) == origin(found)
        && found.records_count > 0
        && found.records_count != kept.records_count;
    // The front of a compacted batch may be all its records. Unlike a batch that stands for lost
    // records, the empty one that remains has a timestamp.
    let newest = |it: &BatchHeader| (it.partition_leader_epoch, it.max_timestamp);
    let is_emptied = is_in_place
        && newest(kept) == newest(found)
        && found.records_count == 0
        && found.max_timestamp != NO_TIMESTAMP;

    is_trimmed
        || is_emptied
        || (rules.is_replaceable && is_replaced)
        || (rules.may_compact && is_compacted)
}

#[cfg(test)]
mod tests {
    use local_store::cleaner::trimmed_batch;
    use record::BatchBuilder;
    use replica::without_records;

    use super::*;

    fn header(base_offset: i64, timestamps: &[i64]) -> BatchHeader {
        let mut batch = BatchBuilder::new().base_offset(base_offset);
        for timestamp in timestamps {
            batch.push(*timestamp, None, Some(b"v"), &[]).unwrap();
        }
        BatchHeader::parse(batch.finish().unwrap()).unwrap()
    }

    #[test]
    fn only_compaction_explains_a_batch_that_is_missing_or_has_fewer_records() {
        let compacting = Rules { may_compact: true, ..Rules::default() };
        let kept = header(5, &[1, 2]);
        let thinned = BatchHeader { records_count: 1, base_timestamp: 2, crc: !kept.crc, ..kept };
        let emptied = BatchHeader::parse(&without_records(4, 9, 0)).unwrap();
        let results =
            |found| [compacting, Rules::default()].map(|it| is_redundant(&kept, &found, it));

        assert_eq!(results(kept), [true, true]);
        for compacted in [thinned, emptied, header(7, &[3])] {
            assert_eq!(results(compacted), [true, false]);
        }
        for other in [header(5, &[1, 3]), header(6, &[2])] {
            assert_eq!(results(other), [false, false]);
        }
        assert!(is_redundant(&thinned, &kept, compacting));
    }

    #[test]
    fn a_batch_without_its_deleted_front_matches_the_whole_batch() {
        let whole = header(5, &[1, 2]);
        let trimmed = BatchHeader { records_count: 1, crc: !whole.crc, ..whole };
        assert!(is_redundant(&whole, &trimmed, Rules::default()));
        assert!(is_redundant(&trimmed, &whole, Rules::default()));

        let of_a_fork = BatchHeader { partition_leader_epoch: 7, ..trimmed };
        assert!(!is_redundant(&whole, &of_a_fork, Rules::default()));
    }

    #[test]
    fn a_compacted_batch_that_lost_all_records_with_its_front_matches_the_whole_batch() {
        for (timestamp, is_recognized) in [(1, true), (NO_TIMESTAMP, false)] {
            let mut batch = BatchBuilder::new().base_offset(5).leader_epoch(0);
            batch.push(timestamp, None, Some(b"v"), &[]).unwrap();
            batch.set_last_offset_delta(2);
            let bytes = batch.finish().unwrap();
            let whole = BatchHeader::parse(bytes).unwrap();
            let matches = |found: &[u8]| {
                is_redundant(&whole, &BatchHeader::parse(found).unwrap(), Rules::default())
            };

            assert_eq!(matches(&trimmed_batch(bytes, 6).unwrap().unwrap()), is_recognized);
            assert!(!matches(&without_records(5, 3, 0)), "that stands for lost records");
        }
    }

    #[test]
    fn invalid_bytes_need_the_offsets_that_they_can_have_held() {
        let size = header(0, &[1]).size as u64;
        let parts = vec![
            Stored::Invalid { offsets: 0..3, bytes: 1 },
            Stored::Batch(header(3, &[1])),
            Stored::Invalid { offsets: 4..i64::MAX, bytes: size + 1 },
        ];
        let mut comparison = Comparison::default();
        comparison.extend(parts.clone());
        comparison.release_before(1);
        for offset in 1..6 {
            assert_eq!(comparison.wanted(), Some(offset));
            comparison.accept(&header(offset, &[1]), Rules::default()).unwrap();
        }
        assert_eq!(comparison.wanted(), None);

        comparison.extend(parts);
        let forked = Rules { may_have_forked: true, ..Rules::default() };
        assert_eq!(comparison.accept(&header(0, &[1]), forked), Err(Differs));
        assert_eq!(comparison.accept_end(forked), Err(Differs));
    }
}
