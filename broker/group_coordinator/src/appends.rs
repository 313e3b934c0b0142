//! The completions and undo entries of the group coordinator's pending appends.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::group::{ClassicGroup, Group};
use crate::pending_offsets::{OffsetKey, Pending};
use crate::{Change, CommittedOffset, GroupType, Protocol, Response};

pub(crate) type Appends = coordinator_core::Appends<Completion, Undo, Response>;

/// The action to run when an append commits or fails.
#[derive(Debug)]
pub(crate) enum Completion {
    Nothing,
    /// Send the leader's assignment to the members, unless another rebalance has started.
    Assignment {
        group: Arc<str>,
        assignments: BTreeMap<Arc<str>, Bytes>,
    },
    /// Respond to the JoinGroup of a static member that was replaced without a rebalance.
    StaticMember(Box<StaticMemberStored>),
}

#[derive(Debug)]
pub(crate) struct StaticMemberStored {
    pub(crate) group: Arc<str>,
    pub(crate) instance_id: Arc<str>,
    pub(crate) generation: i32,
    pub(crate) old_member_id: Arc<str>,
    pub(crate) new_member_id: Arc<str>,
    /// The leader before the member id changed.
    pub(crate) old_leader: Option<Arc<str>>,
    pub(crate) old_protocols: Vec<Protocol>,
    pub(crate) old_rebalance_timeout_ms: i32,
    pub(crate) old_session_timeout_ms: i32,
    pub(crate) supports_skip_assignment: bool,
}

/// Describes how to roll back one in-memory change.
#[derive(Debug)]
pub(crate) enum Undo {
    Offset {
        group: Arc<str>,
        topic: Arc<str>,
        partition: i32,
        previous: Option<CommittedOffset>,
        pending: Pending,
    },
    Pending(OffsetKey, Pending),
    GroupRemoved(Box<Group>),
    /// The inverses of changes to a modern group, oldest first.
    Modern {
        group: Arc<str>,
        group_type: GroupType,
        inverses: Vec<Change>,
    },
    /// A modern group took the place of this classic group.
    ClassicReplaced(Box<ClassicGroup>),
}
