//! Watches the free space of each drive, and switches the drive between three states.
//!
//! | state | free space | effect on the drive's replicas |
//! |---|---|---|
//! | ample | at least the reserve | |
//! | full | below the reserve | produce gets a retriable error; leadership moves to other nodes |
//! | scarce | below a quarter of it | followers also drop produced batches |
//!
//! Batches that still wait to be flushed to a drive count as its used space. A write that fails
//! with ENOSPC makes its drive scarce at once: another program may take the reserve at any time.
//! While any drive is full, deleted files are removed at once.
//! See `broker/cluster/src/entry_admission.rs` for followers.
//!
//! Lives on: shard 0, which alone sets a drive's [`Space`]. It checks once a second, and whenever
//! a shard has written a part of the reserve. Kafka has no counterpart: its broker exits on a full
//! disk.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use context::drives::{Drive, Space};
use context::{Router, ShardContext, Sharded};
use local_store::log::LogStore;
use metadata::{METADATA_SHARD, TopicId};
use replica::{Backlog, DiskState, Membership, ReplicaObserver};
use runtime::sync::Notify;
use runtime::task::Class;
use runtime::time::{self, Instant};

use crate::ballast::Ballast;
use crate::disk_reports::DiskReports;
use crate::free_space::{FreeSpace, SpaceGauge};
use crate::retention::Retention;

/// What the shards have told the monitor; on shard 0.
#[derive(Default)]
pub(crate) struct Signals {
    /// The drives on which a write has failed with ENOSPC since the last periodic check.
    write_failed: RefCell<BTreeSet<TopicId>>,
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
    pub(crate) gauge: Rc<SpaceGauge>,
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
        let drives = &self.shard.node.drives;
        loop {
            let was_any_full = drives.is_any_full();
            self.check().await;
            if was_any_full || drives.is_any_full() {
                self.reports.exchange_soon();
            }
            let began = Instant::now();
            while let Some(left) = DiskState::CHECK_INTERVAL.checked_sub(began.elapsed())
                && time::timeout(left, self.signals.check_requested.notified()).await.is_ok()
            {
                self.apply(&self.gauge.measure().await, |_| false);
            }
        }
    }

    /// The periodic check, and the only one that ends a state.
    async fn check(self: &Rc<Self>) {
        let failed = &self.signals.write_failed;
        let failed_before = failed.take();
        let measured = self.gauge.measure().await;
        for drive in self.shard.node.drives.listed().iter().filter(|drive| !drive.is_online()) {
            self.set_space(drive, Space::Ample);
        }
        let has_failed = |id| failed_before.contains(&id) || failed.borrow().contains(&id);
        self.apply(&measured, |drive| !has_failed(drive.id));
    }

    /// Enters the states that `measured` calls for. Leaves a state only if the drive `may_recover`.
    fn apply(self: &Rc<Self>, measured: &[FreeSpace], may_recover: impl Fn(&Drive) -> bool) {
        let reserve = self.shard.data.space.reserve_bytes;
        for free @ FreeSpace { drive, bytes } in measured {
            let floor = if may_recover(drive) { Space::Ample } else { drive.space() };
            let (space, dir) = (free.space(reserve).max(floor), drive.path.display());
            match (drive.is_full(), space >= Space::Full) {
                (false, true) => tracing::error!(
                    "{dir} has {bytes} bytes free, less than the reserve of {reserve} \
                     (millrace.disk.reserve.bytes): produce is rejected until data is deleted or \
                     moved, or the volume grows"
                ),
                (true, false) => tracing::warn!("{dir} has space again: produce is accepted"),
                (false, false) | (true, true) => {}
            }
            self.set_space(drive, space);
        }
        self.update_gauges();
        self.ballast.grow_if_due();
    }

    /// On shard 0, which alone sets the metrics: the node's metrics are sums over its shards.
    fn update_gauges(&self) {
        let full = self.shard.node.drives.online().iter().filter(|drive| drive.is_full()).count();
        self.shard.metrics.disk_full.set(u64::from(full > 0));
        self.shard.metrics.log_dirs_full.set(full as u64);
    }

    fn set_space(self: &Rc<Self>, drive: &Drive, space: Space) {
        let (drives, before) = (&self.shard.node.drives, drive.space());
        if space == before {
            return;
        }
        drives.set_space(drive, space);
        if [before, space].contains(&Space::Scarce)
            && drive.is_online()
            && self.membership.is_member()
        {
            let verb = if drive.is_scarce() { "stop" } else { "resume" };
            tracing::info!(
                dir = %drive.path.display(),
                "free space changed: followers on this drive {verb} replicating produced batches"
            );
        }
        let is_any_full = drives.is_any_full();
        for to in self.shards() {
            self.send_to(to, move |there| {
                there.log_store.remove_files_at_once(is_any_full);
                if space >= Space::Full {
                    there.backlog.wake_flush_waiters();
                    there.retention.check_now();
                }
            });
        }
        if before == Space::Ample {
            self.reports.exchange_soon();
        }
    }

    /// Makes `drives` scarce until a check interval passes without another failed write.
    fn note_failed_write(self: &Rc<Self>, drives: &[Arc<Drive>], blocks_flush: bool) {
        for drive in drives {
            self.signals.write_failed.borrow_mut().insert(drive.id);
            if !drive.is_full() {
                tracing::error!(
                    "a write to {} found no space: produce is rejected until data is deleted or the volume grows",
                    drive.path.display()
                );
            }
            self.set_space(drive, Space::Scarce);
        }
        self.update_gauges();
        if blocks_flush && self.shard.node.drives.online().iter().any(|drive| !drive.is_full()) {
            self.ballast.spawn(Class::Latency, async |it: Rc<Ballast>| _ = it.release().await);
        }
    }
}

impl ReplicaObserver for DiskMonitor {
    fn space_consumed(self: Rc<Self>) {
        self.send_to(METADATA_SHARD, |there| there.signals.check_requested.notify_one());
    }

    fn write_found_no_space(self: Rc<Self>, drives: &[Arc<Drive>]) {
        let (drives, blocks_flush) = (drives.to_vec(), self.disk.is_flush_blocked());
        self.send_to(METADATA_SHARD, move |there| there.note_failed_write(&drives, blocks_flush));
    }
}

impl Sharded for DiskMonitor {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
