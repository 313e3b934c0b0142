//! The brokers that the clients of one listener see.
//!
//! A node registers a shard-direct listener with one endpoint per shard, and each of them is a
//! broker. The first has the node's own id, so the id of a node is a broker id on every listener;
//! shard N has `node.id + N * SHARD_ID_STEP`. The ids follow from the image alone, so all nodes
//! report the same ones, whatever their own shard counts and listener settings.
//!
//! A Unix socket is not registered, because only its own node knows who can reach it. Its clients
//! see that node at the socket's path, and the others on a listener that is registered.

use config::SHARD_ID_STEP;
use runtime::Mutant;
use runtime::shards::ShardId;

use crate::ids::{NodeId, PartitionId, RaftGroupId};
use crate::image::{Image, hosting_shard};
use crate::nodes::RegisteredNode;

/// A listener, as the source of broker ids and addresses.
#[derive(Clone, Copy, Debug)]
pub struct ClientListener<'a> {
    /// As in `listeners`. For a Unix socket, the listener on which its clients reach other nodes.
    pub name: &'a str,
    /// The advertised path, for a Unix socket.
    pub socket: Option<&'a str>,
    /// False for a client inside the process, which sees nodes on every listener.
    pub shows_shards: bool,
}

/// A node, or one of its shards, as a client sees it.
#[derive(Clone, Copy, Debug)]
pub struct Broker<'a> {
    /// The id in responses.
    pub id: NodeId,
    /// The node's registration.
    pub node: &'a RegisteredNode,
    /// The advertised host.
    pub host: &'a str,
    /// The advertised port.
    pub port: u16,
}

