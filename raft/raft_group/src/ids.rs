//! Newtypes for Raft's numbers, so that a term cannot be confused with an index.
//!
//! Zero is never a valid replica id (the `raft` crate uses it for "none"). Index zero and term zero
//! precede all entries.

use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// A Raft group, unique in the cluster. The same on every node that holds a replica.
    RaftGroupId
}
number! {
    /// A Raft term.
    Term
}
number! {
    /// The position of an entry in its group's log, contiguous from 1.
    RaftIndex
}
number! {
    /// A member of a Raft group. Derived from the node, see [`ReplicaId::of_node`].
    ReplicaId
}

impl ReplicaId {
    /// A node's replica id in every group: node ids start at 0, replica ids at 1.
    pub fn of_node(node_id: u32) -> ReplicaId {
        ReplicaId(u64::from(node_id) + 1)
    }

    /// Inverse of [`ReplicaId::of_node`]; `None` for the invalid id 0 and for ids beyond the node
    /// id range.
    pub fn node(self) -> Option<u32> {
        self.0.checked_sub(1).and_then(|node| u32::try_from(node).ok())
    }
}

impl RaftIndex {
    /// The following index.
    pub fn next(self) -> RaftIndex {
        RaftIndex(self.0 + 1)
    }
}
