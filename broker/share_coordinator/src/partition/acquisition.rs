//! Chooses the records that one fetch acquires from the batches that it has read.

use super::PartitionSettings;
use super::window::{Lock, Run, Window};
use crate::{Delivery, DeliveryState};

/// How far the window may exceed the limit on record locks to complete a batch. It bounds the size
/// of the stored state.
const OVERSHOOT_RECORDS_MAX: i64 = 10_000;

/// The offsets of one record batch in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchedBatch {
    pub first_offset: i64,
    pub last_offset: i64,
    /// False for control batches, empty batches and those that the isolation level hides.
    pub is_deliverable: bool,
}

/// The limits of one fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquireLimits {
    pub records_max: i64,
    /// Whether `records_max` is exact (KIP-1206). Otherwise the last batch is completed.
    pub is_record_limit: bool,
    /// A range of at least this many records ends at the next batch boundary.
    pub batch_size: i64,
}

/// Consecutive records that a member has acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquiredRange {
    pub first_offset: i64,
    pub last_offset: i64,
    /// Includes this delivery.
    pub delivery_count: i16,
}

impl AcquiredRange {
    pub fn records(&self) -> i64 {
        self.last_offset - self.first_offset + 1
    }
}

/// One fetch in progress.
pub(super) struct Acquisition<'a> {
    pub window: &'a mut Window,
    pub settings: &'a PartitionSettings,
    pub limits: AcquireLimits,
    pub lock: Lock,
    pub acquired: Vec<AcquiredRange>,
}

impl Acquisition<'_> {
    /// Acquires from one deliverable batch that begins within the window or at its end. Returns
    /// whether the fetch may continue with the next batch.
    pub fn take_batch(&mut self, first: i64, last: i64) -> bool {
        let start = self.window.start_offset();
        if self.window.end_offset() - start < self.settings.record_locks_max {
            let overshoot = if self.limits.is_record_limit { 0 } else { OVERSHOOT_RECORDS_MAX };
            let records = self.settings.record_locks_max + overshoot;
            self.window.extend(last.min(start.saturating_add(records - 1)), Delivery::NEVER);
        }
        let runs = self.window.overlapping(first, last).filter(|run| run.is_acquirable());
        for run in runs.cloned().collect::<Vec<Run>>() {
            let (from, to) = (run.first_offset.max(first), run.last_offset.min(last));
            let mut records = to - from + 1;
            if self.limits.is_record_limit {
                records = records.min(self.limits.records_max);
            }
            let throttled = self.throttled_records_max(&run);
            if records <= 0 || (throttled.is_some() && !self.acquired.is_empty()) {
                return false;
            }
            records = records.min(throttled.unwrap_or(records));
            self.take(from, from + records - 1, run.delivery.count + 1, from == first);
            if throttled.is_some() {
                return false;
            }
        }
        self.limits.records_max > 0 && last < self.window.end_offset()
    }

    /// Records that have used up half of their attempts are delivered apart from others and in
    /// shrinking groups, the last time alone. A record that crashes its consumer then does not
    /// exhaust the attempts of its neighbours.
    fn throttled_records_max(&self, run: &Run) -> Option<i64> {
        let (count, limit) = (run.delivery.count, self.settings.delivery_count_limit);
        let threshold = ((limit + 1) / 2).max(2);
        if count < threshold {
            return None;
        }
        let records = run.last_offset - run.first_offset + 1;
        Some(if count + 1 >= limit { 1 } else { (records >> (count - threshold + 1)).max(1) })
    }

    fn take(&mut self, first_offset: i64, last_offset: i64, count: i16, begins_batch: bool) {
        self.window.update(first_offset, last_offset, |run| {
            run.delivery = Delivery { state: DeliveryState::Available, count };
            run.lock = Some(self.lock.clone());
        });
        let range = AcquiredRange { first_offset, last_offset, delivery_count: count };
        self.limits.records_max -= range.records();
        let may_split = begins_batch && !self.limits.is_record_limit;
        match self.acquired.last_mut() {
            Some(last)
                if (last.last_offset + 1, last.delivery_count) == (first_offset, count)
                    && !(may_split && last.records() >= self.limits.batch_size) =>
            {
                last.last_offset = last_offset;
            }
            _ => self.acquired.push(range),
        }
    }
}
