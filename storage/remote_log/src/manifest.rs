//! The state of a cluster at one time, as an object that is never changed. From format version 12 on.
//!
//! Invariant: the groups were read before the confirmed partitions. Whatever a group had written
//! before it committed one of these offsets is therefore below an `end_offset`. A restore may take
//! the offsets once it has the records up to there, and the markers of their transactions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::catalog::{CatalogGroup, CatalogOffset, CatalogTopic, OffsetCatalog, TopicCatalog};
use crate::envelope::{CorruptObject, decode_object, encode_object};
use crate::history::{Histories, History};
use crate::layout::TopicId;

/// Everything that a restore needs besides records and settings. Its name has its time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The topics that exist.
    pub catalog: TopicCatalog,
    /// The deleted topics whose uploads are still in the store. They keep their last partitions and
    /// group offsets.
    pub deleted: BTreeMap<TopicId, DeletedTopic>,
    /// The partitions of each topic, by index.
    pub partitions: BTreeMap<TopicId, BTreeMap<i32, ManifestPartition>>,
    /// The groups of each partition of `__consumer_offsets`. A group may have several entries.
    pub groups: BTreeMap<i32, Vec<CatalogGroup>>,
}

/// A topic that only the store still has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopic {
    /// Its last entry in the catalog.
    pub topic: CatalogTopic,
    /// The time of the first manifest after its deletion.
    pub deleted_ms: i64,
}

/// The offsets of a partition, according to its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestPartition {
    /// The log start offset that clients see.
    pub start_offset: i64,
    /// The last stable offset.
    pub stable_offset: i64,
    /// The high watermark.
    pub end_offset: i64,
    /// The end of its uploads, or 0 if that is unknown.
    pub uploaded_end: i64,
    /// It is tiered or backed up.
    pub is_uploaded: bool,
    /// A confirmed leader has reported for this manifest. Otherwise the offsets are older ones.
    pub is_confirmed: bool,
    /// `None` if the partition is empty or not uploaded, or a release before 0.6 has reported or
    /// written it. It is encoded apart from the other fields, as one of the [`Histories`].
    #[serde(skip)]
    pub history: Option<History>,
}

impl Manifest {
    /// The object of the manifest and its histories.
    pub fn encode(&self) -> Bytes {
        let histories = Histories(self.all_partitions().map(|(.., it)| it.history).collect());
        encode_object(&(self, histories))
    }

    /// The inverse of [`Manifest::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Manifest, CorruptObject> {
        let (mut manifest, Histories(histories)): (Manifest, Histories) = decode_object(bytes)?;
        let partitions = manifest.partitions.values_mut().flat_map(BTreeMap::values_mut);
        for (partition, history) in partitions.zip(histories) {
            partition.history = history;
        }
        Ok(manifest)
    }

    /// The partitions in the catalogs of an earlier format version. The latest report counts, not
    /// the largest offset: a partition may have begun again in another Raft group.
    pub fn from_catalogs(mut catalogs: Vec<(OffsetCatalog, Vec<i64>)>) -> Manifest {
        let mut manifest = Manifest::default();
        catalogs.sort_by_key(|(catalog, _)| catalog.written_ms);
        for (catalog, uploaded_ends) in catalogs {
            manifest.catalog.written_ms = catalog.written_ms;
            for (nth, it) in catalog.partitions.iter().enumerate() {
                let partition = ManifestPartition {
                    start_offset: it.start_offset,
                    end_offset: it.end_offset,
                    uploaded_end: uploaded_ends.get(nth).copied().unwrap_or(0),
                    ..ManifestPartition::default()
                };
                manifest.partitions.entry(it.topic).or_default().insert(it.index, partition);
            }
        }
        manifest
    }

    /// The entry of a partition.
    pub fn partition(&self, topic: TopicId, index: i32) -> Option<&ManifestPartition> {
        self.partitions.get(&topic)?.get(&index)
    }

    /// All partitions, each with its topic and index.
    pub fn all_partitions(&self) -> impl Iterator<Item = (TopicId, i32, &ManifestPartition)> {
        let topics = self.partitions.iter();
        topics.flat_map(|(topic, all)| all.iter().map(|(index, it)| (*topic, *index, it)))
    }

    /// All committed offsets, each with its group's id.
    pub fn all_offsets(&self) -> impl Iterator<Item = (&str, &CatalogOffset)> {
        let groups = self.groups.values().flatten();
        groups.flat_map(|group| group.offsets.iter().map(|it| (group.id.as_str(), it)))
    }

    /// Takes from `previous` the checksums of unchanged partitions. A leader knows none after a restart.
    pub fn inherit_checksums(&mut self, previous: &Manifest) {
        for (topic, index, old) in previous.all_partitions() {
            if let Some(new) = self.partitions.get_mut(&topic).and_then(|it| it.get_mut(&index))
                && let (Some(known), Some(reported)) = (old.history, new.history)
                && (old.end_offset, known.epoch) == (new.end_offset, reported.epoch)
                && known.checksum.is_some()
                && reported.checksum.is_none()
            {
                new.history = Some(known);
            }
        }
    }

    /// Takes from `previous` what no leader has reported: unconfirmed partitions, missing
    /// coordinators, and the partitions and group offsets of deleted topics.
    pub fn inherit(&mut self, previous: &Manifest) {
        for (topic, index, old) in previous.all_partitions() {
            if self.deleted.contains_key(&topic) {
                self.partitions.entry(topic).or_default().insert(index, *old);
            } else if let Some(new) =
                self.partitions.get_mut(&topic).and_then(|it| it.get_mut(&index))
                && !new.is_confirmed
            {
                let is_uploaded = new.is_uploaded || old.is_uploaded;
                *new = ManifestPartition { is_uploaded, is_confirmed: false, ..*old };
            }
        }
        let live = BTreeSet::from_iter(self.catalog.topics.iter().map(|topic| topic.id));
        for groups in self.groups.values_mut() {
            *groups = offsets_of(groups, |topic| live.contains(topic));
        }
        for (coordinator, old) in &previous.groups {
            let is_missing = !self.groups.contains_key(coordinator);
            let inherited = offsets_of(old, |topic| {
                self.deleted.contains_key(topic) || is_missing && live.contains(topic)
            });
            self.groups.entry(*coordinator).or_default().extend(inherited);
        }
    }
}

