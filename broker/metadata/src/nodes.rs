//! Nodes in the image: their registrations, addresses and fencing state.

use std::sync::Arc;

use crate::client_listener::endpoints_max;
use crate::ids::{NodeId, TopicId};
use crate::image::Image;
use crate::record::{BrokerRecord, MetadataRecord};

/// A node as other nodes and clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisteredNode {
    /// `broker.rack`.
    pub rack: Option<Arc<str>>,
    /// Listener name, security protocol, host, port. A shard-direct listener has one per shard.
    pub endpoints: Arc<[(String, String, String, u16)]>,
    /// It has stopped, or its session has timed out: it is hidden from clients and leads no new partition.
    pub fenced: bool,
    /// How other nodes reach it; absent for a standalone node.
    pub peering: Option<Peering>,
    /// False for `process.roles=controller`: such a node serves no clients and gets no replicas.
    pub is_broker: bool,
}

/// The part of a cluster node's registration that its peers use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peering {
    /// `directory.id`.
    pub directory: TopicId,
    /// Host and port for other nodes.
    pub peer: (Arc<str>, u16),
    /// Its number of shards.
    pub shards: u16,
    /// The broker epoch: the metadata index of the node's latest registration.
    pub epoch: u64,
}

/// A node that is no longer registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovedNode {
    /// Its last registration.
    pub node: RegisteredNode,
    /// Its data directory must not rejoin the cluster.
    pub expelled: bool,
}

/// What the operator of a node whose data directory is barred is to do. The handshake between nodes
/// has one rejection for both causes.
pub fn expulsion_message(NodeId(node): NodeId) -> String {
    format!(
        "node {node} was removed from the cluster, or was expelled by a recovery, so its data \
         directory cannot rejoin; its files are kept. To use this host again, move that directory \
         aside, and start the node with an empty directory"
    )
}

impl RemovedNode {
    fn had(&self, directory: TopicId) -> bool {
        self.node.peering.as_ref().is_none_or(|peering| peering.directory == directory)
    }

    pub fn to_records(&self, id: NodeId) -> [MetadataRecord; 2] {
        let RemovedNode { node, expelled } = self;
        let gone = match expelled {
            true => MetadataRecord::ExpelNode { node: id },
            false => MetadataRecord::RemoveNode { node: id },
        };
        [node.to_record(id), gone]
    }
}

impl RegisteredNode {
    pub(crate) fn to_record(&self, node: NodeId) -> MetadataRecord {
        let RegisteredNode { rack, endpoints, fenced, peering, is_broker } = self;
        let rack = rack.as_deref().map(str::to_owned);
        let endpoints = endpoints.to_vec();
        let register = match is_broker {
            true => MetadataRecord::RegisterBroker,
            false => MetadataRecord::RegisterController,
        };
        match peering {
            None => MetadataRecord::RegisterNode { node, rack, endpoints },
            Some(Peering { directory, peer, shards, epoch }) => register(BrokerRecord {
                node,
                rack,
                endpoints,
                directory: *directory,
                peer: (peer.0.to_string(), peer.1),
                shards: *shards,
                epoch: *epoch,
                fenced: *fenced,
            }),
        }
    }

    /// Host and port for clients of a listener, if the node has one of that name.
    pub fn endpoint(&self, listener: &str) -> Option<(&str, u16)> {
        let own = self.endpoints.iter().find(|(name, ..)| name == listener)?;
        Some((&own.2, own.3))
    }
}

impl Image {
    pub fn register(&mut self, broker: &BrokerRecord, is_broker: bool) {
        let peering = Peering {
            directory: broker.directory,
            peer: (broker.peer.0.as_str().into(), broker.peer.1),
            shards: broker.shards.max(1),
            epoch: if broker.epoch == 0 { self.index } else { broker.epoch },
        };
        let registered = RegisteredNode {
            rack: broker.rack.as_deref().map(Arc::from),
            endpoints: broker.endpoints.clone().into(),
            fenced: broker.fenced,
            peering: Some(peering),
            is_broker,
        };
        self.has_shard_endpoints |= endpoints_max(&broker.endpoints) > 1;
        self.nodes.insert(broker.node, registered);
        self.removed.remove(&broker.node);
    }

    pub fn remove_node(&mut self, id: NodeId, expelled: bool) {
        self.balancer.end_maintenance(id);
        if let Some(node) = self.nodes.remove(&id) {
            self.removed.insert(id, RemovedNode { node, expelled });
        }
    }

    /// Whether the cluster was recovered from lost nodes, so that the metadata may lack topics, and
    /// partitions records, that were never deleted.
    pub fn may_have_lost_topics(&self) -> bool {
        self.unclean.has_expelled_any() || self.removed.values().any(|removed| removed.expelled)
    }

    /// Whether a recovery or a removal has barred this data directory of a node for good.
    pub fn is_barred_directory(&self, id: NodeId, directory: TopicId) -> bool {
        self.removed.get(&id).is_some_and(|removed| removed.expelled && removed.had(directory))
            || self.unclean.bars(directory)
    }

    /// Whether a node has ever registered.
    pub fn knows_node(&self, id: NodeId) -> bool {
        self.nodes.contains_key(&id) || self.removed.contains_key(&id)
    }

    /// Checks whether a data directory may be used with a node id.
    ///
    /// # Errors
    /// A message for the operator that explains why not.
    pub fn check_directory(&self, id: NodeId, directory: TopicId) -> Result<(), String> {
        let node = id.0;
        if self.is_barred_directory(id, directory) {
            return Err(expulsion_message(id));
        }
        let known = self.nodes.get(&id).and_then(|node| node.peering.as_ref());
        if known.is_some_and(|known| known.directory != directory) {
            return Err(format!("node.id={node} is used by a node with another data directory"));
        }
        let replicas = self.replicas_on(id);
        if self.removed.get(&id).is_some_and(|removed| !removed.had(directory)) && replicas > 0 {
            return Err(format!(
                "node.id={node} is still assigned replicas of {replicas} partitions that were in \
                 another data directory"
            ));
        }
        Ok(())
    }

