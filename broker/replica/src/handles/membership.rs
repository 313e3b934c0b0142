//! Whether a shard belongs to a standalone node or to a member of a cluster.

use std::cell::Cell;
use std::rc::Rc;

use context::Images;
use metadata::PartitionId;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Standalone,
    Unregistered,
    /// This node is registered and has applied all earlier metadata.
    Registered,
}

/// A shard's standing in its cluster. Cheap to clone.
#[derive(Clone)]
pub struct Membership {
    standing: Rc<Cell<Standing>>,
    images: Images,
}

impl Membership {
    pub(crate) fn standalone(images: &Images) -> Membership {
        Membership { standing: Rc::new(Cell::new(Standing::Standalone)), images: images.clone() }
    }

    /// Makes the shard of a standalone node one of a cluster node that is not registered yet.
    pub fn join(&self) {
        if !self.is_member() {
            self.standing.set(Standing::Unregistered);
        }
    }

    /// Makes this the shard of a registered cluster node, which may host data groups.
    pub fn set_registered(&self) {
        self.standing.set(Standing::Registered);
    }

    /// Whether the node is part of a cluster.
    #[inline]
    pub fn is_member(&self) -> bool {
        self.standing.get() != Standing::Standalone
    }

    /// Whether this is a registered node of a cluster.
    pub fn is_registered(&self) -> bool {
        self.standing.get() == Standing::Registered
    }

    /// Whether this is a node of a cluster that is not registered yet.
    pub(crate) fn owns_nothing_yet(&self) -> bool {
        self.standing.get() == Standing::Unregistered
    }

    /// Whether another node has a replica of the partition.
    pub fn has_other_replicas(&self, id: PartitionId) -> bool {
        let image = self.images.current();
        let has_others = |group| image.voters(group).iter().any(|node| *node != image.node);
        self.is_member() && image.group_of(id).is_some_and(has_others)
    }
}