impl<'a> ClientListener<'a> {
    /// A listener on TCP.
    pub const fn named(name: &'a str) -> ClientListener<'a> {
        ClientListener { name, socket: None, shows_shards: true }
    }

    /// Whether the clients have an address for `node`.
    pub fn reaches(self, image: &'a Image, node: NodeId) -> bool {
        self.brokers_of(image, node).next().is_some()
    }

    /// Whether any broker id may differ from its node's id.
    pub fn may_show_shards(self, image: &Image) -> bool {
        self.shows_shards && image.has_shard_endpoints
    }

    /// All brokers, fenced ones too, in the order of their nodes.
    pub fn brokers(self, image: &'a Image) -> impl Iterator<Item = Broker<'a>> {
        image.nodes.keys().flat_map(move |node| self.brokers_of(image, *node))
    }

    /// The broker that serves `group` on `node`, unless the node lacks this listener.
    pub fn broker(self, image: &'a Image, node: NodeId, group: RaftGroupId) -> Option<Broker<'a>> {
        let count = self.brokers_of(image, node).count();
        let shard = match Mutant::ShardDirectNamesFirstShard.is_on() {
            true => 0,
            false => hosting_shard(group, count.max(1)).index(),
        };
        self.brokers_of(image, node).nth(shard)
    }

    /// The id of the broker that has, or is being assigned, the partition's replica on `node`.
    pub fn replica_id(self, image: &Image, partition: PartitionId, node: NodeId) -> NodeId {
        let group = match image.is_adding_replica(partition, node) {
            true => image.reassignment_of(partition).map(|reassignment| reassignment.to),
            false => image.group_of(partition),
        };
        group.and_then(|group| self.broker(image, node, group)).map_or(node, |broker| broker.id)
    }

    fn brokers_of(self, image: &'a Image, id: NodeId) -> impl Iterator<Item = Broker<'a>> {
        let count_max = if self.shows_shards { usize::MAX } else { 1 };
        image.nodes.get(&id).into_iter().flat_map(move |node| {
            let socket = self.socket.filter(|_| id == image.node).map(|path| (path, 0));
            let registered = (node.endpoints.iter())
                .filter(move |(name, ..)| socket.is_none() && name == self.name)
                .map(|(_, _, host, port)| (host.as_str(), *port));
            let endpoints = socket.into_iter().chain(registered);
            endpoints.take(count_max).zip(0..).map(move |((host, port), shard)| Broker {
                id: broker_id(id, ShardId(shard)),
                node,
                host,
                port,
            })
        })
    }
}

/// The id of a shard on a shard-direct listener.
pub fn broker_id(node: NodeId, shard: ShardId) -> NodeId {
    NodeId(node.0.saturating_add(i32::from(shard.0).saturating_mul(SHARD_ID_STEP)))
}

/// The node and shard that `id` stands for on a shard-direct listener, unless it is a node's own id.
pub fn shard_with_id(image: &Image, id: NodeId) -> Option<(NodeId, ShardId)> {
    let shard = u16::try_from(id.0 / SHARD_ID_STEP).ok().filter(|shard| *shard > 0)?;
    let node = NodeId(id.0 % SHARD_ID_STEP);
    let is_shard = usize::from(shard) < endpoints_max(&image.nodes.get(&node)?.endpoints);
    (is_shard && !image.nodes.contains_key(&id)).then_some((node, ShardId(shard)))
}

/// The most endpoints that one listener has; those of a listener are adjacent.
pub(crate) fn endpoints_max(endpoints: &[(String, String, String, u16)]) -> usize {
    endpoints.chunk_by(|one, next| one.0 == next.0).map(<[_]>::len).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use config::NodeConfig;

    use super::*;
    use crate::ids::TopicId;
    use crate::record::{MetadataRecord, PartitionRecord};

    const DIRECT: ClientListener<'_> = ClientListener::named("DIRECT");
    const PARTITION: PartitionId = PartitionId { topic: TopicId([7; 16]), index: 0 };

    /// Node N has N shards. The partition moves from group 6 on nodes 1 and 2 to group 5 on 2 and 3.
    fn image() -> Image {
        let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let endpoint = |name: &str, port| (name.to_owned(), String::new(), "h".to_owned(), port);
        let nodes = (1..=3).map(|id: u16| {
            let shards = (0..id).map(|shard| endpoint("DIRECT", 10 * id + shard));
            let endpoints = shards.chain([endpoint("SHARED", id)]).collect();
            MetadataRecord::RegisterNode { node: NodeId(id.into()), rack: None, endpoints }
        });
        let (from, to, topic) = (RaftGroupId(6), RaftGroupId(5), PARTITION.topic);
        let partitions = vec![PartitionRecord { group: from, epoch_base: 0 }];
        let records = nodes.chain([
            MetadataRecord::CreateRaftGroup { group: from, voters: vec![NodeId(1), NodeId(2)] },
            MetadataRecord::CreateRaftGroup { group: to, voters: vec![NodeId(2), NodeId(3)] },
            MetadataRecord::CreateTopic { topic, name: "t".into(), partitions, configs: vec![] },
            MetadataRecord::BeginReassignment { topic, index: 0, to, id: 1 },
        ]);
        records.for_each(|record| image.apply(&record).unwrap());
        image
    }

    #[test]
    fn each_shard_of_a_shard_direct_listener_is_a_broker() {
        let image = image();
        let brokers = |listener: ClientListener<'_>| -> Vec<_> {
            listener.brokers(&image).map(|broker| (broker.id.0, broker.port)).collect()
        };
        let shards = [(1, 10), (2, 20), (1_000_002, 21), (3, 30), (1_000_003, 31), (2_000_003, 32)];
        assert_eq!(brokers(DIRECT), shards);
        assert_eq!(brokers(ClientListener { name: "SHARED", ..DIRECT }), [(1, 1), (2, 2), (3, 3)]);
        let in_process = ClientListener { shows_shards: false, ..DIRECT };
        assert_eq!(brokers(in_process), [(1, 10), (2, 20), (3, 30)]);
    }

    #[test]
    fn the_clients_of_a_socket_see_its_node_at_the_path_and_the_others_on_the_network() {
        let mut image = image();
        image.node = NodeId(2);
        let brokers = |name| -> Vec<_> {
            let listener = ClientListener { socket: Some("/s"), ..ClientListener::named(name) };
            assert!(listener.reaches(&image, NodeId(2)));
            assert_eq!(listener.replica_id(&image, PARTITION, NodeId(2)), NodeId(2));
            listener.brokers(&image).map(|it| (it.id.0, it.host, it.port)).collect()
        };
        assert_eq!(brokers("SHARED"), [(1, "h", 1), (2, "/s", 0), (3, "h", 3)]);
        assert_eq!(brokers("DIRECT")[1..4], [(2, "/s", 0), (3, "h", 30), (1_000_003, "h", 31)]);
        assert_eq!(brokers(""), [(2, "/s", 0)]);
    }

    #[test]
    fn a_replica_has_the_id_of_its_shard_and_an_adding_one_that_of_its_future_shard() {
        let image = image();
        let ids = [1, 2, 3, 4].map(|node| DIRECT.replica_id(&image, PARTITION, NodeId(node)).0);
        assert_eq!(ids, [1, 1_000_002, 1_000_003, 4]);
    }

    #[test]
    fn only_the_ids_of_registered_shards_resolve() {
        let image = image();
        assert_eq!(shard_with_id(&image, NodeId(2_000_003)), Some((NodeId(3), ShardId(2))));
        for id in [3, 1_000_001, 2_000_002, 1_000_004, -1, -1_000_003, i32::MAX] {
            assert_eq!(shard_with_id(&image, NodeId(id)), None, "{id}");
        }
    }
}
