//! Cluster metadata: the records of the metadata log, and the image that results from applying
//! them.
//!
//! Lives on: the shard that hosts raft group 0 writes; every shard holds one immutable [`Image`] at
//! a time.
#![forbid(unsafe_code)]

mod balancer_state;
mod capacity;
mod client_listener;
mod config_changes;
mod deleted_topics;
mod deletion;
mod delta;
mod drives;
mod extensions;
mod format_version;
#[cfg(test)]
mod golden_tests;
mod group_class;
mod group_leaders;
mod group_partitions;
mod ids;
mod image;
mod lagging_replicas;
mod leader_preference;
mod links;
mod lost_offsets;
mod nodes;
mod offline_replicas;
mod ownership;
mod placement;
mod protected_topics;
mod reassignment;
mod record;
mod record_version;
mod redundancy;
mod remote;
mod slots;
mod snapshot;
mod snapshot_encoder;
pub mod staleness;
mod stored_configs;
mod topic_origin;
mod topics;
mod unclean;
pub mod visits;

pub use balancer_state::{BalancerRecord, BalancerState};
pub use capacity::{CapacityRecord, PartitionLimitError, PartitionRoom};
pub use client_listener::{Broker, ClientListener, broker_id, shard_with_id};
pub use deleted_topics::DeletedTopics;
pub use deletion::DeletionLoss;
pub use delta::{ImageDelta, TopicChange};
pub use drives::DriveRecord;
pub use extensions::{Extensions, FormatError};
pub use format_version::FormatVersion;
pub use group_class::class_of;
pub use group_leaders::{LeaderAnnouncement, RaftGroupView};
pub use group_partitions::GroupPartitions;
pub use ids::{
    LeaderEpoch, METADATA_GROUP, METADATA_SHARD, NodeId, Offset, PartitionId, RaftGroupId, TopicId,
    node_of, replica_of,
};
pub use image::{INTERNAL_TOPICS, Image, ImageError, PartitionPlacement, Topic, hosting_shard};
pub use lagging_replicas::LaggingReplicas;
pub use links::{
    AccessEntry, BatchSummary, Link, LinkRecord, LinkSettings, Links, Mirror, MirrorState,
    PartitionPoint, PromotionPoint, RecordChecksum,
};
pub use lost_offsets::LostOffsets;
pub use nodes::{Peering, RegisteredNode, RemovedNode, expulsion_message};
pub use offline_replicas::{OfflineReplicas, OfflineSet};
pub use ownership::{Claim, Ownership, Standing};
pub use placement::{
    Placer, PlannedHandover, Racks, left_over_groups, place_partitions, plan_handovers,
    raise_replication, replica_lists,
};
pub use protected_topics::{ProtectedTopicError, ProtectedTopics, SCHEMAS_TOPIC};
pub use reassignment::{Reassignment, ReassignmentState, Reassignments};
pub use record::{
    BrokerRecord, ConfigChange, ConfigResource, MetadataRecord, PartitionRecord, decode_records,
    encode_records,
};
pub use redundancy::{Redundancy, RedundancyRecord};
pub use remote::RemoteRecord;
pub use snapshot_encoder::SnapshotEncoder;
pub use stored_configs::StoredConfigs;
pub use topic_origin::{MirrorWriter, OriginRecord, TopicOrigin};
pub use unclean::{UncleanElections, UncleanRecord};
