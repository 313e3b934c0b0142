//! Decides the next step of a reassignment from the metadata and the nodes' responses, without I/O.
//!
//! A step is validated again against the newest image when it is committed ([`records`]): in the
//! meantime the reassignment may have ended or been unsealed, or a node may have restarted with a
//! different number of shards.

use metadata::{
    Image, MetadataRecord, PartitionId, PartitionRecord, Placer, RaftGroupId, ReassignmentState,
};
use raft_group::{EpochBase, Term};

/// Elections in the old group that this node has not seen may have raised the leader epoch. The new
/// group starts this far above the highest known epoch.
const EPOCH_MARGIN: i32 = 16;

/// The end of a sealed partition, as reported by its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    /// The log end offset: everything before it is committed, and nothing follows.
    pub offset: i64,
    /// The epoch of the leader that reported it.
    pub leader_epoch: i32,
}

/// The observed progress of a reassignment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seen {
    /// Every replica of the new group has nearly caught up, and the partition may be sealed.
    pub near: bool,
    /// The end under the current seal, if every replica of the new group is durable up to it.
    pub complete: Option<End>,
    /// The seal has timed out.
    pub is_overdue: bool,
}

/// The next step of a reassignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Do nothing yet.
    Wait,
    /// Stop accepting batches.
    Seal,
    /// Accept batches again.
    Unseal,
    /// The new group adopts the partition.
    Finish(End),
    /// Restart with another group of the same voters: the target no longer fits, because a node's
    /// shard count has changed before format version 5.
    Redirect,
}

/// Decides the next step of a reassignment.
pub(super) fn next(
    image: &Image,
    id: PartitionId,
    reassignment: &ReassignmentState,
    seen: &Seen,
) -> Step {
    let fits = image.group_of(id).is_some_and(|from| image.can_reassign(from, reassignment.to));
    if !fits {
        return Step::Redirect;
    }
    let is_led = image.groups.get(&reassignment.to).is_some_and(|to| to.leader.is_some());
    match (reassignment.sealed, seen.complete) {
        (None, _) if seen.near && is_led => Step::Seal,
        (None, _) => Step::Wait,
        (Some(_), Some(end)) if is_led => Step::Finish(end),
        (Some(_), _) if seen.is_overdue => Step::Unseal,
        (Some(_), _) => Step::Wait,
    }
}

/// The records that perform `step`, or none if the reassignment has changed since `decided_for`.
/// Records that create groups come first. `placer` must be built from the same image.
pub(super) fn records(
    image: &Image,
    placer: &mut Placer<'_>,
    id: PartitionId,
    decided_for: &ReassignmentState,
    step: Step,
) -> Vec<MetadataRecord> {
    let reassignment =
        image.reassignment_of(id).filter(|reassignment| *reassignment == decided_for);
    let (Some(reassignment), Some(from)) = (reassignment, image.group_of(id)) else {
        return Vec::new();
    };
    let PartitionId { topic, index } = id;
    match (step, image.can_reassign(from, reassignment.to)) {
        (Step::Seal, true) => vec![MetadataRecord::SealReassignment { topic, index, at: 0 }],
        (Step::Unseal, _) => vec![MetadataRecord::UnsealReassignment { topic, index }],
        (Step::Finish(end), true) => {
            let finish = |partition| MetadataRecord::FinishReassignment { topic, index, partition };
            adopted(image, id, reassignment.to, end).map(finish).into_iter().collect()
        }
        (Step::Redirect, false) => {
            let to = placer.place_reassignment(from, image.voters(reassignment.to));
            let begin = |to| MetadataRecord::BeginReassignment { topic, index, to, id: 0 };
            let mut records = placer.take_created();
            records.push(MetadataRecord::CancelReassignment { topic, index });
            records.extend(to.map(begin));
            records
        }
        (Step::Wait | Step::Seal | Step::Finish(_) | Step::Redirect, _) => Vec::new(),
    }
}

/// The partition's record in its new group, with a leader epoch above all published ones.
fn adopted(image: &Image, id: PartitionId, to: RaftGroupId, end: End) -> Option<PartitionRecord> {
    let published = image.placement_by_id(id)?.leader_epoch;
    let last = published.max(end.leader_epoch).saturating_add(EPOCH_MARGIN);
    let term = Term(image.groups.get(&to)?.term);
    Some(PartitionRecord { group: to, epoch_base: EpochBase::adopt(last, term).0 })
}
