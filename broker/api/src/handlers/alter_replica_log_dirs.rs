//! AlterReplicaLogDirs (key 34, KIP-113), which a reassignment plan with `log_dirs` causes.
//!
//! The request only records the target; the owning shard moves the replica in the background. As in
//! Kafka, a replica that this node does not have yet is later created there. Millrace's own
//! [`DELETE_STRAY_INDEX`] deletes a stray directory instead.
//! Source: Kafka's `ReplicaManager.alterReplicaLogDirs`.

use std::collections::BTreeMap;
use std::path::Path;

use context::drives::{Drive, Drives};
use metadata::Image;
use protocol::ErrorCode;
use protocol::log_dirs::DELETE_STRAY_INDEX;
use protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName};

use super::describe_log_dirs::absolute;
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};
use crate::shard::ApiShard;

/// Handles an AlterReplicaLogDirs request. The last directory given for a partition counts.
pub async fn handle(
    ctx: RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let cluster = ctx.cluster(Operation::Alter);
    let node = cluster.as_ref().map(|cluster| (cluster.image(), &cluster.shard().node.drives));
    let check = |path: &str, topic: &str, index: i32| match &node {
        Ok((image, drives)) => request_relocation(image, drives, path, topic, index),
        Err(denied) => denied.code(),
    };
    let mut results: BTreeMap<&TopicName, BTreeMap<i32, ErrorCode>> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            for &index in &topic.partitions {
                let error = match &cluster {
                    Ok(cluster) if index == DELETE_STRAY_INDEX => {
                        let error = delete_stray(cluster.shard(), &dir.path, &topic.name).await;
                        if error == ErrorCode::None {
                            ctx.audit_change(&format!("delete stray {}", topic.name.as_str()));
                        }
                        error
                    }
                    _ => check(&dir.path, &topic.name, index),
                };
                results.entry(&topic.name).or_default().insert(index, error);
                runtime::task::yield_if_needed().await;
            }
        }
    }
    let topics = results.into_iter().map(|(name, partitions)| {
        let partitions = partitions.into_iter().map(|(index, error)| {
            AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(error.code())
        });
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(name.clone())
            .with_partitions(partitions.collect())
    });
    AlterReplicaLogDirsResponse::default().with_results(topics.collect())
}

/// Whether `path` names the drive, as DescribeLogDirs does or as `log.dirs` does.
fn is_at(drive: &Drive, path: &str) -> bool {
    drive.path == Path::new(path) || absolute(&drive.path) == Path::new(path)
}

async fn delete_stray(shard: &ApiShard, path: &str, name: &str) -> ErrorCode {
    let Some(drive) = shard.node.drives.online().into_iter().find(|it| is_at(it, path)) else {
        return ErrorCode::LogDirNotFound;
    };
    match upkeep::delete_stray(&shard.replicas.log_store, &drive.path, name).await {
        Ok(true) => ErrorCode::None,
        Ok(false) => ErrorCode::UnknownTopicOrPartition,
        Err(error) => {
            tracing::warn!(%error, "failed to delete a stray directory");
            ErrorCode::KafkaStorageError
        }
    }
}

fn request_relocation(
    image: &Image,
    drives: &Drives,
    path: &str,
    topic: &str,
    index: i32,
) -> ErrorCode {
    let Some(to) = drives.listed().into_iter().find(|it| is_at(it, path)) else {
        return ErrorCode::LogDirNotFound;
    };
    if to.is_cordoned() {
        return ErrorCode::InvalidReplicaAssignment;
    }
    let Some(placement) = image.topic(topic).and_then(|topic| image.placement(topic, index)) else {
        return ErrorCode::UnknownTopicOrPartition;
    };
    if drives.is_several() {
        // An offline replica can only be copied from another node.
        let is_stuck =
            placement.replicas.len() == 1 && image.offline.contains(image.node, placement.id);
        if is_stuck || !to.is_online() {
            return ErrorCode::KafkaStorageError;
        }
        drives.request_relocation(placement.id, to.id);
    }
    match image.reported_replicas(placement.id, &placement.replicas).contains(&image.node) {
        true => ErrorCode::None,
        false => ErrorCode::ReplicaNotAvailable,
    }
}
