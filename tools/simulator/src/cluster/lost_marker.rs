//! Scenario: an isolated leader appends an abort marker that it cannot commit.
//!
//! The marker has ended the transaction in the leader's producer state. Once deposed, the replica
//! must report the transaction as open again; otherwise its next checkpoint would omit it. Random
//! faults hardly show this: the coordinator repeats a lost marker, which restores the agreement.

use super::client::Client;
use super::features::Feature;
use super::plan::Client as Kind;
use super::topic_kind::TopicKind;
use super::transactional::TransactionalProducer;
use super::{Cluster, TopicPartition, faults, liveness};
use crate::shared::{RETRY_PAUSE, topic_name};
use checker::{OpKind, Outcome};
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::describe_producers_response::ProducerState;
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{DescribeProducersRequest, ProducerId, WriteTxnMarkersRequest};
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

pub const TRANSACTIONAL_ID: &str = "lost-marker";
/// The scenario is skipped if the transaction has not begun by then.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// A leader without a majority steps down within this time.
const STEP_DOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs after healing, beside the other clients, in half of the runs with transactions.
pub async fn run(cluster: &Rc<Cluster>) -> Result<(), String> {
    let is_drawn = cluster.has(Feature::Transactions) && cluster.plan.choice("lost marker", 2) == 0;
    // A reassignment may have left a single replica, which commits alone.
    if !is_drawn || cluster.with(Kind::Reassigner) {
        return Ok(());
    }
    let mut partitions = cluster.partitions.borrow().clone();
    partitions
        .retain(|at| cluster.plan.is_replicated(at) && TopicKind::of(&at.0) == TopicKind::Plain);
    let Some(at) = cluster.pick(&partitions) else { return Ok(()) };
    let op = cluster.begin(cluster.process(), OpKind::Transaction);
    let begin = async {
        let mut producer = TransactionalProducer::init(cluster, TRANSACTIONAL_ID).await.ok()?;
        producer.send(op, at).await.ok().map(|()| producer)
    };
    let producer = timeout(BEGIN_TIMEOUT, begin).await;
    cluster.end(op, Outcome::Fail);
    let Ok(Some(mut producer)) = producer else { return Ok(()) };
    let mut client = Client::new(cluster);
    let leader = client.leader(at).await;
    faults::isolate(cluster, leader);
    let result = abort_on_isolated(&mut client, leader, at, producer.producer_id()).await;
    faults::clear_faults(cluster);
    liveness::wait_for_leaders(cluster).await?;
    // If the abort fails, the transaction times out.
    let _ = timeout(BEGIN_TIMEOUT, producer.end(false)).await;
    result
}

/// Aborts the transaction as `kafka-transactions abort` does, and waits until that is undone.
async fn abort_on_isolated(
    client: &mut Client,
    node: usize,
    at: &TopicPartition,
    producer_id: ProducerId,
) -> Result<(), String> {
    // The transaction may have timed out already.
    let Some(open) = open_transaction(client, node, at, producer_id).await else { return Ok(()) };
    let topic = WritableTxnMarkerTopic::default()
        .with_name(topic_name(&at.0))
        .with_partition_indexes(vec![at.1]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(producer_id)
        .with_producer_epoch(open.producer_epoch as i16)
        .with_topics(vec![topic]);
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    if let Ok(response) = client.send_request(node, &request).await
        && response.markers[0].topics[0].partitions[0].error_code == 0
    {
        return Err(format!("isolated node {node} acknowledged a marker for {at:?}"));
    }
    client.cluster.mark("an isolated leader was sent a marker");
    let start = open.current_txn_start_offset;
    let reopened = async {
        while open_transaction(client, node, at, producer_id)
            .await
            .is_none_or(|it| it.current_txn_start_offset != start)
        {
            sleep(RETRY_PAUSE).await;
        }
    };
    timeout(STEP_DOWN_TIMEOUT, reopened).await.map_err(|_| {
        format!("an uncommitted marker ended the transaction at {start} of {at:?} on node {node}")
    })
}

/// The producer's state on a replica, if it has an open transaction there.
async fn open_transaction(
    client: &mut Client,
    node: usize,
    at: &TopicPartition,
    producer_id: ProducerId,
) -> Option<ProducerState> {
    let topic =
        TopicRequest::default().with_name(topic_name(&at.0)).with_partition_indexes(vec![at.1]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let mut response = client.send_request(node, &request).await.ok()?;
    let mut producers = response.topics.remove(0).partitions.remove(0).active_producers.into_iter();
    producers.find(|it| it.producer_id == producer_id && it.current_txn_start_offset >= 0)
}
