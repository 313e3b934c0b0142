//! [`Topology`]: the subtopologies of a streams application and the topics that connect them.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::modern::change::{ENTRY_BYTES, names_bytes};
use crate::{GroupError, Rejection};

/// Maximum topics, subtopologies and topic configs in a topology, which is checked without a pause.
const ENTRIES_MAX: usize = 50_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    pub epoch: i32,
    /// Sorted by id.
    pub subtopologies: Vec<Subtopology>,
}

/// A part of the application that has one task per partition of its inputs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subtopology {
    pub id: Arc<str>,
    pub source_topics: Vec<Arc<str>>,
    pub changelog_topics: Vec<InternalTopic>,
    pub repartition_sinks: Vec<Arc<str>>,
    pub repartition_sources: Vec<InternalTopic>,
    pub copartition_groups: Vec<CopartitionGroup>,
}

/// A topic that the broker creates for the application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InternalTopic {
    pub name: Arc<str>,
    /// 0 if the count follows from the topology.
    pub partitions: i32,
    /// 0 for the broker's default.
    pub replication_factor: i16,
    pub configs: Vec<(Arc<str>, Arc<str>)>,
}

/// Inputs that must have the same partition count, as indexes into the subtopology's lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopartitionGroup {
    pub source_topics: Vec<i16>,
    pub repartition_sources: Vec<i16>,
}

impl Subtopology {
    /// The topics that the subtopology's tasks consume.
    pub fn inputs(&self) -> impl Iterator<Item = &Arc<str>> {
        self.source_topics.iter().chain(self.repartition_sources.iter().map(|topic| &topic.name))
    }

    pub fn internal_topics(&self) -> impl Iterator<Item = &InternalTopic> {
        self.repartition_sources.iter().chain(&self.changelog_topics)
    }

    /// Every topic that the subtopology names; a topic may appear more than once.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        let internal = self.internal_topics().map(|topic| &topic.name);
        self.source_topics.iter().chain(&self.repartition_sinks).chain(internal)
    }

    fn entries(&self) -> usize {
        let configs = self.internal_topics().map(|topic| topic.configs.len());
        let groups = self.copartition_groups.iter();
        let indexes = groups.map(|it| 1 + it.source_topics.len() + it.repartition_sources.len());
        1 + self.topics().count() + configs.chain(indexes).sum::<usize>()
    }

    fn validate(&self) -> Result<(), String> {
        let is_within = |indexes: &[i16], length: usize| {
            indexes.iter().all(|index| usize::try_from(*index).is_ok_and(|index| index < length))
        };
        let is_valid = |group: &CopartitionGroup| {
            is_within(&group.source_topics, self.source_topics.len())
                && is_within(&group.repartition_sources, self.repartition_sources.len())
        };
        if let Some(topic) = self.changelog_topics.iter().find(|topic| topic.partitions != 0) {
            Err(format!("Changelog topic {} must not have a partition count.", topic.name))
        } else if let Some(topic) = self.repartition_sources.iter().find(|it| it.partitions < 0) {
            Err(format!("Repartition topic {} has a negative partition count.", topic.name))
        } else if self.inputs().next().is_none() {
            Err(format!("Subtopology {} has no source topics.", self.id))
        } else if !self.copartition_groups.iter().all(is_valid) {
            Err(format!("A copartition group of subtopology {} names no topic of it.", self.id))
        } else {
            Ok(())
        }
    }
}

impl Topology {
    pub fn new(epoch: i32, mut subtopologies: Vec<Subtopology>) -> Self {
        subtopologies.sort_by(|a, b| a.id.cmp(&b.id));
        Topology { epoch, subtopologies }
    }

    pub(in crate::modern) fn inputs(&self) -> impl Iterator<Item = &Arc<str>> {
        self.subtopologies.iter().flat_map(Subtopology::inputs)
    }

    /// The position of a subtopology.
    pub(super) fn position(&self, id: &str) -> Option<usize> {
        self.subtopologies.binary_search_by(|subtopology| (*subtopology.id).cmp(id)).ok()
    }

    /// Checks everything that does not depend on the cluster's topics.
    pub(in crate::modern) fn validate(&self) -> Result<(), Rejection> {
        let invalid = |message| GroupError::StreamsInvalidTopology.because(message);
        if self.epoch < 0 {
            return Err(GroupError::StreamsInvalidTopologyEpoch.because("The epoch is negative."));
        }
        if self.subtopologies.iter().map(Subtopology::entries).sum::<usize>() > ENTRIES_MAX {
            return Err(invalid(format!("The topology has more than {ENTRIES_MAX} entries.")));
        }
        let mut ids = BTreeSet::new();
        for subtopology in &self.subtopologies {
            if !ids.insert(&subtopology.id) {
                return Err(invalid(format!("Subtopology {} appears twice.", subtopology.id)));
            }
            subtopology.validate().map_err(invalid)?;
        }
        Ok(())
    }

    pub(in crate::modern) fn memory_bytes(&self) -> usize {
        let bytes = |subtopology: &Subtopology| {
            let configs = subtopology.internal_topics().flat_map(|topic| &topic.configs);
            let texts = configs.flat_map(|(key, value)| [key, value]).chain(subtopology.topics());
            subtopology.id.len() + subtopology.entries() * ENTRY_BYTES + names_bytes(texts)
        };
        self.subtopologies.iter().map(bytes).sum()
    }
}
