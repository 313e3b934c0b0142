//! Measures the free space of the data volume, or of each drive; on shard 0.
//!
//! A drive below the reserve rejects produce for its own partitions. The states of the whole node
//! (`disk_monitor.rs`) follow the drive with the most space.

use context::ShardContext;
use runtime::fs;

/// Free space must exceed a threshold by this fraction of it before the state is left.
const HYSTERESIS_SHARE: u64 = 8;

/// Whether `available` is below `threshold`; a state that holds is left only clearly above it.
pub(crate) fn is_below(was_below: bool, available: u64, threshold: u64) -> bool {
    let margin = if was_below { threshold / HYSTERESIS_SHARE } else { 0 };
    available < threshold.saturating_add(margin)
}

/// Free bytes of the volume that flushing the committed batches will leave.
pub(crate) async fn available_bytes(shard: &ShardContext) -> Option<u64> {
    let shards = shard.node.metrics.shards.iter();
    let unflushed: u64 = shards.map(|metrics| metrics.undestaged_bytes.get()).sum();
    if shard.node.drives.is_several() {
        return measure_drives(shard, unflushed).await;
    }
    match fs::disk_space(&shard.node.config.data_dir).await {
        Ok(space) => {
            shard.metrics.disk_available_bytes.set(space.available);
            Some(space.available.saturating_sub(unflushed))
        }
        Err(error) => {
            tracing::warn!(%error, "failed to read the free space of the data directory");
            None
        }
    }
}

/// Measures all drives, each less the `unflushed` bytes, and returns the most.
async fn measure_drives(shard: &ShardContext, unflushed: u64) -> Option<u64> {
    let reserve = shard.data.space.reserve_bytes;
    let (mut spaces, mut full_drives) = (Vec::new(), 0);
    for drive in shard.node.drives.online() {
        // A drive that does not respond is about to be failed.
        let Ok(space) = fs::disk_space(&drive.path).await else { continue };
        let available = space.available.saturating_sub(unflushed);
        let is_full = is_below(drive.is_full(), available, reserve);
        let dir = drive.path.display();
        match (drive.set_full(is_full), is_full) {
            (false, true) => tracing::error!(
                "{dir} has {available} bytes free, less than the reserve of {reserve}: produce to \
                 its partitions is rejected until data is deleted or moved to another directory"
            ),
            (true, false) => tracing::warn!("{dir} has space again: produce is accepted"),
            _ => {}
        }
        full_drives += u64::from(is_full);
        spaces.push(space.available);
    }
    shard.metrics.log_dirs_full.set(full_drives);
    shard.metrics.disk_available_bytes.set(*spaces.iter().min()?);
    spaces.iter().max().map(|most| most.saturating_sub(unflushed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_recovers_only_clearly_above_the_reserve() {
        assert!(!is_below(false, 800, 800));
        assert!(is_below(false, 799, 800));
        assert!(is_below(true, 899, 800));
        assert!(!is_below(true, 900, 800));
        assert!(is_below(true, 900, u64::MAX));
    }
}
