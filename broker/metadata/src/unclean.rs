//! Unclean elections: a partition leaves a Raft group that has lost its majority, and continues
//! from one replica.
//!
//! An election is a reassignment to a group with one voter that is sealed from its beginning.
//! `broker/cluster/src/reassignment/unclean.rs` has the protocol.
//!
//! Invariants:
//! - An election ends with `FinishReassignment`, or with the topic. The elected replica may have
//!   applied entries that the old group never commits, so it must not return to that group: an
//!   election is cancelled only if its node, or every other one, is expelled.
//! - While an election is in progress, the old group is frozen on the elected node.

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::ids::{NodeId, PartitionId, RaftGroupId, TopicId, group_id};
use crate::image::Image;
use crate::lost_offsets::LostOffsets;
use crate::reassignment::ReassignmentState;
use crate::record::MetadataRecord;

/// One change of [`UncleanElections`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UncleanRecord {
    /// Begins an election, which replaces any reassignment of the partition.
    Begin {
        /// The partition.
        partition: PartitionId,
        /// The new group, whose only voter is the elected replica.
        #[serde(with = "group_id")]
        to: RaftGroupId,
        /// The reassignment's id; 0 means this entry. An adding replica keeps its copy if this is
        /// the id of the reassignment that made it.
        id: u64,
        /// Index of the entry that began the election; 0 means this entry.
        at: u64,
    },
    /// In a snapshot, stands for the elections of a topic that have ended.
    Ended {
        /// The topic.
        topic: TopicId,
    },
    /// A data directory must never rejoin, even after its node id has been used again.
    Expelled {
        /// Its `directory.id`.
        directory: TopicId,
    },
    /// Like `Expelled`, for a node that an operator has removed, which has lost no records.
    Removed {
        /// Its `directory.id`.
        directory: TopicId,
    },
    /// No replica of a partition of `__consumer_offsets` has survived.
    OffsetsLost {
        /// The partition.
        index: i32,
        /// Restore points up to this time have its groups.
        until_ms: i64,
    },
    /// A partition was recovered while group offsets were lost.
    Recovered {
        /// The partition.
        partition: PartitionId,
        /// The end of its surviving records that are known as committed.
        end: i64,
    },
    /// The groups of a partition of `__consumer_offsets` are restored, or given up.
    OffsetsRestored {
        /// The partition.
        index: i32,
    },
}

/// The unclean elections in progress, the topics that have had one, and the directories that
/// must not rejoin.
#[derive(Clone, Debug, Default)]
pub struct UncleanElections {
    /// The old group and the elected node.
    running: OrdMap<PartitionId, (RaftGroupId, NodeId)>,
    /// The number of elections of each pair in `running`.
    frozen: OrdMap<(RaftGroupId, NodeId), usize>,
    topics: OrdSet<TopicId>,
    expelled_directories: OrdSet<TopicId>,
    removed_directories: OrdSet<TopicId>,
    /// The group offsets that wait for a restore.
    pub lost_offsets: LostOffsets,
}

impl UncleanRecord {
    pub(crate) fn apply_to(self, image: &mut Image) -> Result<(), String> {
        match self {
            UncleanRecord::Begin { partition, to, id, at } => {
                let (Some(from), &[node]) = (image.group_of(partition), image.voters(to)) else {
                    return Err(format!(
                        "partition {partition:?} does not exist, or raft group {to} has no sole voter"
                    ));
                };
                if image.unclean.elected(partition).is_some() {
                    return Err(format!("partition {partition:?} already has an unclean election"));
                }
                let [id, at] = [id, at].map(|index| if index == 0 { image.index } else { index });
                image
                    .reassignments
                    .insert(partition, ReassignmentState { to, id, sealed: Some(at) });
                image.unclean.running.insert(partition, (from, node));
                *image.unclean.frozen.entry((from, node)).or_default() += 1;
                image.unclean.topics.insert(partition.topic);
            }
            UncleanRecord::Ended { topic } => {
                image.unclean.topics.insert(topic);
            }
            UncleanRecord::Expelled { directory } => {
                image.unclean.expelled_directories.insert(directory);
            }
            UncleanRecord::Removed { directory } => {
                image.unclean.removed_directories.insert(directory);
            }
            UncleanRecord::OffsetsLost { index, until_ms } => {
                image.unclean.lost_offsets.add(index, until_ms);
            }
            UncleanRecord::Recovered { partition, end } => {
                image.unclean.lost_offsets.limit(partition, end);
            }
            UncleanRecord::OffsetsRestored { index } => image.unclean.lost_offsets.remove(index),
        }
        Ok(())
    }
}

