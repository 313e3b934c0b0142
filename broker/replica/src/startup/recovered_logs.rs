//! What the checkpoints and the WAL held when the node started.
//!
//! Lives on: every shard, until startup is complete.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use context::drives::{Drive, Drives};
use local_store::checkpoint::LogCheckpoint;
use local_store::log::LogState;
use metadata::PartitionId;
use runtime::Mutant;

use crate::format::checkpoint::parse_log_name;
use crate::format::partition_extra::PartitionExtra;
use crate::startup::wal_ends::WalEnds;

/// The checkpointed state of a partition.
#[derive(Clone, Debug)]
pub struct RecoveredLog {
    /// The state of its segments.
    pub state: LogState,
    /// The broker's part, see `PartitionExtra`.
    pub extra: Vec<u8>,
    /// The stream whose checkpoint lists the log, unless several do.
    pub sole_stream: Option<u16>,
}

/// The logs that a shard opens its partitions from.
#[derive(Default)]
pub(crate) struct RecoveredLogs {
    /// The checkpointed logs of all shards.
    pub logs: RefCell<Arc<BTreeMap<PartitionId, RecoveredLog>>>,
    pub wal_ends: WalEnds,
}

impl RecoveredLogs {
    /// The partition's end offset in the checkpoints that the node started from.
    pub fn checkpointed_end(&self, id: PartitionId) -> i64 {
        self.logs.borrow().get(&id).map_or(0, |log| log.state.end_offset)
    }

    /// Drops everything at the end of startup.
    pub fn clear(&self) {
        self.logs.take();
        self.wal_ends.clear();
    }
}

/// The drive with a partition's segments, and so with the extents that the WAL refers to. A
/// partition that no checkpoint lists can have extents only from when the node had one drive.
pub(crate) fn checkpointed_drive(drives: &Drives, log: Option<&RecoveredLog>) -> Arc<Drive> {
    let listed = log.and_then(|log| {
        PartitionExtra::decode_any(&log.extra).expect("recovery has checked the checkpoint").drives
    });
    drives.find(listed.map(|it| it.segments))
}

/// Whether `one` is a later state of the log than `other`. The moves between shards decide, because
/// much of an entry, such as its remote segments, changes without any offset.
///
/// The other fields never decrease, and order the entries from before format version 5. The active
/// segment counts because a time-based roll changes neither end nor start, and the old segment may be
/// deleted as soon as the roll is checkpointed.
fn is_newer(one: &LogCheckpoint, other: &LogCheckpoint) -> bool {
    let age = |LogCheckpoint { state: log, blob }: &LogCheckpoint| {
        let moves = PartitionExtra::handovers_of(blob);
        (moves, log.end_offset, log.log_start_offset, log.active.base_offset, log.cleaned_offset)
    };
    age(one) > age(other)
}

/// Puts a log into `logs` unless a newer state of it is there.
pub fn keep_newer(logs: &mut BTreeMap<String, LogCheckpoint>, name: String, log: LogCheckpoint) {
    let wrong = Mutant::OlderLogWins.is_on();
    if logs.get(&name).is_none_or(|known| is_newer(&log, known) != wrong) {
        logs.insert(name, log);
    }
}

/// The newest state of each log in the checkpoints of several streams, given with their numbers.
pub fn newest_logs(
    streams: impl IntoIterator<Item = (u16, BTreeMap<String, LogCheckpoint>)>,
) -> BTreeMap<PartitionId, RecoveredLog> {
    let (mut newest, mut sole_streams) = (BTreeMap::new(), BTreeMap::<_, Option<u16>>::new());
    for (stream, logs) in streams {
        for (name, log) in logs {
            sole_streams.entry(name.clone()).and_modify(|it| *it = None).or_insert(Some(stream));
            keep_newer(&mut newest, name, log);
        }
    }
    let parse = |(name, log): (String, LogCheckpoint)| {
        let id = parse_log_name(&name);
        if id.is_none() {
            tracing::warn!("ignoring checkpointed log `{name}`: not a partition name");
        }
        let sole_stream = sole_streams[&name];
        Some((id?, RecoveredLog { state: log.state, extra: log.blob.to_vec(), sole_stream }))
    };
    newest.into_iter().filter_map(parse).collect()
}
