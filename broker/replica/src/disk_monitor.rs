//! Watches the free space of the data volume and switches the node between three states.
//!
//! | state | free space | effect |
//! |---|---|---|
//! | normal | at least the reserve | |
//! | full | below the reserve | produce gets a retriable error; deleted files are removed at once |
//! | scarce | below a quarter of it | followers also drop produced batches |
//!
//! Batches that still wait to be flushed to segments count as used space. A write that fails with
//! ENOSPC makes the disk scarce at once: another program may take the reserve between two checks.
//! See `broker/cluster/src/entry_admission.rs` for followers.
//!
//! Lives on: shard 0, which notifies the others. It checks once a second, and whenever a shard has
//! written a part of the reserve. Kafka has no counterpart: its broker exits on a full disk.

use std::cell::Cell;
use std::rc::Rc;

use context::Sharded;
use metadata::METADATA_SHARD;
use runtime::fs;
use runtime::sync::Notify;
use runtime::task::{self, Class};
use runtime::time::{self, Instant};

use crate::{DiskReport, DiskState, ReplicaObserver, ReplicaShard};

/// Free space must exceed a threshold by this fraction of it before the state is left.
const HYSTERESIS_SHARE: u64 = 8;
/// Space is scarce below this fraction of the reserve.
const SCARCE_SHARE: u64 = 4;
/// With less, the next checkpoint may not fit.
const SCARCE_BYTES_MIN: u64 = 1 << 20;

/// A shard's part of the monitor.
#[derive(Default)]
pub(crate) struct DiskMonitor {
    /// On shard 0: a write has failed with ENOSPC since the last periodic check.
    write_failed: Cell<bool>,
    /// On shard 0.
    check_requested: Notify,
}

/// Whether `available` is below `threshold`; a state that holds is left only clearly above it.
pub(crate) fn is_below(was_below: bool, available: u64, threshold: u64) -> bool {
    let margin = if was_below { threshold / HYSTERESIS_SHARE } else { 0 };
    available < threshold.saturating_add(margin)
}

/// Starts the monitor; once per node.
pub fn start_disk_monitor(shard: &Rc<ReplicaShard>) {
    let plan = shard.node.space();
    tracing::debug!(plan.wal_file_bytes, plan.reserve_bytes, "sized for the data volume");
    // Under load the background class would let producers use up the reserve unchecked.
    task::spawn(Class::Latency, run_monitor_loop(shard.clone())).detach();
}

async fn run_monitor_loop(shard: Rc<ReplicaShard>) {
    loop {
        let was_full = shard.disk.is_full();
        check(&shard, shard.disk_monitor.write_failed.take()).await;
        if was_full || shard.disk.is_full() {
            shard.events().disk_state_changed();
        }
        let began = Instant::now();
        while let Some(left) = DiskState::CHECK_INTERVAL.checked_sub(began.elapsed())
            && time::timeout(left, shard.disk_monitor.check_requested.notified()).await.is_ok()
        {
            if let Some(available) = available_bytes(&shard).await {
                worsen(&shard, available);
            }
        }
    }
}

/// Free bytes of the volume that flushing the committed batches will leave.
async fn available_bytes(shard: &Rc<ReplicaShard>) -> Option<u64> {
    let shards = shard.node.metrics.shards.iter();
    let unflushed: u64 = shards.map(|metrics| metrics.undestaged_bytes.get()).sum();
    if shard.node.drives.is_several() {
        return crate::drive_space::measure(shard, unflushed).await;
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

/// Whether the disk is full, and whether space is scarce.
fn state_at(shard: &Rc<ReplicaShard>, available: u64) -> (bool, bool) {
    let reserve = shard.node.space().reserve_bytes;
    let scarce_below = (reserve / SCARCE_SHARE).max(SCARCE_BYTES_MIN);
    let full = is_below(shard.disk.is_full(), available, reserve);
    (full, is_below(shard.disk.is_scarce(), available, scarce_below))
}

/// The periodic check, and the only one that ends a state.
async fn check(shard: &Rc<ReplicaShard>, write_failed: bool) {
    let Some(available) = available_bytes(shard).await else { return };
    worsen(shard, available);
    if write_failed || shard.disk_monitor.write_failed.get() {
        return;
    }
    let (full, scarce) = state_at(shard, available);
    if shard.disk.is_full() && !full {
        let dir = shard.node.config.data_dir.display();
        tracing::warn!("{dir} has space again: produce is accepted");
    }
    set_state(shard, full, scarce);
}

/// Enters the states that `available` calls for, and leaves none.
fn worsen(shard: &Rc<ReplicaShard>, available: u64) {
    let (was_full, was_scarce) = (shard.disk.is_full(), shard.disk.is_scarce());
    let (full, scarce) = state_at(shard, available);
    if full && !was_full {
        tracing::error!(
            "{} has {available} bytes free, less than the reserve of {} (millrace.disk.reserve.bytes): produce is \
             rejected until data is deleted or the volume grows",
            shard.node.config.data_dir.display(),
            shard.node.space().reserve_bytes
        );
    }
    set_state(shard, full || was_full, scarce || was_scarce);
}

/// On shard 0, which alone sets the metric: the node's metrics are sums over its shards.
fn set_state(shard: &Rc<ReplicaShard>, full: bool, scarce: bool) {
    let (was_full, was_scarce) = (shard.disk.is_full(), shard.disk.is_scarce());
    if (full, scarce) == (was_full, was_scarce) {
        return;
    }
    if scarce != was_scarce && shard.membership.is_member() {
        let verb = if scarce { "stop" } else { "resume" };
        tracing::info!(
            "free space changed: followers on this node {verb} replicating produced batches"
        );
    }
    shard.metrics.disk_full.set(u64::from(full));
    for to in shard.shards() {
        shard.send_to(to, move |there| {
            there.disk.set(full, scarce);
            there.log_store.remove_files_at_once(full);
            if full {
                there.flusher().wake_flush_waiters();
                there.retention.check_now();
            }
        });
    }
    if full && !was_full {
        shard.events().disk_state_changed();
    }
}

/// The state of the volume right now; on shard 0.
pub async fn disk_report(shard: &Rc<ReplicaShard>) -> DiskReport {
    if shard.disk.is_full() {
        return DiskReport::Full;
    }
    match available_bytes(shard).await {
        Some(available) if is_below(true, available, shard.node.space().reserve_bytes) => {
            DiskReport::NearlyFull
        }
        _ => DiskReport::Free,
    }
}

impl ReplicaObserver for ReplicaShard {
    fn log_start_moved(self: Rc<Self>, id: metadata::PartitionId) {
        self.retention.log_start_moved(id);
    }

    fn space_consumed(self: Rc<Self>) {
        self.send_to(METADATA_SHARD, |there| there.disk_monitor.check_requested.notify_one());
    }

    fn write_found_no_space(self: Rc<Self>) {
        self.send_to(METADATA_SHARD, |there| {
            there.disk_monitor.write_failed.set(true);
            if !there.disk.is_full() {
                tracing::error!(
                    "a write to {} found no space: produce is rejected until data is deleted or the volume grows",
                    there.node.config.data_dir.display()
                );
            }
            set_state(there, true, true);
        });
    }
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
