//! Sizes derived from the size of the data volume: WAL files, the flush backlog and the reserve.
//!
//! Computed once per start, when the data directory is opened. Configured values are used as they
//! are. A shard holds up to about ten WAL files under load, so files of a 64th of its share of the
//! volume keep the WAL below a sixth of it.

use config::NodeConfig;
use local_store::wal::WalOptions;
use raft_group::RaftOptions;

const MIB: u64 = 1 << 20;
/// A WAL file takes this fraction of a shard's share of the volume.
const WAL_FILE_SHARE: u64 = 64;
/// Holds a batch of the default `max.message.bytes`.
const WAL_FILE_BYTES_MIN: u64 = 2 * MIB;
/// Committed batches that are not yet in segments may fill this many WAL files.
const BACKLOG_FILES: u64 = 4;
/// The default reserve is this fraction of the volume, up to [`RESERVE_BYTES`].
const RESERVE_SHARE: u64 = 8;
const RESERVE_BYTES: u64 = 256 * MIB;
/// With less, the next checkpoint may not fit.
const RESERVE_BYTES_MIN: u64 = MIB;
/// One entry takes at most this fraction of the volume, so that it fits into the default reserve.
const ENTRY_SHARE: u64 = 2 * RESERVE_SHARE;

/// The WAL file size, flush backlog and free-space reserve for one data volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpacePlan {
    /// Size of a WAL file.
    pub wal_file_bytes: u64,
    /// Committed bytes per shard that may wait to be flushed to segments before produce waits.
    pub backlog_bytes_max: usize,
    /// Free space below which produce is rejected.
    pub reserve_bytes: u64,
    /// The size of the volume, if the WAL files are smaller than the default.
    small_volume_bytes: Option<u64>,
}

impl SpacePlan {
    /// The plan for a volume of `volume_bytes`; 0 stands for a file system that reports no size.
    /// With `wants_small_files`, WAL files are as small as on the smallest volume.
    pub fn new(
        config: &NodeConfig,
        shards: usize,
        volume_bytes: u64,
        wants_small_files: bool,
    ) -> SpacePlan {
        let volume = if volume_bytes == 0 { u64::MAX } else { volume_bytes };
        let shards = shards as u64;
        let fitted = match wants_small_files {
            true => WAL_FILE_BYTES_MIN,
            false => (volume / shards / WAL_FILE_SHARE / MIB * MIB).max(WAL_FILE_BYTES_MIN),
        };
        let is_configured = config.values.set_value("millrace.wal.file.bytes").is_some();
        let is_small = !is_configured && fitted < config.wal_file_bytes;
        let (wal_file_bytes, backlog_bytes_max) = match is_small {
            true => (fitted, config.tail_cache_bytes.min((BACKLOG_FILES * fitted) as usize)),
            false => (config.wal_file_bytes, config.tail_cache_bytes),
        };
        // Each shard may need one more WAL file after produce has stopped.
        let next_files = wal_file_bytes.saturating_mul(shards).min(volume / 2);
        let default_reserve = RESERVE_BYTES.min(volume / RESERVE_SHARE).max(next_files);
        SpacePlan {
            wal_file_bytes,
            backlog_bytes_max,
            reserve_bytes: config
                .disk_reserve_bytes
                .unwrap_or(default_reserve)
                .max(RESERVE_BYTES_MIN),
            small_volume_bytes: is_small.then_some(volume),
        }
    }

    /// `options` with the planned file size.
    pub fn fit_wal(&self, options: WalOptions) -> WalOptions {
        let file_bytes = options.file_bytes.min(self.wal_file_bytes);
        let first_file_bytes = options.first_file_bytes.min(file_bytes);
        WalOptions { file_bytes, first_file_bytes, ..options }
    }

    /// `options` with commit windows that fit the planned files. A single batch may still be larger
    /// than a file: it gets a file of its own.
    pub fn fit_raft(&self, options: RaftOptions) -> RaftOptions {
        let Some(volume) = self.small_volume_bytes else { return options };
        let entry_bytes_max = (volume / ENTRY_SHARE).max(self.wal_file_bytes);
        RaftOptions {
            window_bytes_max: options.window_bytes_max.min(self.wal_file_bytes as usize / 2),
            entry_bytes_max: options.entry_bytes_max.min(entry_bytes_max as usize),
            ..options
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// WAL file, backlog and reserve in MiB.
    fn plan(settings: &str, shards: usize, volume_mib: u64) -> (u64, u64, u64) {
        let text = format!("node.id=1\nlog.dirs=/x\n{settings}");
        let config = NodeConfig::from_properties(&text).unwrap().0;
        let plan = SpacePlan::new(&config, shards, volume_mib * MIB, false);
        (plan.wal_file_bytes / MIB, plan.backlog_bytes_max as u64 / MIB, plan.reserve_bytes / MIB)
    }

    #[test]
    fn sizes_grow_with_the_volume_up_to_the_defaults() {
        assert_eq!(plan("", 8, 512), (2, 8, 64));
        assert_eq!(plan("", 2, 1 << 10), (8, 32, 128));
        assert_eq!(plan("", 4, 10 << 10), (40, 128, 256));
        assert_eq!(plan("", 16, 1 << 20), (128, 128, 2048));
        assert_eq!(plan("", 1, 0), (128, 128, 256));
    }

    #[test]
    fn configured_values_are_used_as_they_are() {
        assert_eq!(plan("millrace.wal.file.bytes=134217728", 8, 512), (128, 128, 256));
        assert_eq!(plan("millrace.disk.reserve.bytes=1073741824", 8, 512), (2, 8, 1024));
    }

    #[test]
    fn a_reserve_of_zero_still_leaves_room_for_a_checkpoint() {
        assert_eq!(plan("millrace.disk.reserve.bytes=0", 8, 512).2, 1);
    }
}
