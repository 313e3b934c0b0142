//! Checks what happened to the values that were sent.

use hashbrown::{HashMap, HashSet};

use crate::anomaly::Anomaly;
use crate::history::{History, Op, Outcome, PartitionId};
use crate::log_order::PartitionLog;

/// Finds several values at one offset, and one value at several offsets.
pub(crate) fn offsets(
    logs: &[PartitionLog],
    out: &mut Vec<Anomaly>,
    duplicates: &mut Vec<Anomaly>,
) {
    for (i, log) in logs.iter().enumerate() {
        let partition = PartitionId(i as u32);
        for (offset, values) in &log.conflicts {
            let values = values.clone();
            out.push(Anomaly::InconsistentOffsets { partition, offset: *offset, values });
        }
        let mut offsets: HashMap<u64, Vec<i64>> = HashMap::new();
        for (offset, value) in &log.by_index {
            let position = log.positions[value];
            if position.0 != position.1 {
                offsets.entry(*value).or_default().push(*offset);
            }
        }
        for (offset, values) in &log.conflicts {
            for value in values {
                let position = log.positions[value];
                let list = offsets.entry(*value).or_default();
                if position.0 != position.1 && !list.contains(offset) {
                    list.push(*offset);
                }
            }
        }
        let mut found: Vec<_> = offsets.into_iter().filter(|(_, o)| o.len() > 1).collect();
        found.sort_unstable();
        duplicates.extend(found.into_iter().map(|(value, offsets)| Anomaly::Duplicate {
            partition,
            value,
            offsets,
        }));
    }
}

/// The values read by the `ok` operations that match the predicate, by partition.
pub(crate) fn seen(history: &History, predicate: impl Fn(&Op) -> bool) -> Vec<HashSet<u64>> {
    let mut seen: Vec<HashSet<u64>> = vec![HashSet::new(); history.partition_count()];
    for op in history.ops.iter().filter(|op| op.outcome == Outcome::Ok && predicate(op)) {
        for read in history.reads(op) {
            seen[read.partition.0 as usize].insert(read.value);
        }
    }
    seen
}

/// Finds reads of failed sends, of values that were never sent, and of the reader's own writes.
pub(crate) fn reads(history: &History, logs: &[PartitionLog], out: &mut Vec<Anomaly>) {
    let mut reported: HashSet<(PartitionId, u64)> = HashSet::new();
    for op in &history.ops {
        for read in history.reads(op) {
            let (partition, value) = (read.partition, read.value);
            let Some(writer) = logs[partition.0 as usize].writers.get(&value) else {
                if reported.insert((partition, value)) {
                    let (offset, reader) = (read.offset, op.id);
                    out.push(Anomaly::Phantom { partition, value, offset, reader });
                }
                continue;
            };
            let writer = &history.ops[writer.op as usize];
            if writer.id == op.id {
                out.push(Anomaly::PrecommittedRead { partition, value, op: op.id });
            } else if op.outcome == Outcome::Ok
                && writer.outcome == Outcome::Fail
                && reported.insert((partition, value))
            {
                let (reader, writer) = (op.id, writer.id);
                out.push(Anomaly::AbortedRead { partition, value, reader, writer });
            }
        }
    }
}

/// Finds committed values that precede the furthest read but that no `ok` operation read.
pub(crate) fn lost(
    history: &History,
    logs: &[PartitionLog],
    seen: &[HashSet<u64>],
    out: &mut Vec<Anomaly>,
) {
    for (i, (log, seen)) in logs.iter().zip(seen).enumerate() {
        let Some(bound) = seen.iter().filter_map(|v| log.positions.get(v)).map(|p| p.0).max()
        else {
            continue;
        };
        for (offset, value) in &log.by_index[..=bound as usize] {
            if log.may_be_removed(*offset) || log.positions[value].1 > bound || seen.contains(value)
            {
                continue;
            }
            if let Some(writer) = log.writers.get(value).filter(|w| w.committed) {
                let writer = history.ops[writer.op as usize].id;
                out.push(Anomaly::LostWrite {
                    partition: PartitionId(i as u32),
                    value: *value,
                    writer,
                });
            }
        }
    }
}

/// Finds acknowledged values that the final reads missed. Lost writes are not reported again.
pub(crate) fn unseen(
    history: &History,
    logs: &[PartitionLog],
    seen: &[HashSet<u64>],
    out: &mut Vec<Anomaly>,
) {
    let lost: HashSet<(PartitionId, u64)> = out
        .iter()
        .filter_map(|a| match a {
            Anomaly::LostWrite { partition, value, .. } => Some((*partition, *value)),
            _ => None,
        })
        .collect();
    for op in history.ops.iter().filter(|op| op.outcome == Outcome::Ok) {
        for send in history.sends(op) {
            let (partition, value) = (send.partition, send.value);
            let log = &logs[partition.0 as usize];
            let deleted = send.offset.is_some_and(|offset| log.may_be_removed(offset));
            if !deleted
                && !seen[partition.0 as usize].contains(&value)
                && !lost.contains(&(partition, value))
            {
                out.push(Anomaly::Unseen { partition, value, writer: op.id });
            }
        }
    }
}

/// Finds values that were in a log but that the last reader missed. Lost and unseen values are not
/// reported again.
pub(crate) fn vanished(
    history: &History,
    logs: &[PartitionLog],
    reader: u32,
    out: &mut Vec<Anomaly>,
) {
    let reported: HashSet<(PartitionId, u64)> = out
        .iter()
        .filter_map(|a| match a {
            Anomaly::LostWrite { partition, value, .. }
            | Anomaly::Unseen { partition, value, .. } => Some((*partition, *value)),
            _ => None,
        })
        .collect();
    let found = seen(history, |op| op.process == reader);
    for (i, (log, found)) in logs.iter().zip(found).enumerate() {
        let partition = PartitionId(i as u32);
        for (offset, value) in log.by_index.iter().copied() {
            let is_there = log.may_be_removed(offset) || found.contains(&value);
            if !is_there && !reported.contains(&(partition, value)) {
                out.push(Anomaly::Vanished { partition, value, offset });
            }
        }
    }
}
