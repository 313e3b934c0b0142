//! Finds the epoch bumps that the librdkafka producer caused itself, by parsing its log.
//!
//! A request that fails inside the client (for example, because its broker left the metadata)
//! leaves a sequence gap before the requests in flight after it. The broker correctly rejects those
//! as out of order, and librdkafka bumps its epoch and resends all of them with new sequence
//! numbers. Sequences are compared within an epoch (KIP-98, KIP-360), so no broker can recognize a
//! record that it had already stored. Such a duplicate is not an anomaly; a duplicate after an
//! error that originated at the broker is.

use crate::load::LIBRDKAFKA_PRODUCERS;
use anyhow::{Context, Result};
use checker::{Anomaly, History};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

/// Resolution of the log's timestamps, in nanoseconds.
const TICK_NS: u64 = 1_000_000;
const LOG_SUFFIX: &str = "-librdkafka.log";
/// In an `ERRSEQ` line, the error that caused the gap follows this text. The names of client-side
/// errors begin with `_`.
const CAUSE: &str = "caused by previous failed request (";
const EPOCH_BUMP: &str = "epoch bump";
const SEQUENCE_GAP: &str = ": skipped sequence numbers";

/// Times of epoch bumps, in nanoseconds of the host's clock, truncated to milliseconds.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct EpochBumps(Vec<u64>);

