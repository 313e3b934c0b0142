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
use std::time::Duration;

use context::{LogRateLimiter, Sharded};
use local_store::wal::FRAME_ALIGNMENT;
use metadata::METADATA_SHARD;
use runtime::fs;
use runtime::sync::Notify;
use runtime::task::{self, Class};
use runtime::time::{self, Instant};
use serde::{Deserialize, Serialize};

use crate::shard::{Partition, ReplicaShard};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// All shards together write at most this fraction of the reserve between two checks.
const UNCHECKED_SHARE: u64 = 8;
const UNCHECKED_BYTES_MIN: u64 = 256 << 10;
/// Free space must exceed a threshold by this fraction of it before the state is left.
const HYSTERESIS_SHARE: u64 = 8;
/// Space is scarce below this fraction of the reserve.
const SCARCE_SHARE: u64 = 4;
/// With less, the next checkpoint may not fit.
const SCARCE_BYTES_MIN: u64 = 1 << 20;

/// The state of a node's data volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskReport {
    /// Clearly above the reserve.
    Free,
    /// Accepts produce, but is too close to the reserve to take over leadership.
    NearlyFull,
    /// Rejects produce.
    Full,
}

/// A shard's part of the monitor.
#[derive(Default)]
pub(crate) struct DiskMonitor {
    /// Produce is rejected while this is set.
    pub(crate) disk_full: Cell<bool>,
    /// Followers drop produced batches while this is set.
    disk_scarce: Cell<bool>,
    /// Bytes applied since this shard last requested a check.
    unchecked_bytes: Cell<u64>,
    /// Rate-limits the reports that this shard's WAL has no next file.
    wal_full_reports: LogRateLimiter,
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
        let was_full = shard.disk_monitor.disk_full.get();
        check(&shard, shard.disk_monitor.write_failed.take()).await;
        if was_full || shard.disk_monitor.disk_full.get() {
            shard.events().disk_state_changed();
        }
        let began = Instant::now();
        while let Some(left) = CHECK_INTERVAL.checked_sub(began.elapsed())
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
        return crate::drives::space::measure(shard, unflushed).await;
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
    let full = is_below(shard.disk_monitor.disk_full.get(), available, reserve);
    (full, is_below(shard.disk_monitor.disk_scarce.get(), available, scarce_below))
}

/// The periodic check, and the only one that ends a state.
async fn check(shard: &Rc<ReplicaShard>, write_failed: bool) {
    let Some(available) = available_bytes(shard).await else { return };
    worsen(shard, available);
    if write_failed || shard.disk_monitor.write_failed.get() {
        return;
    }
    let (full, scarce) = state_at(shard, available);
    if shard.disk_monitor.disk_full.get() && !full {
        let dir = shard.node.config.data_dir.display();
        tracing::warn!("{dir} has space again: produce is accepted");
    }
    set_state(shard, full, scarce);
}

/// Enters the states that `available` calls for, and leaves none.
fn worsen(shard: &Rc<ReplicaShard>, available: u64) {
    let (was_full, was_scarce) =
        (shard.disk_monitor.disk_full.get(), shard.disk_monitor.disk_scarce.get());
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
    let (was_full, was_scarce) = (
        shard.disk_monitor.disk_full.replace(full),
        shard.disk_monitor.disk_scarce.replace(scarce),
    );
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
            if there.id != METADATA_SHARD {
                there.disk_monitor.disk_full.set(full);
                there.disk_monitor.disk_scarce.set(scarce);
            }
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

/// Tracks the free space of the data volume.
#[derive(Clone, Copy)]
pub struct DiskSpace<'a> {
    pub(crate) shard: &'a Rc<ReplicaShard>,
}

impl DiskSpace<'_> {
    /// Whether so little space is left that followers drop produced batches.
    pub fn is_scarce(self) -> bool {
        self.shard.disk_monitor.disk_scarce.get()
    }

    /// Whether produce is rejected for lack of space.
    pub fn is_full(self) -> bool {
        self.shard.disk_monitor.disk_full.get()
    }

    /// Whether followers drop produced batches.
    pub fn lacks_space(self) -> bool {
        self.shard.disk_monitor.disk_scarce.get() || self.shard.wal.lacks_space()
    }

    /// Whether produce to `partition` is rejected.
    pub(crate) fn lacks_space_for_produce(self, partition: &Partition) -> bool {
        self.shard.disk_monitor.disk_full.get()
            || (partition.drive.borrow().is_full() && !partition.is_offline())
            || self.shard.wal.lacks_space()
            || (self.shard.membership.is_member()
                && self.shard.events().majority_lacks_space(partition.state.borrow().group()))
    }

    /// Bytes that can be written without the risk of stalling the WAL, and every group on it.
    pub fn wal_bytes_to_spare(self) -> u64 {
        if self.shard.wal.lacks_space() {
            self.shard.wal.bytes_left_in_file() / 2
        } else {
            u64::MAX
        }
    }

    /// The state of the volume right now; on shard 0.
    pub async fn disk_report(self) -> DiskReport {
        if self.shard.disk_monitor.disk_full.get() {
            return DiskReport::Full;
        }
        match available_bytes(self.shard).await {
            Some(available) if is_below(true, available, self.shard.node.space().reserve_bytes) => {
                DiskReport::NearlyFull
            }
            _ => DiskReport::Free,
        }
    }

    /// Counts an applied entry, and requests a check once enough has been written.
    pub(crate) fn count_written(self, bytes: usize) {
        let unchecked = &self.shard.disk_monitor.unchecked_bytes;
        unchecked.set(unchecked.get() + bytes.max(FRAME_ALIGNMENT) as u64);
        if unchecked.get() < UNCHECKED_BYTES_MIN {
            return;
        }
        let all_shards = unchecked.get().saturating_mul(self.shard.count as u64);
        if all_shards >= self.shard.node.space().reserve_bytes / UNCHECKED_SHARE {
            unchecked.set(0);
            self.shard
                .send_to(METADATA_SHARD, |there| there.disk_monitor.check_requested.notify_one());
        }
    }

    /// On a full disk, releases the WAL files that a checkpoint makes unnecessary.
    ///
    /// Files kept for reuse are deleted only if they are what fills the disk. Otherwise produce
    /// would resume, the WAL would grow back, and the state would flap.
    pub(crate) async fn release_wal_space(self) {
        if !self.shard.disk_monitor.disk_full.get() || !self.shard.checkpointer().is_settled() {
            return;
        }
        if self.shard.checkpointer().wal_exceeds_limit()
            && let Err(error) = self.shard.checkpointer().checkpoint_now().await
        {
            tracing::debug!(%error, "failed to release WAL files on a full disk");
        }
        let segment_bytes: u64 =
            self.shard.owned().iter().map(|partition| partition.log.bytes()).sum();
        if self.shard.wal.spare_bytes() > segment_bytes {
            self.shard.wal.delete_spare_files();
        }
    }

    /// Keeps reporting a WAL that has no next file; otherwise the next check would end the state.
    pub(crate) fn report_if_wal_is_full(self) {
        if self.shard.wal.lacks_space()
            && self.shard.disk_monitor.wal_full_reports.is_due(CHECK_INTERVAL / 2)
        {
            self.found_disk_full();
        }
    }

    /// Handles ENOSPC on a write: rejects produce until a check interval passes without another.
    pub(crate) fn found_disk_full(self) {
        self.shard.send_to(METADATA_SHARD, |there| {
            there.disk_monitor.write_failed.set(true);
            if !there.disk_monitor.disk_full.get() {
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
