//! The addresses that a node keeps as its images change.

use metadata::{BrokerRecord, MetadataRecord, TopicId};
use replica::fixture::on_a_shard;

use super::*;
use crate::ClusterShard;

fn registration(node: i32, directory: u8) -> MetadataRecord {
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

#[test]
fn the_first_image_frees_the_id_of_a_node_that_was_removed_since_the_checkpoint() {
    on_a_shard(|bench| async move {
        let shard = ClusterShard::new(&bench.shard);
        shard.enter_cluster();
        let before = shard.metadata_writer.latest();
        let mut image = (*before).clone();
        (2..=4).for_each(|node| image.apply(&registration(node, 7)).unwrap());
        shard.peers.learn_nodes_of(&image);
        for node in [2, 3].map(NodeId) {
            image.apply(&MetadataRecord::RemoveNode { node }).unwrap();
        }
        // The successor of node 3 has joined already.
        let connections = shard.peers.connections().unwrap();
        let successor = NodeAddress { host: "h".to_owned(), port: 1, directory: Some([8; 16]) };
        connections.set_node(3, successor);
        shard.peers.clone().image_installed(&ImageDelta::between(&before, &image));
        assert_eq!(
            [2, 3, 4].map(|node| connections.node_state(node).is_some()),
            [false, true, true]
        );
    });
}

#[test]
fn a_newer_view_of_a_node_outlasts_the_images_before_it() {
    on_a_shard(|bench| async move {
        let shard = ClusterShard::new(&bench.shard);
        shard.enter_cluster();
        let node = NodeId(3);
        let directory = || shard.peers.connections()?.node_state(node.0)?.address.directory;
        let sighting = |index, directory| {
            let address =
                NodeAddress { host: "h".to_owned(), port: 1, directory: Some([directory; 16]) };
            Sighting { index, address: Some(address) }
        };
        shard.peers.learn(node, sighting(100, 7));
        shard.peers.learn(node, sighting(120, 8));
        shard.peers.learn(node, sighting(110, 7));
        assert_eq!(directory(), Some([8; 16]));

        let mut image = (*shard.metadata_writer.latest()).clone();
        let mut install = |index, record| {
            let before = image.clone();
            image.index = index;
            image.apply(&record).unwrap();
            shard.peers.clone().image_installed(&ImageDelta::between(&before, &image));
        };
        install(100, registration(3, 7));
        install(115, MetadataRecord::ExpelNode { node });
        assert_eq!(directory(), Some([8; 16]));
        install(120, registration(3, 8));
        install(130, MetadataRecord::ExpelNode { node });
        assert_eq!(directory(), None);
    });
}
