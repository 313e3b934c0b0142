//! Decides the outcome of one transaction in doubt.
//!
//! Pure. With `transaction.version` 2, the producer id and epoch identify a transaction, so its
//! decision or any of its markers gives the outcome.
//!
//! Older clients keep their epoch. But a transaction begins only once all markers of the previous
//! one are written, so the markers in a partition belong, in order, to the coordinator's
//! transactions that list the partition, and the open transaction is the next of those. An
//! *alignment* of the two lists is possible if the outcomes match, and if one difference between the
//! two clocks puts every marker between its decision and its completion. An outcome is proven if
//! all possible alignments agree on it.

use std::collections::BTreeMap;

use metadata::PartitionId;

use super::calls::{Ending, OpenTransaction, Session};
use super::history::{History, Logged};
use super::trace::Trace;

/// How far the clocks of two nodes are assumed to differ at most.
pub(super) const SKEW_MS_MAX: i64 = 1_000;
/// Allows for rounding, and for drift within a trace.
const SLACK_MS: i64 = 2;

/// The evidence about one session.
#[derive(Clone, Debug, Default)]
pub(super) struct SessionEvidence {
    pub(super) history: Option<History>,
    pub(super) traces: BTreeMap<PartitionId, Trace>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) ending: Ending,
    /// Otherwise the transaction is aborted for lack of an outcome.
    pub(super) is_proven: bool,
}

impl SessionEvidence {
    /// Whether markers in other partitions can show more than the history.
    pub(super) fn needs_witnesses(&self) -> bool {
        self.history.as_ref().is_none_or(|it| it.may_lack_tail || it.transactions.is_empty())
    }

    /// The transaction, if the session has only one.
    pub(super) fn sole_transaction(&self) -> Option<&Logged> {
        let transactions = &self.history.as_ref()?.transactions;
        transactions.front().filter(|it| it.has_own_epoch && transactions.len() == 1)
    }

    /// The verdict on the transaction that is open on `partition`. Without `open` no replica shows
    /// it, so it may be any of the session's.
    pub(super) fn verdict(
        &self,
        session: Session,
        partition: PartitionId,
        open: Option<&OpenTransaction>,
    ) -> Verdict {
        let of_epoch = self.outcome_of_epoch();
        let outcome = of_epoch.or_else(|| self.aligned_outcome(partition, open?));
        let bumps_epoch = match (outcome, &self.history) {
            (Some(true), _) => of_epoch.is_some(),
            // An abort takes the next epoch only from a producer that has lost this one, or whose
            // coordinator cannot fence it.
            (_, Some(history)) => {
                history.last_epoch > session.epoch
                    || of_epoch.is_some()
                    || (outcome.is_none() && history.may_lack_tail)
            }
            (_, None) => true,
        };
        let ending = Ending { session, is_commit: outcome == Some(true), bumps_epoch };
        Verdict { ending, is_proven: outcome.is_some() }
    }

    /// Whether the transaction that is open on `partition` is over, whatever its outcome.
    pub(super) fn has_ended(&self, session: Session, partition: PartitionId) -> bool {
        let is_decided = |history: &History| {
            let unknown = Trace::default();
            let lists =
                Lists::new(history, partition, self.traces.get(&partition).unwrap_or(&unknown));
            let is_decided = |next| {
                lists.transactions.get(next).is_some_and(|it: &&Logged| it.is_commit.is_some())
            };
            history.last_epoch > session.epoch || lists.alignments().into_iter().all(is_decided)
        };
        let mut newest = self.traces.values().filter_map(|trace| trace.markers.first());
        newest.any(|it| it.bumps_epoch) || self.history.as_ref().is_some_and(is_decided)
    }

    /// The outcome under `transaction.version` 2. A marker outranks a decision, which may come from
    /// the uncommitted tail of a deposed coordinator.
    fn outcome_of_epoch(&self) -> Option<bool> {
        let newest = self.traces.values().filter_map(|trace| trace.markers.first());
        let markers = newest.filter(|it| it.bumps_epoch && it.has_records);
        let marked = markers.map(|it| it.is_commit).max();
        match self.sole_transaction() {
            Some(transaction) => marked.or(transaction.is_commit),
            // Only that protocol commits with a bump.
            None if self.history.as_ref().is_none_or(|it| it.transactions.len() <= 1) => {
                marked.filter(|is_commit| *is_commit)
            }
            None => None,
        }
    }

