//! Replica health gauges, computed from the newest metadata image.
//!
//! Runs on the side thread that serves `/metrics`, once per scrape, so it costs the shards nothing.
//!
//! Source: Kafka's `UnderReplicatedPartitions`, `UnderMinIsrPartitionCount`,
//! `OfflinePartitionsCount`, `LeaderCount`, `FencedBrokerCount`, `ActiveControllerCount` and
//! `current-leader` of its `raft-metrics`.

use controller::health::PartitionHealth;
use metadata::staleness::{lacks_metadata_leader, may_be_stale};
use metadata::{Image, Redundancy};

use crate::readiness::count_out_of_sync;

/// Replica health, counted over all partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaHealth {
    /// Partitions that this node leads.
    pub led: u64,
    /// Partitions led here whose ISR is smaller than their replica set.
    pub under_replicated: u64,
    /// Partitions led here whose ISR is smaller than `min.insync.replicas`.
    pub under_min_in_sync: u64,
    /// Partitions in the whole cluster that have no leader.
    pub without_leader: u64,
    /// Partitions in the whole cluster that have yet to regain their replication factor.
    pub lacking_replicas: u64,
    /// Replicas on this node that have to catch up.
    pub out_of_sync: u64,
    /// Nodes that are fenced.
    pub nodes_fenced: u64,
    /// 1 if this node is the metadata leader.
    pub metadata_leader: u64,
    /// 1 if this node knows no metadata leader, so its view of other nodes is stale.
    pub metadata_unreachable: u64,
    /// 1 if other nodes may know metadata or leaders that this node does not.
    pub metadata_stale: u64,
}

impl ReplicaHealth {
    /// Computes the counts. Visits every partition.
    pub fn of(image: &Image) -> ReplicaHealth {
        let fenced = image.nodes.values().filter(|node| node.fenced).count();
        let is_alone = image.nodes.values().all(|node| node.peering.is_none());
        let mut health = ReplicaHealth {
            nodes_fenced: fenced as u64,
            metadata_leader: u64::from(is_alone || image.controller == Some(image.node)),
            metadata_unreachable: u64::from(lacks_metadata_leader(image)),
            metadata_stale: u64::from(may_be_stale(image)),
            lacking_replicas: Redundancy::all_lacking(image).count() as u64,
            out_of_sync: count_out_of_sync(image) as u64,
            ..ReplicaHealth::default()
        };
        for topic in image.topics() {
            let least = usize::try_from(topic.config.min_insync_replicas).unwrap_or(1);
            let indexes = 0..topic.partitions.len() as i32;
            for placement in indexes.filter_map(|index| image.placement(topic, index)) {
                let state = PartitionHealth::of(image, &placement);
                health.without_leader += u64::from(state == PartitionHealth::Offline);
                if state == PartitionHealth::Offline || placement.leader != Some(image.node) {
                    continue;
                }
                let (in_sync, replicas) = (placement.in_sync.len(), placement.replicas.len());
                health.led += 1;
                health.under_replicated += u64::from(state == PartitionHealth::UnderReplicated);
                health.under_min_in_sync += u64::from(in_sync < least.min(replicas));
            }
        }
        health
    }

    /// The name, help text and value of each gauge.
    pub fn gauges(&self) -> [(&'static str, &'static str, u64); 10] {
        [
            ("partitions_led", "Partitions that this node leads", self.led),
            (
                "partitions_under_replicated",
                "Partitions led here that have fewer replicas in sync than they should",
                self.under_replicated,
            ),
            (
                "partitions_under_min_insync",
                "Partitions led here that reject acks=all because of min.insync.replicas",
                self.under_min_in_sync,
            ),
            (
                "partitions_without_leader",
                "Partitions in the cluster without a working leader, as far as this node knows",
                self.without_leader,
            ),
            (
                "partitions_lacking_replicas",
                "Partitions in the cluster with fewer replicas than before a recovery",
                self.lacking_replicas,
            ),
            (
                "metadata_stale",
                "1 while other nodes may know metadata or partition leaders that this node does not",
                self.metadata_stale,
            ),
            (
                "replicas_out_of_sync",
                "Replicas on this node that have to catch up before the node is ready",
                self.out_of_sync,
            ),
            ("nodes_fenced", "Nodes of the cluster that are currently fenced", self.nodes_fenced),
            ("metadata_leader", "1 on the node that leads the metadata", self.metadata_leader),
            (
                "metadata_unreachable",
                "1 while this node knows no metadata leader, so its view of other nodes is stale",
                self.metadata_unreachable,
            ),
        ]
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use config::NodeConfig;

    use super::*;
    use metadata::{BrokerRecord, LeaderAnnouncement, MetadataRecord, PartitionRecord};
    use metadata::{NodeId, RaftGroupId, TopicId};

    fn broker(id: i32) -> MetadataRecord {
        MetadataRecord::RegisterBroker(BrokerRecord {
            node: NodeId(id),
            rack: None,
            endpoints: Vec::new(),
            directory: TopicId([id as u8; 16]),
            peer: ("h".to_owned(), 1),
            shards: 1,
            epoch: 1,
            fenced: false,
        })
    }

    /// The image of node 1 of three. Node 1 leads partition 0, node 2 leads partition 1, and
    /// partition 2 has no leader.
    pub(crate) fn image() -> Image {
        let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let groups = [1, 2, 3].map(RaftGroupId);
        let voters = || [1, 2, 3].map(NodeId).to_vec();
        let mut records: Vec<_> = [1, 2, 3].map(broker).into();
        records.extend(
            groups.map(|group| MetadataRecord::CreateRaftGroup { group, voters: voters() }),
        );
        records.push(MetadataRecord::CreateTopic {
            topic: TopicId([9; 16]),
            name: "t".to_owned(),
            partitions: groups.map(|group| PartitionRecord { group, epoch_base: 0 }).into(),
            configs: vec![("min.insync.replicas".to_owned(), "3".to_owned())],
        });
        records.iter().for_each(|record| image.apply(record).unwrap());
        for (group, leader) in [(1, 1), (2, 2)] {
            let leader = Some(NodeId(leader));
            image.note_leader(LeaderAnnouncement { group, leader, term: 1, isr: None });
        }
        image.controller = Some(NodeId(3));
        image
    }

    #[test]
    fn a_fenced_node_makes_partitions_under_replicated_or_leaderless() {
        let mut image = image();
        let healthy = ReplicaHealth::of(&image);
        assert_eq!(healthy, ReplicaHealth { led: 1, without_leader: 1, ..Default::default() });
        image.apply(&MetadataRecord::Fence { node: NodeId(2) }).unwrap();
        let degraded = ReplicaHealth {
            led: 1,
            under_replicated: 1,
            under_min_in_sync: 1,
            without_leader: 2,
            nodes_fenced: 1,
            ..Default::default()
        };
        assert_eq!(ReplicaHealth::of(&image), degraded);
    }

    #[test]
    fn a_partition_whose_leader_is_silent_has_no_leader() {
        let mut image = image();
        image.silent_leaders.insert(RaftGroupId(2));
        assert_eq!(ReplicaHealth::of(&image).without_leader, 2);
    }

    #[test]
    fn a_node_without_a_metadata_leader_reports_it() {
        let mut image = image();
        image.controller = None;
        assert_eq!(ReplicaHealth::of(&image).metadata_unreachable, 1);
    }
}
