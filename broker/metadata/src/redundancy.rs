//! How many metadata voters and replicas the cluster is meant to have.
//!
//! A quorum that has lost a voter, or a partition that a recovery has left with one replica, works
//! and is fully in sync. Only this section shows that it tolerates fewer failures than it should.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::ids::{NodeId, PartitionId, TopicId};
use crate::image::Image;
use crate::record::MetadataRecord;

/// One change of [`Redundancy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RedundancyRecord {
    /// The metadata quorum is meant to have this many voters.
    Voters {
        /// An odd number.
        count: u16,
    },
    /// The partitions of a topic are to regain a replication factor.
    Replicas {
        /// The topic.
        topic: TopicId,
        /// Below 2, nothing is left to regain.
        factor: u16,
    },
    /// A reassignment has ended without a replica, or that replica has caught up since
    /// (`lagging_replicas.rs`).
    Lagging {
        /// The partition.
        partition: PartitionId,
        /// The node of the replica.
        node: NodeId,
        /// Whether it may lack records of the partition's earlier groups.
        is_lagging: bool,
    },
}

/// The intended redundancy, as far as the log records it.
#[derive(Clone, Debug, Default)]
pub struct Redundancy {
    voters: u16,
    factors: OrdMap<TopicId, u16>,
}

impl RedundancyRecord {
    /// The record that makes a topic regain `factor` replicas.
    pub fn regain(topic: TopicId, factor: usize) -> MetadataRecord {
        let factor = u16::try_from(factor).unwrap_or(u16::MAX);
        MetadataRecord::Redundancy(RedundancyRecord::Replicas { topic, factor })
    }

    /// The record that makes a replica lag, or ends that.
    pub fn lagging(partition: PartitionId, node: NodeId, is_lagging: bool) -> MetadataRecord {
        MetadataRecord::Redundancy(RedundancyRecord::Lagging { partition, node, is_lagging })
    }

    /// The record that ends the regaining of replicas.
    pub fn settle(topic: TopicId) -> MetadataRecord {
        RedundancyRecord::regain(topic, 0)
    }

    /// The record for an operator's assignment of `replicas` to a partition, if that chooses a lower
    /// factor than the one to regain. A move that keeps the number of replicas chooses none.
    pub fn for_assignment(
        image: &Image,
        id: PartitionId,
        replicas: &[NodeId],
    ) -> Option<MetadataRecord> {
        let (factor, now) = (image.redundancy.factor(id.topic)?, image.voters(image.group_of(id)?));
        let is_choice = now.len() != replicas.len() || now == replicas;
        (is_choice && replicas.len() < factor).then(|| Self::regain(id.topic, replicas.len()))
    }

    pub(crate) fn apply_to(self, image: &mut Image) {
        match self {
            RedundancyRecord::Voters { count } => image.redundancy.voters = count,
            RedundancyRecord::Replicas { topic, factor } => {
                image.redundancy.forget_topic(topic);
                if factor > 1 && image.topic_by_id(topic).is_some() {
                    image.redundancy.factors.insert(topic, factor);
                }
            }
            RedundancyRecord::Lagging { partition, node, is_lagging } => {
                image.set_lagging(partition, node, is_lagging);
            }
        }
    }
}

impl Redundancy {
    /// The number of voters as of their last change; 0 if they have never changed.
    pub fn voters(&self) -> usize {
        self.voters.into()
    }

    /// The replication factor that a topic has yet to regain.
    pub fn factor(&self, topic: TopicId) -> Option<usize> {
        self.factors.get(&topic).map(|factor| usize::from(*factor))
    }

    /// The topics that have yet to regain a replication factor, with that factor.
    pub fn factors(&self) -> impl Iterator<Item = (TopicId, usize)> {
        self.factors.iter().map(|(topic, factor)| (*topic, usize::from(*factor)))
    }

    /// The partitions of `topic` that lack replicas. One that is being reassigned still does. So does
    /// one with a replica on an expelled node, even if an operator has lowered the factor since.
    pub fn lacking(image: &Image, topic: TopicId) -> impl Iterator<Item = PartitionId> {
        let factor = image.redundancy.factor(topic).unwrap_or(0);
        let partitions = image.topic_by_id(topic).map_or(&[][..], |topic| &topic.partitions);
        let ids = (0..).zip(partitions).map(move |(index, _)| PartitionId { topic, index });
        let listed = |id| image.group_of(id).map_or(0, |group| image.voters(group).len());
        ids.filter(move |id| {
            factor > 0 && Redundancy::replicas_left(image, *id) < factor.max(listed(*id))
        })
    }

    /// The number of replicas that a partition can still count on.
    pub fn replicas_left(image: &Image, id: PartitionId) -> usize {
        let voters = image.group_of(id).map_or(&[][..], |group| image.voters(group));
        match image.unclean.elected(id) {
            Some(_) => 1,
            None => voters.iter().filter(|node| !image.is_expelled(**node)).count(),
        }
    }

    /// The partitions of all topics that lack replicas.
    pub fn all_lacking(image: &Image) -> impl Iterator<Item = PartitionId> {
        image.redundancy.factors().flat_map(|(topic, _)| Redundancy::lacking(image, topic))
    }

    pub(crate) fn forget_topic(&mut self, topic: TopicId) {
        self.factors.remove(&topic);
    }

    pub(crate) fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let Redundancy { voters, factors } = self;
        let voters = (*voters > 0).then_some(RedundancyRecord::Voters { count: *voters });
        let factors =
            factors.iter().map(|(&topic, &factor)| RedundancyRecord::Replicas { topic, factor });
        voters.into_iter().chain(factors).map(MetadataRecord::Redundancy)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{FormatVersion, PartitionRecord, RaftGroupId};

    const ID: PartitionId = PartitionId { topic: TopicId([7; 16]), index: 0 };

    /// One partition on node 1 that is to regain three replicas.
    fn image() -> Image {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let (group, topic) = (RaftGroupId(1), ID.topic);
        let partitions = vec![PartitionRecord { group, epoch_base: 0 }];
        let records = [
            MetadataRecord::FinalizeFormat { version: FormatVersion::V7 },
            MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(1)] },
            MetadataRecord::CreateTopic { topic, name: "t".into(), partitions, configs: vec![] },
            RedundancyRecord::regain(topic, 3),
        ];
        image.apply_all(&records).unwrap();
        image
    }

    #[test]
    fn a_partition_lacks_replicas_until_its_topic_is_settled_or_deleted() {
        for end in
            [RedundancyRecord::settle(ID.topic), MetadataRecord::DeleteTopic { topic: ID.topic }]
        {
            let mut image = image();
            assert_eq!(Vec::from_iter(Redundancy::all_lacking(&image)), [ID]);
            image.apply(&end).unwrap();
            assert_eq!(image.redundancy.factors().count(), 0);
        }
    }

    #[test]
    fn an_operator_lowers_the_factor_by_naming_one_but_not_by_moving_a_replica() {
        let assign = |nodes: &[i32]| {
            let nodes = Vec::from_iter(nodes.iter().copied().map(NodeId));
            RedundancyRecord::for_assignment(&image(), ID, &nodes)
        };
        assert_eq!(assign(&[1]), Some(RedundancyRecord::regain(ID.topic, 1)));
        assert_eq!(assign(&[1, 2]), Some(RedundancyRecord::regain(ID.topic, 2)));
        assert_eq!((assign(&[2]), assign(&[1, 2, 3])), (None, None));
    }
}
