//! Logs the changes of topics, configs and reassignments. Every node logs all of them, so the log of
//! one node is enough to follow the cluster.

use std::collections::BTreeMap;

use config::KeyType;
use context::excerpt;
use metadata::{ConfigResource, Image, ImageDelta, NodeId, PartitionId, Racks, Topic};
use tracing::{info, warn};

type Configs = BTreeMap<String, String>;

/// The most keys that one line lists.
const KEYS_MAX: usize = 20;
/// The most lines about reassignments for one image. Thousands would overrun the log's queue.
const REASSIGNMENT_LINES_MAX: usize = 100;

/// Counts the reassignments that one image starts, completes or cancels.
#[derive(Default)]
struct ReassignmentLines(usize);

impl ReassignmentLines {
    /// Counts one, and returns whether it gets a line of its own.
    fn admit(&mut self) -> bool {
        self.0 += 1;
        self.0 <= REASSIGNMENT_LINES_MAX
    }
}

pub(crate) fn log_changes(delta: &ImageDelta<'_>) {
    let mut lines = ReassignmentLines::default();
    for change in &delta.topics {
        let topic_id = change.id;
        match (change.before, change.after) {
            (None, Some(topic)) => log_creation(delta.image, topic),
            (Some(old), Some(new)) => log_topic_change(delta, old, new, &mut lines),
            (Some(topic), None) => info!(topic = &*topic.name, %topic_id, "topic deleted"),
            (None, None) => {}
        }
    }
    warn_of_rack_majorities(delta);
    delta.configs.iter().for_each(|resource| log_config_change(delta, resource));
    delta.reassignments.iter().for_each(|id| log_reassignment(delta, *id, &mut lines));
    if let more @ 1.. = lines.0.saturating_sub(REASSIGNMENT_LINES_MAX) {
        let in_progress = delta.image.reassignments.len();
        info!(more, in_progress, "more reassignments started, completed or were cancelled");
    }
}

/// Warns of the partitions that are created or reassigned with a majority in one rack.
fn warn_of_rack_majorities(delta: &ImageDelta<'_>) {
    if delta.topics.is_empty() {
        return;
    }

    let image = delta.image;
    let racks = Racks::of(image);
    let mut exposed = delta.topics.iter().flat_map(|change| {
        let racks = &racks;
        change.changed_records().filter_map(move |(partition, ..)| {
            let replicas =
                image.voters(image.group_of(PartitionId { topic: change.id, index: partition })?);
            Some((&*change.after?.name, partition, racks.majority_rack(replicas)?))
        })
    });
    if let Some((topic, partition, rack)) = exposed.next() {
        let more = exposed.count();
        warn!(
            topic,
            partition,
            rack,
            more,
            "a partition has a majority of its replicas in one rack, and goes offline with it; \
             `millrace cluster balance` repairs that"
        );
    }
}

fn log_creation(image: &Image, topic: &Topic) {
    info!(
        topic = &*topic.name,
        topic_id = %topic.id,
        partitions = topic.partitions.len(),
        replication_factor = topic.partitions.first().map(|it| image.voters(it.group).len()),
        configs = difference(&Configs::new(), topic.overrides.as_map(), |_| true),
        "topic created"
    );
}

fn log_topic_change(
    delta: &ImageDelta<'_>,
    old: &Topic,
    new: &Topic,
    lines: &mut ReassignmentLines,
) {
    let (topic, before, partitions) = (&*new.name, old.partitions.len(), new.partitions.len());
    if partitions != before {
        info!(topic, partitions, before, "partitions added");
    }
    if let Some(changes) = difference(old.overrides.as_map(), new.overrides.as_map(), |_| true) {
        info!(topic, changes, "topic config changed");
    }
    if std::ptr::eq(&*old.partitions, &*new.partitions) {
        return;
    }
    // A quick reassignment may begin and end between two images, so its record is compared.
    for (partition, (from, to)) in old.partitions.iter().zip(&*new.partitions).enumerate() {
        if from.group != to.group && lines.admit() {
            let before = ids(delta.before.voters(from.group));
            let replicas = ids(delta.image.voters(to.group));
            info!(topic, partition, ?replicas, ?before, "reassignment completed");
        }
    }
}

fn log_reassignment(delta: &ImageDelta<'_>, id: PartitionId, lines: &mut ReassignmentLines) {
    let (before, image) = (delta.before, delta.image);
    let (Some(topic), Some(group)) = (image.topic_by_id(id.topic), image.group_of(id)) else {
        return;
    };
    let (topic, partition, replicas) = (&*topic.name, id.index, ids(image.voters(group)));
    match (before.reassignment_of(id), image.reassignment_of(id)) {
        (old, Some(new)) if old.is_none_or(|old| old.id != new.id) && lines.admit() => {
            let to = ids(image.voters(new.to));
            let shard = image.slot_of(new.to);
            let by_balancer = image.balancer.owns(new);
            info!(topic, partition, ?replicas, ?to, shard, by_balancer, "reassignment started");
        }
        (Some(_), None) if before.group_of(id) == Some(group) && lines.admit() => {
            info!(topic, partition, ?replicas, "reassignment cancelled");
        }
        _ => {}
    }
}

fn log_config_change(delta: &ImageDelta<'_>, resource: &ConfigResource) {
    let none = Configs::new();
    let [old, new] =
        [delta.before, delta.image].map(|it| it.configs.get(resource).unwrap_or(&none));
    // Unknown broker keys are stored for plug-ins, and may be secrets.
    let is_public = |key: &str| {
        !matches!(resource, ConfigResource::Broker(_))
            || config::broker_key(key).is_some_and(|key| key.key_type != KeyType::Password)
    };
    let Some(changes) = difference(old, new, is_public) else { return };
    match resource {
        ConfigResource::Broker(Some(node)) => {
            info!(node = node.0, changes, "broker config changed")
        }
        ConfigResource::Broker(None) => info!(changes, "default broker config changed"),
        ConfigResource::Group(id) => info!(group_id = excerpt(id), changes, "group config changed"),
        ConfigResource::ClientMetrics(name) => {
            info!(subscription = excerpt(name), changes, "client metrics subscription changed");
        }
        ConfigResource::Topic(_) => {}
    }
}

/// Lists the keys that differ, with their new values; `None` if none does.
fn difference(old: &Configs, new: &Configs, is_public: impl Fn(&str) -> bool) -> Option<String> {
    let set = new.iter().filter(|(key, value)| old.get(*key) != Some(value)).map(|(key, value)| {
        format!("{}={}", excerpt(key), if is_public(key) { excerpt(value) } else { "(hidden)" })
    });
    let deleted = old.keys().filter(|key| !new.contains_key(*key));
    let mut changes = set.chain(deleted.map(|key| format!("{} deleted", excerpt(key))));
    let mut listed: Vec<String> = changes.by_ref().take(KEYS_MAX).collect();
    listed.extend(Some(changes.count()).filter(|more| *more > 0).map(|n| format!("and {n} more")));
    (!listed.is_empty()).then(|| listed.join(", "))
}

pub(crate) fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_lists_set_and_deleted_keys_and_hides_secrets() {
        let map = |pairs: &[(&str, &str)]| -> Configs {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let (old, new) =
            (map(&[("a", "1"), ("b", "1")]), map(&[("a", "1"), ("c", "2"), ("d", "3")]));
        assert_eq!(difference(&old, &new, |key| key != "d").unwrap(), "c=2, d=(hidden), b deleted");
        assert_eq!(difference(&old, &old, |_| true), None);
    }
}
