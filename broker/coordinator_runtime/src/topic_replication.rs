//! Raises an internal topic to its configured replication factor once enough nodes have joined.
//!
//! Runs on the metadata shard of every node of a cluster; the metadata leader acts. It begins
//! ordinary reassignments, so nothing new is stored. An operator who later cancels them or lowers
//! the factor by hand is not overruled while the node runs, only warned.

use std::rc::Rc;
use std::time::Duration;

use cluster::{Change, MetadataWriter};
use context::{Images, LogRateLimiter};
use metadata::{Image, MetadataRecord, PartitionId, place_partitions, raise_replication};
use runtime::task::{self, Class};
use runtime::time::sleep;

use crate::{Coordinator, CoordinatorRuntime};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// The result of one check of the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finding {
    Complete,
    TooFewNodes,
    CanRaise,
    LoweredByHand,
}

/// Distinguishes a topic that never had all its replicas from one that an operator has reduced.
#[derive(Default)]
struct Watch {
    was_complete: bool,
}

impl Watch {
    fn observe(&mut self, is_short: bool, has_enough_nodes: bool) -> Finding {
        if !is_short || !has_enough_nodes {
            self.was_complete = !is_short;
        }
        match (is_short, has_enough_nodes) {
            (false, _) => Finding::Complete,
            (true, false) => Finding::TooFewNodes,
            (true, true) if self.was_complete => Finding::LoweredByHand,
            (true, true) => Finding::CanRaise,
        }
    }
}

impl<S: Coordinator> CoordinatorRuntime<S> {
    /// Starts the task that raises the topic's replication factor. It runs as long as the metadata
    /// shard.
    pub fn start_topic_replication(&self) {
        let wanted = S::topic_settings(&self.shard.node.config).replication_factor;
        start(&self.images, &self.metadata_writer, S::TOPIC, S::REPLICATION_FACTOR_KEY, wanted);
    }
}

/// Not generic, so that the loop is compiled once.
fn start(
    images: &Images,
    writer: &Rc<MetadataWriter>,
    name: &'static str,
    key: &'static str,
    wanted: usize,
) {
    let run = run_topic_replication_loop(images.clone(), writer.clone(), name, key, wanted);
    task::spawn(Class::Background, run).detach();
}

async fn run_topic_replication_loop(
    images: Images,
    writer: Rc<MetadataWriter>,
    name: &'static str,
    key: &'static str,
    wanted: usize,
) {
    let (mut watch, warned) = (Watch::default(), LogRateLimiter::default());
    loop {
        // The topic is seen as it is created, before an operator can have lowered its factor.
        match images.current().topic(name).is_some() {
            true => sleep(CHECK_INTERVAL).await,
            false => images.next().await,
        }
        let image = images.current();
        if image.topic(name).is_none() {
            continue;
        }
        let is_short = !short_partitions(&image, name, wanted).is_empty();
        let remedy = match watch.observe(is_short, !is_short || can_place(&image, wanted)) {
            _ if !writer.leads_metadata() => continue,
            Finding::Complete => continue,
            Finding::CanRaise => {
                raise(&writer, name, wanted).await;
                continue;
            }
            Finding::TooFewNodes => "start more nodes or lower the setting",
            Finding::LoweredByHand => "reassign its partitions or lower the setting",
        };
        if warned.is_due(WARNING_INTERVAL) {
            tracing::warn!("{name} has fewer replicas than {key}={wanted}; {remedy}");
        }
    }
}

async fn raise(writer: &Rc<MetadataWriter>, name: &'static str, wanted: usize) {
    let change = move |image: &Image| {
        let records = reassignments(image, name, wanted).unwrap_or_default();
        Change { response: !records.is_empty(), records }
    };
    match writer.change_metadata(change).await {
        Ok(true) => tracing::info!("raising the replication factor of {name} to {wanted}"),
        Ok(false) => {}
        Err(error) => tracing::debug!(%error, "failed to reassign {name}; will retry"),
    }
}

/// Partitions that have too few replicas, and would still have after a reassignment in progress.
fn short_partitions(image: &Image, name: &str, wanted: usize) -> Vec<PartitionId> {
    let Some(topic) = image.topic(name) else { return Vec::new() };
    let short = (0..).zip(topic.partitions.iter()).filter_map(|(index, partition)| {
        let id = PartitionId { topic: topic.id, index };
        let group = image.reassignment_of(id).map_or(partition.group, |moving| moving.to);
        (image.voters(group).len() < wanted).then_some(id)
    });
    short.collect()
}

/// Whether `wanted` live nodes can take replicas.
fn can_place(image: &Image, wanted: usize) -> bool {
    image.live_nodes().count() >= wanted && place_partitions(image, 1, wanted).is_some()
}

/// Reassigns the short partitions. A reassignment in progress is left alone.
fn reassignments(image: &Image, name: &str, wanted: usize) -> Option<Vec<MetadataRecord>> {
    let mut short = short_partitions(image, name, wanted);
    short.retain(|id| image.reassignment_of(*id).is_none());
    raise_replication(image, &short, wanted, |_| true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_factor_that_an_operator_lowered_is_raised_only_after_the_cluster_was_too_small() {
        let mut watch = Watch::default();
        assert_eq!(watch.observe(true, true), Finding::CanRaise);
        assert_eq!(watch.observe(false, true), Finding::Complete);
        assert_eq!(watch.observe(true, true), Finding::LoweredByHand);
        assert_eq!(watch.observe(true, false), Finding::TooFewNodes);
        assert_eq!(watch.observe(true, true), Finding::CanRaise);
    }
}
