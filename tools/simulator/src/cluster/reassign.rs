//! A client that reassigns partitions while others write to them, and cancels some reassignments.
//!
//! An offline node may delay a reassignment, and one that restarts with a different shard count may
//! cancel it, so the target need not be reached. No record may be lost, and every reassignment must
//! end after healing.

use super::client::Client;
use super::{Cluster, Feature, TopicPartition, polling};
use crate::shared::topic_name;
use protocol::ErrorCode;
use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest,
};
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

/// Reassigns random partitions, including those of topics that are being created and deleted.
pub async fn reassign(cluster: Rc<Cluster>) {
    let mut client = Client::new(&cluster);
    while !cluster.quiet.get() {
        sleep(Duration::from_millis(cluster.below(3_000))).await;
        let at = match cluster.below(5) {
            0 => (format!("churn{}", cluster.below(4)), 0),
            1 if cluster.has(Feature::Claims) => (polling::claims::TOPIC.to_owned(), 0),
            _ => cluster.any_partition(),
        };
        let list = (cluster.below(5) > 0).then(|| draw(&cluster));
        let cancels = list.is_none();
        match send_request(&mut client, &at, list).await {
            Some(ErrorCode::None) if cancels => cluster.mark("a reassignment was cancelled"),
            Some(ErrorCode::None) => cluster.mark("a reassignment began"),
            Some(ErrorCode::NoReassignmentInProgress) if cancels => {}
            // The topic is deleted, not all nodes are registered yet, some are in maintenance, or the
            // response came from a deposed controller.
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidReplicaAssignment) => {
                cluster.mark("a reassignment was rejected");
            }
            Some(error) if error.is_retriable() => {}
            error => return cluster.violation(format!("reassigning {at:?} failed with {error:?}")),
        }
    }
}

/// One to three nodes in any order.
fn draw(cluster: &Cluster) -> Vec<BrokerId> {
    let mut nodes: Vec<BrokerId> = (1..=cluster.nodes.len() as i32).map(BrokerId).collect();
    let count = [1, 2, 3, 3, 3][cluster.below(5) as usize];
    let count = if cluster.plan.needs_redundancy() { 3 } else { count };
    let drawn = (0..count).map(|_| nodes.remove(cluster.below(nodes.len() as u64) as usize));
    drawn.collect()
}

/// The request that reassigns a partition, or cancels its reassignment if `list` is `None`.
pub fn request(
    at: &TopicPartition,
    list: Option<Vec<BrokerId>>,
) -> AlterPartitionReassignmentsRequest {
    let part = ReassignablePartition::default().with_partition_index(at.1).with_replicas(list);
    let topic =
        ReassignableTopic::default().with_name(topic_name(&at.0)).with_partitions(vec![part]);
    AlterPartitionReassignmentsRequest::default()
        .with_timeout_ms(10_000)
        .with_allow_replication_factor_change(true)
        .with_topics(vec![topic])
}

/// Sends a [`request`] until a node responds.
pub async fn send_request(
    client: &mut Client,
    at: &TopicPartition,
    list: Option<Vec<BrokerId>>,
) -> Option<ErrorCode> {
    let response = client.send_to_any(&request(at, list)).await;
    let of_partition = response.responses.first().map(|topic| topic.partitions[0].error_code);
    ErrorCode::from_code(match response.error_code {
        0 => of_partition.unwrap_or(0),
        whole => whole,
    })
}

/// Whether a node lists the partition as being reassigned.
pub async fn is_in_progress(client: &mut Client, node: usize, at: &TopicPartition) -> bool {
    if super::balancing::is_moving(client, node).await {
        return true;
    }
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    let Ok(response) = client.send_request(node, &request).await else { return false };
    let topics = response.topics.iter().filter(|topic| topic.name.0.as_str() == at.0);
    topics.flat_map(|topic| &topic.partitions).any(|partition| partition.partition_index == at.1)
}

/// Describes an ongoing reassignment that the node lists; `None` also if it does not respond.
pub async fn first_in_progress(client: &mut Client, node: usize) -> Option<String> {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    let response = client.send_request(node, &request).await.ok()?;
    let Some(topic) = response.topics.first() else {
        let is_moving = super::balancing::is_moving(client, node).await;
        return is_moving.then(|| "a partition is moving between shards".to_owned());
    };
    let at = topic.partitions.first()?;
    let (name, index) = (&topic.name, at.partition_index);
    let (adding, removing) = (&at.adding_replicas, &at.removing_replicas);
    Some(format!("{name:?}-{index} is adding {adding:?} and removing {removing:?}"))
}
