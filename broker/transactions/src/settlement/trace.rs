//! The last markers of a session in a partition, collected by reading its log backwards.
//!
//! Pure. A trace may end before the partition does, and is then that of a prefix of its log.

use record::{BatchView, EndTxnMarker};
use serde::{Deserialize, Serialize};

use super::verdict::SKEW_MS_MAX;

/// The markers of one trace.
const MARKERS_MAX: usize = 1024;
/// Markers that span this time have no second alignment that older ones would rule out.
const SPAN_MS_MAX: i64 = 4 * SKEW_MS_MAX;

/// A transactional batch, without its records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Summary {
    pub(super) base_offset: i64,
    pub(super) producer_id: i64,
    pub(super) epoch: i16,
    pub(super) timestamp: i64,
    pub(super) leader_epoch: i32,
    pub(super) marker: Option<EndTxnMarker>,
}

impl Summary {
    pub(super) fn of(batch: &BatchView<'_>) -> Option<Summary> {
        let (header, marker) = (&batch.header, EndTxnMarker::of(batch.bytes()));
        let has_records = !header.is_control() && header.records_count > 0;
        (header.is_transactional() && (has_records || marker.is_some())).then_some(Summary {
            base_offset: header.base_offset,
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            timestamp: header.max_timestamp,
            leader_epoch: header.partition_leader_epoch,
            marker,
        })
    }
}

/// One marker of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Traced {
    pub(super) is_commit: bool,
    pub(super) bumps_epoch: bool,
    /// It ended records of the session. Otherwise it may be a repetition of the marker before it,
    /// and is the oldest of its trace.
    pub(super) has_records: bool,
    /// The time of the decision, or of the append on the partition's leader.
    pub(super) timestamp: i64,
    /// The epochs of that leader and of the coordinator, which stand for their clocks.
    pub(super) clocks: (i32, i32),
}

/// Consecutive markers of one session in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Trace {
    /// Newest first.
    pub(super) markers: Vec<Traced>,
    /// The session has no older marker in the partition.
    pub(super) is_complete: bool,
}

/// Builds a trace from the batches of one producer, newest first.
pub(super) struct Tracer {
    epoch: i16,
    trace: Trace,
    /// The last marker, until the batch before it shows whether it ended records.
    pending: Option<Traced>,
    is_done: bool,
}

impl Tracer {
    pub(super) fn new(epoch: i16) -> Tracer {
        Tracer { epoch, trace: Trace::default(), pending: None, is_done: false }
    }

    /// Whether older batches would add nothing.
    pub(super) fn is_done(&self) -> bool {
        self.is_done
    }

    pub(super) fn step(&mut self, batch: &Summary) {
        if self.is_done {
            return;
        }
        let ahead = i32::from(batch.epoch) - i32::from(self.epoch);
        match (batch.marker, self.pending.take()) {
            (Some(_), Some(empty)) if !empty.bumps_epoch => {
                self.trace.markers.push(empty);
                self.is_done = true;
            }
            _ if ahead < 0 => (self.trace.is_complete, self.is_done) = (true, true),
            (Some(marker), _) => {
                self.pending = (ahead <= 1).then_some(Traced {
                    is_commit: marker.commit,
                    bumps_epoch: ahead == 1,
                    has_records: false,
                    timestamp: batch.timestamp,
                    clocks: (batch.leader_epoch, marker.coordinator_epoch),
                });
            }
            (None, Some(marker)) if ahead == 0 => {
                let markers = &mut self.trace.markers;
                markers.push(Traced { has_records: true, ..marker });
                self.is_done = (marker.bumps_epoch && marker.is_commit)
                    || markers.len() >= MARKERS_MAX
                    || markers[0].timestamp.saturating_sub(marker.timestamp) > SPAN_MS_MAX;
            }
            (None, _) => {}
        }
    }

    /// `is_at_start` if the partition never had an older batch.
    pub(super) fn finish(mut self, is_at_start: bool) -> Trace {
        match self.pending.filter(|it| !it.bumps_epoch) {
            Some(marker) => self.trace.markers.push(marker),
            None => self.trace.is_complete |= is_at_start && !self.is_done,
        }
        self.trace
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The trace of epoch 3 in a log of words, oldest first: `r` for records, `c` or `a` for a
    /// marker, and the epoch. In the result, `[` means complete, upper case a bump, and `-` that
    /// the marker after it had no records.
    fn trace(log: &str, is_at_start: bool) -> String {
        let mut tracer = Tracer::new(3);
        for word in log.split_whitespace().rev() {
            let (kind, epoch) = word.split_at(1);
            let marker = EndTxnMarker { commit: kind == "c", coordinator_epoch: 0 };
            let (epoch, marker) = (epoch.parse().unwrap(), (kind != "r").then_some(marker));
            let (base_offset, producer_id, timestamp, leader_epoch) = (0, 1, 0, 0);
            tracer.step(&Summary {
                base_offset,
                producer_id,
                epoch,
                timestamp,
                leader_epoch,
                marker,
            });
        }
        let trace = tracer.finish(is_at_start);
        let word = |it: &Traced| {
            let letter =
                [["a", "c"], ["A", "C"]][usize::from(it.bumps_epoch)][usize::from(it.is_commit)];
            format!("{}{letter}", if it.has_records { "" } else { "-" })
        };
        let start = trace.is_complete.then(|| "[".to_owned());
        start.into_iter().chain(trace.markers.iter().rev().map(word)).collect()
    }

    #[test]
    fn a_trace_has_the_markers_of_its_epoch_back_to_the_first_without_records() {
        for (log, is_at_start, expected) in [
            ("", true, "["),
            ("", false, ""),
            ("r3 c3 r3 r3 a3", true, "[ca"),
            ("r3 c3 r3 r3 a3", false, "ca"),
            ("r2 a3 r3 c3", false, "[c"),
            ("r3 a3 r3 c3 c3 r3 a3", true, "-ca"),
            ("c3 r3 a3", true, "-ca"),
            ("r3 c3 r3 a4 a4", true, "[cA"),
            ("r2 c3 r3 c4 c4 r4 a5 r5 c6", true, "C"),
            ("r3 c3 a4 r4 c4", true, "[c"),
        ] {
            assert_eq!(trace(log, is_at_start), expected, "{log}");
        }
    }
}
