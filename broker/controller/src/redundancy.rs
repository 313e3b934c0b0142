//! Compares the numbers of voters and replicas with the intended ones, and restores the replicas
//! that a recovery has taken.
//!
//! Replicas are added by ordinary reassignments. Voters are not added here, because that would undo
//! an operator's RemoveRaftVoter; `broker/cluster/src/vacancies.rs` replaces those that are lost.

use std::collections::BTreeMap;

use metadata::{
    FormatVersion, Image, MetadataRecord, NodeId, PartitionId, PartitionRoom, Redundancy,
    RedundancyRecord, raise_replication,
};

use crate::Change;
use crate::voters::VOTERS_MAX;

/// No reassignment is begun while the cluster has this many.
const REASSIGNMENTS_MAX: usize = 1_024;

/// The actual and the intended size of the metadata quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumSize {
    /// The current voters.
    pub voters: usize,
    /// The voters that the cluster is meant to have; an odd number.
    pub intended: usize,
}

impl QuorumSize {
    /// The size of a quorum of `voters`. `seeds` are the nodes of `controller.quorum.voters`.
    pub fn new(image: &Image, voters: usize, seeds: &[NodeId]) -> QuorumSize {
        // A node that was recovered to stay alone has no voter to remove that would end the intent.
        let recorded = if image.nodes.len() > 1 { image.redundancy.voters() } else { 0 };
        // Once the voters have changed, the list only tells of nodes that have yet to join.
        let coming = seeds.iter().filter(|node| !image.knows_node(**node)).count();
        let configured = VOTERS_MAX.min(if recorded == 0 { seeds.len() } else { voters + coming });
        QuorumSize { voters, intended: largest_odd(recorded.max(configured).max(voters)) }
    }

    /// The voters that it takes to tolerate as many failures as intended.
    pub fn missing(self) -> usize {
        self.intended.saturating_sub(self.voters)
    }
}

/// An even number of voters or replicas tolerates no more failures than one fewer.
fn largest_odd(count: usize) -> usize {
    count.saturating_sub(1) | 1
}

/// How many of the `candidates` a quorum of `voters` takes on its way to the `intended` size. It
/// does not end at an even number, which fails more easily.
pub fn voters_to_add(voters: usize, intended: usize, candidates: usize) -> usize {
    largest_odd(intended.min(voters + candidates)).saturating_sub(voters)
}

/// The record to commit before a quorum of `voters` gains or loses one, if its intended size changes.
/// A removal that leaves an even number is taken for half of a replacement, and one that leaves an
/// odd number for the end of a replacement or of a reduction.
pub fn intent_record(image: &Image, voters: usize, add: bool) -> Option<MetadataRecord> {
    let recorded = image.redundancy.voters();
    let intended = if add { largest_odd(voters + 1).max(recorded) } else { largest_odd(voters) };
    let count = u16::try_from(intended).ok()?;
    (intended != recorded && image.format_version() >= FormatVersion::V7)
        .then_some(MetadataRecord::Redundancy(RedundancyRecord::Voters { count }))
}

/// The next step towards the replication factors; responds with the number of reassignments begun.
pub fn restore_replication(image: &Image) -> Change<usize> {
    let records = regain_replicas(image);
    let begins = |it: &&_| matches!(it, MetadataRecord::BeginReassignment { .. });
    Change { response: records.iter().filter(begins).count(), records }
}

/// The number of partitions that lack replicas and get more without an operator.
pub fn regaining_partitions(image: &Image) -> usize {
    let live = image.live_nodes().count();
    let (mut moving, mut waiting) = (0, 0);
    for (topic, factor) in image.redundancy.factors() {
        for id in Redundancy::lacking(image, topic) {
            moving += usize::from(image.reassignment_of(id).is_some());
            waiting += usize::from(next_factor(image, id, factor, live).is_some());
        }
    }
    // Those that wait may find no node with room for them.
    if moving > 0 || restore_replication(image).response > 0 { moving + waiting } else { 0 }
}

/// The number of replicas to which a partition that lacks some can be reassigned now, with `live`
/// nodes. Replicas on expelled nodes are dropped even if none can be added.
fn next_factor(image: &Image, id: PartitionId, factor: usize, live: usize) -> Option<usize> {
    let replicas = image.voters(image.group_of(id)?);
    let alive = replicas.iter().filter(|node| image.is_live(**node)).count();
    let left = Redundancy::replicas_left(image, id);
    // Two replicas on the way to three would stop the partition when either node fails.
    let step = left.max(if live >= factor { factor } else { largest_odd(live) });
    let can_move = 2 * alive > replicas.len() && image.reassignment_of(id).is_none();
    (can_move && step <= live && (left < step || left < replicas.len())).then_some(step)
}

