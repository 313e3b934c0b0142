//! Detects missing records: a segment file that is gone, and a segment that ends too early.
//!
//! Invariant: the last batch of a segment ends at the base offset of the next segment, also after
//! compaction. A segment that was removed while the node was stopped therefore shows as corruption
//! of its predecessor. Segments missing before the first one are covered by `missing.rs`.

use std::io::ErrorKind;
use std::ops::Range;

use record::BatchHeader;

use super::error::LogError;

/// Checks that the batches of one segment ascend, stay within its offsets and reach its end.
pub(super) struct OffsetCheck {
    /// The offsets after the last accepted batch.
    remaining: Range<i64>,
}

impl OffsetCheck {
    /// `offsets` runs from the segment's base offset to that of the next segment.
    pub fn new(offsets: Range<i64>) -> OffsetCheck {
        OffsetCheck { remaining: offsets }
    }

    /// Accepts the next batch, or returns why it cannot be the next one.
    pub fn accept(&mut self, header: &BatchHeader) -> Result<(), String> {
        let base = header.base_offset;
        if !self.remaining.contains(&base)
            || !(base..self.remaining.end).contains(&header.last_offset())
        {
            return Err(format!("a batch with base offset {base} is out of order"));
        }
        self.remaining.start = header.next_offset();
        Ok(())
    }

    /// Called after the last batch of the file.
    pub fn finish(&self) -> Result<(), String> {
        match self.remaining.is_empty() {
            true => Ok(()),
            false => Err(missing_offsets(&self.remaining)),
        }
    }
}

pub(super) fn missing_offsets(offsets: &Range<i64>) -> String {
    format!("offsets {} to {} are missing", offsets.start, offsets.end - 1)
}

/// Turns the failure to find a segment's `.log` file into corruption, which is what gets repaired.
pub(super) fn missing_file(error: LogError) -> LogError {
    match error {
        LogError::Io { file, kind: ErrorKind::NotFound, .. } => {
            LogError::Corrupt { file, position: 0, reason: "the file is missing".to_owned() }
        }
        error => error,
    }
}

#[cfg(test)]
mod tests {
    use record::BatchBuilder;

    use super::*;

    fn header(offsets: Range<i64>) -> BatchHeader {
        let mut batch = BatchBuilder::new().base_offset(offsets.start);
        batch.set_last_offset_delta((offsets.end - offsets.start - 1) as i32);
        BatchHeader::parse(batch.finish().unwrap()).unwrap()
    }

    #[test]
    fn gaps_between_batches_are_valid_but_a_gap_at_the_end_is_not() {
        let mut check = OffsetCheck::new(10..30);
        check.accept(&header(12..15)).unwrap();
        for invalid in [14..16, 25..31, 30..31] {
            check.accept(&header(invalid)).unwrap_err();
        }
        assert_eq!(check.finish().unwrap_err(), "offsets 15 to 29 are missing");
        check.accept(&header(20..30)).unwrap();
        check.finish().unwrap();
    }
}
