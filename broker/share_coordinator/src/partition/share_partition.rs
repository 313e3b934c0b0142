//! The record lifecycle of a share partition.
//!
//! ```text
//! available -> acquired -> acknowledged                     accept
//!     ^___________|  |                                      release, lock timeout
//!                    +--> [archiving ->] archived           reject, last attempt failed
//! ```
//!
//! Changes apply at once and are never rolled back. The caller stores [`SharePartition::state`]
//! whenever [`SharePartition::version`] has grown, and responds to an acknowledgement only once it
//! is stored. Kafka instead holds each change until it is written, which keeps the window full for
//! the duration of a write.
//!
//! Source: Kafka's `SharePartition`.

use std::sync::Arc;

use super::acquisition::Acquisition;
use super::window::{Lock, Run, Window};
use super::{
    AcknowledgeError, Acknowledgement, Acknowledgements, AcquireLimits, AcquiredRange, FetchedBatch,
};
use crate::{Delivery, DeliveryState, ShareState};

/// The group configs that a share partition applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionSettings {
    pub lock_duration_ms: i64,
    pub delivery_count_limit: i16,
    /// The window admits no new batch once it has this many offsets.
    pub record_locks_max: i64,
    pub is_renew_enabled: bool,
    pub has_dead_letter_topic: bool,
}

/// Consecutive records that wait to be written to the dead-letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    pub first_offset: i64,
    pub last_offset: i64,
    pub delivery_count: i16,
    /// The records used up their delivery attempts; otherwise a member rejected them earlier.
    pub is_exhausted: bool,
}

#[derive(Debug)]
pub struct SharePartition {
    pub settings: PartitionSettings,
    window: Window,
    version: u64,
}

impl SharePartition {
    pub fn new(state: &ShareState, settings: PartitionSettings) -> SharePartition {
        let mut window = Window::new(state.start_offset);
        for batch in &state.batches {
            window.extend(batch.first_offset - 1, Delivery::NEVER);
            window.extend(batch.last_offset, batch.delivery);
        }
        window.compact();
        SharePartition { settings, window, version: 0 }
    }

    /// Grows with every change that must be stored. Only such a change can make more records
    /// acquirable.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The state to store. As in Kafka, a delivery counts only once it has ended.
    pub fn state(&self) -> ShareState {
        let mut state = ShareState::starting_at(self.window.start_offset());
        for run in self.window.runs() {
            let count = run.delivery.count - i16::from(run.lock.is_some());
            state.push(run.first_offset, run.last_offset, Delivery { count, ..run.delivery });
        }
        state
    }

    /// The offset to read from next; `None` while the window is full and nothing in it is available.
    pub fn fetch_offset(&self) -> Option<i64> {
        let (start, end) = (self.window.start_offset(), self.window.end_offset());
        let available = self.window.runs().find(|run| run.is_acquirable());
        let has_room = end - start < self.settings.record_locks_max;
        available.map(|run| run.first_offset).or(has_room.then_some(end))
    }

    /// Acquires records from the batches that a read at an earlier [`Self::fetch_offset`] returned.
    /// Offsets that the batches omit or that are not deliverable are archived.
    pub fn acquire(
        &mut self,
        member_id: &Arc<str>,
        fetch_offset: i64,
        batches: impl IntoIterator<Item = FetchedBatch>,
        limits: AcquireLimits,
        now_ms: i64,
    ) -> Vec<AcquiredRange> {
        let deadline_ms = now_ms + self.settings.lock_duration_ms;
        let mut acquisition = Acquisition {
            window: &mut self.window,
            settings: &self.settings,
            limits,
            lock: Lock { member_id: member_id.clone(), deadline_ms },
            acquired: Vec::new(),
        };
        let (mut next, mut has_skipped) = (fetch_offset, false);
        for batch in batches.into_iter().filter(|batch| batch.last_offset >= fetch_offset) {
            let first = batch.first_offset.max(next);
            let last_skipped = if batch.is_deliverable { first - 1 } else { batch.last_offset };
            has_skipped |= skip(acquisition.window, next, last_skipped);
            next = batch.last_offset + 1;
            if batch.is_deliverable && !acquisition.take_batch(first, batch.last_offset) {
                break;
            }
        }
        let acquired = acquisition.acquired;
        self.finish_change(has_skipped);
        acquired
    }

    /// Archives the available records that retention has deleted.
    pub fn follow_log_start(&mut self, log_start_offset: i64) {
        let start = self.window.start_offset();
        if skip(&mut self.window, start, log_start_offset - 1) {
            self.finish_change(true);
        }
    }

