//! Requests as plain values that can be sent between shards. The runtime has already decoded and
//! authorized them, resolved topic ids to names, and rejected unknown topics and partitions.

use std::sync::Arc;

use bytes::Bytes;
use coordinator_core::Marker;

use crate::TransactionRef;

use crate::{GroupHeartbeatRequest, GroupType};

/// A request for the coordinator that owns its group (or groups).
#[derive(Clone, Debug)]
pub enum Request {
    JoinGroup(JoinGroupRequest),
    SyncGroup(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    LeaveGroup(LeaveGroupRequest),
    OffsetCommit(OffsetCommitRequest),
    /// Responds like `OffsetCommit`.
    TxnOffsetCommit(TransactionRef, OffsetCommitRequest),
    WriteMarker(Marker),
    OffsetFetch(OffsetFetchRequest),
    OffsetDelete(OffsetDeleteRequest),
    ListGroups(ListGroupsRequest),
    DescribeGroups(Vec<Arc<str>>),
    DeleteGroups(Vec<Arc<str>>),
    GroupHeartbeat(Box<GroupHeartbeatRequest>),
    /// Describes a consumer, share or streams group.
    DescribeGroup(Arc<str>, GroupType),
    /// Asks whether a share group is empty. With `create`, a missing group is created.
    CheckShareGroup {
        group_id: Arc<str>,
        create: bool,
    },
}

/// The longest string that can be stored: a record's `i16` length, minus room for the suffix of a
/// member id.
const TEXT_BYTES_MAX: usize = i16::MAX as usize - 64;

pub(crate) fn is_too_long(text: &str) -> bool {
    text.len() > TEXT_BYTES_MAX
}

impl JoinGroupRequest {
    /// Flexible request versions can carry strings that are too long for a record.
    pub(crate) fn has_oversized_string(&self) -> bool {
        is_too_long(&self.client_id)
            || is_too_long(&self.protocol_type)
            || self.instance_id.as_deref().is_some_and(is_too_long)
            || self.protocols.iter().any(|protocol| is_too_long(&protocol.name))
    }
}

/// A protocol (assignor) that a member supports. Members list them in order of preference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocol {
    pub name: Arc<str>,
    pub metadata: Bytes,
}

#[derive(Clone, Debug)]
pub struct JoinGroupRequest {
    pub group_id: Arc<str>,
    /// Empty for a member that has no id yet.
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    /// The client's address in Kafka's format: `/127.0.0.1`.
    pub client_host: Arc<str>,
    pub session_timeout_ms: i32,
    /// Version 0 lacks this field; the runtime passes the session timeout instead.
    pub rebalance_timeout_ms: i32,
    pub protocol_type: Arc<str>,
    pub protocols: Vec<Protocol>,
    /// From version 4, a dynamic member must rejoin with the id it is assigned (KIP-394).
    pub requires_known_member_id: bool,
    /// From version 9, a static leader can be instructed to skip the assignment (KIP-814).
    pub supports_skip_assignment: bool,
    /// A fresh random UUID, used as the suffix if a member id is generated.
    pub uuid: Arc<str>,
}

#[derive(Clone, Debug)]
pub struct SyncGroupRequest {
    pub group_id: Arc<str>,
    pub generation: i32,
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    /// From version 5.
    pub protocol_type: Option<Arc<str>>,
    pub protocol_name: Option<Arc<str>>,
    /// Member id and assignment; empty unless the leader sends it.
    pub assignments: Vec<(Arc<str>, Bytes)>,
}

#[derive(Clone, Debug)]
pub struct HeartbeatRequest {
    pub group_id: Arc<str>,
    pub generation: i32,
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
}

#[derive(Clone, Debug)]
pub struct LeaveGroupRequest {
    pub group_id: Arc<str>,
    pub members: Vec<MemberIdentity>,
}

/// A member to remove: by member id, or by instance id alone with an empty member id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
}

#[derive(Clone, Debug)]
pub struct OffsetCommitRequest {
    pub group_id: Arc<str>,
    pub generation: i32,
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    /// Versions 2 to 4 may carry a retention time; `None` means the broker's default.
    pub retention_time_ms: Option<i64>,
    /// From OffsetCommit 9 and TxnOffsetCommit 6, clients know the errors of KIP-848, and get
    /// `StaleMemberEpoch` or `GroupIdNotFound` instead of `IllegalGeneration`.
    pub supports_member_epochs: bool,
    pub topics: Vec<OffsetCommitTopic>,
}

#[derive(Clone, Debug)]
pub struct OffsetCommitTopic {
    pub name: Arc<str>,
    /// All zero if unknown.
    pub topic_id: [u8; 16],
    pub partitions: Vec<OffsetCommitPartition>,
}

#[derive(Clone, Debug)]
pub struct OffsetCommitPartition {
    pub partition: i32,
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
    /// `None` is the same as empty.
    pub metadata: Option<Arc<str>>,
}

#[derive(Clone, Debug)]
pub struct OffsetFetchRequest {
    pub group_id: Arc<str>,
    /// Whether partitions with pending transactional offsets are reported as unstable (KIP-447).
    pub require_stable: bool,
    /// From version 9, a member of a consumer or streams group identifies itself.
    pub member_id: Option<Arc<str>>,
    /// -1 without a member.
    pub member_epoch: i32,
    /// `None` asks for all topics of the group.
    pub topics: Option<Vec<OffsetFetchTopic>>,
}

#[derive(Clone, Debug)]
pub struct OffsetFetchTopic {
    pub name: Arc<str>,
    /// All zeros if unknown. Offsets committed for another incarnation of the topic are omitted.
    pub topic_id: [u8; 16],
    pub partitions: Vec<i32>,
}

#[derive(Clone, Debug)]
pub struct OffsetDeleteRequest {
    pub group_id: Arc<str>,
    pub topics: Vec<(Arc<str>, Vec<i32>)>,
}

#[derive(Clone, Debug, Default)]
pub struct ListGroupsRequest {
    /// State names, case-insensitive. Empty matches all states; unknown names match none.
    pub states: Vec<Arc<str>>,
}
