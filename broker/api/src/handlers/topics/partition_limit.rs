//! Enforces each node's limit on partition replicas (`millrace.node.partitions.max`).
//!
//! Internal topics count towards the limit but are never rejected: without them a full node could
//! serve no consumer group. The error is POLICY_VIOLATION, as for Kafka's own limits (KIP-578).

use config::NodeConfig;
use metadata::{
    INTERNAL_TOPICS, Image, PartitionLimitError, PartitionRecord, PartitionRoom, Placer,
    SCHEMAS_TOPIC,
};
use protocol::ErrorCode;

use super::{ApiError, NEW_PARTITIONS_MAX};

impl From<PartitionLimitError> for ApiError {
    fn from(error: PartitionLimitError) -> ApiError {
        ApiError::new(ErrorCode::PolicyViolation, error.to_string())
    }
}

/// Whether a new topic is created whatever the limit.
pub fn is_exempt(name: &str, partitions: usize) -> bool {
    INTERNAL_TOPICS.contains(&name) || (name, partitions) == (SCHEMAS_TOPIC, 1)
}

/// Counts partitions that `placer` has just placed.
pub(super) fn admit(
    room: &mut PartitionRoom<'_>,
    placer: &Placer<'_>,
    partitions: &[PartitionRecord],
) -> Result<(), PartitionLimitError> {
    room.add_to_groups(partitions.iter().map(|partition| partition.group), placer.created())
}

/// Why a topic with the default partition count and replication factor would not fit.
pub fn auto_creation_error(image: &Image, config: &NodeConfig) -> Option<PartitionLimitError> {
    let replicas = usize::try_from(config.default_replication_factor).ok().filter(|n| *n > 0)?;
    let count = usize::try_from(config.num_partitions).ok()?.min(NEW_PARTITIONS_MAX);
    let mut placer = Placer::new(image);
    placer.begin_topic(None);
    let partitions: Option<Vec<_>> = (0..count).map(|_| placer.place(replicas)).collect();
    admit(&mut PartitionRoom::new(image), &placer, &partitions?).err()
}
