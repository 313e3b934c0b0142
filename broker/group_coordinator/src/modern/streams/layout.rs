//! [`Layout`]: the partition counts of a topology's internal topics, and its task counts.
//!
//! A repartition topic has the count that the topology gives it, else that of the largest input of
//! the subtopology that writes it. Co-partitioned topics are then aligned, and a changelog has one
//! partition per task. Source: Kafka's `InternalTopicManager`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator_core::ClusterMetadata;

use super::{InternalTopic, Subtopology, Topology};
use crate::modern::StreamsStatus;
use crate::{GroupError, Rejection};

/// Maximum tasks of a group, which are assigned without a pause.
const TASKS_MAX: i64 = 100_000;
/// Maximum topic names in a status description.
const NAMES_SHOWN_MAX: usize = 3;

/// A topology, resolved against the cluster's topics.
#[derive(Debug, Default)]
pub(super) struct Layout {
    /// The partition count of every source topic and internal topic.
    pub(super) partitions: BTreeMap<Arc<str>, i32>,
    /// The task count of each subtopology.
    pub(super) tasks: Vec<i32>,
    /// The reason why tasks cannot be assigned yet.
    pub(super) problem: Option<(StreamsStatus, String)>,
    /// The internal topics to create, with their partition counts.
    pub(super) missing_topics: Vec<InternalTopic>,
}

impl Layout {
    /// # Errors
    /// No change to the cluster's topics would make the topology work.
    pub(super) fn new(
        topology: &Topology,
        metadata: &dyn ClusterMetadata,
    ) -> Result<Self, Rejection> {
        let mut layout = Layout::default();
        let mut missing = BTreeSet::new();
        for name in topology.subtopologies.iter().flat_map(|it| &it.source_topics) {
            match metadata.topic(name) {
                Some(topic) => drop(layout.partitions.insert(topic.name, topic.partitions)),
                None => drop(missing.insert(name)),
            }
        }
        if !missing.is_empty() {
            let detail = format!("Source topics {} are missing.", summary(missing.into_iter()));
            layout.problem = Some((StreamsStatus::MissingSourceTopics, detail));
            return Ok(layout);
        }
        layout.size_repartition_topics(topology)?;
        let aligned = topology.subtopologies.iter().try_for_each(|it| layout.copartition(it));
        layout.size_tasks(topology)?;
        if let Err(detail) = aligned.and_then(|()| layout.find_missing_topics(topology, metadata)) {
            layout.missing_topics.clear();
            layout.problem = Some((StreamsStatus::IncorrectlyPartitionedTopics, detail));
        } else if !layout.missing_topics.is_empty() {
            let names = summary(layout.missing_topics.iter().map(|topic| &topic.name));
            let detail = format!("Internal topics are missing: {names}");
            layout.problem = Some((StreamsStatus::MissingInternalTopics, detail));
        }
        Ok(layout)
    }

    /// The largest known partition count among a subtopology's inputs.
    fn largest_input(&self, subtopology: &Subtopology) -> Option<i32> {
        subtopology.inputs().filter_map(|name| self.partitions.get(name)).copied().max()
    }

    /// Propagates partition counts downstream. Subtopologies whose inputs are all known go first;
    /// in a cycle, one with some known input goes next.
    fn size_repartition_topics(&mut self, topology: &Topology) -> Result<(), Rejection> {
        let all = &topology.subtopologies;
        let fixed =
            all.iter().flat_map(|it| &it.repartition_sources).filter(|it| it.partitions > 0);
        self.partitions.extend(fixed.map(|topic| (topic.name.clone(), topic.partitions)));
        let mut readers: BTreeMap<&Arc<str>, Vec<usize>> = BTreeMap::new();
        let mut unknown = vec![0; all.len()];
        let mut ready = BTreeSet::new();
        for (index, subtopology) in all.iter().enumerate() {
            for name in subtopology.inputs().filter(|name| !self.partitions.contains_key(*name)) {
                readers.entry(name).or_default().push(index);
                unknown[index] += 1;
            }
            ready.extend(self.largest_input(subtopology).map(|_| (unknown[index] > 0, index)));
        }
        let mut is_done = vec![false; all.len()];
        while let Some((_, index)) = ready.pop_first() {
            if std::mem::replace(&mut is_done[index], true) {
                continue;
            }
            let count = self.largest_input(&all[index]).unwrap_or_default();
            for sink in &all[index].repartition_sinks {
                for reader in readers.remove(sink).unwrap_or_default() {
                    self.partitions.insert(sink.clone(), count);
                    unknown[reader] -= 1;
                    ready.insert((unknown[reader] > 0, reader));
                }
            }
        }
        match readers.keys().next() {
            None => Ok(()),
            Some(name) => Err(GroupError::StreamsInvalidTopology.because(format!(
                "Repartition topic {name} has no partition count, and no source topic leads to it."
            ))),
        }
    }

