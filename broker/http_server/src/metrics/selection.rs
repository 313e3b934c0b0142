//! Chooses the topics, groups and partitions that get series, within the configured limits.
//!
//! Above a limit the busiest topics and the most lagging groups stay, so alerts keep working. A
//! series for the sum of all others would jump whenever its members changed.

use std::cmp::Reverse;

use config::MetricsConfig;
use context::snapshot::{GroupStats, Lag, PartitionLag, PartitionStats, Snapshot, TopicStats};
use metadata::INTERNAL_TOPICS;

use super::exposition::{Rows, label};

/// The rows of one page.
pub(super) struct Selection<'a> {
    pub(super) topics: Rows<&'a TopicStats>,
    pub(super) groups: Rows<&'a GroupStats>,
    /// The positions of one group in one topic.
    pub(super) group_topics: Rows<&'a [PartitionLag]>,
    pub(super) group_partitions: Rows<&'a PartitionLag>,
    /// Replicas on this node.
    pub(super) replicas: Rows<Replica<'a>>,
    /// How many rows of each kind exceeded their limit.
    pub(super) omitted: Rows<usize>,
}

/// One replica on this node.
pub(super) struct Replica<'a> {
    pub(super) topic: &'a str,
    pub(super) is_leader: bool,
    pub(super) stats: &'a PartitionStats,
}

impl<'a> Selection<'a> {
    /// `group_label` is the name of the label for group ids.
    pub(super) fn of(snapshot: &'a Snapshot, limits: MetricsConfig, group_label: &str) -> Self {
        let (omitted, series_max) = (&mut Rows::new(), limits.series_max);
        let is_internal = |topic: &&TopicStats| INTERNAL_TOPICS.contains(&&*topic.name);
        let (mut topics, others): (Vec<_>, Vec<_>) = snapshot.topics.iter().partition(is_internal);
        let traffic = |it: &&TopicStats| (it.bytes_in + it.bytes_out, it.replica_size_bytes);
        topics.extend(largest(others, limits.topics_max, traffic, "topic", omitted));
        let topics: Rows<_> = topics.into_iter().map(|it| (label("topic", &it.name), it)).collect();

        let (groups, lag) = (snapshot.groups.iter().collect(), |it: &&GroupStats| rank(it.lag()));
        let groups = largest(groups, limits.groups_max, lag, "group", omitted).into_iter();
        let groups: Rows<_> = groups.map(|it| (label(group_label, &it.name), it)).collect();

        let pairs = groups.iter().flat_map(|(labels, group)| {
            group.partitions.chunk_by(|a, b| a.topic == b.topic).map(move |it| (labels, it))
        });
        let pairs = largest(
            pairs.collect(),
            series_max,
            |it| rank(Lag::over(it.1)),
            "group_topic",
            omitted,
        );
        let with_topic = |(labels, positions): (&String, &'a [PartitionLag])| {
            (format!("{labels},{}", label("topic", &positions[0].topic)), positions)
        };
        let group_topics: Rows<_> = pairs.into_iter().map(with_topic).collect();

        let positions = group_topics.iter().filter(|_| limits.has_partitions);
        let positions = positions.flat_map(|(labels, all)| all.iter().map(move |it| (labels, it)));
        let positions = largest(
            positions.collect(),
            series_max,
            |it| rank(it.1.lag),
            "group_partition",
            omitted,
        );
        let group_partitions = positions
            .into_iter()
            .map(|(labels, it)| (with_partition(labels, it.index), it))
            .collect();

        let replicas = topics.iter().filter(|_| limits.has_partitions);
        let replicas =
            replicas.flat_map(|(labels, it)| replicas_of(it).map(move |it| (labels, it)));
        let size = |(_, it): &(_, Replica<'_>)| (it.is_leader, it.stats.size_bytes);
        let replicas =
            largest(replicas.collect(), series_max, size, "partition", omitted).into_iter();
        let replicas = replicas.map(|(labels, it)| (with_partition(labels, it.stats.index), it));
        let (replicas, omitted) = (replicas.collect(), std::mem::take(omitted));
        Selection { topics, groups, group_topics, group_partitions, replicas, omitted }
    }
}

pub(super) fn with_partition(labels: &str, index: i32) -> String {
    format!("{labels},partition=\"{index}\"")
}

fn replicas_of(topic: &TopicStats) -> impl Iterator<Item = Replica<'_>> {
    let replica = move |is_leader| move |stats| Replica { topic: &topic.name, is_leader, stats };
    topic.partitions.iter().map(replica(true)).chain(topic.followed.iter().map(replica(false)))
}

fn rank(lag: Option<Lag>) -> Option<u64> {
    lag.map(|lag| lag.records)
}

/// Keeps the `max` largest items, and notes how many it left out.
fn largest<T, K: Ord>(
    mut items: Vec<T>,
    max: usize,
    size: impl Fn(&T) -> K,
    kind: &str,
    omitted: &mut Rows<usize>,
) -> Vec<T> {
    omitted.push((label("kind", kind), items.len().saturating_sub(max)));
    if items.len() > max {
        items.sort_by_cached_key(|item| Reverse(size(item)));
        items.truncate(max);
    }
    items
}
