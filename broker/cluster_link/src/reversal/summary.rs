//! Summarizes a batch, and decides from two summaries whether one batch is a copy. Pure.
//!
//! Each site compacts at its own time, and a mirror rebuilds its first batch, so a copy may have
//! fewer records than its original. Only a record that both still have can then identify it.

use metadata::{BatchSummary, RecordChecksum};
use record::{BatchView, Decompressor, Record, crc32c, crc32c_append, mirrored};

use super::text::Words;
use crate::mirroring::is_compacted;

/// How two batches with overlapping offsets are related.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    Same,
    Different,
    /// Too much has been removed from them to tell.
    Unknown,
}

pub(super) fn summarize(
    batch: &BatchView<'_>,
    is_visible: bool,
    decompressor: &mut Decompressor,
) -> BatchSummary {
    let header = &batch.header;
    BatchSummary {
        base: header.base_offset,
        last: header.last_offset(),
        fingerprint: mirrored::fingerprint(batch),
        is_visible,
        is_transactional: header.is_transactional(),
        is_compacted: is_compacted(header),
        outer_records: outer_records(batch, decompressor),
    }
}

fn outer_records(
    batch: &BatchView<'_>,
    decompressor: &mut Decompressor,
) -> Option<[RecordChecksum; 2]> {
    let mut records = batch.plain_records(decompressor).ok()?;
    let first = records.next()?.ok()?;
    let last = records.by_ref().last().transpose().ok()?;
    let of = |record: &Record<'_>| {
        let mut checksum = crc32c(&records.timestamp_of(record).to_be_bytes());
        for field in [record.key, record.value, Some(record.headers.bytes())] {
            let length = field.map_or(-1, |it| it.len() as i64);
            checksum = crc32c_append(checksum, &length.to_be_bytes());
            checksum = crc32c_append(checksum, field.unwrap_or_default());
        }
        let before_last = batch.header.last_offset_delta.checked_sub(record.offset_delta)?;
        Some(RecordChecksum { before_last: before_last.try_into().ok()?, checksum })
    };
    Some([of(&first)?, of(last.as_ref().unwrap_or(&first))?])
}

/// `log_start` is the higher of the two logs' start offsets.
pub(super) fn relation(a: &BatchSummary, b: &BatchSummary, log_start: i64) -> Relation {
    if (a.base, a.last, a.fingerprint) == (b.base, b.last, b.fingerprint) {
        return Relation::Same;
    }
    let may_be_rewritten = match a.base == b.base {
        true => a.is_compacted || b.is_compacted,
        false => a.base.max(b.base) <= log_start,
    };
    if a.last != b.last || !may_be_rewritten {
        return Relation::Different;
    }
    let mut relation = Relation::Unknown;
    for ours in a.outer_records.iter().flatten() {
        let theirs = b.outer_records.iter().flatten().find(|it| it.before_last == ours.before_last);
        match theirs {
            Some(theirs) if theirs == ours => relation = Relation::Same,
            Some(_) => return Relation::Different,
            None => {}
        }
    }
    relation
}

/// One word, in which a summary crosses clusters.
pub(super) fn to_text(summary: &BatchSummary) -> String {
    let BatchSummary {
        base, last, fingerprint, is_visible, is_transactional, is_compacted, ..
    } = summary;
    let head =
        format!("{base}:{last}:{fingerprint}:{is_visible}:{is_transactional}:{is_compacted}");
    let records = summary.outer_records.iter().flatten();
    records.fold(head, |text, it| format!("{text}:{}:{}", it.before_last, it.checksum))
}

pub(super) fn parse(text: &str) -> Option<BatchSummary> {
    let mut words = Words::of(text, ':');
    let record = |words: &mut Words<'_>| {
        Some(RecordChecksum { before_last: words.parse()?, checksum: words.parse()? })
    };
    Some(BatchSummary {
        base: words.offset()?,
        last: words.offset()?,
        fingerprint: words.parse()?,
        is_visible: words.parse()?,
        is_transactional: words.parse()?,
        is_compacted: words.parse()?,
        outer_records: match words.0.clone().next() {
            Some(_) => Some([record(&mut words)?, record(&mut words)?]),
            None => None,
        },
    })
}

#[cfg(test)]
mod tests {
    use record::{BatchBuilder, Codec};

    use super::*;

    /// A batch that ends at offset 9, with one record per letter. `.` was compacted away.
    fn batch(values: &str, codec: Codec) -> BatchSummary {
        let base = 10 - values.len() as i64;
        let mut batch = BatchBuilder::new().base_offset(base).codec(codec);
        for (delta, value) in (0..).zip(values.bytes()).filter(|it| it.1 != b'.') {
            let timestamp = base + i64::from(delta);
            batch.push_at(delta, timestamp, Some(b"k"), Some(&[value]), &[]).unwrap();
        }
        batch.set_last_offset_delta(values.len() as i32 - 1);
        let view = BatchView::parse(batch.finish().unwrap()).unwrap();
        summarize(&view, true, &mut Decompressor::default())
    }

    #[test]
    fn a_rewritten_batch_is_identified_only_by_a_record_that_both_still_have() {
        for (a, b, log_start, expected) in [
            ("abc", "abc", 0, Relation::Same),
            ("abc", "axc", 0, Relation::Different),
            ("abc", "..c", 0, Relation::Same),
            ("ab.", "a.c", 0, Relation::Same),
            ("abc", "..x", 0, Relation::Different),
            ("abc", "a.x", 0, Relation::Different),
            ("abc", ".b.", 0, Relation::Unknown),
            ("a..", "..c", 0, Relation::Unknown),
            // A mirror began at offset 8.
            ("abc", "bc", 8, Relation::Same),
            ("abc", "bx", 8, Relation::Different),
            ("abc", "bc", 7, Relation::Different),
        ] {
            for codec in [Codec::None, Codec::Lz4] {
                let (ours, theirs) = (batch(a, codec), batch(b, codec));
                assert_eq!(relation(&ours, &theirs, log_start), expected, "{a} {b}");
                assert_eq!(relation(&theirs, &ours, log_start), expected, "{b} {a}");
            }
        }
    }

    /// Promotion points store the checksums.
    #[test]
    fn the_checksum_of_a_record_covers_its_timestamp_and_its_fields_with_their_lengths() {
        let number = |it: i64| it.to_be_bytes().to_vec();
        let fields = [number(9), number(1), b"k".to_vec(), number(1), b"a".to_vec(), number(0)];
        let expected = RecordChecksum { before_last: 0, checksum: crc32c(&fields.concat()) };
        assert_eq!(batch("a", Codec::None).outer_records, Some([expected; 2]));
    }
}
