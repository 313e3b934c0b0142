//! The grace period of obsolete objects (`millrace.backup.deleted.retention.ms`).
//!
//! Lives on: every shard. The manifests are the clock, so no object has a date of its own, and a new
//! leader or a restart changes nothing. The *horizon* is the newest manifest that is as old as the
//! grace period. What was obsolete there has been so for at least that long, and no later restore
//! point needs it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use metadata::{FormatVersion, PartitionId, TopicId};
use remote_log::{Manifest, ManifestName, StoreError};
use runtime::Mutant;
use runtime::task::compute;
use runtime::time::sleep;

use crate::catalog::{list_manifests, read_manifest};
use crate::purge::Purges;
use crate::store::Store;

/// A partition at the horizon. The default keeps everything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Horizon {
    pub start_offset: i64,
    /// The end of the generation or the remote segments that a restore would have taken, or 0.
    pub uploaded_end: i64,
}

impl Horizon {
    /// Keeps nothing that is obsolete.
    const NOW: Horizon = Horizon { start_offset: i64::MAX, uploaded_end: i64::MAX };

    /// Whether a generation that ends at `end` was replaced or had expired by then, in a partition
    /// that has the offsets from `start` to `high_watermark` now.
    pub fn has_passed(&self, end: i64, start: i64, high_watermark: i64) -> bool {
        // The successor of a generation may end where that does, and stay there.
        let is_unchanged = self.start_offset >= start && self.uploaded_end >= high_watermark;
        end <= self.start_offset || end < self.uploaded_end || is_unchanged
    }
}

/// What the leader of a partition knows about the grace period of its objects.
#[derive(Default)]
pub(crate) struct PartitionGrace {
    /// As of the last check.
    pub horizon: Horizon,
    /// The least end of the remote segments that only restore points keep.
    pub first_retained_end: Option<i64>,
    pub purges: Purges,
}

impl PartitionGrace {
    /// The horizon that permits deletions now.
    pub fn effective(&self) -> Horizon {
        self.purges.pending().map_or(self.horizon, |purge| Horizon {
            start_offset: purge.start.max(self.horizon.start_offset),
            ..Horizon::NOW
        })
    }

    pub fn is_purging(&self) -> bool {
        self.purges.pending().is_some()
    }
}

/// Finds the horizon for the partitions of a shard.
pub(crate) struct GracePeriod {
    store: Rc<Store>,
    horizon: RefCell<Option<(ManifestName, BTreeMap<PartitionId, Horizon>)>>,
    /// Some partition has had obsolete objects since the last listing.
    is_awaited: Cell<bool>,
}

impl GracePeriod {
    pub fn new(store: &Rc<Store>) -> GracePeriod {
        GracePeriod {
            store: store.clone(),
            horizon: RefCell::default(),
            is_awaited: Cell::default(),
        }
    }

    /// Zero for a cluster without restore points.
    fn period_ms(&self) -> i64 {
        let images = &self.store.images;
        let applies = images.current().format_version() >= FormatVersion::V12
            && !Mutant::GracePeriodIgnored.is_on();
        if applies { images.settings().remote.deleted_retention_ms } else { 0 }
    }

    /// The last horizon that was read. It is kept up to date while any partition `has_obsolete` objects.
    pub fn horizon(&self, id: PartitionId, has_obsolete: bool) -> Horizon {
        let period_ms = self.period_ms();
        if period_ms == 0 {
            return Horizon::NOW;
        }
        self.is_awaited.update(|is_awaited| is_awaited || has_obsolete);
        let (horizon, now_ms) = (self.horizon.borrow(), self.store.shard.node.clock.expiry_ms());
        // The period may have been raised since the listing.
        let valid =
            horizon.as_ref().filter(|(it, _)| it.time_ms <= now_ms.saturating_sub(period_ms));
        valid.and_then(|(_, partitions)| partitions.get(&id).copied()).unwrap_or_default()
    }

    pub async fn run_refresh_loop(&self, interval: Duration) {
        loop {
            sleep(interval).await;
            if self.is_awaited.take() {
                // The bucket reports a failure, and the objects wait.
                let _ = self.refresh().await;
            }
        }
    }

    async fn refresh(&self) -> Result<(), StoreError> {
        let Some(bucket) = self.store.bucket() else { return Ok(()) };
        let listing = list_manifests(&bucket).await?;
        let known = self.horizon.borrow().as_ref().map(|(name, _)| *name);
        for name in listing.older_than(self.period_ms(), self.store.shard.node.clock.expiry_ms()) {
            if Some(name) == known {
                break;
            }
            if let Some(manifest) = read_manifest(&bucket, name).await? {
                let partitions = compute(move || horizons(&manifest)).await;
                self.horizon.replace(Some((name, partitions)));
                break;
            }
        }
        Ok(())
    }
}

fn horizons(manifest: &Manifest) -> BTreeMap<PartitionId, Horizon> {
    let all = manifest.all_partitions().map(|(topic, index, it)| {
        let horizon = Horizon { start_offset: it.start_offset, uploaded_end: it.uploaded_end };
        (PartitionId { topic: TopicId(topic), index }, horizon)
    });
    all.filter(|(_, horizon)| *horizon != Horizon::default()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generation_stays_while_it_may_have_been_the_backup_at_the_horizon() {
        let horizon = Horizon { start_offset: 10, uploaded_end: 50 };
        assert_eq!([49, 50, 60].map(|end| horizon.has_passed(end, 10, 70)), [true, false, false]);
        assert!(horizon.has_passed(50, 10, 50), "the successor serves every point since then");
        assert!(!horizon.has_passed(50, 20, 50), "but not if it begins after a trim");
        assert!(!Horizon::default().has_passed(50, 50, 50));
    }
}
