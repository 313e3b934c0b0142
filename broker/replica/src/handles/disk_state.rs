//! What a lack of disk space means for a shard's partitions and groups, here and on other nodes.
//!
//! Lives on: every shard. The layer above measures each drive and sets its [`Space`]. The data path
//! only reads that state, and publishes what it observes about the drives as events.
//!
//! A replica has the space of the drive that it flushes to. The WAL may use the reserve of its
//! drives, so a full drive does not stop the replicas on the others. They stop only if the shard is
//! *stalled*: its WAL has no next file, or its backlog is full because a flush found no space.
//!
//! The reports of other nodes expire, which covers nodes that restart or leave.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::drives::{Drive, Space};
use context::{Images, LogRateLimiter, ShardContext, stream_dir};
use local_store::log::LogError;
use local_store::wal::Wal;
use metadata::{NodeId, PartitionId, RaftGroupId, TopicId};
use runtime::time::Instant;

use crate::checkpoint::checkpointer::CheckpointFailure;
use crate::handles::backlog::Backlog;
use crate::handles::space_report::{DiskReport, GroupShortage, SpaceReport};
use crate::hooks::observers::Observers;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;

/// All shards together write at most this fraction of the reserve between two checks.
const UNCHECKED_SHARE: u64 = 8;
const UNCHECKED_BYTES_MIN: u64 = 256 << 10;
const REPORT_LIFETIME: Duration = Duration::from_secs(5);

/// A shard's view of the disk space.
pub struct DiskState {
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    wal: Rc<Wal>,
    backlog: Rc<Backlog>,
    observers: Observers,
    /// Consecutive attempts of the flush task that found no space.
    failed_flushes: Cell<u32>,
    peers: RefCell<PeerDisks>,
    /// Bytes applied since this shard last requested a check.
    unchecked_bytes: Cell<u64>,
    /// Rate-limits the reports that this shard's WAL has no next file.
    wal_full_reports: LogRateLimiter,
}

