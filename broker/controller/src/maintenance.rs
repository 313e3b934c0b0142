//! Decides whether a node may enter maintenance, and reports what it still leads.
//!
//! A node in maintenance counts as stopped. The decision is made under the metadata write lock, so
//! of two nodes that a group cannot spare together, only one enters. A group of one or two voters
//! can spare none; it is reported, and blocks nothing. While a node is in maintenance, no list of
//! replicas or voters may come to need it.

use metadata::{
    BalancerRecord, FormatVersion, Image, MetadataRecord, NodeId, PartitionId, RaftGroupId,
    RaftGroupView,
};
use serde::{Deserialize, Serialize};

use crate::Change;
use crate::majority::{needed_in_maintenance, replicas_needed};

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
    #[error(
        "without node {node}, {partition} would have fewer replicas in sync than its \
         min.insync.replicas of {needed}, because {causes}"
    )]
    MinInSyncReplicas { node: i32, partition: String, needed: usize, causes: String },
    /// The node itself has found an obstacle.
    #[error("node {node} cannot restart safely: {reason}")]
    Restart { node: i32, reason: String },
}

/// A list of replicas or voters would not work without nodes that may be stopped at any time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error(
    "too few of the nodes {nodes:?} would be left without those in maintenance, {needed:?}; \
     disable their maintenance first"
)]
pub struct NeedsMaintenanceNodes {
    nodes: Vec<i32>,
    needed: Vec<i32>,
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
    /// The majority, or the `min.insync.replicas`, that stopping it would cost.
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

/// Checks that a partition or the metadata quorum does not come to need a node in maintenance by
/// moving `from` nodes `to` others.
///
/// # Errors
/// [`NeedsMaintenanceNodes`].
pub fn check_spares_maintenance(
    image: &Image,
    from: &[NodeId],
    to: &[NodeId],
    min_insync_replicas: usize,
) -> Result<(), NeedsMaintenanceNodes> {
    let (is_live, is_in_maintenance) = (|it| image.is_live(it), |it| image.is_in_maintenance(it));
    let needed = needed_in_maintenance(from, to, min_insync_replicas, is_live, is_in_maintenance);
    if needed.is_empty() {
        return Ok(());
    }
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    Err(NeedsMaintenanceNodes { nodes: ids(to), needed: ids(&needed) })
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
    if let Some(rest) = Remainder::of(image, &quorum.voters, node, is_in_sync)
        && rest.lacks(0)
    {
        return Some(MaintenanceError::MetadataMajority { node: node.0, causes: rest.causes });
    }
    let (mut partitions, mut first, mut below_minimum) = (0, None, None);
    for (group, view) in groups_of(image, node) {
        let is_in_sync = |voter| is_in_sync_with(image, group, view, voter);
        let Some(rest) = Remainder::of(image, &view.voters, node, is_in_sync) else { continue };
        let (present, arriving) = (image.partitions(), image.reassignments.targets());
        let mut all = present.of(group).chain(arriving.of(group));
        if rest.lacks(0) {
            partitions += present.count(group) + arriving.count(group);
            first = first.or(all.next().map(|id| (name_of(image, id), rest.causes)));
        } else if below_minimum.is_none()
            && let Some(id) = all.find(|id| rest.lacks(min_insync_replicas(image, *id)))
        {
            below_minimum = Some(MaintenanceError::MinInSyncReplicas {
                node: node.0,
                partition: name_of(image, id),
                needed: min_insync_replicas(image, id),
                causes: rest.causes,
            });
        }
    }
    let Some((example, causes)) = first else { return below_minimum };
    Some(MaintenanceError::PartitionMajority { node: node.0, partitions, example, causes })
}

/// What is left of a group that is already impaired, once one more voter stops.
struct Remainder {
    voters: usize,
    available: usize,
    /// Why the others are not available.
    causes: String,
}

impl Remainder {
    /// `None` if `node` is no voter, if the group can never spare one, or if all others are available.
    fn of(
        image: &Image,
        voters: &[NodeId],
        node: NodeId,
        is_in_sync: impl Fn(NodeId) -> bool,
    ) -> Option<Remainder> {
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
        let causes: Vec<_> = voters.iter().filter(|it| **it != node).filter_map(cause).collect();
        (!causes.is_empty()).then(|| Remainder {
            voters: voters.len(),
            available: voters.len() - 1 - causes.len(),
            causes: causes.join(" and "),
        })
    }

    fn lacks(&self, min_insync_replicas: usize) -> bool {
        self.available < replicas_needed(self.voters, min_insync_replicas)
    }
}

fn min_insync_replicas(image: &Image, id: PartitionId) -> usize {
    image.topic_by_id(id.topic).map_or(0, |topic| topic.config.min_insync_replicas as usize)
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
                view.voters.len() < TOLERANT_VOTERS_MIN
                    || min_insync_replicas(image, *id) >= view.voters.len()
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