impl UncleanElections {
    /// The node from which a partition is about to continue.
    pub fn elected(&self, id: PartitionId) -> Option<NodeId> {
        self.running.get(&id).map(|(_, node)| *node)
    }

    /// The elections in progress, each with its node.
    pub fn running(&self) -> impl ExactSizeIterator<Item = (PartitionId, NodeId)> {
        self.running.iter().map(|(id, (_, node))| (*id, *node))
    }

    /// Whether `node` must leave its log of `group` as it is, because a partition continues from it.
    pub fn freezes(&self, group: RaftGroupId, node: NodeId) -> bool {
        self.frozen.contains_key(&(group, node))
    }

    /// Whether former replicas of the topic's partitions may have records that the current ones lack.
    pub fn has_affected(&self, topic: TopicId) -> bool {
        self.topics.contains(&topic)
    }

    /// Whether a node with this data directory was expelled (from format version 9 on) or removed
    /// for good (from 14 on).
    pub(crate) fn bars(&self, directory: TopicId) -> bool {
        self.expelled_directories.contains(&directory)
            || self.removed_directories.contains(&directory)
    }

    pub(crate) fn has_expelled_any(&self) -> bool {
        !self.expelled_directories.is_empty()
    }

    /// Called whenever a reassignment ends.
    pub(crate) fn end(&mut self, id: PartitionId) {
        let Some(pair) = self.running.remove(&id) else { return };
        match self.frozen[&pair] {
            1 => self.frozen.remove(&pair),
            count => self.frozen.insert(pair, count - 1),
        };
    }

    pub(crate) fn forget_topic(&mut self, topic: TopicId) {
        for (id, _) in self.running.clone().range(PartitionId::all_of(topic)) {
            self.end(*id);
        }
        self.topics.remove(&topic);
        self.lost_offsets.forget_topic(topic);
    }

    /// The records that follow those of the reassignments in a snapshot of `image`.
    pub(crate) fn to_records(&self, image: &Image) -> Vec<MetadataRecord> {
        // `frozen` is an index.
        let UncleanElections {
            running,
            topics,
            expelled_directories,
            removed_directories,
            lost_offsets,
            frozen: _,
        } = self;
        let begin = |&partition: &PartitionId| {
            let ReassignmentState { to, id, sealed } = image.reassignments[&partition];
            UncleanRecord::Begin { partition, to, id, at: sealed.unwrap_or(id) }
        };
        let ended = topics.iter().map(|&topic| UncleanRecord::Ended { topic });
        let expelled =
            expelled_directories.iter().map(|&directory| UncleanRecord::Expelled { directory });
        let removed =
            removed_directories.iter().map(|&directory| UncleanRecord::Removed { directory });
        let all = ended.chain(expelled).chain(removed).chain(running.keys().map(begin));
        all.chain(lost_offsets.to_records()).map(MetadataRecord::Unclean).collect()
    }
}

impl Image {
    /// Whether a recovery has given the node up for good.
    pub fn is_expelled(&self, node: NodeId) -> bool {
        self.removed.get(&node).is_some_and(|removed| removed.expelled)
    }

    /// The records that expel a node.
    pub fn expulsion(&self, node: NodeId) -> impl Iterator<Item = MetadataRecord> + use<> {
        let known = self.nodes.get(&node).or(self.removed.get(&node).map(|it| &it.node));
        let peering = known.and_then(|it| it.peering.as_ref());
        let peering = peering.filter(|_| self.format_version >= crate::FormatVersion::V9);
        let directory = peering.map(|it| UncleanRecord::Expelled { directory: it.directory });
        [MetadataRecord::ExpelNode { node }]
            .into_iter()
            .chain(directory.map(MetadataRecord::Unclean))
    }

    /// Expels a node. Before format version 9, one that is already unregistered stays as it is.
    pub(crate) fn expel(&mut self, node: NodeId) {
        self.remove_node(node, true);
        if self.format_version >= crate::FormatVersion::V9
            && let Some(removed) = self.removed.get_mut(&node)
        {
            removed.expelled = true;
        }
    }
}
