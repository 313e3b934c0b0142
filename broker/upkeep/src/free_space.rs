//! Measures the free space of each drive, and says which state that calls for; on shard 0.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use context::drives::{Drive, Space};
use context::{Router, ShardContext, Sharded};
use futures_util::future::join_all;
use metadata::TopicId;
use replica::{DiskReport, DiskState};
use runtime::fs;

/// Space is scarce below this fraction of the reserve.
const SCARCE_SHARE: u64 = 4;
/// With less, the next checkpoint may not fit.
const SCARCE_BYTES_MIN: u64 = 1 << 20;
/// Free space must exceed a threshold by this fraction of it before the state is left.
const HYSTERESIS_SHARE: u64 = 8;

/// Measures the drives.
pub(crate) struct SpaceGauge {
    pub shard: ShardContext,
    pub disk: Rc<DiskState>,
}

impl SpaceGauge {
    /// Measures the drives that work. One that does not respond is left out: it is about to be
    /// failed.
    pub async fn measure(self: &Rc<Self>) -> Vec<FreeSpace> {
        let unflushed = unflushed_bytes(&self.shard);
        let mut measured = Vec::new();
        for drive in self.shard.node.drives.online() {
            match fs::disk_space(&drive.path).await {
                Ok(space) => measured.push(FreeSpace { drive, bytes: space.available }),
                Err(error) => {
                    tracing::warn!(dir = %drive.path.display(), %error, "failed to read the free space of a drive");
                }
            }
        }
        let Some(least) = measured.iter().map(|it| it.bytes).min() else { return measured };
        self.shard.metrics.disk_available_bytes.set(least);
        // Finding each drive's share visits every partition, so it is done only where it matters.
        let reserve = self.shard.data.space.reserve_bytes;
        let may_be_short = is_below(true, least.saturating_sub(unflushed), reserve);
        let shares = match measured.len() > 1 && unflushed > 0 && may_be_short {
            true => Some(self.unflushed_by_shard().await),
            false => None,
        };
        for FreeSpace { drive, bytes } in &mut measured {
            let own =
                shares.as_ref().map(|all| all.iter().filter_map(|it| it.get(&drive.id)).sum());
            *bytes = bytes.saturating_sub(own.unwrap_or(unflushed));
        }
        measured
    }

    async fn unflushed_by_shard(self: &Rc<Self>) -> Vec<BTreeMap<TopicId, u64>> {
        let ask = |to| self.on(to, |there| async move { there.disk.unflushed_bytes() });
        join_all(self.shards().map(ask)).await
    }
}

impl Sharded for SpaceGauge {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

/// The free space of one drive.
pub(crate) struct FreeSpace {
    pub drive: Arc<Drive>,
    /// The bytes that will be left once the committed batches are flushed.
    pub bytes: u64,
}

impl FreeSpace {
    /// The state that these bytes call for.
    pub fn space(&self, reserve: u64) -> Space {
        let scarce_below = (reserve / SCARCE_SHARE).max(SCARCE_BYTES_MIN);
        if is_below(self.drive.is_scarce(), self.bytes, scarce_below) {
            Space::Scarce
        } else if is_below(self.drive.is_full(), self.bytes, reserve) {
            Space::Full
        } else {
            Space::Ample
        }
    }

    /// What other nodes are told about the drive.
    pub fn report(&self, reserve: u64) -> DiskReport {
        match self.drive.is_full() {
            true => DiskReport::Full,
            false if is_below(true, self.bytes, reserve) => DiskReport::NearlyFull,
            false => DiskReport::Free,
        }
    }
}

/// The free bytes that a job must leave on a drive, so that the drive does not become full.
pub(crate) fn kept_free_bytes(shard: &ShardContext) -> u64 {
    let reserve = shard.data.space.reserve_bytes;
    reserve.saturating_add(reserve / HYSTERESIS_SHARE).saturating_add(unflushed_bytes(shard))
}

/// The committed bytes that the whole node has yet to flush.
fn unflushed_bytes(shard: &ShardContext) -> u64 {
    shard.node.metrics.shards.iter().map(|metrics| metrics.undestaged_bytes.get()).sum()
}

/// Whether `available` is below `threshold`; a state that holds is left only clearly above it.
fn is_below(was_below: bool, available: u64, threshold: u64) -> bool {
    let margin = if was_below { threshold / HYSTERESIS_SHARE } else { 0 };
    available < threshold.saturating_add(margin)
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
