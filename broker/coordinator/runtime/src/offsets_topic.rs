//! The topic `__consumer_offsets`: its creation, and the mapping of groups to its partitions.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Change, ChangeError};
use metadata::{
    Image, MetadataRecord, NodeId, PartitionPlacement, Topic, TopicId, place_partitions,
};

use crate::shard::GroupShard;

/// The topic that stores groups and committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Minimum interval between warnings about missing nodes, which every client retry would repeat.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Longest that the request which creates the topic waits for its leaders to be elected.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(1);

/// The placement of a group's coordinator, or `None` while the topic does not exist.
pub(crate) fn coordinator_of(image: &Image, group_id: &str) -> Option<PartitionPlacement> {
    let topic: &Arc<Topic> = image.topic(OFFSETS_TOPIC)?;
    let index = coordinator::partition_of(group_id, topic.partitions.len() as i32);
    image.placement(topic, index)
}

impl GroupShard {
    /// Creates the topic if it is not there yet; afterwards every shard knows it.
    ///
    /// It gets `offsets.topic.replication.factor` replicas, or one on each node if the cluster has
    /// fewer; `offsets_replication.rs` then warns, and adds the rest later. Creation waits for the
    /// voters that the file names, since those are known to be coming.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn ensure_offsets_topic(self: &Rc<Self>) -> Result<(), ChangeError> {
        if self.image().topic(OFFSETS_TOPIC).is_some() {
            return Ok(());
        }
        let config = &self.node.config;
        let partitions = config.offsets_topic_partitions;
        let segment_bytes = config.offsets_topic_segment_bytes;
        let configs = vec![
            ("cleanup.policy".to_owned(), "compact".to_owned()),
            ("compression.type".to_owned(), "producer".to_owned()),
            ("segment.bytes".to_owned(), segment_bytes.to_string()),
        ];
        let topic = TopicId::random();
        let wanted = usize::try_from(config.offsets_topic_replication_factor).unwrap_or(1);
        let voters: Vec<NodeId> =
            config.quorum.voters.iter().map(|it| NodeId(it.node_id)).collect();
        let missing = self
            .cluster
            .controller()
            .change_metadata(move |image| {
                if image.topic(OFFSETS_TOPIC).is_some() {
                    return Change { records: Vec::new(), response: None };
                }
                // A voter that has not registered yet may turn out to be a broker.
                let expected = voters.iter().filter(|id| !image.nodes.contains_key(*id)).count();
                let replicas = wanted.clamp(1, (image.brokers().count() + expected).max(1));
                let placed = place_partitions(image, partitions as usize, replicas);
                let Some((mut records, partitions)) = placed else {
                    return Change { records: Vec::new(), response: Some(replicas) };
                };
                let name = OFFSETS_TOPIC.to_owned();
                records.push(MetadataRecord::CreateTopic { topic, name, partitions, configs });
                Change { records, response: None }
            })
            .await?;
        if let Some(replicas) = missing
            && self.groups.missing_nodes_warning.is_due(WARNING_INTERVAL)
        {
            tracing::warn!(
                "consumer groups are unavailable until {replicas} nodes can host replicas of \
                 {OFFSETS_TOPIC} (offsets.topic.replication.factor); start the missing nodes"
            );
        }
        let created = self.image().topic(OFFSETS_TOPIC).map(|topic| topic.id);
        self.replicas.leaders_known(created.as_slice(), LEADER_WAIT_MAX).await;
        Ok(())
    }
}
