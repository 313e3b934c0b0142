//! A coordinator's internal topic: its creation, and the mapping of keys to its partitions.

use std::rc::Rc;
use std::time::Duration;

use cluster::{Change, ChangeError};
use coordinator_core::partition_of;
use metadata::{MetadataRecord, NodeId, PartitionPlacement, TopicId, place_partitions};

use crate::{Coordinator, CoordinatorRuntime, TopicSettings};

/// Minimum interval between warnings about a failed creation, which every client retry would repeat.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Longest that the request which creates the topic waits for its leaders to be elected.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(1);

impl<S: Coordinator> CoordinatorRuntime<S> {
    /// The placement of a key's partition, or `None` while the topic does not exist.
    pub fn placement_of(&self, key: &str) -> Option<PartitionPlacement> {
        let image = self.images.current();
        let topic = image.topic(S::TOPIC)?;
        image.placement(topic, partition_of(key, topic.partitions.len() as i32))
    }

    /// The node that coordinates a key, or `None` while that is unknown.
    pub fn coordinator_leader(&self, key: &str) -> Option<NodeId> {
        self.placement_of(key)?.leader
    }

    /// Creates the topic if it is not there yet; afterwards every shard knows it.
    ///
    /// It gets the configured replication factor, or one replica on each node if the cluster has
    /// fewer; `topic_replication.rs` then warns, and adds the rest later. Creation waits for the
    /// voters that the file names, since those are known to be coming.
    ///
    /// # Errors
    /// [`ChangeError`], which is also logged.
    pub async fn ensure_topic(self: &Rc<Self>) -> Result<(), ChangeError> {
        if self.images.current().topic(S::TOPIC).is_some() {
            return Ok(());
        }
        let config = &self.shard.node.config;
        let TopicSettings { partitions, replication_factor, configs } = S::topic_settings(config);
        let topic = TopicId::random();
        let voters: Vec<NodeId> =
            config.quorum.voters.iter().map(|it| NodeId(it.node_id)).collect();
        let missing = self
            .metadata_writer
            .change_metadata(move |image| {
                if image.topic(S::TOPIC).is_some() {
                    return Change { records: Vec::new(), response: None };
                }
                // A voter that has not registered yet may turn out to be a broker.
                let expected = voters.iter().filter(|id| !image.knows_node(**id)).count();
                let nodes = image.brokers().count() + expected;
                let replicas = replication_factor.clamp(1, nodes.max(1));
                let placed = place_partitions(image, partitions, replicas);
                let Some((mut records, partitions)) = placed else {
                    return Change { records: Vec::new(), response: Some(replicas) };
                };
                let name = S::TOPIC.to_owned();
                records.push(MetadataRecord::CreateTopic { topic, name, partitions, configs });
                Change { records, response: None }
            })
            .await
            .inspect_err(|cause| {
                if self.creation_warning.is_due(WARNING_INTERVAL) {
                    tracing::warn!(topic = S::TOPIC, %cause, "failed to auto-create a topic");
                }
            })?;
        if let Some(replicas) = missing
            && self.missing_nodes_warning.is_due(WARNING_INTERVAL)
        {
            let (subject, topic, key) = (S::SUBJECT, S::TOPIC, S::REPLICATION_FACTOR_KEY);
            tracing::warn!(
                "{subject} are unavailable until {replicas} nodes can host replicas of {topic} \
                 ({key}); start the missing nodes"
            );
        }
        let created = self.images.current().topic(S::TOPIC).map(|topic| topic.id);
        self.images.leaders_known(created.as_slice(), LEADER_WAIT_MAX).await;
        Ok(())
    }
}
