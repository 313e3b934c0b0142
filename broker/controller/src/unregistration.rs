//! Unregisters a node: its id becomes free and it no longer receives metadata.
//!
//! The node's directory id is remembered, so that an empty directory with the same node id never
//! takes over its replicas ([`Image::check_directory`]): such a replica would have forgotten its
//! votes and its acknowledged entries. Reassignments to the node are cancelled, except unclean
//! elections, and its Raft groups without partitions are retired.

use metadata::{Image, MetadataRecord, NodeId, PartitionId};

use crate::Change;

/// Why a node cannot be unregistered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnregisterError {
    #[error("Broker ID {node} is not currently registered")]
    Unknown { node: i32 },
    #[error("Broker ID {node} is alive; stop it before it is unregistered")]
    Alive { node: i32 },
    #[error("Broker ID {node} is a metadata voter; remove it from the controllers first")]
    Votes { node: i32 },
}

/// Validates an unregistration and returns its records. `votes`: the node is a metadata voter.
pub fn unregister(image: &Image, id: NodeId, votes: bool) -> Change<Result<(), UnregisterError>> {
    let node = id.0;
    let rejected = match image.nodes.get(&id) {
        None => Some(UnregisterError::Unknown { node }),
        Some(known) if !known.fenced => Some(UnregisterError::Alive { node }),
        Some(_) if votes => Some(UnregisterError::Votes { node }),
        Some(_) => None,
    };
    if let Some(rejected) = rejected {
        return Change { records: Vec::new(), response: Err(rejected) };
    }
    let to_it = image
        .reassignments
        .iter()
        .filter(|(_, reassignment)| image.voters(reassignment.to).contains(&id))
        .filter(|(at, _)| image.unclean.elected(**at).is_none());
    let stay =
        |at: &PartitionId| MetadataRecord::CancelReassignment { topic: at.topic, index: at.index };
    let mut records: Vec<MetadataRecord> = to_it.map(|(at, _)| stay(at)).collect();
    records.push(MetadataRecord::RemoveNode { node: id });
    let mut left = image.clone();
    records.iter().for_each(|record| left.apply(record).expect("it was made for this image"));
    let unused = left.unused_groups_of(id).into_iter();
    records
        .extend(unused.map(|group| MetadataRecord::ChangeRaftGroup { group, voters: Vec::new() }));
    Change { records, response: Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use metadata::{BrokerRecord, PartitionRecord};
    use metadata::{RaftGroupId, TopicId};

    const TOPIC: TopicId = TopicId([7; 16]);

    /// Three nodes, of which node 3 is fenced. Of three partitions on node 1, the first is being
    /// reassigned to node 3, the second to nodes 2 and 3, and the third to node 2.
    fn image() -> Image {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let register = |node: i32| {
            MetadataRecord::RegisterBroker(BrokerRecord {
                node: NodeId(node),
                rack: None,
                endpoints: Vec::new(),
                directory: TopicId([node as u8; 16]),
                peer: ("h".to_owned(), 1),
                shards: 1,
                epoch: 1,
                fenced: node == 3,
            })
        };
        let mut records: Vec<MetadataRecord> = (1..=3).map(register).collect();
        let groups: [&[i32]; 4] = [&[1], &[3], &[2, 3], &[2]];
        for (group, voters) in (1..).map(RaftGroupId).zip(groups) {
            let voters = voters.iter().copied().map(NodeId).collect();
            records.push(MetadataRecord::CreateRaftGroup { group, voters });
        }
        records.push(MetadataRecord::CreateTopic {
            topic: TOPIC,
            name: "t".to_owned(),
            partitions: vec![PartitionRecord { group: RaftGroupId(1), epoch_base: 0 }; 3],
            configs: Vec::new(),
        });
        for (index, to) in (0..).zip([2, 3, 4].map(RaftGroupId)) {
            records.push(MetadataRecord::BeginReassignment { topic: TOPIC, index, to, id: 0 });
        }
        records.iter().for_each(|record| image.apply(record).unwrap());
        image
    }

    #[test]
    fn unregistering_a_node_cancels_the_reassignments_to_it() {
        let mut image = image();
        let change = unregister(&image, NodeId(3), false);
        assert_eq!(change.response, Ok(()));
        change.records.iter().for_each(|record| image.apply(record).unwrap());
        let reassignment: Vec<i32> = image.reassignments.keys().map(|id| id.index).collect();
        assert_eq!(reassignment, [2], "the reassignment to node 2 continues");
        assert_eq!(image.voters(RaftGroupId(2)), [], "the unused group is retired");
        assert_eq!(image.voters(RaftGroupId(3)), []);
    }
}
