//! Merges the partitions of a topic by timestamp, reading only the one whose turn it is.
//!
//! Invariant of [`Order::Strict`]: a record goes on the page only once every other partition has
//! been read up to its time. So consecutive pages are in order, however rare the matches are. In any
//! order, each partition keeps the order of its offsets, even if its timestamps jump.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use super::page::{Kept, PAGE_BYTES_MAX, Page};
use super::scan::{LATE_RECORDS_MAX, Scan, Unread};
use crate::error::Result;

/// Before a further step, the records that wait for their turn are reduced to this size.
const WAITING_BYTES_MAX: usize = PAGE_BYTES_MAX;
/// The span of a partition whose next match is known, unless its share of the page was larger.
const SPAN_MIN: i64 = 8;

/// When a match goes on the page.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// In its turn. Matches that are left over are read again by a later request.
    Strict,
    /// Also when the time is up, because a live tail skips the rest instead of continuing.
    Tail,
    /// At once, so that many pages of many partitions do not read the same batches again.
    Loose,
}

/// One partition during a request.
struct Source {
    unread: Unread,
    /// Matches in reading order, each with the value of `unparsed` before it.
    waiting: VecDeque<(Kept, usize)>,
    waiting_bytes: usize,
    /// The records outside `unread` that could not be parsed.
    unparsed: usize,
}

/// The result of one request.
pub struct Merged {
    pub page: Page,
    pub unread: Vec<Unread>,
    /// Of the records that are no longer in `unread`, so that a search counts each once.
    pub unparsed: usize,
    /// The time up to which every partition has been read, if that is known.
    pub reached_ms: Option<i64>,
}

pub fn merge(scan: &mut Scan<'_>, all: &[Unread], limit: usize, order: Order) -> Result<Merged> {
    let (mut page, is_newest_first) = (Page::new(limit), scan.is_newest_first);
    let mut sources: Vec<Source> = all.iter().cloned().map(Source::new).collect();
    let turn = |index, source: &Source| Some((source.rank(is_newest_first)?, Reverse(index)));
    let mut turns: BinaryHeap<_> =
        sources.iter().enumerate().filter_map(|(index, it)| turn(index, it)).collect();
    while !page.is_full()
        && let Some((_, Reverse(index))) = turns.pop()
    {
        if let Some(record) = sources[index].take() {
            page.push(record);
        } else if scan.has_time() {
            make_room(&mut sources, is_newest_first);
            sources[index].read(scan, page.remainder())?;
            while order == Order::Loose
                && let Some(record) = sources[index].take()
            {
                page.push(record);
            }
        } else if order == Order::Tail {
            continue;
        } else {
            break;
        }
        turns.extend(turn(index, &sources[index]));
    }
    for (source, before) in sources.iter_mut().zip(all).filter(|it| !it.0.waiting.is_empty()) {
        source.give_back(0, is_newest_first);
        // A longer step would read the same records again in every request.
        let advance = before.count() - source.unread.count();
        source.unread.span = advance.saturating_mul(2).max(SPAN_MIN);
    }
    let unparsed = sources.iter().map(|it| it.unparsed).sum();
    let next = sources.iter().max_by_key(|it| it.rank(is_newest_first));
    let reached_ms = next.and_then(|it| it.unread.reached_ms);
    let unread = sources.into_iter().map(|it| it.unread).filter(|it| !it.range.is_empty());
    Ok(Merged { page, unread: unread.collect(), unparsed, reached_ms })
}

fn make_room(sources: &mut [Source], is_newest_first: bool) {
    while sources.iter().map(|it| it.waiting_bytes).sum::<usize>() > WAITING_BYTES_MAX
        && let Some(largest) = sources.iter_mut().max_by_key(|it| it.waiting_bytes)
    {
        largest.give_back(largest.waiting.len() / 2, is_newest_first);
    }
}

fn size(record: &Kept) -> usize {
    size_of::<Kept>() + record.bytes()
}

impl Source {
    fn new(unread: Unread) -> Source {
        Source { unread, waiting: VecDeque::new(), waiting_bytes: 0, unparsed: 0 }
    }

    /// The highest rank has the turn. `None` once the partition is finished.
    fn rank(&self, is_newest_first: bool) -> Option<i128> {
        let time_ms = match self.time_ms_at(0, is_newest_first) {
            Some(time_ms) => Some(time_ms),
            None if self.unread.range.is_empty() => return None,
            None => self.unread.reached_ms,
        };
        let sign = if is_newest_first { 1 } else { -1 };
        Some(time_ms.map_or(i128::MAX, |it| sign * i128::from(it)))
    }

    /// The time at which a waiting record has its turn.
    fn time_ms_at(&self, index: usize, is_newest_first: bool) -> Option<i64> {
        let count = if is_newest_first { LATE_RECORDS_MAX } else { 1 };
        self.waiting.iter().skip(index).take(count).map(|(record, _)| record.timestamp_ms).max()
    }

    fn take(&mut self) -> Option<Kept> {
        let (record, _) = self.waiting.pop_front()?;
        self.waiting_bytes -= size(&record);
        Some(record)
    }

    fn read(&mut self, scan: &mut Scan<'_>, mut found: Page) -> Result<()> {
        let unparsed = scan.step(&mut self.unread, &mut found)?;
        for record in found.records {
            let before = match scan.is_newest_first {
                true => unparsed.len() - unparsed.partition_point(|it| *it <= record.offset),
                false => unparsed.partition_point(|it| *it < record.offset),
            };
            self.waiting_bytes += size(&record);
            self.waiting.push_back((record, self.unparsed + before));
        }
        self.unparsed += unparsed.len();
        Ok(())
    }

    /// Keeps the first `count` waiting records, and makes the partition unread from the next one.
    fn give_back(&mut self, count: usize, is_newest_first: bool) {
        self.unread.reached_ms = self.time_ms_at(count, is_newest_first).or(self.unread.reached_ms);
        for (record, unparsed) in self.waiting.drain(count..).rev() {
            match is_newest_first {
                true => self.unread.range.end = record.offset + 1,
                false => self.unread.range.start = record.offset,
            }
            self.waiting_bytes -= size(&record);
            self.unparsed = unparsed;
        }
        self.waiting.shrink_to_fit();
    }
}
