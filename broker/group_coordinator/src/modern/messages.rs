//! The requests and responses of consumer, share and streams groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{InternalTopic, MemberMetadata, Topology, Units};
use crate::{GroupError, GroupState};

/// The member epoch of a heartbeat that joins a group.
pub const JOIN_EPOCH: i32 = 0;
/// The member epoch of a heartbeat that leaves a group.
pub const LEAVE_EPOCH: i32 = -1;
/// The member epoch of a static member that leaves and keeps its assignment for a successor.
pub const STATIC_LEAVE_EPOCH: i32 = -2;

/// The protocol of a group.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    Classic,
    #[default]
    Consumer,
    Share,
    Streams,
}

impl GroupType {
    /// The type's name in ListGroups and in config keys.
    pub fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
            GroupType::Streams => "streams",
        }
    }
}

/// An error with a message for the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub error: GroupError,
    pub message: Option<String>,
}

impl GroupError {
    /// Adds a message for the client.
    pub fn because(self, message: impl Into<String>) -> Rejection {
        Rejection { error: self, message: Some(message.into()) }
    }
}

impl From<GroupError> for Rejection {
    fn from(error: GroupError) -> Self {
        Rejection { error, message: None }
    }
}

/// ConsumerGroupHeartbeat, ShareGroupHeartbeat or StreamsGroupHeartbeat. An optional field is
/// `None` if it is unchanged since the last heartbeat, or if the protocol lacks it.
#[derive(Clone, Debug, Default)]
pub struct GroupHeartbeatRequest {
    pub group_type: GroupType,
    pub group_id: Arc<str>,
    pub member_id: Arc<str>,
    pub member_epoch: i32,
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<BTreeSet<Arc<str>>>,
    /// The empty string removes the regular expression.
    pub regex: Option<Arc<str>>,
    /// Set when the heartbeat is repeated after [`crate::Response::ResolveRegex`].
    pub matches: Option<RegexTopics>,
    pub assignor: Option<Arc<str>>,
    /// The units that the member is using.
    pub owned: Option<Units>,
    pub streams: StreamsHeartbeat,
}

/// The fields that only StreamsGroupHeartbeat has.
#[derive(Clone, Debug, Default)]
pub struct StreamsHeartbeat {
    pub topology: Option<Arc<Topology>>,
    pub process_id: Option<Arc<str>>,
    pub endpoint: Option<(Arc<str>, u16)>,
    pub tags: Option<Vec<(Arc<str>, Arc<str>)>>,
    pub task_offsets: Option<Arc<[TaskOffset]>>,
    pub endpoints_epoch: i32,
    pub shutdown_application: bool,
}

/// A task whose state a member has on its disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskOffset {
    pub subtopology: Arc<str>,
    pub partition: i32,
    /// The sum of the changelog offsets that the state covers.
    pub offset: i64,
}

/// Topics for a regular expression: all of them in [`crate::Response::ResolveRegex`], and those
/// that match and that the member may describe in the repeated heartbeat.
///
/// The caller does the matching because it knows the member's principal, and can leave the shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegexTopics {
    pub regex: Arc<str>,
    /// Opaque to the caller.
    pub version: i64,
    pub topics: Vec<Arc<str>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupHeartbeatResponse {
    pub member_id: Arc<str>,
    pub member_epoch: i32,
    pub heartbeat_interval_ms: i32,
    /// `None` if the member already knows its assignment.
    pub assignment: Option<Units>,
    pub streams: StreamsResponse,
}

/// The fields that only the response to StreamsGroupHeartbeat has.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsResponse {
    /// Each status with a description.
    pub statuses: Vec<(StreamsStatus, String)>,
    /// Internal topics that the caller must create, with the member's authority.
    pub missing_topics: Vec<InternalTopic>,
    pub endpoints_epoch: i32,
    /// `None` if the member already knows them.
    pub endpoints: Option<Vec<EndpointPartitions>>,
}

/// A condition of a streams group, with its code on the wire.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum StreamsStatus {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
}

/// The input partitions of the tasks of one member, for interactive queries.
#[derive(Clone, Debug, PartialEq)]
pub struct EndpointPartitions {
    pub endpoint: (Arc<str>, u16),
    pub active: Vec<(Arc<str>, Vec<i32>)>,
    pub standby: Vec<(Arc<str>, Vec<i32>)>,
}

/// A consumer, share or streams group, as its describe API reports it.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupDescription {
    pub state: GroupState,
    pub group_epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: Arc<str>,
    pub members: Vec<MemberDescription>,
    /// With the partition counts of the internal topics, once they all exist.
    pub topology: Option<Topology>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct MemberDescription {
    pub member_id: Arc<str>,
    pub member_epoch: i32,
    pub metadata: MemberMetadata,
    /// In a consumer group this includes the partitions that the member is revoking.
    pub assignment: Units,
    pub target: Units,
}
