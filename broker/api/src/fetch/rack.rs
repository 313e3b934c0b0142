//! Selects the preferred read replica (KIP-392): one in the consumer's own rack.
//!
//! Decided from the metadata image on the shard that received the request. Source: Kafka's
//! `ReplicaManager.findPreferredReadReplica` and `RackAwareReplicaSelector`. The choice is the
//! leader if it is in the client's rack, else an in-sync replica in that rack, else the leader.
//! Among several candidates the largest id wins, as in Kafka for equally caught-up replicas.
//! A node in maintenance is about to stop, so it gets no consumers and returns those that it has.

use metadata::{ClientListener, FormatVersion, Image, NodeId, Topic};

/// The consumer's rack and listener.
pub struct Reader<'a> {
    /// `client.rack`; empty if unset.
    pub rack: &'a str,
    /// The listener that the consumer connected to.
    pub listener: ClientListener<'a>,
}

/// The in-sync replica in the consumer's rack, if this node leads the partition and is in another
/// rack.
pub fn preferred_replica(
    image: &Image,
    topic: &Topic,
    index: i32,
    reader: &Reader<'_>,
) -> Option<NodeId> {
    let placement = image.placement(topic, index)?;
    if reader.rack.is_empty() || placement.leader != Some(image.node) {
        return None;
    }
    let is_in_rack = |id: &NodeId| {
        let node = image.nodes.get(id).filter(|node| !node.fenced);
        node.is_some_and(|node| {
            node.rack.as_deref() == Some(reader.rack) && reader.listener.reaches(image, *id)
        })
    };
    if is_in_rack(&image.node) {
        return None;
    }
    placement
        .in_sync
        .iter()
        .copied()
        .filter(|id| is_in_rack(id) && !image.is_in_maintenance(*id))
        .max()
}

/// Whether this node sends a consumer with a rack back to the leader of a partition. A leader of an
/// older release would only send it here again.
pub fn returns_consumers(image: &Image, topic: &Topic, index: i32) -> bool {
    let leader = || image.serving_leader(&image.placement(topic, index)?);
    image.is_in_maintenance(image.node)
        && image.format_version() >= FormatVersion::V11
        && leader().is_some_and(|leader| leader != image.node)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use config::NodeConfig;

    use super::*;
    use metadata::{BrokerRecord, LeaderAnnouncement, MetadataRecord, PartitionRecord};
    use metadata::{RaftGroupId, TopicId};

    /// Nodes 1, 2, ... in these racks, and one topic on all of them. The local node, 1, leads.
    fn image(racks: &[&str]) -> Image {
        let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        for (id, rack) in (1..).zip(racks) {
            let endpoint =
                ("PLAINTEXT".to_owned(), "PLAINTEXT".to_owned(), "h".to_owned(), id as u16);
            let record = BrokerRecord {
                node: NodeId(id),
                rack: Some((*rack).to_owned()).filter(|rack| !rack.is_empty()),
                endpoints: vec![endpoint],
                directory: TopicId([id as u8; 16]),
                peer: ("h".to_owned(), 1),
                shards: 1,
                epoch: 1,
                fenced: false,
            };
            image.apply(&MetadataRecord::RegisterBroker(record)).unwrap();
        }
        let group = RaftGroupId(1);
        let voters = (1..=racks.len() as i32).map(NodeId).collect();
        image.apply(&MetadataRecord::CreateRaftGroup { group, voters }).unwrap();
        let create = MetadataRecord::CreateTopic {
            topic: TopicId([9; 16]),
            name: "t".to_owned(),
            partitions: vec![PartitionRecord { group, epoch_base: 0 }],
            configs: Vec::new(),
        };
        image.apply(&create).unwrap();
        lead(&mut image, 1, 1, None);
        image
    }

    fn lead(image: &mut Image, node: i32, term: u64, isr: Option<&[i32]>) {
        let isr = isr.map(|ids| ids.iter().copied().map(NodeId).collect());
        image.note_leader(LeaderAnnouncement { group: 1, leader: Some(NodeId(node)), term, isr });
    }

    fn prefers(image: &Image, rack: &str) -> Option<i32> {
        let topic = image.topic("t").unwrap();
        let reader = Reader { rack, listener: ClientListener::named("PLAINTEXT") };
        preferred_replica(image, topic, 0, &reader).map(|node| node.0)
    }

    #[test]
    fn a_consumer_is_redirected_to_the_replica_in_its_rack() {
        let image = image(&["a", "b", "c"]);
        assert_eq!(prefers(&image, "b"), Some(2));
        assert_eq!(prefers(&image, "c"), Some(3));
        assert_eq!(prefers(&image, "a"), None, "the leader is in that rack");
        assert_eq!(prefers(&image, "d"), None, "no replica is in that rack");
        assert_eq!(prefers(&image, ""), None, "the consumer has no rack");
    }

    #[test]
    fn a_fenced_or_out_of_sync_replica_is_not_preferred() {
        let mut image = image(&["a", "b", "b"]);
        assert_eq!(prefers(&image, "b"), Some(3));
        image.apply(&MetadataRecord::Fence { node: NodeId(3) }).unwrap();
        assert_eq!(prefers(&image, "b"), Some(2));
        lead(&mut image, 1, 1, Some(&[1]));
        assert_eq!(prefers(&image, "b"), None);
    }

    #[test]
    fn only_the_leader_redirects_consumers() {
        let mut image = image(&["a", "b", "c"]);
        lead(&mut image, 2, 2, None);
        assert_eq!(prefers(&image, "c"), None);
    }

    #[test]
    fn a_leader_without_a_rack_redirects_consumers_to_their_rack() {
        let image = image(&["", "b"]);
        assert_eq!(prefers(&image, "b"), Some(2));
        assert_eq!(prefers(&image, ""), None);
    }
}