impl ManifestPartition {
    /// Whether the records up to `end` are known to include all that the partition had.
    pub fn is_reached_by(&self, end: i64) -> bool {
        self.is_confirmed && self.end_offset <= end
    }
}

/// The groups' offsets in the selected topics.
fn offsets_of(
    groups: &[CatalogGroup],
    is_selected: impl Fn(&TopicId) -> bool,
) -> Vec<CatalogGroup> {
    let select = |group: &CatalogGroup| {
        let offsets =
            Vec::from_iter(group.offsets.iter().filter(|it| is_selected(&it.topic)).cloned());
        (!offsets.is_empty()).then(|| CatalogGroup { id: group.id.clone(), offsets })
    };
    groups.iter().filter_map(select).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PartitionOffsets;

    /// Each topic ends at `end`, where the group of each coordinator has committed.
    fn manifest(topics: &[u8], coordinators: &[i32], end: i64) -> Manifest {
        let mut manifest = Manifest::default();
        for id in topics.iter().map(|it| [*it; 16]) {
            let (name, configs) = Default::default();
            manifest.catalog.topics.push(CatalogTopic {
                id,
                name,
                partitions: 1,
                replication_factor: 1,
                configs,
            });
            let partition = ManifestPartition {
                end_offset: end,
                uploaded_end: end,
                is_uploaded: true,
                is_confirmed: true,
                ..Default::default()
            };
            manifest.partitions.insert(id, [(0, partition)].into());
            for coordinator in coordinators {
                let offsets = vec![CatalogOffset {
                    topic: id,
                    index: 0,
                    offset: end,
                    metadata: String::new(),
                }];
                manifest
                    .groups
                    .entry(*coordinator)
                    .or_default()
                    .push(CatalogGroup { id: coordinator.to_string(), offsets });
            }
        }
        manifest
    }

    #[test]
    fn silent_leaders_and_deleted_topics_keep_their_last_entries() {
        let (previous, mut next) = (manifest(&[1, 2, 3], &[0, 1], 5), manifest(&[1], &[0], 9));
        next.partitions.insert([1; 16], [(0, ManifestPartition::default())].into());
        let topic = previous.catalog.topics[1].clone();
        next.deleted.insert(topic.id, DeletedTopic { topic, deleted_ms: 1 });
        next.inherit(&previous);
        let ends = next.all_partitions().map(|(topic, _, it)| (topic[0], it.end_offset));
        assert_eq!(Vec::from_iter(ends), [(1, 5), (2, 5)]);
        let offsets = next.all_offsets().map(|(group, it)| (group, it.topic[0], it.offset));
        assert_eq!(Vec::from_iter(offsets), [("0", 1, 9), ("0", 2, 5), ("1", 1, 5), ("1", 2, 5)]);
        assert!(!next.partition([1; 16], 0).unwrap().is_confirmed, "it may have more records");
    }

    #[test]
    fn a_checksum_outlasts_a_restart_only_while_the_last_batch_is_the_same() {
        let with = |end, epoch, checksum| {
            let mut manifest = manifest(&[1], &[], end);
            let partition = manifest.partitions.get_mut(&[1; 16]).unwrap().get_mut(&0).unwrap();
            partition.history = Some(History { epoch, epoch_max: epoch, checksum });
            manifest
        };
        for (end, epoch, expected) in [(5, 2, Some(7)), (6, 2, None), (5, 3, None)] {
            let mut next = with(end, epoch, None);
            next.inherit_checksums(&with(5, 2, Some(7)));
            assert_eq!(next, with(end, epoch, expected));
        }
    }

    #[test]
    fn the_catalog_of_a_dead_raft_group_does_not_hide_a_recreated_partition() {
        let catalog = |start_offset, written_ms| {
            let partition =
                PartitionOffsets { topic: [1; 16], index: 0, start_offset, end_offset: 20 };
            (OffsetCatalog { partitions: vec![partition], written_ms }, Vec::new())
        };
        let manifest = Manifest::from_catalogs(vec![catalog(0, 2), catalog(10, 1)]);
        assert_eq!(manifest.partition([1; 16], 0).unwrap().start_offset, 0);
    }
}
