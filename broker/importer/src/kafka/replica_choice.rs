//! Chooses the replica of a partition to import.
//!
//! The longest log is not always the right one: a deposed leader may hold records that were never
//! committed. So the choice starts from the last leader, and another replica wins only with records
//! that it is known to hold rightfully: all of them if it was in sync, and otherwise those below its
//! checkpointed high watermark.

use std::cmp::Ordering;

use super::cluster_metadata::KafkaPartition;
use super::log_dirs::ReplicaDir;
use super::replica_log::ReplicaLog;
use crate::error::ImportError;

/// A replica, and how far it can be trusted.
pub(super) struct Replica {
    pub log: ReplicaLog,
    pub log_start: i64,
    /// The offset up to which its records belong to the partition.
    pub trusted_end: i64,
    /// It had every committed record when the cluster stopped.
    is_complete: bool,
}

/// The replicas of a partition; the chosen one is first. Empty if there is none.
pub(super) fn choose(
    name: &str,
    partition: &KafkaPartition,
    mut dirs: Vec<ReplicaDir>,
    warnings: &mut Vec<String>,
) -> Result<Vec<Replica>, ImportError> {
    let is_leader = |dir: &ReplicaDir| dir.broker == partition.last_leader;
    let is_in_sync = |dir: &ReplicaDir| {
        !dir.is_future && (is_leader(dir) || partition.in_sync.contains(&dir.broker))
    };
    let is_complete = |dir: &ReplicaDir| {
        is_in_sync(dir) || (!dir.is_future && partition.eligible.contains(&dir.broker))
    };
    dirs.sort_by_key(|dir| (!is_complete(dir), !is_in_sync(dir), !is_leader(dir)));
    let has_in_sync = dirs.iter().any(is_in_sync);
    let mut replicas = Vec::new();
    for dir in &dirs {
        let log = ReplicaLog::open(&dir.path)?;
        // A batch of a later epoch shows that the metadata is out of date.
        let is_newer = log.last_epoch > Some(partition.leader_epoch);
        let is_trusted = is_in_sync(dir) || is_newer || !has_in_sync;
        let trusted_end = if is_trusted { log.end } else { log.end.min(dir.high_watermark) };
        let log_start = dir.log_start.max(log.first_offset());
        replicas.push(Replica { log, log_start, trusted_end, is_complete: is_complete(dir) });
    }
    let later =
        |best: usize, at: usize| if replicas[at].is_ahead_of(&replicas[best]) { at } else { best };
    let Some(best) = (0..replicas.len()).reduce(later) else { return Ok(replicas) };
    // DeleteRecords reaches followers later than the leader.
    let log_start =
        replicas[best].log_start.max(if is_in_sync(&dirs[0]) { replicas[0].log_start } else { 0 });
    replicas.swap(0, best);
    let has_complete = replicas.iter().any(|replica| replica.is_complete);
    let chosen = &mut replicas[0];
    (chosen.log_start, chosen.trusted_end) = (log_start, chosen.log.end);

    let (end, dir) = (chosen.log.end, chosen.log.dir.display());
    let committed = dirs.iter().map(|dir| dir.high_watermark).max().unwrap_or(0);
    if chosen.log.torn_bytes > 0 {
        warnings.push(format!(
            "{name}: skipped {} bytes of a torn write at the end of {dir}",
            chosen.log.torn_bytes
        ));
    }
    if committed > end.max(log_start) {
        warnings.push(format!(
            "{name}: offsets {end} to {} were committed but are not in {dir}",
            committed - 1
        ));
    } else if !has_complete {
        warnings.push(format!(
            "{name}: the last leader was broker {}, whose replica is missing; {dir} may lack the newest records",
            partition.last_leader
        ));
    }
    Ok(replicas)
}

impl Replica {
    fn is_ahead_of(&self, best: &Replica) -> bool {
        let is_longer = self.trusted_end > best.log.end;
        match self.log.last_epoch.zip(best.log.last_epoch).map(|(own, other)| own.cmp(&other)) {
            Some(Ordering::Less) => false,
            Some(Ordering::Greater) => is_longer || self.trusted_end == self.log.end,
            Some(Ordering::Equal) | None => is_longer,
        }
    }
}
