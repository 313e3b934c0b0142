//! Feature `transactions`: read-process-write clients on the partitions that other producers write
//! to. Consumers read with `read_committed`, and after healing every transaction must end.

use super::client::Client;
use super::coordinated::{Coordinated, REQUEST_TIMEOUT};
use super::features::Feature;
use super::partition_view::LATEST;
use super::topic_kind::TopicKind;
use super::transactional::{Stopped, TransactionalProducer};
use super::{Cluster, TopicPartition, lost_marker, polling, processor};
use crate::shared::{RETRY_PAUSE, text, topic_name};
use checker::{Observation, OpKind, Outcome};
use protocol::ErrorCode;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{
    BrokerId, DescribeTransactionsRequest, DescribeTransactionsResponse, ListOffsetsRequest,
};
use runtime::task::{Class, Task, spawn};
use runtime::time::{Instant, sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

pub const TRANSACTIONAL_IDS: [&str; 3] = ["txn0", "txn1", "txn2"];
/// With `producer-bound`, these end transactions without records, which leave only fences.
const FENCE_IDS: [&str; 4] = ["fence0", "fence1", "fence2", "fence3"];
const PARTITIONS_PER_EMPTY_TRANSACTION: usize = 4;
/// Instances per transactional id, which bounds the cost of a run.
const INSTANCES_MAX: usize = 12;
/// The longest transaction timeout, the interval of its check, and some slack.
const END_TIMEOUT: Duration = Duration::from_secs(40);

/// The tasks end when the run is quiet.
pub fn start_clients(cluster: &Rc<Cluster>) -> Vec<Task<()>> {
    let ids = TRANSACTIONAL_IDS.into_iter().filter(|_| cluster.has(Feature::Transactions));
    let processors = ids.map(|id| spawn(Class::Latency, restart_instances(cluster.clone(), id)));
    let fences =
        fence_ids(cluster).map(|id| spawn(Class::Latency, leave_fences(cluster.clone(), id)));
    processors.chain(fences).collect()
}

fn fence_ids(cluster: &Cluster) -> impl Iterator<Item = &'static str> + use<> {
    let is_on = cluster.has(Feature::Transactions) && cluster.has(Feature::ProducerBound);
    FENCE_IDS.into_iter().filter(move |_| is_on)
}

/// Makes the partitions drop fences, those of the other transactional clients too.
async fn leave_fences(cluster: Rc<Cluster>, id: &str) {
    for _ in 0..INSTANCES_MAX {
        if abort_empty_transaction(&cluster, id).await.is_err() && cluster.quiet.get() {
            break;
        }
        sleep(Duration::from_millis(cluster.below(2_000))).await;
    }
}

async fn abort_empty_transaction(cluster: &Rc<Cluster>, id: &str) -> Result<(), Stopped> {
    let mut producer = TransactionalProducer::init_with(cluster, id, false).await?;
    for _ in 0..PARTITIONS_PER_EMPTY_TRANSACTION {
        producer.add_partition(&any_partition(cluster)).await?;
    }
    producer.end(false).await
}

/// A partition that may hold transactions. A power cut may tear a transaction on a `memory` topic,
/// and the retention check counts only the bytes of other producers.
pub fn any_partition(cluster: &Cluster) -> TopicPartition {
    loop {
        let at = cluster.any_partition();
        if !cluster.plan.is_volatile(&at) && TopicKind::of(&at.0) != TopicKind::Retained {
            return at;
        }
    }
}

/// Starts one instance after another. Some start while their predecessor still runs.
async fn restart_instances(cluster: Rc<Cluster>, id: &str) {
    let (input, mut zombies) = (any_partition(&cluster), Vec::new());
    for _ in 0..INSTANCES_MAX {
        let instance = processor::run_instance(cluster.clone(), id.to_owned(), input.clone());
        let instance = spawn(Class::Latency, instance);
        match cluster.below(4) {
            0 => zombies.push(instance),
            _ => instance.await,
        }
        if cluster.quiet.get() {
            break;
        }
        sleep(Duration::from_millis(cluster.below(2_000))).await;
    }
    for zombie in zombies {
        zombie.await;
    }
}

