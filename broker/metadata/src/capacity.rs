//! The limit on the partition replicas of each node, and the room that is left below it.
//!
//! A node's limit is `millrace.node.partitions.max`: a dynamic value for the node or the cluster,
//! else the value from its file or its memory budget. Nodes of a cluster publish the latter, so that
//! whichever node validates a change knows it. The limit only rejects changes; a node that is above
//! it opens and serves all its partitions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::{METADATA_GROUP, NodeId, RaftGroupId};
use crate::image::Image;
use crate::record::{ConfigResource, MetadataRecord};

const KEY: &str = "millrace.node.partitions.max";

/// What a node publishes about its capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CapacityRecord {
    /// The node's limit on partition replicas, without dynamic changes.
    Partitions {
        /// Its `node.id`.
        node: NodeId,
        /// The limit.
        partitions_max: u32,
    },
}

/// A change would take a node above its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "Broker {} has {replicas} partition replicas and cannot take {added} more: its limit is \
     {limit} ({KEY}). Add brokers, raise millrace.memory.bytes or {KEY}, or delete unused topics.",
    node.0
)]
pub struct PartitionLimitError {
    /// The first node without enough room.
    pub node: NodeId,
    /// Its replicas before the change.
    pub replicas: usize,
    /// The replicas that the change would add to it.
    pub added: usize,
    /// Its limit.
    pub limit: usize,
}

impl Image {
    /// The limit on a node's replicas. A node that has published none is assumed to be like this
    /// one.
    pub fn partitions_max(&self, node: NodeId) -> usize {
        let dynamic = [Some(node), None].into_iter().find_map(|layer| {
            self.configs.get(&ConfigResource::Broker(layer))?.get(KEY)?.trim().parse().ok()
        });
        let published = self.partition_limits.get(&node).filter(|_| node != self.node);
        let limit = dynamic.or(published.copied()).or_else(|| own_limit(self));
        limit.map_or(usize::MAX, |limit| limit as usize)
    }
}

impl CapacityRecord {
    /// The record that publishes this node's limit, unless the image has it.
    pub fn unpublished(image: &Image) -> Option<MetadataRecord> {
        let (node, partitions_max) = (image.node, own_limit(image)?);
        let record = MetadataRecord::Capacity(CapacityRecord::Partitions { node, partitions_max });
        (image.partition_limits.get(&node) != Some(&partitions_max)).then_some(record)
    }
}

fn own_limit(image: &Image) -> Option<u32> {
    image.file_defaults().get(KEY)?.trim().parse().ok()
}

/// Counts the replicas of each node while one change adds to them.
pub struct PartitionRoom<'a> {
    image: &'a Image,
    /// Includes the replicas that reassignments are adding.
    replicas: BTreeMap<NodeId, usize>,
}

impl<'a> PartitionRoom<'a> {
    /// Visits every group and every reassignment, so call it once per change.
    pub fn new(image: &'a Image) -> PartitionRoom<'a> {
        let mut replicas = BTreeMap::<NodeId, usize>::new();
        for (id, group) in image.groups.iter().filter(|(id, _)| **id != METADATA_GROUP) {
            let count = image.partitions().count(*id);
            group.voters.iter().for_each(|node| *replicas.entry(*node).or_default() += count);
            for from in image.reassignments.targets().of(*id).filter_map(|it| image.group_of(it)) {
                let adding = group.voters.iter().filter(|node| !image.voters(from).contains(node));
                adding.for_each(|node| *replicas.entry(*node).or_default() += 1);
            }
        }
        PartitionRoom { image, replicas }
    }

    /// Adds a replica to a node for each time that `nodes` names it, or adds none.
    ///
    /// # Errors
    /// [`PartitionLimitError`] if a node would exceed its limit.
    pub fn add(&mut self, nodes: impl Iterator<Item = NodeId>) -> Result<(), PartitionLimitError> {
        let mut added = BTreeMap::<NodeId, usize>::new();
        nodes.for_each(|node| *added.entry(node).or_default() += 1);
        for (&node, &added) in &added {
            let replicas = self.replicas.get(&node).copied().unwrap_or_default();
            let limit = self.image.partitions_max(node);
            if replicas + added > limit {
                return Err(PartitionLimitError { node, replicas, added, limit });
            }
        }
        added
            .into_iter()
            .for_each(|(node, added)| *self.replicas.entry(node).or_default() += added);
        Ok(())
    }

    /// Adds a partition to each of `groups`, or none. `created` are the records of the groups that
    /// the image does not have yet.
    ///
    /// # Errors
    /// [`PartitionLimitError`] if a node would exceed its limit.
    pub fn add_to_groups(
        &mut self,
        groups: impl Iterator<Item = RaftGroupId>,
        created: &[MetadataRecord],
    ) -> Result<(), PartitionLimitError> {
        let image = self.image;
        let voters = |id: RaftGroupId| {
            if image.groups.contains_key(&id) {
                return image.voters(id);
            }
            let new = created.iter().rev().find_map(|record| match record {
                MetadataRecord::CreateRaftGroup { group, voters } if *group == id => Some(voters),
                _ => None,
            });
            new.map_or(&[][..], Vec::as_slice)
        };
        self.add(groups.flat_map(voters).copied())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use config::NodeConfig;

    use super::*;
    use crate::{ConfigChange, FormatVersion, decode_records, encode_records};

    #[test]
    fn a_dynamic_limit_comes_before_a_published_one_and_both_survive_a_snapshot() {
        let text = format!("node.id=1\nlog.dirs=/x\n{KEY}=10");
        let values = Arc::new(NodeConfig::from_properties(&text).unwrap().0.values);
        let image = |records: &[MetadataRecord]| {
            let mut image = Image::empty("c", NodeId(1), 1, values.clone());
            records.iter().for_each(|record| image.apply(record).unwrap());
            image
        };
        let published = |node, partitions_max| {
            MetadataRecord::Capacity(CapacityRecord::Partitions { node, partitions_max })
        };
        let first = image(&[
            MetadataRecord::FinalizeFormat { version: FormatVersion::V5 },
            published(NodeId(1), 99),
            published(NodeId(2), 20),
            published(NodeId(3), 30),
            MetadataRecord::AlterConfig {
                resource: ConfigResource::Broker(Some(NodeId(3))),
                changes: vec![ConfigChange { key: KEY.into(), value: Some("5".into()) }],
            },
        ]);
        for image in [image(&first.to_records()), first] {
            assert_eq!(
                [1, 2, 3, 4].map(|node| image.partitions_max(NodeId(node))),
                [10, 20, 5, 10]
            );
            assert_eq!(CapacityRecord::unpublished(&image), Some(published(NodeId(1), 10)));
        }
    }

    #[test]
    fn the_record_keeps_its_bytes() {
        let record = CapacityRecord::Partitions { node: NodeId(3), partitions_max: 300 };
        let (records, bytes) = ([MetadataRecord::Capacity(record)], [5, 1, 23, 0, 6, 0xac, 2]);
        assert_eq!(encode_records(&records), bytes);
        assert_eq!(decode_records(&bytes).unwrap(), records);
    }
}