    /// Gives the flexible repartition topics of each copartition group the count of the others.
    fn copartition(&mut self, subtopology: &Subtopology) -> Result<(), String> {
        for group in &subtopology.copartition_groups {
            let sources = group.source_topics.iter();
            let sources =
                sources.filter_map(|index| subtopology.source_topics.get(*index as usize));
            let internal = group.repartition_sources.iter();
            let (fixed, flexible): (Vec<_>, Vec<_>) = internal
                .filter_map(|index| subtopology.repartition_sources.get(*index as usize))
                .partition(|topic| topic.partitions > 0);
            let fixed = sources.chain(fixed.into_iter().map(|topic| &topic.name));
            let counts: BTreeMap<i32, _> =
                fixed.map(|name| (self.partitions[name], name)).collect();
            if let [(a, first), (b, second), ..] = Vec::from_iter(&counts)[..] {
                return Err(format!(
                    "Topics {first} and {second} must be co-partitioned, but have {a} and {b} partitions."
                ));
            }
            let largest = flexible.iter().map(|topic| self.partitions[&topic.name]).max();
            if let Some(count) = counts.into_keys().next().or(largest) {
                self.partitions.extend(flexible.iter().map(|topic| (topic.name.clone(), count)));
            }
        }
        Ok(())
    }

    fn size_tasks(&mut self, topology: &Topology) -> Result<(), Rejection> {
        let all = &topology.subtopologies;
        self.tasks = all.iter().map(|it| self.largest_input(it).unwrap_or_default()).collect();
        for (subtopology, tasks) in all.iter().zip(&self.tasks) {
            // A source topic that doubles as a changelog keeps its own count.
            for topic in &subtopology.changelog_topics {
                self.partitions.entry(topic.name.clone()).or_insert(*tasks);
            }
        }
        match self.tasks.iter().map(|tasks| i64::from(*tasks)).sum::<i64>() {
            ..=TASKS_MAX => Ok(()),
            tasks => Err(GroupError::StreamsInvalidTopology
                .because(format!("The topology has {tasks} tasks; the maximum is {TASKS_MAX}."))),
        }
    }

    fn find_missing_topics(
        &mut self,
        topology: &Topology,
        metadata: &dyn ClusterMetadata,
    ) -> Result<(), String> {
        let internal = topology.subtopologies.iter().flat_map(Subtopology::internal_topics);
        let internal: BTreeMap<_, _> = internal.map(|topic| (&topic.name, topic)).collect();
        for (name, topic) in internal {
            let partitions = self.partitions[name];
            match metadata.topic(name).map(|existing| existing.partitions) {
                None => self.missing_topics.push(InternalTopic { partitions, ..topic.clone() }),
                Some(found) if found != partitions => {
                    return Err(format!(
                        "Topic {name} has {found} partitions instead of {partitions}."
                    ));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }
}

fn summary<'a>(names: impl ExactSizeIterator<Item = &'a Arc<str>>) -> String {
    let more = names.len().saturating_sub(NAMES_SHOWN_MAX);
    let shown = Vec::from_iter(names.take(NAMES_SHOWN_MAX).map(|name| &**name)).join(", ");
    if more == 0 { shown } else { format!("{shown} and {more} more") }
}
