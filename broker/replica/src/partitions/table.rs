//! The partitions that a shard owns.

use std::cell::{Ref, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use context::Images;
use metadata::{PartitionId, RaftGroupId, visits};
use runtime::collections::HashMap;

use crate::partitions::partition::Partition;

/// The partitions of a shard. Cheap to clone; only this crate adds and removes any.
#[derive(Clone)]
pub struct Partitions(Rc<Table>);

struct Table {
    owned: RefCell<HashMap<PartitionId, Rc<Partition>>>,
    /// Partitions that were removed from this shard and whose files have not been cleared yet.
    removing: RefCell<BTreeSet<PartitionId>>,
    images: Images,
}

impl Partitions {
    pub(crate) fn new(images: &Images) -> Partitions {
        let (owned, removing) = Default::default();
        Partitions(Rc::new(Table { owned, removing, images: images.clone() }))
    }

    /// The partition, if this shard owns it.
    pub fn get(&self, id: PartitionId) -> Option<Rc<Partition>> {
        self.0.owned.borrow().get(&id).cloned()
    }

    /// Whether a partition that is not on this shard exists, and is therefore on another node.
    pub fn is_elsewhere(&self, id: PartitionId) -> bool {
        let image = self.0.images.current();
        let topic = image.topic_by_id(id.topic);
        topic.is_some_and(|topic| {
            usize::try_from(id.index).is_ok_and(|i| i < topic.partitions.len())
        })
    }

    /// The number of partitions owned.
    pub fn count(&self) -> usize {
        self.0.owned.borrow().len()
    }

    /// The ids of all partitions owned, in no particular order.
    pub fn ids(&self) -> Vec<PartitionId> {
        self.0.owned.borrow().keys().copied().collect()
    }

    /// All partitions owned, in no particular order.
    pub fn owned(&self) -> Vec<Rc<Partition>> {
        visits::record(self.count());
        self.0.owned.borrow().values().cloned().collect()
    }

    /// The partitions owned that belong to `group`, by id.
    pub fn owned_in(&self, group: RaftGroupId) -> Vec<Rc<Partition>> {
        let image = self.0.images.current();
        let owned = image.partitions().of(group).filter_map(|id| self.get(id));
        owned.filter(|partition| partition.state.borrow().group() == group).collect()
    }

    /// Keeps the partition from being opened on this node until [`Partitions::end_removal`].
    pub fn begin_removal(&self, id: PartitionId) {
        self.0.removing.borrow_mut().insert(id);
    }

    /// Records that the files of a removed partition are cleared.
    pub fn end_removal(&self, id: PartitionId) {
        self.0.removing.borrow_mut().remove(&id);
    }

    /// Whether files of the partition await removal.
    pub fn is_removing(&self, id: PartitionId) -> bool {
        self.0.removing.borrow().contains(&id)
    }

    /// The number of partitions whose files await removal.
    pub fn removing(&self) -> usize {
        self.0.removing.borrow().len()
    }

    /// The table itself, for a walk that must not copy it.
    pub(crate) fn table(&self) -> Ref<'_, HashMap<PartitionId, Rc<Partition>>> {
        self.0.owned.borrow()
    }

    /// Adds a partition, or replaces the one with its id.
    pub(crate) fn insert(&self, partition: Rc<Partition>) {
        partition.is_owned.set(true);
        let replaced = self.0.owned.borrow_mut().insert(partition.id, partition);
        replaced.inspect(|replaced| replaced.is_owned.set(false));
    }

    pub(crate) fn remove(&self, id: PartitionId) -> Option<Rc<Partition>> {
        self.0.owned.borrow_mut().remove(&id).inspect(|removed| removed.is_owned.set(false))
    }
}
