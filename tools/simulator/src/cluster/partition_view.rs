//! One partition as a node describes it in Metadata and ListOffsets responses.

use super::TopicPartition;
use super::client::Client;
use crate::shared::{RETRY_PAUSE, topic_name};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{BrokerId, ListOffsetsRequest, MetadataRequest};
use runtime::time::sleep;

/// The ListOffsets timestamp of the high watermark.
pub const LATEST: i64 = -1;
/// The ListOffsets timestamp of the log start offset.
pub const EARLIEST: i64 = -2;

/// Nodes are given by their index in the cluster.
#[derive(Clone, Debug)]
pub struct PartitionView {
    pub leader: Option<usize>,
    pub leader_epoch: i32,
    pub replicas: Vec<usize>,
    pub isr: Vec<usize>,
    pub offline: Vec<usize>,
}

impl PartitionView {
    /// `None` if the node does not respond or does not know the partition.
    pub async fn from_node(
        client: &mut Client,
        node: usize,
        at: &TopicPartition,
    ) -> Option<PartitionView> {
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(&at.0)));
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        let response = client.send_request(node, &request).await.ok()?;
        let partitions = &response.topics.first()?.partitions;
        let partition = partitions.iter().find(|partition| partition.partition_index == at.1)?;
        let index = |id: &BrokerId| usize::try_from(id.0 - 1).ok();
        let indexes = |ids: &[BrokerId]| ids.iter().filter_map(index).collect();
        Some(PartitionView {
            leader: index(&partition.leader_id),
            leader_epoch: partition.leader_epoch,
            replicas: indexes(&partition.replica_nodes),
            isr: indexes(&partition.isr_nodes),
            offline: indexes(&partition.offline_replicas),
        })
    }

    /// Retries until the leader describes the partition.
    pub async fn from_leader(client: &mut Client, at: &TopicPartition) -> PartitionView {
        loop {
            let leader = client.leader(at).await;
            match PartitionView::from_node(client, leader, at).await {
                Some(view) if view.leader == Some(leader) => return view,
                _ => client.forget_leaders(),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Asks the leader for an offset; `None` unless it still leads in this epoch.
    pub async fn offset(
        &self,
        client: &mut Client,
        at: &TopicPartition,
        timestamp: i64,
    ) -> Option<i64> {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(at.1)
            .with_current_leader_epoch(self.leader_epoch)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(&at.0))
            .with_partitions(vec![partition]);
        let request =
            ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let response = client.send_request(self.leader?, &request).await.ok()?;
        let partition = &response.topics[0].partitions[0];
        (partition.error_code == 0).then_some(partition.offset)
    }
}
