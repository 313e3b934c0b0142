//! [`Change`]: one record of a modern group, and the values that the records hold.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Topology, Unit, Units};
use crate::{Protocol, Settings};

/// Approximate memory overhead of a stored name or unit.
pub(super) const ENTRY_BYTES: usize = 64;

/// A new value for one key of a group. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    GroupEpoch(Option<GroupEpoch>),
    TargetEpoch(Option<TargetEpoch>),
    Member(Arc<str>, Option<MemberMetadata>),
    Target(Arc<str>, Option<Units>),
    Current(Arc<str>, Option<CurrentAssignment>),
    /// Only in consumer groups.
    Regex(Arc<str>, Option<ResolvedRegex>),
    /// Only in streams groups.
    Topology(Option<Arc<Topology>>),
}

impl Change {
    pub fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Change::GroupEpoch(None)
                | Change::TargetEpoch(None)
                | Change::Member(_, None)
                | Change::Target(_, None)
                | Change::Current(_, None)
                | Change::Regex(_, None)
                | Change::Topology(None)
        )
    }

    /// The memory of the value, as counted against [`Settings::members_bytes_max`]. Subscriptions
    /// are shared between members and counted separately.
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Change::Member(id, Some(member)) => id.len() + member.memory_bytes(),
            Change::Target(_, Some(units)) => units.len() * ENTRY_BYTES,
            Change::Current(_, Some(current)) => current.held().count() * 2 * ENTRY_BYTES,
            Change::Regex(regex, Some(resolved)) => regex.len() + names_bytes(&resolved.topics),
            Change::Topology(Some(topology)) => topology.memory_bytes(),
            _ => 0,
        }
    }
}

/// The group epoch, and the inputs of the assignment that are not stored elsewhere.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct GroupEpoch {
    pub epoch: i32,
    /// A hash of the ids and partition counts of the group's topics.
    pub metadata_hash: i64,
    /// The epoch of a streams group's topology if all its topics are in place, else -1.
    pub validated_topology_epoch: i32,
    /// `streams.num.standby.replicas` of a streams group.
    pub standby_replicas: Option<i32>,
}

impl Default for GroupEpoch {
    /// Epochs start at 1, because member epoch 0 means joining.
    fn default() -> Self {
        GroupEpoch {
            epoch: 1,
            metadata_hash: 0,
            validated_topology_epoch: -1,
            standby_replicas: None,
        }
    }
}

/// The group epoch for which the target assignment was computed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct TargetEpoch {
    pub epoch: i32,
    /// The wall-clock time of the computation; 0 if unknown.
    pub timestamp_ms: i64,
}

impl Default for TargetEpoch {
    fn default() -> Self {
        TargetEpoch { epoch: 1, timestamp_ms: 0 }
    }
}

/// The topics that a member wants to read.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subscription {
    pub topics: BTreeSet<Arc<str>>,
    /// Empty if the member has none.
    pub regex: Arc<str>,
}

impl Subscription {
    pub(super) fn memory_bytes(&self) -> usize {
        self.regex.len() + names_bytes(&self.topics)
    }
}

/// What a member has declared about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberMetadata {
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// Unused in share groups.
    pub rebalance_timeout_ms: i32,
    /// Empty in streams groups.
    pub subscription: Arc<Subscription>,
    pub assignor: Option<Arc<str>>,
    /// Set for a member of a consumer group that uses the classic protocol.
    pub classic: Option<Arc<ClassicMember>>,
    /// Set in streams groups.
    pub streams: Option<Arc<StreamsMember>>,
}

impl MemberMetadata {
    fn memory_bytes(&self) -> usize {
        let optional = [&self.instance_id, &self.rack_id, &self.assignor].into_iter().flatten();
        let texts = optional.chain([&self.client_id, &self.client_host]).map(|text| text.len());
        let protocols = self.classic.iter().flat_map(|classic| &classic.protocols);
        let protocols =
            protocols.map(|it| Settings::PROTOCOL_BYTES + it.name.len() + it.metadata.len());
        let streams = self.streams.iter().map(|streams| streams.memory_bytes());
        Settings::MEMBER_BYTES + texts.chain(protocols).chain(streams).sum::<usize>()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicMember {
    pub session_timeout_ms: i32,
    /// In the member's order of preference. Never empty.
    pub protocols: Vec<Protocol>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsMember {
    pub topology_epoch: i32,
    /// Shared by the stream threads of one application instance.
    pub process_id: Arc<str>,
    /// The host and port for interactive queries.
    pub endpoint: Option<(Arc<str>, u16)>,
    pub tags: Vec<(Arc<str>, Arc<str>)>,
}

impl StreamsMember {
    fn memory_bytes(&self) -> usize {
        let tags = self.tags.iter().flat_map(|(key, value)| [key, value]);
        names_bytes(tags.chain([&self.process_id]).chain(self.endpoint.iter().map(|it| &it.0)))
    }
}

/// How far a member has converged on its target assignment.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum MemberState {
    /// The member has its target assignment of its epoch.
    #[default]
    Stable,
    /// The member must revoke units before its epoch advances.
    Unrevoked,
    /// The member waits for units that other members have not revoked yet.
    Unreleased,
}

/// The units that a member holds, each with the epoch at which it was assigned (KIP-1251).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CurrentAssignment {
    /// -2 while a static member is away.
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: BTreeMap<Unit, i32>,
    /// Units that the member must revoke, and may still be using.
    pub revoking: BTreeMap<Unit, i32>,
}

impl CurrentAssignment {
    /// The units that no other member may be given.
    pub fn held(&self) -> impl Iterator<Item = &Unit> {
        self.assigned.keys().chain(self.revoking.keys())
    }
}

/// The topics that a regular expression matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedRegex {
    pub topics: BTreeSet<Arc<str>>,
    /// The coordinator's count of topic changes at the time. Not comparable after a reload.
    pub version: i64,
    pub timestamp_ms: i64,
}

pub(super) fn names_bytes<'a>(names: impl IntoIterator<Item = &'a Arc<str>>) -> usize {
    names.into_iter().map(|name| ENTRY_BYTES + name.len()).sum()
}
