//! DescribeLogDirs (key 35, KIP-113, KIP-827): the data directory, its free space and the sizes of
//! its partitions.
//!
//! A node has one directory. A partition's size is that of its batches, including recently
//! committed ones that are still only in the WAL. Source: Kafka's `ReplicaManager.describeLogDirs`.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use context::Sharded;
use futures_util::future::join_all;
use metadata::PartitionId;
use protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use protocol::{ErrorCode, StrBytes};

use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};
use crate::shard::ApiShard;

/// First version with a top-level error code. Before it, a denied client gets no directories.
const ERROR_FROM: i16 = 3;

/// Handles a DescribeLogDirs request.
pub async fn handle(
    ctx: RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let cluster = match ctx.cluster(Operation::Describe) {
        Ok(cluster) => cluster,
        Err(denied) => {
            let error = if ctx.version() >= ERROR_FROM { denied.code() } else { ErrorCode::None };
            return DescribeLogDirsResponse::default().with_error_code(error.code());
        }
    };
    let shard = cluster.shard();
    let dir = &shard.node.config.data_dir;
    let requested: Option<BTreeSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
        let pairs = topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|index| (&**topic.topic, *index)));
        pairs.collect()
    });
    let (total, usable) = match runtime::fs::disk_space(dir).await {
        Ok(space) => (saturated(space.total), saturated(space.available)),
        Err(_) => (-1, -1),
    };
    let result = DescribeLogDirsResult::default()
        .with_error_code(ErrorCode::None.code())
        .with_log_dir(StrBytes::from_string(dir.display().to_string()))
        .with_topics(topics(shard, requested).await)
        .with_total_bytes(total)
        .with_usable_bytes(usable);
    DescribeLogDirsResponse::default().with_results(vec![result])
}

async fn topics(
    shard: &Rc<ApiShard>,
    requested: Option<BTreeSet<(&str, i32)>>,
) -> Vec<DescribeLogDirsTopic> {
    let image = shard.image();
    let sizes = shard.shards().map(|to| shard.on(to, |there| async move { sizes(&there) }));
    let mut by_topic: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for (id, bytes) in join_all(sizes).await.into_iter().flatten() {
        let Some(topic) = image.topic_by_id(id.topic) else { continue };
        if requested.as_ref().is_none_or(|requested| requested.contains(&(&*topic.name, id.index)))
        {
            let partition = DescribeLogDirsPartition::default()
                .with_partition_index(id.index)
                .with_partition_size(saturated(bytes));
            by_topic.entry(&topic.name).or_default().push(partition);
        }
    }
    let topic = |(name, mut partitions): (&str, Vec<DescribeLogDirsPartition>)| {
        partitions.sort_by_key(|partition| partition.partition_index);
        let name = TopicName(StrBytes::from_string(name.to_owned()));
        DescribeLogDirsTopic::default().with_name(name).with_partitions(partitions)
    };
    by_topic.into_iter().map(topic).collect()
}

fn sizes(shard: &Rc<ApiShard>) -> Vec<(PartitionId, u64)> {
    shard.replicas.owned().iter().map(|partition| (partition.id, partition.size_bytes())).collect()
}

fn saturated(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
