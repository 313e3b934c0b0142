//! One reading of a cluster: its metrics where they can be read, and the Kafka API for the rest.

use crate::health;
use crate::metrics::{MetricsFlags, Series};
use anyhow::Result;
use client::{Client, Group, GroupAdmin, Node, Partitions, TopicOffsets, Typed};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Instant;

/// Without metrics, the lag of each group costs two requests.
const GROUPS_QUERIED_MAX: usize = 500;
/// Separates a label that the broker had to clean or shorten from the hash of the original.
const HASH_MARK: char = char::REPLACEMENT_CHARACTER;

/// Values by metric name, without the prefix `millrace_`.
pub type Values = BTreeMap<String, f64>;

#[derive(Default)]
pub struct Metrics {
    /// By node and shard.
    pub shards: BTreeMap<(String, u32), Values>,
    /// Summed over the nodes.
    pub topics: BTreeMap<String, Values>,
    /// By id, or by [`HASH_MARK`] and hash if the label is not the id.
    groups: BTreeMap<String, Values>,
}

pub struct Sample {
    pub taken_at: Instant,
    /// The brokers that respond.
    pub nodes: usize,
    /// The partition count of each topic.
    pub topics: BTreeMap<String, usize>,
    pub end_offsets: TopicOffsets,
    /// The size of each topic's largest replicas, if the metrics lack it.
    pub sizes: BTreeMap<String, u64>,
    /// With the lag in records, if the metrics lack it.
    pub groups: Vec<(Typed<Group>, Option<i64>)>,
    pub metrics: Metrics,
    /// What is missing, and why.
    pub notes: Vec<String>,
    /// The problems that `cluster health` reports.
    pub warnings: Vec<String>,
}

pub struct Sampler {
    client: Client,
    flags: MetricsFlags,
}

impl Sampler {
    pub fn new(client: Client, flags: MetricsFlags) -> Self {
        Self { client, flags }
    }

    pub fn sample(&mut self) -> Result<Sample> {
        let mut nodes = self.client.live_nodes()?;
        let (listed, mut notes) = (nodes.len(), Vec::new());
        let checked = health::warnings(&mut self.client);
        let checked = checked.inspect_err(|error| notes.push(format!("health unknown: {error}")));
        let (unreachable, warnings) = checked.unwrap_or_default();
        // Requests to a dead node that is still listed would be retried until their timeout.
        nodes.retain(|node| !unreachable.contains(&node.id));
        let taken_at = Instant::now();
        let end_offsets = Partitions::of(&mut self.client).end_offsets()?;
        let metrics = self.metrics(&nodes, &mut notes);
        let topics = self.client.topics()?.into_iter().filter(|topic| !topic.internal);
        let topics = topics.map(|topic| (topic.name, topic.partitions)).collect();
        let sizes = if metrics.topics.is_empty() { self.sizes() } else { BTreeMap::new() };
        let nodes = nodes.len();
        let groups = if nodes == listed {
            self.groups(&metrics, &end_offsets, &mut notes)
        } else {
            notes.push("groups cannot be listed while a node does not respond".to_owned());
            Vec::new()
        };
        Ok(Sample { taken_at, nodes, topics, end_offsets, sizes, groups, metrics, notes, warnings })
    }

    fn metrics(&mut self, nodes: &[Node], notes: &mut Vec<String>) -> Metrics {
        let mut all = Metrics::default();
        for page in self.flags.pages(&mut self.client, nodes) {
            match page {
                Ok(page) => all.add(&page.address, &page.text),
                Err(error) => notes.push(format!("{error:#}")),
            }
        }
        all
    }

    fn sizes(&mut self) -> BTreeMap<String, u64> {
        let replicas = Partitions::of(&mut self.client).sizes(None).unwrap_or_default();
        let mut sizes = BTreeMap::new();
        for same in replicas.chunk_by(|a, b| (&a.topic, a.partition) == (&b.topic, b.partition)) {
            let largest = same.iter().map(|it| it.bytes).max().unwrap_or(0);
            *sizes.entry(same[0].topic.clone()).or_default() += largest;
        }
        sizes
    }

    fn groups(
        &mut self,
        metrics: &Metrics,
        ends: &TopicOffsets,
        notes: &mut Vec<String>,
    ) -> Vec<(Typed<Group>, Option<i64>)> {
        let listed = GroupAdmin::of(&mut self.client)
            .list()
            .inspect_err(|error| notes.push(error.to_string()));
        let mut groups: Vec<_> = listed.into_iter().flatten().map(|group| (group, None)).collect();
        let lacking = groups.iter_mut().filter(|(group, _)| metrics.group(&group.id).is_none());
        let mut starts = None;
        for (number, (group, lag)) in lacking.enumerate() {
            if number == GROUPS_QUERIED_MAX {
                notes.push(format!("without metrics, only {GROUPS_QUERIED_MAX} groups show a lag"));
                break;
            }
            match GroupAdmin::of(&mut self.client).offsets(group) {
                Ok(offsets) => {
                    let starts = &*starts.get_or_insert_with(|| {
                        Partitions::of(&mut self.client).start_offsets().unwrap_or_default()
                    });
                    let lags = offsets.iter().filter_map(|(at, offset)| {
                        Some(ends.get(at)? - offset.max(starts.get(at).unwrap_or(&0)))
                    });
                    *lag = lags.map(|lag| lag.max(0)).reduce(i64::saturating_add);
                }
                // Each further group would wait for the same timeout.
                Err(error) if error.is_transient() => {
                    notes.push(error.to_string());
                    break;
                }
                Err(_) => {}
            }
        }
        groups
    }
}

impl Metrics {
    pub fn group(&self, id: &str) -> Option<&Values> {
        let mut hasher = DefaultHasher::new();
        id.hash(&mut hasher);
        let hashed = format!("{HASH_MARK}{:016x}", hasher.finish());
        self.groups.get(&hashed).or_else(|| self.groups.get(id))
    }

    /// Adds the series of one node that have a shard, a topic or a group as their only label.
    pub fn add(&mut self, address: &str, text: &str) {
        let all: Vec<Series<'_>> = text.lines().filter_map(Series::parse).collect();
        let info = all.iter().find(|series| series.name == "millrace_node_info");
        let node = info.and_then(|info| info.label("node")).unwrap_or(address);
        for series in &all {
            let values = match series.only_label() {
                Some(("shard", shard)) => {
                    self.shards.entry((node.to_owned(), shard.parse().unwrap_or(0))).or_default()
                }
                Some(("topic", topic)) => self.topics.entry(topic.to_owned()).or_default(),
                Some(("group", group)) => {
                    let key = &group[group.rfind(HASH_MARK).unwrap_or(0)..];
                    self.groups.entry(key.to_owned()).or_default()
                }
                _ => continue,
            };
            let name = series.name.trim_start_matches("millrace_");
            *values.entry(name.to_owned()).or_default() += series.value;
        }
    }
}
