//! The state of partition reassignments from one Raft group to another, as the metadata log records
//! it.
//!
//! ```text
//!            BeginMove            SealMove              FinishMove
//!   (none) ------------> copying ----------> sealed --------------> (none, in the new group)
//!                         |   ^                | |
//!                         |   +----------------+ |
//!                         |       UnsealMove     |
//!                         +----------+-----------+
//!                                    | CancelMove, DeleteTopic
//!                                    v
//!                          (none, in the old group)
//! ```
//!
//! The metadata log alone decides which group owns a partition, so the work that groups and nodes
//! do for a reassignment (`cluster/reassignment`) can be repeated or discarded. A reassignment is
//! identified by the entry that began it and a seal by the entry that set it, so a result obtained
//! under one is never used for another.
//!
//! On a node that is in both groups the partition's files stay in place. If different shards host
//! the two groups, one hands the partition to the other
//! (`broker/replica/src/apply/handover_stages.rs`). Nodes before format version 5 cannot, so until
//! then one shard must host both (`Image::share_shards`).

use std::ops::Deref;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::group_partitions::GroupPartitions;
use crate::ids::{NodeId, PartitionId, RaftGroupId, TopicId};
use crate::image::{Image, ImageError, Topic};
use crate::record::MetadataRecord;

/// Reassignments in progress; read it as a map.
#[derive(Clone, Debug, Default)]
pub struct Reassignments {
    by_partition: OrdMap<PartitionId, ReassignmentState>,
    by_target: GroupPartitions,
    sealed: OrdSet<PartitionId>,
}

impl Deref for Reassignments {
    type Target = OrdMap<PartitionId, ReassignmentState>;

    fn deref(&self) -> &Self::Target {
        &self.by_partition
    }
}

/// The state of one partition's reassignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReassignmentState {
    /// The target group.
    pub to: RaftGroupId,
    /// Index of the entry that began it.
    pub id: u64,
    /// Index of the entry that sealed it, if it is sealed.
    pub sealed: Option<u64>,
}

/// A reassignment as Kafka reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The target replicas, followed by the removing replicas.
    pub replicas: Vec<NodeId>,
    /// Replicas that the reassignment adds.
    pub adding: Vec<NodeId>,
    /// Replicas that the reassignment removes.
    pub removing: Vec<NodeId>,
}

impl Reassignment {
    /// From one list of replicas to another. Source: Kafka's `PartitionReassignmentReplicas`.
    pub fn between(now: &[NodeId], target: &[NodeId]) -> Reassignment {
        let without = |all: &[NodeId], these: &[NodeId]| -> Vec<NodeId> {
            all.iter().copied().filter(|node| !these.contains(node)).collect()
        };
        let (mut adding, mut removing) = (without(target, now), without(now, target));
        // Kafka keeps these two as sorted sets
        adding.sort_unstable();
        removing.sort_unstable();
        let replicas = target.iter().chain(&removing).copied().collect();
        Reassignment { replicas, adding, removing }
    }

    /// Whether Kafka reports this as a reassignment; a change of order alone is not one.
    pub fn is_reported(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }
}

impl Image {
    /// The partition's reassignment, if one is in progress.
    pub fn reassignment_of(&self, id: PartitionId) -> Option<&ReassignmentState> {
        self.reassignments.get(&id)
    }

    /// Whether a partition rejects batches because it is about to change its group.
    pub fn is_sealed(&self, id: PartitionId) -> bool {
        self.reassignment_of(id).is_some_and(|reassignment| reassignment.sealed.is_some())
    }

    /// The voters of a group.
    pub fn voters(&self, group: RaftGroupId) -> &[NodeId] {
        self.groups.get(&group).map_or(&[], |view| &view.voters)
    }

    /// The partition's reassignment as Kafka reports it, if one is in progress.
    pub fn reassignment(&self, id: PartitionId) -> Option<Reassignment> {
        let to = self.reassignment_of(id)?.to;
        Some(Reassignment::between(self.voters(self.group_of(id)?), self.voters(to)))
    }

    /// The replicas to report to clients, including the adding replicas of a reassignment.
    pub fn reported_replicas(&self, id: PartitionId, replicas: &Arc<[NodeId]>) -> Arc<[NodeId]> {
        match self.reassignments.is_empty() {
            true => replicas.clone(),
            false => self.reassignment(id).map_or_else(|| replicas.clone(), |r| r.replicas.into()),
        }
    }

    /// Whether `node` is an adding replica of the partition.
    pub fn is_adding_replica(&self, id: PartitionId, node: NodeId) -> bool {
        let Some(reassignment) = self.reassignment_of(id) else { return false };
        let from = self.group_of(id).map_or(&[][..], |from| self.voters(from));
        self.voters(reassignment.to).contains(&node) && !from.contains(&node)
    }

    /// Applies the records of one entry. Consecutive reassignments of a topic that finish share one
    /// copy of its partition list, which keeps a large reassignment linear.
    ///
    /// # Errors
    /// [`ImageError`] of the first record that contradicts the image.
    pub fn apply_all(&mut self, records: &[MetadataRecord]) -> Result<(), ImageError> {
        let finishes = |record: &MetadataRecord| match record {
            MetadataRecord::FinishReassignment { topic, .. } => Some(*topic),
            _ => None,
        };
        for run in records.chunk_by(|one, next| finishes(one) == finishes(next)) {
            match finishes(&run[0]) {
                Some(topic) => self.finish_reassignments(topic, run)?,
                None => run.iter().try_for_each(|record| self.apply(record))?,
            }
        }
        Ok(())
    }

