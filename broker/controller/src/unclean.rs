//! Decides which partitions continue without their majority, and from which replicas.
//!
//! Both callers are operators: ElectLeaders names partitions, and `millrace cluster recover` names
//! nodes, which it expels. The replicas are surveyed between [`candidates`] and the change, so the
//! change validates everything again.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{
    FormatVersion, Image, MetadataRecord, NodeId, PartitionId, Placer, RaftGroupId,
    RedundancyRecord, SCHEMAS_TOPIC, TopicId, UncleanRecord,
};
use serde::{Deserialize, Serialize};

use crate::Change;

/// What one replica would continue with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSurvey {
    /// The term of the last entry of its Raft log; 0 for an adding replica, which has none.
    pub last_term: u64,
    /// The end of the batches that it knows to be committed.
    pub high_watermark: i64,
    /// The end of all its batches.
    pub end: i64,
    /// The leader epochs of the last batch before `high_watermark` and before `end`; -1 for none.
    pub epochs: [i32; 2],
    /// It knows of no corrupt or missing segment.
    pub is_whole: bool,
}

/// The replica from which a partition is to continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Election {
    pub id: PartitionId,
    /// The group that was surveyed.
    pub from: RaftGroupId,
    pub node: NodeId,
}

/// Why nodes cannot be given up.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    #[error("the cluster has not finalized format version 9; finish its upgrade first")]
    FormatVersion,
    #[error("node {node} has never been part of this cluster")]
    Unknown { node: i32 },
    #[error(
        "node {node} is alive; if you have installed it again, its recovery is done; otherwise stop \
         it for good, or take it out with `millrace cluster remove`"
    )]
    Alive { node: i32 },
    #[error("node {node} cannot be removed from the metadata voters: {reason}")]
    Votes { node: i32, reason: String },
    #[error(
        "node {node} is down and may have the most complete replica of {partition}; start it, or \
         name it as lost too"
    )]
    SurvivorDown { node: i32, partition: String },
    #[error("node {node} did not describe its replicas; try again")]
    NoResponse { node: i32 },
    #[error(
        "the metadata quorum has no leader; start the voters that are down, or name them as lost too"
    )]
    NoQuorum,
    #[error(
        "node {node} does not respond and may have the most complete metadata; start it with this \
         release, or name it as lost too"
    )]
    Silent { node: i32 },
    #[error("node {node} still leads the metadata quorum, which is therefore not rebuilt")]
    Led { node: i32 },
}

/// The most complete of several replicas. As in a Raft election the later term wins, because it
/// has replaced the other's tail. A replica must first have all that any other knows as committed,
/// since a copy takes a replica past its Raft log: a longer log that ends in an earlier leader epoch
/// has other records.
pub fn most_complete(replicas: &[(NodeId, ReplicaSurvey)]) -> Option<(NodeId, ReplicaSurvey)> {
    let (end, epoch) = replicas.iter().map(|(_, it)| (it.high_watermark, it.epochs[0])).max()?;
    let eligible =
        replicas.iter().copied().filter(|(_, it)| it.end >= end && it.epochs[1] >= epoch);
    eligible.max_by_key(|(node, it)| (it.last_term, it.end, it.is_whole, std::cmp::Reverse(*node)))
}

/// The live nodes that have a replica of the partition, or are copying it.
pub fn candidates(image: &Image, id: PartitionId) -> Vec<NodeId> {
    let mut nodes = image.reassignment(id).map_or_else(
        || image.group_of(id).map_or(Vec::new(), |group| image.voters(group).to_vec()),
        |reassignment| reassignment.replicas,
    );
    nodes.retain(|node| image.is_live(*node));
    nodes
}

/// Whether too many of a group's voters are fenced or unregistered for it to elect a leader.
pub fn lacks_majority(image: &Image, group: RaftGroupId) -> bool {
    let voters = image.voters(group);
    2 * voters.iter().filter(|node| image.is_live(**node)).count() <= voters.len()
}

/// Whether a recovery looks for the partition's records in the object store. An older node would
/// continue without them.
pub fn may_be_stored(image: &Image, id: PartitionId) -> bool {
    let has_store =
        image.remote_directory.is_some() && image.format_version() >= FormatVersion::V12;
    image.topic_by_id(id.topic).filter(|topic| has_store && !topic.internal).is_some_and(|topic| {
        let tiering = topic.config.tiering;
        tiering.is_enabled || tiering.backup_interval_ms.is_some() || *topic.name == *SCHEMAS_TOPIC
    })
}

/// Checks that the metadata can record the expulsion of `lost`.
pub(crate) fn check_known(image: &Image, lost: &BTreeSet<NodeId>) -> Result<(), RecoveryError> {
    if image.format_version() < FormatVersion::V9 {
        return Err(RecoveryError::FormatVersion);
    }
    let is_unknown = |id: &&NodeId| !image.knows_node(**id);
    lost.iter().find(is_unknown).map_or(Ok(()), |id| Err(RecoveryError::Unknown { node: id.0 }))
}