impl EpochBumps {
    /// Reads all librdkafka logs in the history's directory. Without a log there are no bumps.
    pub fn beside(history: &Path) -> Result<Self> {
        let folder =
            history.parent().filter(|f| !f.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let mut epoch_bumps = Self::default();
        for entry in
            folder.read_dir().with_context(|| format!("cannot list {}", folder.display()))?
        {
            let path = entry?.path();
            if path.to_string_lossy().ends_with(LOG_SUFFIX) {
                let log =
                    File::open(&path).with_context(|| format!("cannot open {}", path.display()))?;
                epoch_bumps.0.extend(Self::in_log(BufReader::new(log))?.0);
            }
        }
        Ok(epoch_bumps)
    }

    fn in_log(log: impl BufRead) -> Result<Self> {
        let mut epoch_bumps = Vec::new();
        let mut is_own = false;
        for line in log.split(b'\n') {
            let line = line?;
            let line = String::from_utf8_lossy(&line);
            if let Some((_, cause)) = line.split_once(CAUSE) {
                is_own = cause.starts_with('_');
            } else if line.contains(EPOCH_BUMP) && line.ends_with(SEQUENCE_GAP) {
                epoch_bumps.extend(time(&line).filter(|_| is_own));
            }
        }
        Ok(Self(epoch_bumps))
    }

    /// Whether an anomaly is a duplicate that the client may have caused itself, because it bumped
    /// its epoch while the record was in flight.
    pub fn explain(&self, anomaly: &Anomaly, history: &History) -> bool {
        let Anomaly::Duplicate { value, .. } = anomaly else { return false };
        let mut ops = history.ops().iter().filter(|op| LIBRDKAFKA_PRODUCERS.contains(&op.process));
        let sent = ops.find(|op| history.sends(op).iter().any(|send| send.value == *value));
        sent.is_some_and(|op| {
            let (from, to) = (op.invoked / TICK_NS * TICK_NS, op.completed);
            self.0.iter().any(|time| (from..=to).contains(time))
        })
    }
}

/// Whether an anomaly only repeats one of these duplicates. The checker orders reads by their
/// values, so a consumer that passes a value with two offsets seems to go back. That is accepted
/// only if the consumer read consecutive offsets.
pub fn follows_from(duplicates: &[Anomaly], anomaly: &Anomaly, history: &History) -> bool {
    let (Anomaly::NonmonotonicPoll { partition, op, from, to }
    | Anomaly::IntNonmonotonicPoll { partition, op, from, to }) = *anomaly
    else {
        return false;
    };
    let is_involved = |it: &Anomaly| match it {
        Anomaly::Duplicate { value, .. } => [from, to].contains(value),
        _ => false,
    };
    if !duplicates.iter().any(is_involved) {
        return false;
    }
    let process = history.ops().iter().find(|it| it.id == op).map(|it| it.process);
    let ops = history.ops().iter().filter(|it| Some(it.process) == process);
    let reads = ops.flat_map(|it| history.reads(it)).filter(|read| read.partition == partition);
    let steps = reads.clone().zip(reads.skip(1));
    let mut steps = steps.filter(|(a, b)| (a.value, b.value) == (from, to)).peekable();
    steps.peek().is_some() && steps.all(|(a, b)| a.offset + 1 == b.offset)
}

/// The time that a line begins with, `SECONDS.MILLISECONDS`.
fn time(line: &str) -> Option<u64> {
    let (seconds, millis) = line.split_once(' ')?.0.split_once('.')?;
    Some((seconds.parse::<u64>().ok()? * 1000 + millis.parse::<u64>().ok()?) * TICK_NS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use checker::{OpKind, Outcome};

    fn hole(cause: &str) -> String {
        format!(
            "1795387563.120 ERRSEQ: [thrd:10.77.0.12:9092/2]: 10.77.0.12:9092/2: ProduceRequest for chaos [3] with 1 \
             message(s) failed due to skipped sequence numbers (PID{{Id:2,Epoch:0}}, base seq 40 > next seq 39) caused by \
             previous failed request ({cause}, actions Permanent, base seq 39..39, base msgid 40, 2ms ago): recovering and \
             retrying\n\
             1795387563.121 DRAIN: [thrd:10.77.0.12:9092/2]: Beginning partition drain in state Assigned for \
             PID{{Id:2,Epoch:0}} epoch bump for 2 partition(s) with in-flight requests: skipped sequence numbers\n"
        )
    }

    /// A record stored at two offsets, sent by `process` between two times.
    fn twice(process: u32, from: u64, to: u64) -> (Anomaly, History) {
        let mut builder = History::builder();
        let partition = builder.partition("chaos-3");
        let op = builder.invoke(process, OpKind::Send, from);
        builder.send(op, partition, 7);
        builder.complete(op, Outcome::Ok, to);
        (Anomaly::Duplicate { partition, value: 7, offsets: vec![4, 9] }, builder.finish())
    }

    #[test]
    fn only_bumps_after_client_side_errors_are_attributed_to_the_client() {
        let epoch_bumps = EpochBumps::in_log(hole("_DESTROY_BROKER").as_bytes()).unwrap();
        assert_eq!(epoch_bumps, EpochBumps(vec![1_795_387_563_121_000_000]));
        let epoch_bumps = EpochBumps::in_log(hole("UNKNOWN_PRODUCER_ID").as_bytes()).unwrap();
        assert_eq!(epoch_bumps, EpochBumps::default());
    }

    #[test]
    fn only_records_in_flight_during_a_bump_are_explained() {
        let epoch_bumps = EpochBumps(vec![5_000_000]);
        let is_explained = |process, from, to| {
            let (anomaly, history) = twice(process, from, to);
            epoch_bumps.explain(&anomaly, &history)
        };
        let librdkafka = LIBRDKAFKA_PRODUCERS.start;
        assert!(is_explained(librdkafka, 4_000_000, 9_000_000));
        assert!(
            is_explained(librdkafka, 5_600_000, 9_000_000),
            "the log's timestamps are truncated"
        );
        assert!(!is_explained(librdkafka, 6_000_000, 9_000_000));
        assert!(!is_explained(librdkafka, 1_000_000, 4_999_999));
        assert!(!is_explained(LIBRDKAFKA_PRODUCERS.end, 4_000_000, 9_000_000), "another client");
    }

    #[test]
    fn reading_past_a_duplicate_follows_from_it_and_going_back_to_it_does_not() {
        for (value, offset, follows) in [(7, 9, true), (7, 4, false), (3, 9, false)] {
            let mut builder = History::builder();
            let partition = builder.partition("chaos-3");
            let op = builder.invoke(1, OpKind::Poll, 0);
            builder.read(op, partition, 8, 5);
            builder.read(op, partition, offset, value);
            builder.complete(op, Outcome::Ok, 1);
            let duplicate = Anomaly::Duplicate { partition, value: 7, offsets: vec![4, 9] };
            let anomaly = Anomaly::IntNonmonotonicPoll { partition, op, from: 5, to: value };
            assert_eq!(follows_from(&[duplicate], &anomaly, &builder.finish()), follows);
        }
    }

    #[test]
    fn other_anomalies_are_never_explained() {
        let (anomaly, history) = twice(LIBRDKAFKA_PRODUCERS.start, 4_000_000, 9_000_000);
        let partition = anomaly.partition().unwrap();
        let lost = Anomaly::Vanished { partition, value: 7, offset: 4 };
        assert!(!EpochBumps(vec![5_000_000]).explain(&lost, &history));
    }
}
