//! Decides from the leaders' reports what a deletion does next, and what it has lost. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use config::DeletionStage;
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

/// A deletion gives up on uploads that have made no progress for this long.
const STALL_MAX: Duration = Duration::from_secs(10);
/// How long open transactions get to end. The markers of a commit follow its response.
const TRANSACTION_WAIT: Duration = Duration::from_secs(5);

/// The state of a partition's last uploads. This type is part of the peer protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    /// The log end offset.
    pub end: i64,
    /// The committed offsets that a restore would lack; `None` until the leader has read the store.
    pub lacking_offsets: Option<i64>,
    /// The uploads have reached the log end offset, which is final.
    pub is_done: bool,
    pub has_open_transactions: bool,
    /// The time since the uploads last advanced, or since the leader's first report.
    pub idle_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    AbortTransactions,
    /// All partitions are done.
    Finish,
    GiveUp,
}

/// What the steward knows of one deletion.
pub(super) struct Progress {
    began: Instant,
    advanced_at: Instant,
    /// The last report of each partition.
    reports: BTreeMap<i32, Report>,
}

impl Progress {
    pub fn new(now: Instant) -> Progress {
        Progress { began: now, advanced_at: now, reports: BTreeMap::new() }
    }

    pub fn is_done(&self, index: i32) -> bool {
        self.reports.get(&index).is_some_and(|it| it.is_done)
    }

    /// Takes the report of a partition that was not done.
    pub fn observe(&mut self, index: i32, report: Report, now: Instant) {
        let since_advance = now.saturating_duration_since(self.advanced_at);
        self.advanced_at += since_advance.saturating_sub(Duration::from_millis(report.idle_ms));
        self.reports.insert(index, report);
    }

    /// Gives the leaders time to abort the transactions, and to upload the records after them.
    pub fn note_abort(&mut self, now: Instant) {
        self.advanced_at = now;
    }

    pub fn step(&self, partitions: usize, stage: DeletionStage, now: Instant) -> Step {
        let mut reports = self.reports.values();
        if reports.clone().filter(|it| it.is_done).count() == partitions {
            Step::Finish
        } else if stage == DeletionStage::Uploading
            && now.saturating_duration_since(self.began) >= TRANSACTION_WAIT
            && reports.any(|it| it.has_open_transactions)
        {
            Step::AbortTransactions
        } else if now.saturating_duration_since(self.advanced_at) >= STALL_MAX {
            Step::GiveUp
        } else {
            Step::Wait
        }
    }

    /// Whether the topic is known never to have had a record.
    pub fn is_empty(&self, partitions: usize) -> bool {
        self.reports.values().filter(|it| it.end == 0).count() == partitions
    }

    /// What a restore lacks if the topic is deleted now.
    pub fn loss(
        &self,
        partitions: usize,
        stage: DeletionStage,
        has_groups: bool,
    ) -> Option<String> {
        let known = self.reports.values().filter_map(|it| it.lacking_offsets);
        let (offsets, unknown) = (known.clone().sum::<i64>(), partitions - known.count());
        let clauses = [
            (offsets > 0).then(|| format!("{offsets} offset(s) were not uploaded")),
            (unknown > 0).then(|| {
                format!("the newest records of {unknown} partition(s) may not be uploaded")
            }),
            (stage == DeletionStage::Aborting)
                .then(|| "open transactions were aborted in this topic only".to_owned()),
            (!has_groups).then(|| "the latest group offsets may not be uploaded".to_owned()),
        ];
        Some(Vec::from_iter(clauses.into_iter().flatten()).join("; ")).filter(|it| !it.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use DeletionStage::{Aborting, Uploading};

    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    fn lacking(offsets: i64, idle_s: u64) -> Report {
        Report {
            end: 100,
            lacking_offsets: Some(offsets),
            is_done: offsets == 0,
            has_open_transactions: false,
            idle_ms: idle_s * 1_000,
        }
    }

    #[test]
    fn a_long_upload_goes_on_while_it_advances_and_a_stalled_one_is_given_up() {
        let mut progress = Progress::new(at(0));
        progress.observe(0, lacking(0, 0), at(1));
        progress.observe(1, lacking(50, 2), at(600));
        assert_eq!(progress.step(2, Uploading, at(607)), Step::Wait);
        progress.observe(1, lacking(50, 10), at(608));
        assert_eq!(progress.step(2, Uploading, at(608)), Step::GiveUp);
        assert_eq!(progress.loss(2, Uploading, true).unwrap(), "50 offset(s) were not uploaded");
        progress.observe(1, lacking(0, 0), at(609));
        assert_eq!(progress.step(2, Uploading, at(700)), Step::Finish);
        assert_eq!(progress.loss(2, Uploading, true), None);
    }

    #[test]
    fn a_silent_partition_counts_as_a_loss() {
        let mut progress = Progress::new(at(0));
        progress.observe(0, lacking(0, 0), at(0));
        let steps = [9, 10].map(|now| progress.step(2, Uploading, at(now)));
        assert_eq!(steps, [Step::Wait, Step::GiveUp]);
        assert!(progress.loss(2, Uploading, true).unwrap().contains("of 1 partition(s)"));
    }

    #[test]
    fn open_transactions_get_time_to_end_and_their_abort_is_reported() {
        let mut progress = Progress::new(at(0));
        progress.observe(0, Report { has_open_transactions: true, ..lacking(5, 0) }, at(0));
        let steps = [4, 5].map(|now| progress.step(1, Uploading, at(now)));
        assert_eq!(steps, [Step::Wait, Step::AbortTransactions]);
        progress.note_abort(at(5));
        assert_eq!(progress.step(1, Aborting, at(14)), Step::Wait);
        progress.observe(0, lacking(0, 0), at(14));
        assert!(progress.loss(1, Aborting, true).unwrap().starts_with("open transactions"));
    }
}
