//! What a shard knows about disk space: of its own node, and of the other nodes.
//!
//! Lives on: every shard. The data path only reads these states, and publishes what it observes
//! about the disk as events. The layer above measures the space and sets them.
//!
//! | state | effect |
//! |---|---|
//! | full | produce gets a retriable error |
//! | scarce | followers also drop produced batches |
//!
//! The reports of other nodes expire, which covers nodes that restart or leave.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use context::{Images, LogRateLimiter, ShardContext};
use local_store::wal::Wal;
use metadata::{NodeId, RaftGroupId};
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

use crate::hooks::observers::Observers;
use crate::partitions::partition::Partition;

/// All shards together write at most this fraction of the reserve between two checks.
const UNCHECKED_SHARE: u64 = 8;
const UNCHECKED_BYTES_MIN: u64 = 256 << 10;
const REPORT_LIFETIME: Duration = Duration::from_secs(5);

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

/// A shard's view of the disk space.
pub struct DiskState {
    shard: ShardContext,
    images: Images,
    wal: Rc<Wal>,
    observers: Observers,
    is_full: Cell<bool>,
    is_scarce: Cell<bool>,
    peers: RefCell<PeerDisks>,
    /// Bytes applied since this shard last requested a check.
    unchecked_bytes: Cell<u64>,
    /// Rate-limits the reports that this shard's WAL has no next file.
    wal_full_reports: LogRateLimiter,
}

impl DiskState {
    /// The states end after this long without a write that found no space.
    pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);

    pub(crate) fn new(
        shard: &ShardContext,
        images: &Images,
        wal: &Rc<Wal>,
        observers: &Observers,
    ) -> Rc<DiskState> {
        Rc::new(DiskState {
            shard: shard.clone(),
            images: images.clone(),
            wal: wal.clone(),
            observers: observers.clone(),
            is_full: Cell::new(false),
            is_scarce: Cell::new(false),
            peers: RefCell::default(),
            unchecked_bytes: Cell::new(0),
            wal_full_reports: LogRateLimiter::default(),
        })
    }

    /// Sets the states of this node's disk, for this shard.
    pub fn set(&self, is_full: bool, is_scarce: bool) {
        self.is_full.set(is_full);
        self.is_scarce.set(is_scarce);
    }

    /// Whether so little space is left that followers drop produced batches.
    pub fn is_scarce(&self) -> bool {
        self.is_scarce.get()
    }

    /// Whether produce is rejected for lack of space.
    pub fn is_full(&self) -> bool {
        self.is_full.get()
    }

    /// Whether followers drop produced batches.
    pub fn lacks_space(&self) -> bool {
        self.is_scarce() || self.wal.lacks_space()
    }

    /// Whether produce to `partition` is rejected.
    pub(crate) fn lacks_space_for_produce(&self, partition: &Partition) -> bool {
        self.is_full()
            || (partition.drive.borrow().is_full() && !partition.is_offline())
            || self.wal.lacks_space()
            || (!self.peers.borrow().reports.is_empty()
                && self.majority_lacks_space(partition.state.borrow().group()))
    }

    /// Bytes that can be written without the risk of stalling the WAL, and every group on it.
    pub fn wal_bytes_to_spare(&self) -> u64 {
        if self.wal.lacks_space() { self.wal.bytes_left_in_file() / 2 } else { u64::MAX }
    }

    /// Records the report of another node.
    pub fn record_report(&self, node: NodeId, report: DiskReport) {
        self.peers.borrow_mut().record(node, report, Instant::now());
    }

    /// The current report of another node, if there is one.
    pub fn report_of(&self, node: NodeId) -> Option<DiskReport> {
        self.peers.borrow_mut().report(node, Instant::now())
    }

    /// Whether leadership may move to `node` as far as disk space is concerned. A full node needs a
    /// report: where all disks are full, a transfer only interrupts reads and commits.
    pub fn has_space_to_lead(&self, node: NodeId) -> bool {
        match self.report_of(node) {
            Some(report) => report == DiskReport::Free,
            None => !self.is_full(),
        }
    }

    /// Whether full disks of other voters leave no majority to store a produced batch. Such a batch
    /// would block the offset commits and deletions that follow it in the group's log.
    fn majority_lacks_space(&self, group: RaftGroupId) -> bool {
        let image = self.images.current();
        let voters = image.voters(group);
        let is_full = |node: &NodeId| self.report_of(*node) == Some(DiskReport::Full);
        let usable = voters.iter().filter(|node| image.is_live(**node) && !is_full(node));
        voters.iter().any(is_full) && usable.count() <= voters.len() / 2
    }

    /// Counts an applied entry, and requests a check once enough has been written.
    pub(crate) fn count_written(&self, bytes: usize) {
        let unchecked = &self.unchecked_bytes;
        unchecked.set(unchecked.get() + bytes as u64);
        if unchecked.get() < UNCHECKED_BYTES_MIN {
            return;
        }
        let all_shards = unchecked.get().saturating_mul(self.shard.count as u64);
        if all_shards >= self.shard.data.space.reserve_bytes / UNCHECKED_SHARE {
            unchecked.set(0);
            self.observers.notify(|it| it.space_consumed());
        }
    }

    /// Keeps reporting a WAL that has no next file; otherwise the next check would end the state.
    pub(crate) fn report_if_wal_is_full(&self) {
        if self.wal.lacks_space() && self.wal_full_reports.is_due(Self::CHECK_INTERVAL / 2) {
            self.found_disk_full();
        }
    }

    /// Reports ENOSPC on a write.
    pub fn found_disk_full(&self) {
        self.observers.notify(|it| it.write_found_no_space());
    }
}

/// The latest report of each other node.
#[derive(Debug, Default)]
struct PeerDisks {
    reports: BTreeMap<NodeId, (DiskReport, Instant)>,
}

impl PeerDisks {
    fn record(&mut self, node: NodeId, report: DiskReport, now: Instant) {
        self.reports.insert(node, (report, now));
    }

    fn report(&mut self, node: NodeId, now: Instant) -> Option<DiskReport> {
        self.reports.retain(|_, (_, at)| now.saturating_duration_since(*at) < REPORT_LIFETIME);
        self.reports.get(&node).map(|(report, _)| *report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_report_of_a_node_counts_until_it_expires() {
        let (mut disks, node, start) = (PeerDisks::default(), NodeId(2), Instant::now());
        disks.record(node, DiskReport::Free, start);
        disks.record(node, DiskReport::Full, start + REPORT_LIFETIME / 2);
        assert_eq!(disks.report(node, start + REPORT_LIFETIME), Some(DiskReport::Full));
        assert_eq!(disks.report(NodeId(3), start), None);
        assert_eq!(disks.report(node, start + REPORT_LIFETIME * 2), None);
        assert!(disks.reports.is_empty(), "produce would keep checking it");
    }
}