impl DiskState {
    /// A drive stays scarce for this long after a write that found no space.
    pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);

    pub(crate) fn new(
        shard: &ShardContext,
        images: &Images,
        partitions: &Partitions,
        wal: &Rc<Wal>,
        backlog: &Rc<Backlog>,
        observers: &Observers,
    ) -> Rc<DiskState> {
        Rc::new(DiskState {
            shard: shard.clone(),
            images: images.clone(),
            partitions: partitions.clone(),
            wal: wal.clone(),
            backlog: backlog.clone(),
            observers: observers.clone(),
            failed_flushes: Cell::new(0),
            peers: RefCell::default(),
            unchecked_bytes: Cell::new(0),
            wal_full_reports: LogRateLimiter::default(),
        })
    }

    /// Whether any replica of this shard may lack space.
    pub fn has_shortage(&self) -> bool {
        self.shard.node.drives.is_any_full() || self.is_stalled()
    }

    /// Whether the last attempt of the flush task found no space.
    pub fn is_flush_blocked(&self) -> bool {
        self.failed_flushes.get() > 0
    }

    /// Whether no replica of this shard has space, whatever its drive.
    pub fn is_stalled(&self) -> bool {
        self.wal.lacks_space() || (self.is_flush_blocked() && self.backlog.is_backlogged())
    }

    /// Whether a replica whose flush finds no space must go offline, and spill to another drive.
    /// That is the last resort for a stalled shard, because an offline replica deletes no segments.
    /// The first failure releases the ballast, so a retry must have failed too.
    pub fn must_spill(&self, partition: &Partition) -> bool {
        let has_space = |it: &Arc<Drive>| it.id != partition.drive().id && !it.is_full();
        self.failed_flushes.get() > 1
            && self.is_stalled()
            && self.shard.node.drives.online().iter().any(has_space)
    }

    /// The committed bytes that this shard has yet to flush, by the id of the drive.
    pub fn unflushed_bytes(&self) -> BTreeMap<TopicId, u64> {
        let mut drives = BTreeMap::new();
        for partition in self.partitions.table().values() {
            if let bytes @ 1.. = partition.state.borrow().tail().unflushed_bytes() {
                *drives.entry(partition.flush_drive().id).or_default() += bytes as u64;
            }
        }
        drives
    }

    /// The space for the new batches of a partition. One that is not open yet will get the best
    /// drive.
    pub fn space_of(&self, id: PartitionId) -> Space {
        match self.has_shortage() {
            false => Space::Ample,
            true if self.is_stalled() => Space::Scarce,
            true => (self.partitions.get(id))
                .map_or_else(|| self.most_space(), |partition| partition.flush_drive().space()),
        }
    }

    /// Whether [`DiskState::space_of`] a partition is full or worse.
    pub fn is_full_for(&self, id: PartitionId) -> bool {
        self.space_of(id) >= Space::Full
    }

    /// The least space among the partitions of a group.
    pub fn space_of_group(&self, group: RaftGroupId) -> Space {
        match self.has_shortage() {
            false => Space::Ample,
            true if self.is_stalled() => Space::Scarce,
            true => (self.partitions.owned_in(group).iter())
                .map(|partition| partition.flush_drive().space())
                .fold(self.most_space(), Space::max),
        }
    }

    fn most_space(&self) -> Space {
        self.shard.node.drives.online().iter().map(|it| it.space()).min().unwrap_or(Space::Ample)
    }

    /// The drives that hold this shard's WAL and checkpoints.
    pub fn wal_drives(&self) -> Vec<Arc<Drive>> {
        let node = &self.shard.node;
        let dir = stream_dir(&node.config.data_dir, self.shard.id.0);
        let copies = runtime::fs::mirror_at(&dir).map_or_else(|| vec![dir], |it| it.copies());
        copies.iter().filter_map(|dir| node.drives.holding(dir)).collect()
    }

    /// Whether produce to `partition` is rejected.
    pub(crate) fn lacks_space_for_produce(&self, partition: &Partition) -> bool {
        self.is_full_for(partition.id)
            || (!self.peers.borrow().reports.is_empty() && self.majority_lacks_space(partition))
    }

    /// Whether even coordinators' batches are rejected, so that the WAL can still take a deletion.
    pub fn is_wal_nearly_exhausted(&self) -> bool {
        self.wal.is_nearly_exhausted()
    }

    /// Bytes that can be written without the risk of stalling the WAL, and every group on it.
    pub fn wal_bytes_to_spare(&self) -> u64 {
        if self.wal.lacks_space() { self.wal.bytes_left_in_file() / 2 } else { u64::MAX }
    }

    /// This shard's groups with replicas on the drives of `reports`, which has the drives that are
    /// worse than the node's best.
    pub fn shortages(
        &self,
        reports: &BTreeMap<TopicId, DiskReport>,
    ) -> BTreeMap<u64, GroupShortage> {
        let (mut groups, is_stalled) = (BTreeMap::<u64, GroupShortage>::new(), self.is_stalled());
        for partition in self.partitions.owned() {
            let group = partition.state.borrow().group().0;
            if is_stalled {
                groups.insert(group, GroupShortage::WhollyFull);
            } else if let Some(report) = reports.get(&partition.flush_drive().id) {
                let shortage = groups.entry(group).or_insert(GroupShortage::NearlyFull);
                if *report == DiskReport::Full {
                    shortage.add_full(partition.id);
                }
            }
        }

        for (group, shortage) in &mut groups {
            if self.space_of_group(RaftGroupId(*group)) < Space::Scarce {
                shortage.set_accepts_entries();
            }
        }
        groups
    }

    /// Records the report of another node.
    pub fn record_report(&self, node: NodeId, report: Arc<SpaceReport>) {
        self.peers.borrow_mut().record(node, report, Instant::now());
    }

    /// The current report of another node, if there is one.
    pub fn report_of(&self, node: NodeId) -> Option<Arc<SpaceReport>> {
        self.peers.borrow_mut().report(node, Instant::now())
    }

    /// Whether another node has reported a replica of `group` on a full drive.
    pub fn is_full_on(&self, node: NodeId, group: RaftGroupId) -> bool {
        self.report_of(node).is_some_and(|it| it.of_group(group) == DiskReport::Full)
    }

    /// Whether the leadership of `group` may move to `node` as far as disk space is concerned. A
    /// full leader needs a report: where all are full, a transfer only interrupts reads and commits.
    pub fn has_space_to_lead(&self, node: NodeId, group: RaftGroupId) -> bool {
        match self.report_of(node) {
            Some(report) => report.of_group(group) == DiskReport::Free,
            None => self.space_of_group(group) == Space::Ample,
        }
    }

    /// Whether the live replicas of a partition that have space are no majority, because another one
    /// is on a full drive. A produced batch would block the offset commits and deletions that follow
    /// it in the group's log.
    ///
    /// A voter that is full only for other partitions of the group counts, until some replica of this
    /// partition is about to drop its batches. That replica would then get no later entry, so the group
    /// needs a majority without any full drive.
    fn majority_lacks_space(&self, partition: &Partition) -> bool {
        let image = self.images.current();
        let group = partition.state.borrow().group();
        let voters = image.voters(group);

        let is_full =
            |node: &NodeId| self.report_of(*node).is_some_and(|it| it.is_full(group, partition.id));
        let may_drop = |node: &NodeId| {
            self.report_of(*node).is_some_and(|it| it.may_drop(group, partition.id))
        };
        if !voters.iter().any(is_full) {
            return false;
        }

        let needs_whole_voters = voters.iter().any(may_drop);
        let lacks_space = |node: &NodeId| match needs_whole_voters {
            true => self.is_full_on(*node, group),
            false => is_full(node),
        };
        let usable = voters.iter().filter(|node| image.is_live(**node) && !lacks_space(node));
        usable.count() <= voters.len() / 2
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
            self.found_no_space(&self.wal_drives());
        }
    }

    /// Reports ENOSPC on a write to `drives`. The WAL fails only if all its copies do.
    pub fn found_no_space(&self, drives: &[Arc<Drive>]) {
        self.observers.notify(|it| it.write_found_no_space(drives));
    }

    /// Reports ENOSPC in the flush task, which retries until [`DiskState::flush_succeeded`].
    pub(crate) fn flush_found_no_space(&self, failure: &CheckpointFailure) {
        self.failed_flushes.update(|count| count.saturating_add(1));
        self.backlog.wake_flush_waiters();
        let drive = match failure {
            CheckpointFailure::Log(LogError::Io { file, .. }) => {
                self.shard.node.drives.holding(file)
            }
            _ => None,
        };
        self.found_no_space(&drive.map_or_else(|| self.wal_drives(), |drive| vec![drive]));
    }

    pub(crate) fn flush_succeeded(&self) {
        self.failed_flushes.set(0);
    }
}