    fn aligned_outcome(&self, partition: PartitionId, open: &OpenTransaction) -> Option<bool> {
        let (history, unknown) = (self.history.as_ref()?, Trace::default());
        let trace = self.traces.get(&partition).unwrap_or(&unknown);
        let lists = Lists::new(history, partition, trace);
        let written_ms = trace.markers.first().map_or(i64::MIN, |it| it.timestamp);
        let start_ms = history.transactions.front()?.start_ms;
        let is_older = written_ms.max(open.last_timestamp) < start_ms.saturating_sub(SKEW_MS_MAX);
        if is_older && !history.has_start {
            return None;
        }
        let witnessed = self.witnessed_outcome(history);
        let outcome = |next: usize| lists.transactions.get(next)?.is_commit.or(witnessed);
        unanimous(lists.alignments().into_iter().map(outcome))
    }

    /// The outcome of the last transaction of a history that lacks its decision, from its markers.
    fn witnessed_outcome(&self, history: &History) -> Option<bool> {
        let last = history.transactions.back().filter(|it| it.is_commit.is_none())?;
        let witness = |partition: &PartitionId| {
            let trace = self.traces.get(partition).filter(|_| history.may_lack_tail)?;
            let lists = Lists::new(history, *partition, trace);
            let marker =
                |next: usize| trace.markers.get(next.checked_sub(lists.transactions.len())?);
            unanimous(lists.alignments().into_iter().map(|next| Some(marker(next)?.is_commit)))
        };
        last.partitions.iter().filter_map(witness).max()
    }
}

/// The markers of one partition, and the transactions that list it.
struct Lists<'a> {
    history: &'a History,
    transactions: Vec<&'a Logged>,
    trace: &'a Trace,
}

impl<'a> Lists<'a> {
    fn new(history: &'a History, partition: PartitionId, trace: &'a Trace) -> Lists<'a> {
        let transactions = history.transactions.iter();
        let transactions =
            transactions.filter(|it| it.partitions.binary_search(&partition).is_ok()).collect();
        Lists { history, transactions, trace }
    }

    /// The possible alignments, each as the index of the transaction after the newest marker.
    /// Indexes past the list stand for transactions in the lost tail. If none fits, as after a step
    /// of a clock, none is ruled out.
    fn alignments(&self) -> Vec<usize> {
        let lost = if self.history.may_lack_tail { self.trace.markers.len() + 1 } else { 0 };
        let all = 0..self.transactions.len() + lost;
        let possible: Vec<usize> = all.clone().filter(|next| self.fits(*next)).collect();
        if possible.is_empty() { all.collect() } else { possible }
    }

    fn fits(&self, next: usize) -> bool {
        let Lists { history, transactions, trace } = self;
        let first_ms = history.transactions.front().map_or(i64::MAX, |it| it.start_ms);
        let last_ms = history.transactions.back().map_or(i64::MIN, |it| it.decided_ms);
        if trace.is_complete && next > trace.markers.len() {
            return false;
        }
        let (mut clocks, mut skew_ms) = (None, (0, 0));
        for (age, marker) in trace.markers.iter().enumerate() {
            let (from_ms, to_ms) = match next.checked_sub(age + 1).map(|at| transactions.get(at)) {
                // Only the abort of the previous epoch can come before a session's first transaction.
                None if history.has_start && (marker.has_records || marker.is_commit) => {
                    return false;
                }
                None => (i64::MIN, first_ms),
                Some(Some(it)) if it.is_commit == Some(!marker.is_commit) => return false,
                Some(Some(it)) => (it.decided_ms, it.completed_ms.unwrap_or(i64::MAX)),
                Some(None) => (last_ms, i64::MAX),
            };
            if clocks.replace(marker.clocks) != Some(marker.clocks) {
                skew_ms = (-SKEW_MS_MAX, SKEW_MS_MAX);
            }
            let after = |time_ms: i64| marker.timestamp.saturating_sub(time_ms);
            // A repeated marker may come at any later time.
            if marker.has_records {
                skew_ms.0 = skew_ms.0.max(after(to_ms).saturating_sub(SLACK_MS));
            }
            skew_ms.1 = skew_ms.1.min(after(from_ms).saturating_add(SLACK_MS));
            if skew_ms.0 > skew_ms.1 {
                return false;
            }
        }
        true
    }
}

/// The outcome that all have, if there are any.
fn unanimous(mut outcomes: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let first = outcomes.next()?;
    first.filter(|_| outcomes.all(|other| other == first))
}

#[cfg(test)]
mod tests;