/// The next records that bring topics back to their replication factors.
fn regain_replicas(image: &Image) -> Vec<MetadataRecord> {
    let live = image.live_nodes().count();
    let mut records = Vec::new();
    let mut by_factor: BTreeMap<usize, Vec<PartitionId>> = BTreeMap::new();
    let mut room = REASSIGNMENTS_MAX.saturating_sub(image.reassignments.len());
    for (topic, factor) in image.redundancy.factors() {
        if Redundancy::lacking(image, topic).next().is_none() {
            records.push(RedundancyRecord::settle(topic));
        }
        let can_grow = |id: PartitionId| Some((id, next_factor(image, id, factor, live)?));
        for (id, step) in Redundancy::lacking(image, topic).filter_map(can_grow).take(room) {
            by_factor.entry(step).or_default().push(id);
            room -= 1;
        }
    }
    // One factor at a time, because each plan numbers its new groups from the same image.
    let plan = |(factor, partitions): (usize, Vec<PartitionId>)| {
        let mut limits = PartitionRoom::new(image);
        let has_room = |added: Vec<_>| limits.add(added.into_iter()).is_ok();
        raise_replication(image, &partitions, factor, has_room).filter(|it| !it.is_empty())
    };
    records.extend(by_factor.into_iter().find_map(plan).unwrap_or_default());
    records
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use metadata::{BrokerRecord, PartitionRecord, RaftGroupId, TopicId};

    use super::*;

    const ID: PartitionId = PartitionId { topic: TopicId([7; 16]), index: 0 };

    /// A cluster of `nodes`, with one partition on node 1 that is to regain `factor` replicas.
    fn image(nodes: i32, factor: usize) -> Image {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        for node in 1..=nodes {
            let broker = BrokerRecord {
                node: NodeId(node),
                rack: None,
                endpoints: Vec::new(),
                directory: TopicId([node as u8; 16]),
                peer: ("h".to_owned(), 1),
                shards: 1,
                epoch: 1,
                fenced: false,
            };
            image.register(&broker, true);
        }
        let (group, topic) = (RaftGroupId(1), ID.topic);
        let partitions = vec![PartitionRecord { group, epoch_base: 0 }];
        let records = [
            MetadataRecord::FinalizeFormat { version: FormatVersion::V7 },
            MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(1)] },
            MetadataRecord::CreateTopic { topic, name: "t".into(), partitions, configs: vec![] },
            RedundancyRecord::regain(topic, factor),
        ];
        image.apply_all(&records).unwrap();
        image
    }

    /// Runs one round; returns the number of replicas that the partition is being reassigned to.
    fn round(image: &mut Image) -> Option<usize> {
        image.apply_all(&regain_replicas(image)).unwrap();
        image.reassignment_of(ID).map(|moving| image.voters(moving.to).len())
    }

    #[test]
    fn a_partition_grows_as_far_as_the_live_nodes_add_fault_tolerance() {
        for (nodes, factor, expected) in
            [(2, 3, None), (2, 2, Some(2)), (3, 3, Some(3)), (4, 5, Some(3)), (6, 5, Some(5))]
        {
            assert_eq!(round(&mut image(nodes, factor)), expected, "{factor} on {nodes} nodes");
        }
    }

    #[test]
    fn a_topic_is_settled_only_when_its_reassignments_have_finished() {
        let mut image = image(3, 3);
        round(&mut image);
        assert_eq!(regain_replicas(&image), []);
        let partition =
            PartitionRecord { group: image.reassignment_of(ID).unwrap().to, epoch_base: 9 };
        let finish = MetadataRecord::FinishReassignment { topic: ID.topic, index: 0, partition };
        image.apply(&finish).unwrap();
        assert_eq!(regain_replicas(&image), [RedundancyRecord::settle(ID.topic)]);
    }

    #[test]
    fn a_replica_on_an_expelled_node_is_dropped_although_the_factor_is_lower() {
        let mut image = image(5, 3);
        let voters = (1..=5).map(NodeId).collect();
        image.apply(&MetadataRecord::ChangeRaftGroup { group: RaftGroupId(1), voters }).unwrap();
        image.apply(&MetadataRecord::ExpelNode { node: NodeId(4) }).unwrap();
        assert_eq!(round(&mut image), Some(4));
    }

    #[test]
    fn seeds_that_have_left_the_cluster_or_the_quorum_are_not_missing_voters() {
        let (mut image, seeds) = (image(5, 0), [1, 2, 3, 4, 5, 6, 7].map(NodeId));
        image.apply_all(&Vec::from_iter(intent_record(&image, 3, false))).unwrap();
        image.apply(&MetadataRecord::ExpelNode { node: NodeId(2) }).unwrap();
        assert_eq!(QuorumSize::new(&image, 3, &seeds[..5]).missing(), 0);
        assert_eq!(QuorumSize::new(&image, 2, &seeds[..5]).missing(), 1);
        assert_eq!(QuorumSize::new(&image, 3, &seeds).missing(), 2, "nodes 6 and 7 are coming");
    }

    #[test]
    fn vacancies_are_filled_up_to_an_odd_number() {
        let added = [(1, 3, 1), (1, 3, 4), (2, 3, 1), (1, 5, 3), (2, 5, 0), (4, 3, 1)]
            .map(|(voters, intended, candidates)| voters_to_add(voters, intended, candidates));
        assert_eq!(added, [0, 2, 1, 2, 0, 0]);
    }

    #[test]
    fn the_intended_voters_survive_a_replacement_and_follow_a_reduction() {
        let mut image = image(1, 0);
        let mut change = |voters, add| {
            image.apply_all(&Vec::from_iter(intent_record(&image, voters, add))).unwrap();
            image.redundancy.voters()
        };
        assert_eq!([change(1, true), change(2, true)], [1, 3], "growing to three");
        assert_eq!([change(3, false), change(2, true)], [3, 3], "removing first");
        assert_eq!([change(3, true), change(4, false)], [3, 3], "adding first");
        assert_eq!(change(1, true), 3, "growing after a recovery");
        assert_eq!([change(5, false), change(4, false)], [5, 3], "reducing five to three");
    }
}
