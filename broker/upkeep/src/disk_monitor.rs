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
//! Lives on: shard 0, which sets the [`DiskState`] of every shard. It checks once a second, and
//! whenever a shard has written a part of the reserve. Kafka has no counterpart: its broker exits
//! on a full disk.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use context::{LogRateLimiter, Router, ShardContext, Sharded};
use local_store::log::LogStore;
use metadata::METADATA_SHARD;
use replica::{Backlog, DiskState, Membership, ReplicaObserver};
use runtime::sync::Notify;
use runtime::task::Class;
use runtime::time::{self, Instant};

use crate::ballast::Ballast;
use crate::disk_reports::DiskReports;
use crate::free_space::{available_bytes, is_below};
use crate::retention::Retention;

/// Space is scarce below this fraction of the reserve.
const SCARCE_SHARE: u64 = 4;
/// With less, the next checkpoint may not fit.
const SCARCE_BYTES_MIN: u64 = 1 << 20;
/// How often a shard looks for full drives, and how often retention runs while there is one.
const DRIVE_POLL_INTERVAL: Duration = Duration::from_millis(250);
const FULL_DRIVE_RETENTION_INTERVAL: Duration = Duration::from_secs(5);

/// What the shards have told the monitor; on shard 0.
#[derive(Default)]
pub(crate) struct Signals {
    /// A write has failed with ENOSPC since the last periodic check.
    write_failed: Cell<bool>,
    check_requested: Notify,
}

/// A shard's part of the monitor.
pub struct DiskMonitor {
    pub(crate) shard: ShardContext,
    pub(crate) membership: Membership,
    pub(crate) disk: Rc<DiskState>,
    pub(crate) log_store: Rc<LogStore>,
    pub(crate) backlog: Rc<Backlog>,
    pub(crate) retention: Rc<Retention>,
    pub(crate) reports: Rc<DiskReports>,
    pub(crate) ballast: Rc<Ballast>,
    pub(crate) signals: Signals,
}

impl DiskMonitor {
    /// Starts the checks; once per node, on shard 0.
    pub fn start(self: &Rc<Self>) {
        let plan = &self.shard.data.space;
        tracing::debug!(plan.wal_file_bytes, plan.reserve_bytes, "sized for the data volume");
        // Under load the background class would let producers use up the reserve unchecked.
        self.spawn(Class::Latency, DiskMonitor::run_monitor_loop);
        self.ballast.spawn(Class::Latency, Ballast::run_growth_loop);
    }

    async fn run_monitor_loop(self: Rc<Self>) {
        loop {
            let was_full = self.disk.is_full();
            self.check(self.signals.write_failed.take()).await;
            self.report_to_health();
            if was_full || self.disk.is_full() {
                self.reports.exchange_soon();
            }
            let began = Instant::now();
            while let Some(left) = DiskState::CHECK_INTERVAL.checked_sub(began.elapsed())
                && time::timeout(left, self.signals.check_requested.notified()).await.is_ok()
            {
                if let Some(available) = available_bytes(&self.shard).await {
                    self.worsen(available);
                    self.report_to_health();
                }
            }
        }
    }

    fn report_to_health(&self) {
        let node = &self.shard.node;
        let is_full = self.disk.is_full() || node.drives.online().iter().any(|it| it.is_full());
        let message = is_full.then(|| "a drive has less free space than its reserve".to_owned());
        node.problems.set(cluster::FULL_DISKS, &node.node_id().0.to_string(), message);
    }

    /// Whether the disk is full, and whether space is scarce.
    fn state_at(&self, available: u64) -> (bool, bool) {
        let reserve = self.shard.data.space.reserve_bytes;
        let scarce_below = (reserve / SCARCE_SHARE).max(SCARCE_BYTES_MIN);
        let full = is_below(self.disk.is_full(), available, reserve);
        (full, is_below(self.disk.is_scarce(), available, scarce_below))
    }

    /// The periodic check, and the only one that ends a state.
    async fn check(self: &Rc<Self>, write_failed: bool) {
        let Some(available) = available_bytes(&self.shard).await else { return };
        self.worsen(available);
        if write_failed || self.signals.write_failed.get() {
            return;
        }
        let (full, scarce) = self.state_at(available);
        if self.disk.is_full() && !full {
            let dir = self.shard.node.config.data_dir.display();
            tracing::warn!("{dir} has space again: produce is accepted");
        }
        self.set_state(full, scarce);
    }

    /// Enters the states that `available` calls for, and leaves none.
    fn worsen(self: &Rc<Self>, available: u64) {
        let (was_full, was_scarce) = (self.disk.is_full(), self.disk.is_scarce());
        let (full, scarce) = self.state_at(available);
        if full && !was_full {
            tracing::error!(
                "{} has {available} bytes free, less than the reserve of {} (millrace.disk.reserve.bytes): produce is \
                 rejected until data is deleted or the volume grows",
                self.shard.node.config.data_dir.display(),
                self.shard.data.space.reserve_bytes
            );
        }
        self.set_state(full || was_full, scarce || was_scarce);
        self.ballast.grow_if_due();
    }

    /// On shard 0, which alone sets the metric: the node's metrics are sums over its shards.
    fn set_state(self: &Rc<Self>, full: bool, scarce: bool) {
        let (was_full, was_scarce) = (self.disk.is_full(), self.disk.is_scarce());
        if (full, scarce) == (was_full, was_scarce) {
            return;
        }
        if scarce != was_scarce && self.membership.is_member() {
            let verb = if scarce { "stop" } else { "resume" };
            tracing::info!(
                "free space changed: followers on this node {verb} replicating produced batches"
            );
        }
        self.shard.metrics.disk_full.set(u64::from(full));
        for to in self.shards() {
            self.send_to(to, move |there| {
                there.disk.set(full, scarce);
                there.log_store.remove_files_at_once(full);
                if full {
                    there.backlog.wake_flush_waiters();
                    there.retention.check_now();
                }
            });
        }
        if full && !was_full {
            self.reports.exchange_soon();
        }
    }

    /// Frees space sooner while any drive is full; on every shard.
    async fn run_full_drives_loop(self: Rc<Self>) {
        let (mut was_any_full, checks) = (false, LogRateLimiter::default());
        loop {
            let is_any_full = self.shard.node.drives.online().iter().any(|drive| drive.is_full());
            if is_any_full || was_any_full {
                self.log_store.remove_files_at_once(is_any_full || self.disk.is_full());
            }
            if is_any_full && checks.is_due(FULL_DRIVE_RETENTION_INTERVAL) {
                self.retention.check_now();
            }
            was_any_full = is_any_full;
            time::sleep(DRIVE_POLL_INTERVAL).await;
        }
    }
}

impl ReplicaObserver for DiskMonitor {
    fn hosting_started(self: Rc<Self>) {
        if self.shard.node.drives.is_several() {
            self.spawn(Class::Latency, DiskMonitor::run_full_drives_loop);
        }
    }

    fn space_consumed(self: Rc<Self>) {
        self.send_to(METADATA_SHARD, |there| there.signals.check_requested.notify_one());
    }

    /// Rejects produce until a check interval passes without another such write.
    fn write_found_no_space(self: Rc<Self>) {
        self.send_to(METADATA_SHARD, |there| {
            there.signals.write_failed.set(true);
            if !there.disk.is_full() {
                tracing::error!(
                    "a write to {} found no space: produce is rejected until data is deleted or the volume grows",
                    there.shard.node.config.data_dir.display()
                );
            }
            there.set_state(true, true);
        });
    }
}

impl Sharded for DiskMonitor {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
