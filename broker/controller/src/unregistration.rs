//! Unregisters a node: its id becomes free and it no longer receives metadata.
//!
//! The node's directory id is remembered, so that an empty directory with the same node id never
//! takes over its replicas ([`Image::check_directory`]): such a replica would have forgotten its
//! votes and its acknowledged entries. Reassignments to the node are cancelled, except unclean
//! elections, and its Raft groups without partitions are retired.
//!
//! As in Kafka, a node that is only unregistered may register again. `millrace cluster remove` also
//! bars its directory.

use metadata::{
    FormatVersion, Image, MetadataRecord, NodeId, PartitionId, RedundancyRecord, UncleanRecord,
};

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

/// Like [`unregister`], and bars the node's directory, also if it is unregistered already. A
/// directory with a replica is not barred, because that replica may be the last one.
///
/// The removal of an expelled node means that it will not be installed again. The quorum then keeps
/// its present `voters`, if they tolerate a failure.
pub fn remove_for_good(
    image: &Image,
    id: NodeId,
    voters: &[NodeId],
) -> Change<Result<(), UnregisterError>> {
    let mut change = unregister(image, id, voters.contains(&id));
    if let Ok(count @ (3 | 5)) = u16::try_from(voters.len())
        && image.is_expelled(id)
        && voters.len() < image.redundancy.voters()
    {
        change.records.push(MetadataRecord::Redundancy(RedundancyRecord::Voters { count }));
    }
    let known = match image.removed.get(&id) {
        Some(removed) => Some(&removed.node),
        None => image.nodes.get(&id).filter(|_| change.response.is_ok()),
    };
    let is_needed = image.replicas_on(id) > 0 || image.unclean.running().any(|(_, it)| it == id);
    if let Some(directory) = known.and_then(|it| Some(it.peering.as_ref()?.directory))
        && image.format_version() >= FormatVersion::V14
        && !is_needed
        && !image.is_barred_directory(id, directory)
    {
        change.records.push(MetadataRecord::Unclean(UncleanRecord::Removed { directory }));
    }
    change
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
    fn only_a_stopped_node_without_replicas_is_barred_and_its_id_stays_usable() {
        let mut image = image();
        image.apply(&MetadataRecord::FinalizeFormat { version: FormatVersion::V14 }).unwrap();
        image.apply(&MetadataRecord::Fence { node: NodeId(1) }).unwrap();
        let mut remove = |node: i32| {
            image.apply_all(&remove_for_good(&image, NodeId(node), &[]).records).unwrap();
            image.check_directory(NodeId(node), TopicId([node as u8; 16])).is_err()
        };
        assert_eq!([1, 2, 3].map(&mut remove), [false, false, true]);
        assert_eq!(image.check_directory(NodeId(3), TopicId([9; 16])), Ok(()));
        assert!(!image.may_have_lost_topics());

        image.apply(&MetadataRecord::DeleteTopic { topic: TOPIC }).unwrap();
        image.apply_all(&remove_for_good(&image, NodeId(1), &[]).records).unwrap();
        assert!(image.is_barred_directory(NodeId(1), TopicId([1; 16])));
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