/// The partitions that can never have a majority again without `lost`, and have no election.
///
/// # Errors
/// [`RecoveryError`] if the nodes cannot be given up now.
pub fn stranded(image: &Image, lost: &BTreeSet<NodeId>) -> Result<Vec<PartitionId>, RecoveryError> {
    check_known(image, lost)?;
    if let Some(node) = lost.iter().find(|node| image.is_live(**node)) {
        return Err(RecoveryError::Alive { node: node.0 });
    }
    let is_lost = |node: NodeId| lost.contains(&node) || image.is_expelled(node);
    let mut found = Vec::new();
    for (group, view) in &image.groups {
        let left: Vec<NodeId> = view.voters.iter().copied().filter(|it| !is_lost(*it)).collect();
        if 2 * left.len() > view.voters.len() {
            continue;
        }
        for id in image.partitions().of(*group) {
            // A copy in progress matters only if no voter is left.
            let copying = image.reassignment_of(id).filter(|_| left.is_empty());
            let holders = copying.map_or(&left[..], |it| image.voters(it.to));
            let down = holders.iter().find(|node| !is_lost(**node) && !image.is_live(**node));
            match (image.unclean.elected(id).filter(|node| !is_lost(*node)), down) {
                (Some(_), _) => {}
                (None, None) => found.push(id),
                (None, Some(node)) => {
                    let topic = image.topic_by_id(id.topic).map_or("", |topic| &topic.name);
                    let partition = format!("{topic}-{}", id.index);
                    return Err(RecoveryError::SurvivorDown { node: node.0, partition });
                }
            }
        }
    }
    Ok(found)
}

/// Begins those `elections` that are still needed and possible, and responds with their partitions.
pub fn elect(image: &Image, elections: &[Election]) -> Change<BTreeSet<PartitionId>> {
    let (mut records, begun) = begin(image, elections, &BTreeSet::new());
    records.extend(regain(image, begun.iter().copied()));
    Change { records, response: begun }
}

/// Expels `lost`, begins the `elections`, and has all replicas on those nodes replaced. Responds
/// with the number of elections that it has begun.
pub fn recover(
    image: &Image,
    lost: &BTreeSet<NodeId>,
    elections: &[Election],
) -> Change<Result<usize, RecoveryError>> {
    let stranded: BTreeSet<PartitionId> = match stranded(image, lost) {
        Ok(stranded) => stranded.into_iter().collect(),
        Err(error) => return Change { records: Vec::new(), response: Err(error) },
    };
    let names_lost = |group: RaftGroupId| image.voters(group).iter().any(|it| lost.contains(it));
    let elections: Vec<Election> =
        elections.iter().copied().filter(|it| stranded.contains(&it.id)).collect();
    let (begins, begun) = begin(image, &elections, lost);

    // An election replaces a reassignment by itself, and may keep its copy.
    let is_kept = |id: PartitionId| begun.contains(&id) && image.unclean.elected(id).is_none();
    let to_lost = image.reassignments.iter().filter(|(id, it)| names_lost(it.to) && !is_kept(**id));
    let mut records: Vec<MetadataRecord> = to_lost
        .map(|(id, _)| MetadataRecord::CancelReassignment { topic: id.topic, index: id.index })
        .collect();
    let expelled = lost.iter().filter(|node| !image.is_expelled(**node));
    records.extend(expelled.flat_map(|node| image.expulsion(*node)));
    records.extend(begins);
    let affected = image.groups.keys().filter(|group| names_lost(**group));
    let affected = affected.flat_map(|group| image.partitions().of(*group));
    records.extend(regain(image, affected.chain(begun.iter().copied())));
    Change { records, response: Ok(begun.len()) }
}

/// The records that begin elections, and their partitions. An election of one of `lost` is over.
fn begin(
    image: &Image,
    elections: &[Election],
    lost: &BTreeSet<NodeId>,
) -> (Vec<MetadataRecord>, BTreeSet<PartitionId>) {
    let mut placer = Placer::new(image);
    let (mut records, mut begun) = (Vec::new(), BTreeSet::new());
    for &Election { id, from, node } in elections {
        let is_due = image.format_version() >= FormatVersion::V9
            && image.group_of(id) == Some(from)
            && lacks_majority(image, from)
            && image.is_live(node)
            && image.unclean.elected(id).is_none_or(|earlier| lost.contains(&earlier))
            && !begun.contains(&id);
        if !is_due {
            continue;
        }
        // The new group is on the shard that has the replica, or the copy.
        let copying = image.reassignment_of(id).filter(|_| image.is_adding_replica(id, node));
        let (beside, copied_by) = copying.map_or((from, 0), |it| (it.to, it.id));
        if let Some(to) = placer.place_reassignment(beside, &[node]) {
            let record = UncleanRecord::Begin { partition: id, to, id: copied_by, at: 0 };
            records.push(MetadataRecord::Unclean(record));
            begun.insert(id);
        }
    }
    ([placer.take_created(), records].concat(), begun)
}

/// The records that bring the topics of `partitions` back to as many replicas as those have now.
fn regain(image: &Image, partitions: impl Iterator<Item = PartitionId>) -> Vec<MetadataRecord> {
    let mut factors: BTreeMap<TopicId, usize> = BTreeMap::new();
    for id in partitions {
        let factor = factors.entry(id.topic).or_default();
        *factor = image.group_of(id).map_or(0, |group| image.voters(group).len()).max(*factor);
    }
    factors.retain(|topic, factor| *factor > image.redundancy.factor(*topic).unwrap_or(1));
    factors.into_iter().map(|(topic, factor)| RedundancyRecord::regain(topic, factor)).collect()
}

#[cfg(test)]
pub(crate) mod tests;
