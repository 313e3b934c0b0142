//! The tiered topics of a run, the faults of their store, and the check of the bucket at the end.

use std::rc::Rc;
use std::time::Duration;

use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use remote_log::{Layout, SegmentName};
use runtime::task::{Class, spawn};
use runtime::time::{sleep, timeout};

use super::store::Weather;
use crate::cluster::client::Client;
use crate::cluster::consume::Reader;
use crate::cluster::features::Feature;
use crate::cluster::partition_view::{EARLIEST, PartitionView};
use crate::cluster::plan::Plan;
use crate::cluster::topic_kind::TopicKind;
use crate::cluster::{Cluster, TopicPartition};
use crate::shared::topic_name;

/// The ListOffsets timestamp of the first local offset.
pub const EARLIEST_LOCAL: i64 = -4;
/// The ListOffsets timestamp of the last uploaded offset.
pub const LATEST_TIERED: i64 = -5;
/// The URL only passes validation; the nodes get the simulated store.
pub const PROPERTIES: &str = "remote.log.storage.system.enable=true\n\
                              millrace.remote.url=file:///unused\n\
                              millrace.remote.request.timeout.ms=6000\n\
                              millrace.backup.deleted.retention.ms=10000\n\
                              remote.log.manager.task.interval.ms=2000\n";
const CLEAN_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Whether a topic is tiered: a topic of its own, the one with retention, and those that are created
/// and deleted.
pub fn is_tiered(plan: &Plan, topic: &str) -> bool {
    let is_chosen = matches!(TopicKind::of(topic), TopicKind::Tiered | TopicKind::Retained);
    plan.has(Feature::Tiered) && (is_chosen || topic.starts_with("churn"))
}

/// The configs that make a topic tiered or backed up.
pub fn configs(plan: &Plan, topic: &str) -> Vec<(&'static str, String)> {
    let is_rolled_when_idle = plan.choice("local retention", 2) == 0;
    let local_bytes = if is_rolled_when_idle { 0 } else { plan.small_segment_bytes() };
    let configs = [
        ("remote.storage.enable", "true".to_owned()),
        ("local.retention.bytes", local_bytes.to_string()),
    ];
    let configs = configs.into_iter().filter(|_| is_tiered(plan, topic));
    configs.chain(super::backup::config(plan, topic)).collect()
}

/// Whether a fetch of the partition may hit a bit that the store has flipped.
pub fn may_corrupt(cluster: &Cluster, at: &TopicPartition) -> bool {
    is_tiered(&cluster.plan, &at.0) && corrupts(&cluster.plan)
}

/// Share consumers treat corruption as a violation.
fn corrupts(plan: &Plan) -> bool {
    !plan.has(Feature::ShareGroup) && plan.choice("corrupting store", 2) == 0
}

/// Changes the store's behaviour until the run is quiet, while new consumers keep reading the
/// tiered topic from its beginning.
pub async fn disturb(cluster: Rc<Cluster>) {
    let at = (TopicKind::Tiered.name().to_owned(), 0);
    let all = [Weather::Healthy, Weather::Flaky, Weather::Flaky, Weather::Slow, Weather::Down];
    let _backups = spawn(Class::Latency, super::backup::include_tombstones(cluster.clone()));
    while !cluster.quiet.get() {
        cluster.store.state().weather = match cluster.below(3) {
            0 if corrupts(&cluster.plan) => Weather::Corrupting,
            _ => all[cluster.below(all.len() as u64) as usize],
        };
        sleep(Duration::from_millis(cluster.below(3_000))).await;
        if !cluster.may_be_trimmed(&at) {
            let end = cluster.ends.borrow().get(&at).copied().unwrap_or(0);
            Reader::new(&cluster).read_at(&at, cluster.below(end as u64 + 1) as i64 / 2).await;
        }
        super::group_offsets::check(&cluster, None);
        let state = &mut *cluster.store.state();
        if !state.late.is_empty() {
            cluster.mark("a failed write reached the object store later");
        }
        state.objects.extend(state.late.drain(..));
        if cluster.below(4) == 0 {
            state.earlier = state.objects.clone();
        }
    }
    cluster.store.state().weather = Weather::Healthy;
}