/// The latest report of each other node.
#[derive(Debug, Default)]
struct PeerDisks {
    reports: BTreeMap<NodeId, (Arc<SpaceReport>, Instant)>,
}

impl PeerDisks {
    fn record(&mut self, node: NodeId, report: Arc<SpaceReport>, now: Instant) {
        self.reports.insert(node, (report, now));
    }

    fn report(&mut self, node: NodeId, now: Instant) -> Option<Arc<SpaceReport>> {
        self.reports.retain(|_, (_, at)| now.saturating_duration_since(*at) < REPORT_LIFETIME);
        self.reports.get(&node).map(|(report, _)| report.clone())
    }
}

#[cfg(test)]
mod tests {
    use context::drives::{DriveLease, DriveState};

    use super::*;
    use crate::fixture::{TOPIC, on_a_shard};

    #[test]
    fn unflushed_bytes_count_only_against_the_drive_of_their_partition() {
        on_a_shard(|bench| async move {
            let busy = Drive::new(TopicId([7; 16]), "/busy".into(), DriveState::Online, false);
            let partition = bench.shard.partitions.get(PartitionId { topic: TOPIC, index: 0 });
            partition.unwrap().drive.replace(DriveLease::new(busy.clone(), TOPIC));
            bench.write_value(0, 1_000, &[0; 5_000]).await;
            let unflushed = bench.shard.disk.unflushed_bytes();
            assert_eq!(Vec::from_iter(unflushed.keys()), [&busy.id]);
            assert!(unflushed[&busy.id] > 5_000);
        });
    }

    #[test]
    fn the_latest_report_of_a_node_counts_until_it_expires() {
        let (mut disks, node, start) = (PeerDisks::default(), NodeId(2), Instant::now());
        let [free, full] = [DiskReport::Free, DiskReport::Full].map(|it| Arc::new(it.into()));
        disks.record(node, free, start);
        disks.record(node, Arc::clone(&full), start + REPORT_LIFETIME / 2);
        assert_eq!(disks.report(node, start + REPORT_LIFETIME), Some(full));
        assert_eq!(disks.report(NodeId(3), start), None);
        assert_eq!(disks.report(node, start + REPORT_LIFETIME * 2), None);
        assert!(disks.reports.is_empty(), "produce would keep checking it");
    }
}
