//! The directory of a spill log.
//!
//! A spill log is an ordinary [`Log`] in a directory of its own. Each one has a unique name, so a
//! checkpoint never refers to files that a later spill log has reused.

use std::rc::Rc;

use context::drives::DriveLease;
use context::private_dir;
use local_store::log::{Log, LogConfig, LogState, LogStore};
use metadata::PartitionId;

use crate::format::checkpoint::parse_log_name;
use crate::partitions::files::Spill;
use crate::partitions::partition::Partition;

/// The prefix of every spill log's directory name.
const SPILL_PREFIX: &str = "spill-";

/// Spill logs are trimmed by whole segments.
const SEGMENT_BYTES_MAX: u32 = 16 << 20;

/// The spill log with this id, at `state`. Touches no file.
pub(super) fn open_spill(
    store: &Rc<LogStore>,
    partition: &Partition,
    id: u64,
    state: LogState,
    drive: DriveLease,
) -> Spill {
    let (topic, partition) = (partition.log.config(), partition.id);
    let name = format!("{SPILL_PREFIX}{}-{}-{id:016x}", partition.topic, partition.index);
    let dir = private_dir(&drive.path).join(name);
    let config = LogConfig {
        segment_bytes: topic.segment_bytes.min(SEGMENT_BYTES_MAX),
        segment_ms: i64::MAX,
        delete: false,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    };
    let log = Log::open(store, dir, partition.topic.0, config.into(), state);
    Spill { id, drive: Rc::new(drive), log }
}

/// The partition of a spill log with this directory name, unless the directory was renamed.
pub fn partition_of_spill(name: &str) -> Option<PartitionId> {
    let (partition, id) = name.strip_prefix(SPILL_PREFIX)?.rsplit_once('-')?;
    u64::from_str_radix(id, 16).ok().and_then(|_| parse_log_name(partition))
}
