//! The in-flight window of a share partition, as runs of offsets in the same condition.
//!
//! Invariant: the runs cover `start_offset..end_offset` without gap or overlap. Records from
//! `end_offset` on have never been delivered.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::Delivery;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub member_id: Arc<str>,
    pub deadline_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub first_offset: i64,
    pub last_offset: i64,
    pub delivery: Delivery,
    /// Set only in the state `Available`. The delivery count then includes the current delivery.
    pub lock: Option<Lock>,
}

impl Run {
    pub fn is_acquirable(&self) -> bool {
        self.lock.is_none() && self.delivery.state == crate::DeliveryState::Available
    }
}

#[derive(Debug)]
pub(super) struct Window {
    start_offset: i64,
    end_offset: i64,
    /// By last offset, so that a range from any offset begins with the run that contains it.
    runs: BTreeMap<i64, Run>,
}

impl Window {
    pub fn new(start_offset: i64) -> Window {
        Window { start_offset, end_offset: start_offset, runs: BTreeMap::new() }
    }

    pub fn start_offset(&self) -> i64 {
        self.start_offset
    }

    pub fn end_offset(&self) -> i64 {
        self.end_offset
    }

    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.runs.values()
    }

    /// The runs that overlap `first..=last`.
    pub fn overlapping(&self, first: i64, last: i64) -> impl Iterator<Item = &Run> {
        let runs = self.runs.range(first..).map(|(_, run)| run);
        runs.take_while(move |run| run.first_offset <= last && first <= last)
    }

    /// Extends the window up to `last_offset`, if it ends before that.
    pub fn extend(&mut self, last_offset: i64, delivery: Delivery) {
        if last_offset >= self.end_offset {
            let run = Run { first_offset: self.end_offset, last_offset, delivery, lock: None };
            self.runs.insert(last_offset, run);
            self.end_offset = last_offset + 1;
        }
    }

    /// Changes the delivery and lock of the offsets `first..=last` that are in the window.
    pub fn update(&mut self, first: i64, last: i64, change: impl FnMut(&mut Run)) {
        if first <= last {
            self.split_after(first - 1);
            self.split_after(last);
            self.runs.range_mut(first..=last).map(|(_, run)| run).for_each(change);
        }
    }

    /// Moves the start offset past the records in a final state, and joins equal neighbours.
    pub fn compact(&mut self) {
        let mut joined: Vec<Run> = Vec::with_capacity(self.runs.len());
        for run in std::mem::take(&mut self.runs).into_values() {
            match joined.last_mut() {
                None if run.delivery.state.is_final() => self.start_offset = run.last_offset + 1,
                Some(last) if last.delivery == run.delivery && last.lock == run.lock => {
                    last.last_offset = run.last_offset;
                }
                _ => joined.push(run),
            }
        }
        self.runs = joined.into_iter().map(|run| (run.last_offset, run)).collect();
    }

    fn split_after(&mut self, offset: i64) {
        let Some((_, run)) = self.runs.range_mut(offset..).next() else { return };
        if run.first_offset <= offset && offset < run.last_offset {
            let head = Run { last_offset: offset, ..run.clone() };
            run.first_offset = offset + 1;
            self.runs.insert(offset, head);
        }
    }
}