/// Waits until no transaction is open at its coordinator or on a partition, or holds offsets of a
/// group. The checker reports partitions where one stays open.
pub async fn wait_until_ended(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::Transactions) {
        return Ok(());
    }
    // One that added a partition and wrote nothing holds back no reader, but still gets a marker.
    let ids = TRANSACTIONAL_IDS.into_iter().chain([lost_marker::TRANSACTIONAL_ID]);
    for id in ids.chain(fence_ids(cluster)).chain(polling::transactional_ids(cluster)) {
        let ended = timeout(END_TIMEOUT, wait_for_coordinator(cluster, id)).await;
        ended.map_err(|_| format!("transaction {id} is open {END_TIMEOUT:?} after healing"))??;
    }
    let (partitions, deadline) =
        (cluster.partitions.borrow().clone(), Instant::now() + END_TIMEOUT);
    let mut client = Client::new(cluster);
    for at in &partitions {
        while !is_stable(&mut client, at).await && Instant::now() < deadline {
            client.forget_leaders();
            sleep(4 * RETRY_PAUSE).await;
        }
    }
    for id in TRANSACTIONAL_IDS {
        let mut group = Coordinated::new(cluster, id);
        let stable = async { while let Ok(None) = group.committed(&partitions).await {} };
        let stable = timeout(END_TIMEOUT, stable).await;
        stable.map_err(|_| format!("group {id} has unstable offsets after healing"))?;
    }
    Ok(())
}

/// Waits until the coordinator has written every marker of the last transaction of `id`.
async fn wait_for_coordinator(cluster: &Rc<Cluster>, id: &str) -> Result<(), String> {
    let mut coordinator = Coordinated::for_transactions(cluster, id);
    let request =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![text(id).into()]);
    let code = |response: &DescribeTransactionsResponse| response.transaction_states[0].error_code;
    loop {
        match coordinator.send_request(&request, REQUEST_TIMEOUT, code).await {
            Ok(None) => {}
            Ok(Some(response)) => match response.transaction_states[0].transaction_state.as_str() {
                "Empty" | "CompleteCommit" | "CompleteAbort" => return Ok(()),
                _ => sleep(4 * RETRY_PAUSE).await,
            },
            Err(Some(ErrorCode::TransactionalIdNotFound)) => return Ok(()),
            Err(error) => return Err(format!("transaction {id} cannot be described: {error:?}")),
        }
    }
}

async fn is_stable(client: &mut Client, at: &TopicPartition) -> bool {
    let (Some(end), Some(stable)) =
        (end_offset(client, at, 0).await, end_offset(client, at, 1).await)
    else {
        return false;
    };
    let cluster = &client.cluster;
    let op = cluster.begin(cluster.process(), OpKind::Observe);
    let mut history = cluster.history.borrow_mut();
    let partition = history.partition(&format!("{}-{}", at.0, at.1));
    history.observe(op, Observation::HighWatermark { partition, offset: end });
    history.observe(op, Observation::LastStableOffset { partition, offset: stable });
    drop(history);
    cluster.end(op, Outcome::Ok);
    stable >= end
}

async fn end_offset(client: &mut Client, at: &TopicPartition, isolation_level: i8) -> Option<i64> {
    let partition = ListOffsetsPartition::default()
        .with_partition_index(at.1)
        .with_current_leader_epoch(-1)
        .with_timestamp(LATEST);
    let topic =
        ListOffsetsTopic::default().with_name(topic_name(&at.0)).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level(isolation_level)
        .with_topics(vec![topic]);
    let leader = client.leader(at).await;
    let response = client.send_request(leader, &request).await.ok()?;
    let found = &response.topics[0].partitions[0];
    (found.error_code == 0).then_some(found.offset)
}