    pub(crate) fn fence(&mut self, node: NodeId, fenced: bool) {
        if let Some(node) = self.nodes.get_mut(&node) {
            node.fenced = fenced;
        }
    }

    /// Registered nodes that can host replicas, fenced or not.
    pub fn brokers(&self) -> impl Iterator<Item = (&NodeId, &RegisteredNode)> {
        self.nodes.iter().filter(|(_, node)| node.is_broker)
    }

    /// Brokers that are not fenced, which are the ones reported to clients.
    pub fn live_nodes(&self) -> impl Iterator<Item = (&NodeId, &RegisteredNode)> {
        self.brokers().filter(|(_, node)| !node.fenced)
    }

    /// Whether a node is known and not fenced.
    pub fn is_live(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| !node.fenced)
    }

    /// The live nodes among `replicas`; all of them if none is live, since Kafka's ISR is never
    /// empty.
    pub(crate) fn live_of(&self, replicas: &Arc<[NodeId]>) -> Arc<[NodeId]> {
        let live = || replicas.iter().copied().filter(|node| self.is_live(*node));
        match live().count() {
            0 => replicas.clone(),
            all if all == replicas.len() => replicas.clone(),
            _ => live().collect(),
        }
    }

    /// Whether a node is fenced or not registered.
    pub fn is_fenced(&self, node: NodeId) -> bool {
        !self.is_live(node)
    }

    /// The controller to report to clients of `listener`: the metadata leader if it is live and has
    /// that listener, else this node, which forwards their requests.
    pub fn controller_node(&self, listener: &str) -> NodeId {
        let is_there =
            |node: &NodeId| self.is_live(*node) && self.nodes[node].endpoint(listener).is_some();
        self.controller.filter(is_there).unwrap_or(self.node)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::ids::RaftGroupId;
    use crate::record::PartitionRecord;
    use config::NodeConfig;

    const THREE: NodeId = NodeId(3);

    fn broker(node: i32, directory: u8) -> MetadataRecord {
        MetadataRecord::RegisterBroker(BrokerRecord {
            node: NodeId(node),
            rack: None,
            endpoints: Vec::new(),
            directory: TopicId([directory; 16]),
            peer: ("h".to_owned(), 1),
            shards: 1,
            epoch: 1,
            fenced: false,
        })
    }

    fn image(records: &[MetadataRecord]) -> Image {
        let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        for record in records {
            image.apply(record).unwrap();
        }
        image
    }

    fn with_a_topic(then: MetadataRecord) -> Image {
        let group = RaftGroupId(1);
        let voters = vec![NodeId(1), THREE];
        image(&[
            broker(1, 1),
            broker(3, 3),
            MetadataRecord::CreateRaftGroup { group, voters },
            MetadataRecord::CreateTopic {
                topic: TopicId([9; 16]),
                name: "t".to_owned(),
                partitions: vec![PartitionRecord { group, epoch_base: 0 }],
                configs: Vec::new(),
            },
            then,
        ])
    }

    #[test]
    fn a_fenced_node_is_not_in_the_reported_isr_unless_all_are_fenced() {
        let mut image = with_a_topic(MetadataRecord::Fence { node: THREE });
        let reported =
            |image: &Image| image.placement(image.topic("t").unwrap(), 0).unwrap().in_sync;
        assert_eq!(*reported(&image), [NodeId(1)]);
        image.apply(&MetadataRecord::Fence { node: NodeId(1) }).unwrap();
        assert_eq!(*reported(&image), [NodeId(1), THREE]);
    }

    #[test]
    fn a_new_directory_can_reuse_a_removed_node_id_only_once_it_has_no_replicas() {
        let mut image = with_a_topic(MetadataRecord::RemoveNode { node: THREE });
        let (old, new) = (TopicId([3; 16]), TopicId([4; 16]));
        assert_eq!(image.check_directory(THREE, old), Ok(()));
        let rejected = image.check_directory(THREE, new).unwrap_err();
        assert!(rejected.contains("1 partitions"), "{rejected}");
        assert!(image.unused_groups_of(THREE).is_empty());
        let end = MetadataRecord::ChangeRaftGroup { group: RaftGroupId(1), voters: Vec::new() };
        assert!(image.apply(&end).is_err(), "it has a partition");
        image.apply(&MetadataRecord::DeleteTopic { topic: TopicId([9; 16]) }).unwrap();
        assert_eq!(image.unused_groups_of(THREE), [RaftGroupId(1)]);
        image.apply(&end).unwrap();
        assert_eq!(image.check_directory(THREE, new), Ok(()));
        image.apply(&broker(3, 4)).unwrap();
        assert!(image.check_directory(THREE, old).is_err());
        assert!(image.removed.is_empty());
    }

    #[test]
    fn the_directory_of_an_expelled_node_is_rejected_even_after_a_snapshot() {
        let image = with_a_topic(MetadataRecord::ExpelNode { node: THREE });
        let again = self::image(&image.to_records());
        for image in [image, again] {
            assert!(image.is_fenced(THREE) && !image.nodes.contains_key(&THREE));
            assert!(image.may_have_lost_topics());
            let rejected = image.check_directory(THREE, TopicId([3; 16])).unwrap_err();
            assert!(rejected.contains("empty directory"), "{rejected}");
        }
    }
}
