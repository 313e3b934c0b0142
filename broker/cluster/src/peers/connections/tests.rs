//! The addresses that a node keeps as its images change.

use metadata::{BrokerRecord, MetadataRecord, TopicId};
use replica::fixture::on_a_shard;

use super::*;
use crate::ClusterShard;

#[test]
fn the_first_image_frees_the_id_of_a_node_that_was_removed_since_the_checkpoint() {
    on_a_shard(|bench| async move {
        let shard = ClusterShard::new(&bench.shard);
        shard.enter_cluster();
        let before = shard.metadata_writer.latest();
        let mut image = (*before).clone();
        let register = |image: &mut Image, node, directory| {
            let record = BrokerRecord {
                node: NodeId(node),
                rack: None,
                endpoints: Vec::new(),
                directory: TopicId([directory; 16]),
                peer: ("h".to_owned(), 1),
                shards: 1,
                epoch: 1,
                fenced: false,
            };
            image.apply(&MetadataRecord::RegisterBroker(record)).unwrap();
        };
        (2..=4).for_each(|node| register(&mut image, node, 7));
        shard.peers.add_unknown_nodes(&image);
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
