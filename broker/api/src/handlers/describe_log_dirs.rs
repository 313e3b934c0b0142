//! DescribeLogDirs (key 35, KIP-113, KIP-827, KIP-1066): each directory of `log.dirs`, its free
//! space and the sizes of its partitions.
//!
//! A partition's size is that of its batches, including recently committed ones that are still only
//! in the WAL. A replica that is being moved is also listed, as a future replica, in its target. It
//! counts as moved only once it is complete there and a restart would find it.
//! Source: Kafka's `ReplicaManager.describeLogDirs`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;

use context::drives::{DriveCondition, RequestedRelocation};
use context::{DiskLag, Sharded};
use futures_util::future::join_all;
use metadata::{PartitionId, TopicId};
use protocol::log_dirs::{ContentKind, DirContent, asks_for_contents, set_contents, set_cordoned};
use protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use protocol::{ErrorCode, StrBytes};
use recovery::Need;
use runtime::fs::{DiskSpace, disk_space};
use runtime::time::timeout;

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
    let requested: Option<BTreeSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
        let pairs = topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|index| (&**topic.topic, *index)));
        pairs.collect()
    });
    let mut topics = topics(shard, &ctx, requested).await;
    let mut results = Vec::new();
    for drive in shard.node.drives.listed() {
        let path = StrBytes::from_string(absolute(&drive.path).display().to_string());
        let mut result = DescribeLogDirsResult::default().with_log_dir(path);
        (result.total_bytes, result.usable_bytes) = (-1, -1);
        if !drive.is_online() {
            results.push(result.with_error_code(ErrorCode::KafkaStorageError.code()));
            continue;
        }
        if let Some(space) = space_of(shard, &drive.path).await {
            result.total_bytes = saturated(space.total);
            result.usable_bytes = saturated(space.available);
        }
        if drive.is_cordoned() {
            set_cordoned(&mut result, ctx.version());
        }
        results.push(result.with_topics(topics.remove(&drive.id).unwrap_or_default()));
    }
    let mut response = DescribeLogDirsResponse::default().with_results(results);
    if asks_for_contents(&request) {
        match contents(shard).await {
            Ok(contents) => set_contents(&mut response, &contents),
            Err(error) => {
                tracing::warn!(%error, "failed to list a log directory");
                response.error_code = ErrorCode::KafkaStorageError.code();
            }
        }
    }
    response
}

/// Gives up once any drive hangs, which may block the thread that reads the space of all drives.
async fn space_of(shard: &ApiShard, dir: &Path) -> Option<DiskSpace> {
    let mut space = pin!(disk_space(dir));
    loop {
        if let Ok(space) = timeout(DiskLag::ROUND, space.as_mut()).await {
            return space.ok();
        }
        let drives = shard.node.drives.online();
        if drives.iter().any(|drive| drive.condition() == Some(DriveCondition::Hung)) {
            return None;
        }
    }
}

/// The path by which clients know a directory. As in Kafka, it is absolute even if `log.dirs` is not.
pub(super) fn absolute(path: &Path) -> PathBuf {
    if path.is_absolute() {
        return path.to_owned();
    }
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// What the online drives hold besides replicas.
async fn contents(shard: &Rc<ApiShard>) -> std::io::Result<Vec<DirContent>> {
    let mut contents = Vec::new();
    for drive in shard.node.drives.online() {
        let content = |path: &Path, kind, bytes| {
            let [dir, path] = [&drive.path, path].map(|it| absolute(it).display().to_string());
            DirContent { dir, path, kind, bytes }
        };
        for (path, need) in shard.drive_contents.needed_files(&drive).await? {
            let kind = match need {
                Need::SpillLog => ContentKind::SpillLog,
                Need::WalCopy => ContentKind::WalCopy,
                Need::Unreleased => ContentKind::Unreleased,
            };
            contents.push(content(&path, kind, 0));
        }
        // Listed last, because an unreleased directory may become a stray.
        let strays = upkeep::list_strays(&drive.path).await?;
        contents.extend(strays.iter().map(|it| content(&it.path, ContentKind::Stray, it.bytes)));
    }
    Ok(contents)
}

/// A replica of this node.
struct Replica {
    id: PartitionId,
    drive: TopicId,
    bytes: u64,
    records: i64,
    moving: Option<RequestedRelocation>,
}

/// The topics that the client's broker has on each drive.
async fn topics(
    shard: &Rc<ApiShard>,
    ctx: &RequestContext,
    requested: Option<BTreeSet<(&str, i32)>>,
) -> BTreeMap<TopicId, Vec<DescribeLogDirsTopic>> {
    let image = shard.image();
    let replicas = ctx.own_shards().map(|to| shard.on(to, |there| async move { replicas(&there) }));
    let mut partitions: BTreeMap<(TopicId, &str), Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for Replica { id, drive, bytes, records, moving } in
        join_all(replicas).await.into_iter().flatten()
    {
        runtime::task::yield_if_slice_used().await;
        let Some(topic) = image.topic_by_id(id.topic) else { continue };
        if requested.as_ref().is_some_and(|it| !it.contains(&(&*topic.name, id.index))) {
            continue;
        }
        let sized = |bytes| {
            let partition = DescribeLogDirsPartition::default().with_partition_index(id.index);
            partition.with_partition_size(saturated(bytes))
        };
        partitions.entry((drive, &topic.name)).or_default().push(sized(bytes));
        if let Some(moving) = moving.filter(|moving| moving.to != drive) {
            // Files are copied, not records, so the lag is an estimate.
            let copied = moving.relocated_bytes.unwrap_or(0).min(bytes);
            let lag = records as f64 * (bytes - copied) as f64 / bytes.max(1) as f64;
            let future = sized(copied).with_is_future_key(true).with_offset_lag(lag.ceil() as i64);
            partitions.entry((moving.to, &topic.name)).or_default().push(future);
        }
    }
    let mut topics: BTreeMap<TopicId, Vec<DescribeLogDirsTopic>> = BTreeMap::new();
    for ((drive, name), mut partitions) in partitions {
        partitions.sort_by_key(|partition| partition.partition_index);
        let name = TopicName(StrBytes::from_string(name.to_owned()));
        let topic = DescribeLogDirsTopic::default().with_name(name).with_partitions(partitions);
        topics.entry(drive).or_default().push(topic);
    }
    topics
}

fn replicas(shard: &Rc<ApiShard>) -> Vec<Replica> {
    let relocations = shard.node.drives.relocations();
    let describe = |partition: Rc<replica::Partition>| {
        let (state, moving) = (partition.state(), relocations.get(&partition.id).copied());
        let drive = moving.and_then(|it| it.from).unwrap_or_else(|| partition.drive().id);
        let records = state.high_watermark() - state.log_start_offset();
        Replica { id: partition.id, drive, bytes: partition.size_bytes(), records, moving }
    };
    shard.replicas.partitions.owned().into_iter().map(describe).collect()
}

fn saturated(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