    /// Applies all of the acknowledgements, or none. Offsets before the start offset are ignored, so
    /// that a retry succeeds.
    pub fn acknowledge(
        &mut self,
        member_id: &str,
        acknowledgements: &Acknowledgements,
        now_ms: i64,
    ) -> Result<(), AcknowledgeError> {
        for &(first, last, outcome) in &acknowledgements.0 {
            self.check_held(member_id, first, last)?;
            if outcome == Acknowledgement::Renew && !self.settings.is_renew_enabled {
                return Err(AcknowledgeError::RenewDisabled);
            }
        }
        let (settings, mut is_durable) = (self.settings, false);
        for &(first, last, outcome) in &acknowledgements.0 {
            self.window.update(first, last, |run| {
                is_durable |= outcome != Acknowledgement::Renew;
                settings.apply(outcome, run, now_ms);
            });
        }
        self.finish_change(is_durable);
        Ok(())
    }

    /// Releases the records of a member whose session has ended.
    pub fn release_member(&mut self, member_id: &str) {
        self.release_where(|lock| *lock.member_id == *member_id);
    }

    /// Releases the records whose locks have timed out, and returns their number.
    pub fn expire_locks(&mut self, now_ms: i64) -> u64 {
        self.release_where(|lock| lock.deadline_ms <= now_ms)
    }

    /// When the next lock times out.
    pub fn next_deadline(&self) -> Option<i64> {
        self.window.runs().filter_map(|run| Some(run.lock.as_ref()?.deadline_ms)).min()
    }

    /// The records that wait for the dead-letter topic, in offset order.
    pub fn dead_letters(&self) -> impl Iterator<Item = DeadLetters> {
        let runs = self.window.runs().filter(|run| run.delivery.state == DeliveryState::Archiving);
        runs.map(|run| DeadLetters {
            first_offset: run.first_offset,
            last_offset: run.last_offset,
            delivery_count: run.delivery.count,
            is_exhausted: run.delivery.count >= self.settings.delivery_count_limit,
        })
    }

    /// Archives the dead letters in these inclusive ranges.
    pub fn archive(&mut self, ranges: impl IntoIterator<Item = (i64, i64)>) {
        for (first, last) in ranges {
            self.window.update(first, last, |run| {
                if run.delivery.state == DeliveryState::Archiving {
                    run.delivery.state = DeliveryState::Archived;
                }
            });
        }
        self.finish_change(true);
    }

    fn check_held(&self, member_id: &str, first: i64, last: i64) -> Result<(), AcknowledgeError> {
        if last >= self.window.end_offset() {
            return Err(match self.window.runs().next() {
                Some(_) => AcknowledgeError::PastAcquired { offset: last },
                None => AcknowledgeError::NotHeld { offset: last },
            });
        }
        let is_held = |run: &Run| run.lock.as_ref().is_some_and(|it| *it.member_id == *member_id);
        match self.window.overlapping(first, last).find(|run| !is_held(run)) {
            Some(run) => Err(AcknowledgeError::NotHeld { offset: run.first_offset.max(first) }),
            None => Ok(()),
        }
    }

    fn release_where(&mut self, is_released: impl Fn(&Lock) -> bool) -> u64 {
        let runs = self.window.runs().filter(|run| run.lock.as_ref().is_some_and(&is_released));
        let ranges: Vec<(i64, i64)> = runs.map(|run| (run.first_offset, run.last_offset)).collect();
        for &(first, last) in &ranges {
            self.window.update(first, last, |run| self.settings.release(run));
        }
        if !ranges.is_empty() {
            self.finish_change(true);
        }
        ranges.iter().map(|(first, last)| last.abs_diff(*first) + 1).sum()
    }

    fn finish_change(&mut self, is_durable: bool) {
        self.window.compact();
        self.version += u64::from(is_durable);
    }
}

impl PartitionSettings {
    fn apply(&self, outcome: Acknowledgement, run: &mut Run, now_ms: i64) {
        let lock = run.lock.take();
        match outcome {
            Acknowledgement::Gap => run.delivery.state = DeliveryState::Archived,
            Acknowledgement::Accept => run.delivery.state = DeliveryState::Acknowledged,
            Acknowledgement::Release => self.release(run),
            Acknowledgement::Reject => run.delivery.state = self.failed_state(),
            Acknowledgement::Renew => {
                let deadline_ms = now_ms + self.lock_duration_ms;
                run.lock = lock.map(|lock| Lock { deadline_ms, ..lock });
            }
        }
    }

    fn release(&self, run: &mut Run) {
        run.lock = None;
        if run.delivery.count >= self.delivery_count_limit {
            run.delivery.state = self.failed_state();
        }
    }

    fn failed_state(&self) -> DeliveryState {
        if self.has_dead_letter_topic { DeliveryState::Archiving } else { DeliveryState::Archived }
    }
}

/// Archives the acquirable offsets in `first..=last`, which begins within the window or at its end.
/// Returns whether there were any.
fn skip(window: &mut Window, first: i64, last: i64) -> bool {
    let is_needed = first <= last
        && (last >= window.end_offset() || window.overlapping(first, last).any(Run::is_acquirable));
    if is_needed {
        window.extend(last, Delivery::NEVER);
        window.update(first, last, |run| {
            if run.is_acquirable() {
                run.delivery.state = DeliveryState::Archived;
            }
        });
    }
    is_needed
}
