//! Decides whether a node may enter maintenance, and reports what it still leads.
//!
//! A node in maintenance counts as stopped. The decision is made under the metadata write lock, so
//! of two nodes that a group cannot spare together, only one enters. A group of one or two voters
//! can spare none; it is reported, and blocks nothing.

use metadata::{
    BalancerRecord, FormatVersion, Image, MetadataRecord, NodeId, PartitionId, RaftGroupId,
    RaftGroupView,
};

use crate::Change;

/// The smallest group that keeps its majority without one voter.
const TOLERANT_VOTERS_MIN: usize = 3;

/// The metadata group as its leader sees it.
#[derive(Clone, Debug)]
pub struct MetadataVoters {
    pub leader: NodeId,
    pub voters: Vec<NodeId>,
    /// The voters that have caught up lately. A node is fenced only much later.
    pub in_sync: Vec<NodeId>,
}

/// Why the maintenance of a node cannot change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MaintenanceError {
    #[error("there is no node {node}; `millrace cluster nodes` lists them")]
    Unknown { node: i32 },
    #[error(
        "maintenance needs {} {}; finish the upgrade of all nodes first",
        FormatVersion::FEATURE,
        FormatVersion::V9
    )]
    FormatVersion,
    #[error("without node {node} the metadata quorum would have no majority, because {causes}")]
    MetadataMajority { node: i32, causes: String },
    #[error(
        "without node {node}, {partitions} partition(s) would have no majority; {example} is one, \
         because {causes}"
    )]
    PartitionMajority { node: i32, partitions: usize, example: String, causes: String },
}

/// What stopping a node would mean now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaintenanceStatus {
    /// The partitions that the node has yet to give up, or that still await its successor.
    pub partitions_led: usize,
    /// Whether it has yet to give up the metadata group.
    pub leads_metadata: bool,
    /// Whether it is one of fewer than three metadata voters.
    pub is_needed_by_quorum: bool,
    /// Its partitions that accept no writes, or none with `acks=all`, without any one replica.
    pub intolerant_partitions: Vec<String>,
    /// The majority that stopping it would cost.
    pub obstacle: Option<MaintenanceError>,
}

/// Puts a node into maintenance, unless stopping it would cost a majority. A repetition succeeds.
pub fn enable_maintenance(
    image: &Image,
    quorum: &MetadataVoters,
    node: NodeId,
) -> Change<Result<(), MaintenanceError>> {
    change(image, node, true, || match image.format_version() >= FormatVersion::V9 {
        true => obstacle(image, quorum, node),
        false => Some(MaintenanceError::FormatVersion),
    })
}

/// Ends the maintenance of a node. A repetition succeeds.
pub fn disable_maintenance(image: &Image, node: NodeId) -> Change<Result<(), MaintenanceError>> {
    change(image, node, false, || None)
}

fn change(
    image: &Image,
    node: NodeId,
    is_enabled: bool,
    obstacle: impl FnOnce() -> Option<MaintenanceError>,
) -> Change<Result<(), MaintenanceError>> {
    let unchanged = |response| Change { records: Vec::new(), response };
    if !image.nodes.contains_key(&node) {
        return unchanged(Err(MaintenanceError::Unknown { node: node.0 }));
    }
    if image.is_in_maintenance(node) == is_enabled {
        return unchanged(Ok(()));
    }
    let record = MetadataRecord::Balancer(BalancerRecord::Maintenance { node, is_enabled });
    match obstacle() {
        Some(error) => unchanged(Err(error)),
        None => Change { records: vec![record], response: Ok(()) },
    }
}