    /// Applies `FinishReassignment` records of one topic.
    pub(crate) fn finish_reassignments(
        &mut self,
        topic: TopicId,
        records: &[MetadataRecord],
    ) -> Result<(), ImageError> {
        let (old, version) = (self.known(topic)?.clone(), self.version);
        let mut partitions = old.partitions.to_vec();
        for record in records {
            let MetadataRecord::FinishReassignment { index, partition, .. } = record else {
                continue;
            };
            self.check_groups(&[*partition])
                .and_then(|()| self.end_reassignment(PartitionId { topic, index: *index }))
                .map_err(|problem| ImageError { version, problem })?;
            self.end_lagging(PartitionId { topic, index: *index });
            partitions[*index as usize] = *partition;
        }
        self.topics.insert(Topic { partitions: partitions.into(), ..(*old).clone() });
        Ok(())
    }

    pub(crate) fn end_reassignment(&mut self, id: PartitionId) -> Result<(), String> {
        self.unclean.end(id);
        self.reassignments.end(id)
    }

    pub(crate) fn begin_reassignment(
        &mut self,
        id: PartitionId,
        to: RaftGroupId,
        began: u64,
    ) -> Result<(), String> {
        if self.group_of(id).is_none() || !self.groups.contains_key(&to) {
            return Err(format!("partition {id:?} or raft group {to} does not exist"));
        }
        if self.reassignments.contains_key(&id) {
            return Err(format!("partition {id:?} is already being reassigned"));
        }
        self.reassignments.insert(id, ReassignmentState { to, id: began, sealed: None });
        Ok(())
    }
}

impl Reassignments {
    /// The partitions that are being reassigned to each Raft group.
    pub fn targets(&self) -> &GroupPartitions {
        &self.by_target
    }

    /// The reassignments that are sealed.
    pub fn sealed(&self) -> impl Iterator<Item = (PartitionId, ReassignmentState)> {
        self.sealed.iter().map(|id| (*id, self.by_partition[id]))
    }

    /// Sets the state of a partition's reassignment, without validation.
    pub fn insert(&mut self, id: PartitionId, state: ReassignmentState) {
        if let Some(replaced) = self.by_partition.insert(id, state) {
            self.by_target.remove(replaced.to, id);
        }
        self.by_target.insert(state.to, id);
        self.index_seal(id, state.sealed);
    }

    fn index_seal(&mut self, id: PartitionId, sealed: Option<u64>) {
        match sealed {
            Some(_) => self.sealed.insert(id),
            None => self.sealed.remove(&id),
        };
    }

    pub(crate) fn seal(&mut self, id: PartitionId, at: Option<u64>) -> Result<(), String> {
        self.by_partition.get_mut(&id).ok_or_else(|| not_reassigned(id))?.sealed = at;
        self.index_seal(id, at);
        Ok(())
    }

    fn end(&mut self, id: PartitionId) -> Result<(), String> {
        let ended = self.by_partition.remove(&id).ok_or_else(|| not_reassigned(id))?;
        self.by_target.remove(ended.to, id);
        self.sealed.remove(&id);
        Ok(())
    }

    pub(crate) fn forget_topic(&mut self, topic: TopicId) {
        for (id, state) in self.by_partition.clone().range(PartitionId::all_of(topic)) {
            self.by_partition.remove(id);
            self.by_target.remove(state.to, *id);
            self.sealed.remove(id);
        }
    }

    pub(crate) fn to_records(&self) -> Vec<MetadataRecord> {
        // The other fields are indexes.
        let Reassignments { by_partition, by_target: _, sealed: _ } = self;
        let mut out = Vec::new();
        for (&PartitionId { topic, index }, &ReassignmentState { to, id, sealed }) in by_partition {
            out.push(MetadataRecord::BeginReassignment { topic, index, to, id });
            if let Some(at) = sealed {
                out.push(MetadataRecord::SealReassignment { topic, index, at });
            }
        }
        out
    }
}

fn not_reassigned(id: PartitionId) -> String {
    format!("partition {id:?} is not being reassigned")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(nodes: &[i32]) -> Vec<NodeId> {
        nodes.iter().map(|id| NodeId(*id)).collect()
    }

    #[test]
    fn a_reassignment_lists_the_target_replicas_before_the_removing_ones() {
        let shown = Reassignment::between(&ids(&[1, 2, 3]), &ids(&[4, 2, 5]));
        assert_eq!(shown.replicas, ids(&[4, 2, 5, 1, 3]));
        assert_eq!(shown.adding, ids(&[4, 5]));
        assert_eq!(shown.removing, ids(&[1, 3]));
        let order = Reassignment::between(&ids(&[1, 2]), &ids(&[2, 1]));
        assert_eq!((order.replicas, order.adding.len()), (ids(&[2, 1]), 0));
    }
}
