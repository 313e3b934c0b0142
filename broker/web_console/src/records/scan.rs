//! Reads a range of one partition from either end, a bounded step at a time.
//!
//! Invariant: a step removes from the range exactly the offsets whose matching records it has put
//! on the page, so that continuing with the rest neither skips nor repeats a record.

use std::ops::{ControlFlow, Range};
use std::time::Instant;

use client::Scanner;

use super::pacer::Pacer;
use super::page::{Kept, Page};
use super::sieve::Sieve;
use crate::error::Result;

/// A shard serves a fetch of this size without delaying producers noticeably.
const FETCH_BYTES: i32 = 128 << 10;
/// Logs are read forwards only, so a backward step reads a span that ends at the range's end. The
/// span adapts to about this size.
const SPAN_BYTES: usize = 1 << 20;
const SPAN_GROWTH_MAX: usize = 8;
const SPAN_MAX: i64 = 1 << 30;
/// Read backwards, a partition is as new as the newest of this many records. Otherwise one late
/// event would hold back all the newer records before it.
pub const LATE_RECORDS_MAX: usize = 32;

/// What remains of a partition.
#[derive(Clone, Debug)]
pub struct Unread {
    pub partition: i32,
    pub range: Range<i64>,
    /// The most offsets of the next step.
    pub span: i64,
    /// The timestamp at the end of `range` where reading continues. `None` before the first record.
    pub reached_ms: Option<i64>,
}

impl Unread {
    pub fn count(&self) -> i64 {
        self.range.end - self.range.start
    }
}

pub struct Scan<'a> {
    pub scanner: Scanner<'a>,
    pub is_newest_first: bool,
    /// For searches, and for topics with masks.
    pub sieve: Option<Sieve<'a>>,
    /// Only searches are paced.
    pub pacer: Option<&'a Pacer>,
    /// No step starts after this.
    pub deadline: Instant,
    /// Bytes read so far, after decompression.
    pub bytes: usize,
    /// The part of them in the requested ranges; batches extend beyond those.
    pub wanted_bytes: usize,
}

impl Scan<'_> {
    /// Whether another step may start. Waits for the pacer.
    pub fn has_time(&self) -> bool {
        Instant::now() < self.deadline && self.pacer.is_none_or(|pacer| pacer.wait(self.deadline))
    }

    /// Moves the matches at one end of `unread` to `page`, which must be empty and not full. Returns
    /// the offsets that it has passed and could not parse, in ascending order.
    pub fn step(&mut self, unread: &mut Unread, page: &mut Page) -> Result<Vec<i64>> {
        let (count, before) = (unread.count(), self.wanted_bytes);
        let passed_ms = match self.is_newest_first {
            true => self.step_backwards(unread, page)?,
            false => self.step_forwards(unread, page)?,
        };
        if unread.count() < count {
            let last_ms = page.records.back().filter(|_| page.is_full()).map(|it| it.timestamp_ms);
            unread.reached_ms = last_ms.or(passed_ms).or(unread.reached_ms);
            let bytes = (self.wanted_bytes - before).max(SPAN_BYTES / SPAN_GROWTH_MAX);
            let span = (count - unread.count()).saturating_mul(SPAN_BYTES as i64) / bytes as i64;
            // A forward step is one fetch at most, so its span need not shrink.
            let least = if self.is_newest_first { 1 } else { unread.span };
            unread.span = span.max(least).min(SPAN_MAX);
        }
        let unparsed = self.sieve.as_mut().map(|it| std::mem::take(&mut it.unparsed));
        let mut unparsed = unparsed.unwrap_or_default();
        unparsed.retain(|offset| !unread.range.contains(offset));
        unparsed.sort_unstable();
        Ok(unparsed)
    }

    /// Returns the timestamp of the last record that it has read.
    fn step_forwards(&mut self, unread: &mut Unread, page: &mut Page) -> Result<Option<i64>> {
        let Unread { partition, range, span, .. } = unread;
        let (end, mut last_ms) = (range.start.saturating_add(*span).min(range.end), None);
        let see = &mut |time_ms| last_ms = Some(time_ms);
        range.start = self.fetch(*partition, range.start..end, see, &mut |record| {
            page.push(record);
            if page.is_full() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(last_ms)
    }

    /// Returns the newest timestamp of the first records that it has read.
    fn step_backwards(&mut self, unread: &mut Unread, page: &mut Page) -> Result<Option<i64>> {
        let Unread { partition, range, span, .. } = unread;
        let (start, before) = (range.end.saturating_sub(*span).max(range.start), self.wanted_bytes);
        let (mut newest, mut has_evicted, mut next) = (page.remainder(), false, start);
        let (mut first_ms, mut seen) = (None, 0);
        while next < range.end {
            if self.wanted_bytes - before > SPAN_BYTES * SPAN_GROWTH_MAX {
                // These records are much larger than the previous ones: retry with a shorter span.
                *span = ((next - start) / SPAN_GROWTH_MAX as i64).max(1);
                return Ok(None);
            }
            // Giving up would waste what is read. After the deadline the next request pays instead.
            if let Some(pacer) = self.pacer {
                pacer.wait(self.deadline);
            }
            let see = &mut |time_ms| {
                seen += 1;
                first_ms = first_ms.max((seen <= LATE_RECORDS_MAX).then_some(time_ms));
            };
            next = self.fetch(*partition, next..range.end, see, &mut |record| {
                has_evicted |= newest.push_evicting(record);
                ControlFlow::Continue(())
            })?;
        }
        let oldest = newest.records.front().filter(|_| has_evicted);
        (range.end, first_ms) =
            oldest.map_or((start, first_ms), |it| (it.offset, Some(it.timestamp_ms)));
        newest.records.into_iter().rev().for_each(|record| page.push(record));
        Ok(first_ms)
    }

    /// Passes the timestamp of each record of one fetch to `see`, and the matching records to
    /// `keep`. Returns the next offset to read.
    fn fetch(
        &mut self,
        partition: i32,
        range: Range<i64>,
        see: &mut dyn FnMut(i64),
        keep: &mut dyn FnMut(Kept) -> ControlFlow<()>,
    ) -> Result<i64> {
        let (started, mut stop) = (Instant::now(), Ok(None));
        let scanned = self.scanner.scan(partition, range.clone(), FETCH_BYTES, &mut |record| {
            self.wanted_bytes += record.size;
            see(record.timestamp_ms);
            let Some(sieve) = &mut self.sieve else { return keep(Kept::of(partition, record)) };
            sieve.add(partition, record);
            if sieve.is_full() {
                stop = sieve.drain(keep);
            }
            if matches!(stop, Ok(None)) {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        let stop = match (stop?, &mut self.sieve) {
            (None, Some(sieve)) => sieve.drain(keep)?,
            (stop, _) => stop,
        };
        self.bytes += scanned.bytes;
        if let Some(pacer) = self.pacer {
            pacer.charge(scanned.bytes, started);
        }
        Ok(stop.unwrap_or(scanned.next_offset))
    }
}
