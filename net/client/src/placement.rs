//! Replica placement: live nodes, partition assignments and reassignments.

use crate::client::{Client, name};
use crate::error::ClientError;
use protocol::StrBytes;
use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest,
};
use std::collections::BTreeMap;

const TIMEOUT_MS: i32 = 30_000;

/// A node that is alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: i32,
    pub address: String,
    pub rack: Option<String>,
}

/// The replicas of one partition; the first is the preferred leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assigned {
    pub topic: String,
    pub partition: i32,
    pub replicas: Vec<i32>,
}

/// The leader of one partition and the state of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionStatus {
    pub topic: String,
    pub partition: i32,
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
    pub offline: Vec<i32>,
}

/// An ongoing reassignment of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassigned {
    pub topic: String,
    pub partition: i32,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

impl Client {
    /// The nodes that are alive, by id.
    pub fn live_nodes(&mut self) -> Result<Vec<Node>, ClientError> {
        let mut nodes: Vec<Node> = self
            .metadata()?
            .brokers
            .iter()
            .map(|node| Node {
                id: node.node_id.0,
                address: crate::unix::node_address(&self.bootstrap, &node.host, node.port),
                rack: node.rack.as_ref().map(ToString::to_string),
            })
            .collect();
        nodes.sort_by_key(|node| node.id);
        Ok(nodes)
    }

    /// Every partition of every topic, internal topics included, with its replicas.
    pub fn assignments(&mut self) -> Result<Vec<Assigned>, ClientError> {
        let mut all = Vec::new();
        for topic in self.metadata()?.topics {
            let name = topic.name.map(|name| name.to_string()).unwrap_or_default();
            for partition in topic.partitions {
                all.push(Assigned {
                    topic: name.clone(),
                    partition: partition.partition_index,
                    replicas: partition.replica_nodes.iter().map(|node| node.0).collect(),
                });
            }
        }
        all.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(all)
    }

    /// The status of every partition, internal topics included, sorted by topic and partition.
    pub fn partition_statuses(&mut self) -> Result<Vec<PartitionStatus>, ClientError> {
        let ids = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect();
        let mut all = Vec::new();
        for topic in self.metadata()?.topics {
            let name = topic.name.map(|name| name.to_string()).unwrap_or_default();
            all.extend(topic.partitions.iter().map(|partition| PartitionStatus {
                topic: name.clone(),
                partition: partition.partition_index,
                leader: Some(partition.leader_id.0).filter(|leader| *leader >= 0),
                replicas: ids(&partition.replica_nodes),
                in_sync: ids(&partition.isr_nodes),
                offline: ids(&partition.offline_replicas),
            }));
        }
        all.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(all)
    }

    /// Reassigns partitions to these replicas. Returns once the reassignments have started.
    pub fn reassign(&mut self, wanted: &[Assigned]) -> Result<(), ClientError> {
        let wanted = wanted.iter().map(|w| (w.topic.as_str(), w.partition, Some(&w.replicas)));
        self.alter(wanted, &[])
    }

    /// Cancels the ongoing reassignments of these partitions.
    pub fn cancel_reassignment(&mut self, of: &[(String, i32)]) -> Result<(), ClientError> {
        self.alter(of.iter().map(|(topic, partition)| (topic.as_str(), *partition, None)), &[])
    }

    /// `shards` is empty, or has the target shard of each partition in the order of the request.
    pub(crate) fn alter<'a>(
        &mut self,
        wanted: impl Iterator<Item = (&'a str, i32, Option<&'a Vec<i32>>)>,
        shards: &[i16],
    ) -> Result<(), ClientError> {
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for (topic, index, replicas) in wanted {
            let replicas = replicas.map(|all| all.iter().copied().map(BrokerId).collect());
            let partition = ReassignablePartition::default().with_partition_index(index);
            topics.entry(topic).or_default().push(partition.with_replicas(replicas));
        }
        let topics = topics.into_iter().map(|(topic, partitions)| {
            ReassignableTopic::default().with_name(name(topic)).with_partitions(partitions)
        });
        let mut request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_topics(topics.collect());
        // Even without shards, the field makes the first replica the leader.
        protocol::balancing::set_shards(&mut request, shards);
        let response = self.any()?.call(&request)?;
        let text = |message: &Option<StrBytes>| message.as_ref().map(ToString::to_string);
        let what = || "change replicas".to_owned();
        ClientError::check(what, response.error_code, text(&response.error_message).as_deref())?;
        for topic in &response.responses {
            for partition in &topic.partitions {
                let index = partition.partition_index;
                let what = || format!("change the replicas of {}-{index}", *topic.name);
                let message = text(&partition.error_message);
                ClientError::check(what, partition.error_code, message.as_deref())?;
            }
        }
        Ok(())
    }

    /// All ongoing reassignments.
    pub fn reassignments(&mut self) -> Result<Vec<Reassigned>, ClientError> {
        let request = ListPartitionReassignmentsRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_topics(None);
        let response = self.ask(&request)?;
        let message = response.error_message.as_ref().map(ToString::to_string);
        ClientError::check(
            || "list reassignments".to_owned(),
            response.error_code,
            message.as_deref(),
        )?;
        let ids = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect();
        let mut all = Vec::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                all.push(Reassigned {
                    topic: topic.name.to_string(),
                    partition: partition.partition_index,
                    adding: ids(&partition.adding_replicas),
                    removing: ids(&partition.removing_replicas),
                });
            }
        }
        Ok(all)
    }
}
