//! A client that adds and removes metadata voters, one at a time, across leader changes.
//!
//! A change without a response may still be executed much later. So the only checks are Raft's
//! invariants at every step, and that the group has a leader after healing.

use super::Cluster;
use super::client::Client;
use crate::shared::topic_name;
use crate::wire::Lost;
use protocol::ErrorCode;
use protocol::messages::describe_quorum_request::{PartitionData as AskedPartition, TopicData};
use protocol::messages::describe_quorum_response::PartitionData;
use protocol::messages::{AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest};
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

/// Repeatedly promotes an observer or removes a voter.
pub async fn change_voters(cluster: Rc<Cluster>) {
    let mut client = Client::new(&cluster);
    while !cluster.quiet.get() {
        sleep(Duration::from_millis(cluster.below(4_000))).await;
        let node = cluster.below(cluster.nodes.len() as u64) as usize;
        let Ok(quorum) = describe(&mut client, node).await else { continue };
        let adds = cluster.below(2) == 0;
        let those = if adds { &quorum.observers } else { &quorum.current_voters };
        if those.is_empty() || (!adds && those.len() == 1) {
            continue;
        }
        let chosen = &those[cluster.below(those.len() as u64) as usize];
        let (id, directory) = (chosen.replica_id.0, chosen.replica_directory_id);
        if directory.is_nil() {
            continue; // the node is joining and not registered yet
        }
        let code = match adds {
            true => {
                let request = AddRaftVoterRequest::default()
                    .with_cluster_id(None)
                    .with_timeout_ms(2_000)
                    .with_voter_id(id)
                    .with_voter_directory_id(directory);
                client.send_to_any(&request).await.error_code
            }
            false => {
                let request = RemoveRaftVoterRequest::default()
                    .with_cluster_id(None)
                    .with_voter_id(id)
                    .with_voter_directory_id(directory);
                client.send_to_any(&request).await.error_code
            }
        };
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None) if adds => cluster.mark("a voter was added"),
            Some(ErrorCode::None) if id == quorum.leader_id.0 => {
                cluster.mark("the metadata leader was removed as a voter");
            }
            Some(ErrorCode::None) => cluster.mark("a voter was removed"),
            Some(ErrorCode::DuplicateVoter) if adds => {}
            Some(ErrorCode::VoterNotFound) if !adds => {}
            Some(ErrorCode::InvalidRequest) if !adds => {
                cluster.mark("a voter needed for a live majority was not removed");
            }
            Some(ErrorCode::PolicyViolation) if cluster.has(super::Feature::PlannedWork) => {
                cluster.mark("the quorum did not come to need a node in maintenance");
            }
            Some(error) if error.is_retriable() => {}
            error => {
                let what = if adds { "added" } else { "removed" };
                return cluster.violation(format!("voter {id} could not be {what}: {error:?}"));
            }
        }
    }
}

/// The metadata quorum, which any node gets from the quorum's leader.
pub async fn describe(client: &mut Client, node: usize) -> Result<PartitionData, Lost> {
    let topic = TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![AskedPartition::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let mut response = client.send_request(node, &request).await?;
    let partition = response.topics.pop().and_then(|mut topic| topic.partitions.pop());
    partition.filter(|reported| reported.error_code == 0).ok_or(Lost)
}
