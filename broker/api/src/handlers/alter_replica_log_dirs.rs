//! AlterReplicaLogDirs (key 34, KIP-113), which a reassignment plan with `log_dirs` causes.
//!
//! A node has one directory, so no replica ever moves: the request succeeds for that directory, as
//! on a Kafka broker with one. Source: Kafka's `ReplicaManager.alterReplicaLogDirs`.

use std::collections::BTreeMap;
use std::path::Path;

use protocol::ErrorCode;
use protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName};

use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// Handles an AlterReplicaLogDirs request. The last directory given for a partition counts.
pub async fn handle(
    ctx: RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let image = ctx.cluster(Operation::Alter).map(|cluster| cluster.image());
    let check = |path: &str, topic: &str, index: i32| {
        let image = match &image {
            Ok(image) => image,
            Err(denied) => return denied.code(),
        };
        if Path::new(path) != ctx.config().data_dir {
            return ErrorCode::LogDirNotFound;
        }
        match image.topic(topic).and_then(|topic| image.placement(topic, index)) {
            None => ErrorCode::UnknownTopicOrPartition,
            Some(it) if image.reported_replicas(it.id, &it.replicas).contains(&image.node) => {
                ErrorCode::None
            }
            Some(_) => ErrorCode::ReplicaNotAvailable,
        }
    };
    let mut results: BTreeMap<&TopicName, BTreeMap<i32, ErrorCode>> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            for &index in &topic.partitions {
                let error = check(&dir.path, &topic.name, index);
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
