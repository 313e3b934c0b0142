//! The requests of an operator who has lost nodes, repeated until they take effect.

use super::super::client::Client;
use super::super::{Cluster, TopicPartition, liveness, voters};
use crate::shared::topic_name;
use protocol::ErrorCode;
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::{
    ElectLeadersRequest, ListPartitionReassignmentsRequest, RemoveRaftVoterRequest,
};
use protocol::recovery::{self, Recovery};
use runtime::time::sleep;
use serde_json::Value;
use std::rc::Rc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const UNCLEAN: i8 = 1;
/// Only an unclean election takes a leader epoch this far.
pub const EPOCH_MIN: i32 = 1_000;

/// A client of the nodes other than `lost`.
pub fn client(cluster: &Rc<Cluster>, lost: &[usize]) -> Client {
    let survivors = (0..cluster.nodes.len()).filter(|node| !lost.contains(node));
    Client::with_bootstrap(cluster, survivors.collect())
}

/// The nodes that are metadata voters.
pub async fn voters(client: &mut Client) -> Vec<usize> {
    loop {
        let node = client.cluster.below(client.cluster.nodes.len() as u64) as usize;
        if let Ok(quorum) = voters::describe(client, node).await {
            return quorum.current_voters.iter().map(|it| it.replica_id.0 as usize - 1).collect();
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Sends one request for a recovery, and returns its error code and its report.
pub async fn ask(client: &mut Client, lost: &[usize], executes: bool) -> (i16, Value) {
    let lost_nodes = lost.iter().map(|node| *node as i32 + 1).collect();
    let request = Recovery { lost_nodes, executes, recreates_empty: true }.request();
    let response = client.send_to_any(&request).await;
    let report = recovery::report(&response).expect("every node knows the request");
    (response.error_code, serde_json::from_slice(report).expect("the report is JSON"))
}

/// Does what `millrace cluster recover --recreate-empty` does, until the nodes are expelled and the
/// elections have begun. Returns the plan that was executed.
pub async fn recover(cluster: Rc<Cluster>, lost: Vec<usize>) -> Value {
    recover_with(client(&cluster, &lost), &lost).await
}

/// Like [`recover`], with a client of the caller's choice.
pub async fn recover_with(mut client: Client, lost: &[usize]) -> Value {
    loop {
        sleep(POLL_INTERVAL).await;
        let (code, report) = ask(&mut client, lost, true).await;
        if code == 0 {
            return report;
        }
        client.cluster.last_missing.replace(report.to_string());
    }
}

/// Tries once to take the vote of a node.
pub async fn remove_voter(client: &mut Client, removed: usize) {
    let node = client.first_bootstrap_node();
    let Ok(quorum) = voters::describe(client, node).await else { return };
    for voter in quorum.current_voters {
        if voter.replica_id.0 as usize - 1 == removed {
            let request = RemoveRaftVoterRequest::default()
                .with_cluster_id(None)
                .with_voter_id(voter.replica_id.0)
                .with_voter_directory_id(voter.replica_directory_id);
            client.send_to_any(&request).await;
        }
    }
}

/// Requests an unclean election until the partition has a leader again.
pub async fn elect(cluster: Rc<Cluster>, lost: Vec<usize>, at: TopicPartition) {
    let mut client = client(&cluster, &lost);
    let topic =
        TopicPartitions::default().with_topic(topic_name(&at.0)).with_partitions(vec![at.1]);
    let request = ElectLeadersRequest::default()
        .with_election_type(UNCLEAN)
        .with_topic_partitions(Some(vec![topic]))
        .with_timeout_ms(2_000);
    loop {
        let response = client.send_to_any(&request).await;
        let code = response.replica_election_results[0].partition_result[0].error_code;
        cluster
            .last_missing
            .replace(format!("the election returns {:?}", ErrorCode::from_code(code)));
        if leader_epoch(&mut client, &at).await >= EPOCH_MIN {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn leader_epoch(client: &mut Client, at: &TopicPartition) -> i32 {
    let view = liveness::view(client.metadata().await);
    view.get(&at.0).map_or(0, |partitions| partitions[at.1 as usize].epoch)
}

/// Whether an election of the partition, which has three replicas, is in progress or over.
pub async fn has_begun(client: &mut Client, at: &TopicPartition) -> bool {
    let listed =
        client.send_to_any(&ListPartitionReassignmentsRequest::default().with_topics(None)).await;
    let mut moving =
        listed.topics.iter().filter(|it| **it.name == *at.0).flat_map(|it| &it.partitions);
    moving
        .any(|it| it.partition_index == at.1 && it.replicas.len() - it.removing_replicas.len() == 1)
        || leader_epoch(client, at).await >= EPOCH_MIN
}