fn obstacle(image: &Image, quorum: &MetadataVoters, node: NodeId) -> Option<MaintenanceError> {
    let is_in_sync = |voter| quorum.in_sync.contains(&voter);
    if let Some(causes) = lost_majority(image, &quorum.voters, node, is_in_sync) {
        return Some(MaintenanceError::MetadataMajority { node: node.0, causes });
    }
    let (mut partitions, mut first) = (0, None);
    for (group, view) in groups_of(image, node) {
        let is_in_sync = |voter| is_in_sync_with(image, group, view, voter);
        let Some(causes) = lost_majority(image, &view.voters, node, is_in_sync) else { continue };
        let (present, arriving) = (image.partitions(), image.reassignments.targets());
        partitions += present.count(group) + arriving.count(group);
        let example = present.of(group).chain(arriving.of(group)).next();
        first = first.or(example.map(|id| (name_of(image, id), causes)));
    }
    let (example, causes) = first?;
    Some(MaintenanceError::PartitionMajority { node: node.0, partitions, example, causes })
}

/// If `voters` need `node` for a majority, the reasons why the others are too few.
fn lost_majority(
    image: &Image,
    voters: &[NodeId],
    node: NodeId,
    is_in_sync: impl Fn(NodeId) -> bool,
) -> Option<String> {
    if voters.len() < TOLERANT_VOTERS_MIN || !voters.contains(&node) {
        return None;
    }
    let cause = |voter: &NodeId| {
        let state = match *voter {
            voter if image.is_in_maintenance(voter) => "in maintenance",
            voter if image.is_fenced(voter) => "down",
            voter if !is_in_sync(voter) => "not in sync",
            _ => return None,
        };
        Some(format!("node {} is {state}", voter.0))
    };
    let causes: Vec<String> = voters.iter().filter(|it| **it != node).filter_map(cause).collect();
    (2 * (voters.len() - 1 - causes.len()) <= voters.len()).then(|| causes.join(" and "))
}

/// A leader that has just died is still in the ISR that it announced.
fn is_in_sync_with(image: &Image, group: RaftGroupId, view: &RaftGroupView, voter: NodeId) -> bool {
    let is_silent =
        image.silent_leaders.contains(&group) || image.suspected_leaders.contains_key(&group);
    let is_silent_leader = is_silent && view.leader == Some(voter);
    view.in_sync().contains(&voter) && image.offline.count(group, voter) == 0 && !is_silent_leader
}

fn groups_of(image: &Image, node: NodeId) -> impl Iterator<Item = (RaftGroupId, &RaftGroupView)> {
    let groups = image.groups.iter().filter(move |(_, view)| view.voters.contains(&node));
    groups.map(|(group, view)| (*group, view))
}

pub(crate) fn name_of(image: &Image, id: PartitionId) -> String {
    format!("{}-{}", image.topic_by_id(id.topic).map_or("", |topic| &topic.name), id.index)
}

impl MaintenanceStatus {
    /// Visits every partition of the node, so call it off the shard.
    pub fn of(image: &Image, quorum: &MetadataVoters, node: NodeId) -> MaintenanceStatus {
        let has_successor = |voters: &[NodeId]| {
            let mut others = voters.iter().filter(|voter| **voter != node);
            others.any(|voter| image.is_live(*voter) && !image.is_in_maintenance(*voter))
        };
        let (mut partitions_led, mut intolerant_partitions) = (0, Vec::new());
        for (group, view) in groups_of(image, node) {
            let live = view.voters.iter().filter(|voter| image.is_live(**voter)).count();
            let is_pending = view.leader.is_none_or(|leader| leader == node);
            if is_pending && 2 * live > view.voters.len() && has_successor(&view.voters) {
                partitions_led += image.partitions().count(group);
            }
            let is_intolerant = |id: &PartitionId| {
                let needed =
                    image.topic_by_id(id.topic).map_or(0, |it| it.config.min_insync_replicas);
                view.voters.len() < TOLERANT_VOTERS_MIN || needed as usize >= view.voters.len()
            };
            let intolerant = image.partitions().of(group).filter(is_intolerant);
            intolerant_partitions.extend(intolerant.map(|id| name_of(image, id)));
        }
        intolerant_partitions.sort_unstable();
        MaintenanceStatus {
            partitions_led,
            leads_metadata: quorum.leader == node && has_successor(&quorum.voters),
            is_needed_by_quorum: quorum.voters.contains(&node)
                && quorum.voters.len() < TOLERANT_VOTERS_MIN,
            intolerant_partitions,
            obstacle: obstacle(image, quorum, node),
        }
    }
}
