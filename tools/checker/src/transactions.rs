//! Checks that transactions are atomic, that they end, and that they process each input once.
//!
//! Aborted reads, lost writes and duplicates of transactional records are found like those of any
//! other send (`writes.rs`).

use std::collections::BTreeMap;

use hashbrown::HashSet;

use crate::anomaly::Anomaly;
use crate::history::{History, Observation, Op, OpId, OpKind, Outcome, PartitionId, Send};
use crate::log_order::PartitionLog;

fn transactions(history: &History) -> impl Iterator<Item = &Op> {
    history.ops.iter().filter(|op| op.kind == OpKind::Transaction)
}

/// Finds transactions of which one value was read while readers passed over another.
pub(crate) fn torn(
    history: &History,
    logs: &[PartitionLog],
    seen: &[HashSet<u64>],
    out: &mut Vec<Anomaly>,
) {
    let furthest_read = |(log, seen): (&PartitionLog, &HashSet<u64>)| {
        log.by_index.iter().rev().find(|(_, value)| seen.contains(value)).map(|(offset, _)| *offset)
    };
    let furthest: Vec<Option<i64>> = logs.iter().zip(seen).map(furthest_read).collect();
    let is_seen = |send: &&Send| seen[send.partition.0 as usize].contains(&send.value);
    let is_missing = |send: &&Send| {
        let (log, furthest) =
            (&logs[send.partition.0 as usize], furthest[send.partition.0 as usize]);
        let is_due = match send.offset {
            Some(offset) if log.may_be_removed(offset) => false,
            Some(offset) => history.read_to_the_end || Some(offset) < furthest,
            None => history.read_to_the_end && log.log_start == 0 && log.superseded.is_empty(),
        };
        is_due && !is_seen(send)
    };
    for op in transactions(history) {
        let sends = history.sends(op);
        if let (Some(read), Some(missing)) =
            (sends.iter().find(is_seen), sends.iter().find(is_missing))
        {
            let (partition, op) = (missing.partition, op.id);
            out.push(Anomaly::TornTransaction {
                partition,
                op,
                read: read.value,
                missing: missing.value,
            });
        }
    }
}

/// Finds partitions whose last stable offset was below the high watermark when they were last
/// observed. Only for a history that was read to the end, after its transactions had time to end.
pub(crate) fn hung(history: &History, out: &mut Vec<Anomaly>) {
    let mut last: BTreeMap<PartitionId, (i64, i64)> = BTreeMap::new();
    for op in history.ops.iter().filter(|op| op.outcome == Outcome::Ok) {
        let mut ends = BTreeMap::new();
        let observations = history.observations(op);
        for observation in observations {
            if let Observation::HighWatermark { partition, offset } = *observation {
                ends.insert(partition, offset);
            }
        }
        for observation in observations {
            if let Observation::LastStableOffset { partition, offset } = *observation {
                last.extend(ends.get(&partition).map(|end| (partition, (offset, *end))));
            }
        }
    }
    for (partition, (last_stable_offset, high_watermark)) in last {
        if last_stable_offset < high_watermark {
            out.push(Anomaly::HungTransaction { partition, last_stable_offset, high_watermark });
        }
    }
}

/// The positions of one input partition that the transactions of one group have read.
#[derive(Default)]
struct Progress {
    committed: BTreeMap<u32, OpId>,
    /// Read by transactions with an unknown outcome.
    maybe: HashSet<u32>,
}

/// Finds input that the committed transactions of a group processed twice or skipped. A transaction
/// processes what it reads from the partitions whose offsets it commits.
pub(crate) fn exactly_once(history: &History, logs: &[PartitionLog], out: &mut Vec<Anomaly>) {
    let mut groups: BTreeMap<(u32, PartitionId), Progress> = BTreeMap::new();
    for op in transactions(history).filter(|op| op.outcome != Outcome::Fail) {
        let is_proven =
            |send: &Send| logs[send.partition.0 as usize].writers[&send.value].committed;
        let has_committed = op.outcome == Outcome::Ok || history.sends(op).iter().any(is_proven);
        for observation in history.observations(op) {
            let Observation::Committed { group, partition, .. } = *observation else { continue };
            let progress = groups.entry((group, partition)).or_default();
            for read in history.reads(op).iter().filter(|read| read.partition == partition) {
                let (position, _) = logs[partition.0 as usize].positions[&read.value];
                if !has_committed {
                    progress.maybe.insert(position);
                } else if let Some(first) = progress.committed.insert(position, op.id) {
                    let (value, second) = (read.value, op.id);
                    out.push(Anomaly::ProcessedTwice { partition, group, value, first, second });
                }
            }
        }
    }
    for ((group, partition), Progress { committed, maybe }) in groups {
        let (Some(first), Some(last)) = (committed.keys().next(), committed.keys().next_back())
        else {
            continue;
        };
        let log = &logs[partition.0 as usize];
        for position in
            (*first..*last).filter(|it| !committed.contains_key(it) && !maybe.contains(it))
        {
            let (offset, value) = log.by_index[position as usize];
            if !log.may_be_removed(offset) {
                out.push(Anomaly::NotProcessed { partition, group, value });
            }
        }
    }
}