/// Waits until the bucket holds exactly the committed segments of the topics that exist, and
/// every replica serves them.
pub async fn check(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::Tiered) {
        return Ok(());
    }
    let clean = async {
        while let Err(defect) = inspect(cluster).await {
            *cluster.last_missing.borrow_mut() = defect;
            sleep(POLL_INTERVAL).await;
        }
    };
    let defect = |_| format!("after {CLEAN_TIMEOUT:?}, {}", cluster.last_missing.take());
    timeout(CLEAN_TIMEOUT, clean).await.map_err(defect)
}

async fn inspect(cluster: &Rc<Cluster>) -> Result<(), String> {
    let mut client = Client::new(cluster);
    let topics = client.metadata().await.topics;
    // A directory that was claimed and never named has only that object.
    let is_used = |key: &&String| !key.ends_with("/identity");
    let first_key = cluster.store.state().objects.keys().find(is_used).cloned();
    let first_key = first_key.ok_or("the bucket is empty")?;
    let layout = Layout(first_key.split('/').next().unwrap_or_default());
    for dir in cluster.store.state().list(&layout.topics()) {
        if !topics.iter().any(|it| Some(*it.topic_id.as_bytes()) == Layout::parse_topic(&dir)) {
            return Err(format!("the bucket has segments of the deleted topic {dir}"));
        }
    }
    let mut partitions = cluster.partitions.borrow().clone();
    partitions.retain(|at| is_tiered(&cluster.plan, &at.0));
    for at in partitions {
        let topic = topics.iter().find(|it| it.name.as_ref().is_some_and(|name| *name.0 == *at.0));
        let dir = layout.partition(*topic.ok_or("a topic is unknown")?.topic_id.as_bytes(), at.1);
        let view = PartitionView::from_leader(&mut client, &at).await;
        let mut offsets = [EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, 0];
        for offset in &mut offsets {
            *offset = view.offset(&mut client, &at, *offset).await.ok_or("a lookup fails")?;
        }
        let [start, local_start, last_tiered, first_by_time] = offsets;
        let names = cluster.store.state().list(&dir);
        let segments: Vec<_> = names.iter().filter_map(|name| SegmentName::parse(name)).collect();
        let is_chain = segments.windows(2).all(|pair| pair[0].end_offset == pair[1].base_offset);
        let begins =
            segments.first().is_none_or(|it| (it.base_offset..it.end_offset).contains(&start));
        let end = segments.last().map_or(0, |last| last.end_offset);
        if !is_chain || !begins || end != last_tiered + 1 || local_start > end.max(start) {
            return Err(format!("{at:?} has the offsets {offsets:?}, and the bucket {names:?}"));
        }
        if start < local_start {
            cluster.mark("records were only in the object store");
            if first_by_time != start {
                return Err(format!("{at:?} begins at {start}, and by time at {first_by_time}"));
            }
        }
        let offsets = segments.iter().map(|segment| segment.base_offset.max(start));
        for offset in offsets.take_while(|offset| *offset < local_start) {
            for &node in &view.replicas {
                if log_start_on(&mut client, node, &at, offset).await != Some(start) {
                    return Err(format!(
                        "node {node} does not serve offset {offset} of {at:?} from {start} on"
                    ));
                }
            }
        }
    }
    Ok(())
}

/// The log start offset that a replica reports, provided that it serves a fetch at `offset`.
async fn log_start_on(
    client: &mut Client,
    node: usize,
    at: &TopicPartition,
    offset: i64,
) -> Option<i64> {
    let partition = FetchPartition::default()
        .with_partition(at.1)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1);
    let topic =
        FetchTopic::default().with_topic(topic_name(&at.0)).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_topics(vec![topic]);
    let response = client.send_request(node, &request).await.ok()?;
    let read = response.responses.first()?.partitions.first()?;
    (read.error_code == 0).then_some(read.log_start_offset)
}
