//! The events that the data path publishes to the features above it.
//!
//! Observers run on the partition's shard, in the order in which they were added, with no partition
//! borrowed. An event returns nothing, so the data path works the same without any observer.

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use context::drives::Drive;
use local_store::log::{LogError, LostRange};

use crate::handles::maintenance::MaintenanceLock;
use crate::partitions::partition::Partition;

/// A feature that follows the replicas of a shard. Every event is ignored by default.
#[allow(unused_variables, reason = "the names document the events")]
pub trait ReplicaObserver {
    /// The shard hosts its groups and partitions, and has begun to flush.
    fn hosting_started(self: Rc<Self>) {}

    /// A partition was opened or reset. It is not among the shard's partitions yet.
    fn partition_created(self: Rc<Self>, partition: &Rc<Partition>) {}

    /// The config of a partition's topic has changed, or whether it has other replicas.
    fn config_changed(self: Rc<Self>, partition: &Rc<Partition>) {}

    /// A write or sync of a partition's segments has failed. The flush fails too, unless an observer
    /// starts a spill log ([`crate::Spills::begin`]).
    fn write_failed(
        self: Rc<Self>,
        lock: &MaintenanceLock,
        partition: &Rc<Partition>,
        error: &LogError,
    ) {
    }

    /// An operation on a partition's files has failed outside the write path.
    fn file_error(self: Rc<Self>, partition: &Partition, error: &LogError) {}

    /// A partition has begun or ended spilling.
    fn spill_changed(self: Rc<Self>, partition: &Partition) {}

    /// The segment with this base offset is corrupt.
    fn corruption_found(self: Rc<Self>, id: metadata::PartitionId, base_offset: i64) {}

    /// A partition has a new lost range. It may not be among the shard's partitions yet.
    fn lost_range_added(self: Rc<Self>, partition: &Rc<Partition>) {}

    /// A group cannot catch up from its leader's log.
    fn snapshot_offered(self: Rc<Self>, offer: &raft_group::SnapshotOffer) {}

    /// A partition's log start offset has moved; the segments before it are still there.
    fn log_start_advanced(self: Rc<Self>, id: metadata::PartitionId) {}

    /// The shard has written its share of the disk reserve since the last such event.
    fn space_consumed(self: Rc<Self>) {}

    /// A write has failed with ENOSPC on `drives`, or the WAL has no next file there.
    fn write_found_no_space(self: Rc<Self>, drives: &[Arc<Drive>]) {}
}

/// The observers of a shard. Cheap to clone.
#[derive(Clone, Default)]
pub struct Observers(Rc<RefCell<Vec<Weak<dyn ReplicaObserver>>>>);

impl Observers {
    /// Adds an observer, which the caller keeps alive.
    pub fn add(&self, observer: &Rc<impl ReplicaObserver + 'static>) {
        let observer = Rc::downgrade(observer);
        self.0.borrow_mut().push(observer);
    }

    /// Records the range of blank batches that are about to be applied, unless the partition has
    /// passed their offsets.
    pub(crate) fn records_lost(&self, partition: &Rc<Partition>, range: LostRange) {
        if range.end_offset > partition.state().high_watermark() {
            self.add_lost_range(partition, range);
        }
    }

    /// Adds a lost range to a partition, and publishes that.
    pub fn add_lost_range(&self, partition: &Rc<Partition>, range: LostRange) {
        partition.state.borrow_mut().add_lost(range);
        self.notify(|it| it.lost_range_added(partition));
    }

    /// Publishes an event.
    pub fn notify(&self, event: impl Fn(Rc<dyn ReplicaObserver>)) {
        self.0.borrow().iter().filter_map(Weak::upgrade).for_each(event);
    }
}
