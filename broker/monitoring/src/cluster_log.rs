//! Logs the changes of membership and leadership, as this node sees them.
//!
//! The partitions of a Raft group share their leader, so one line covers all of them.

use std::rc::Rc;
use std::time::Duration;

use context::{LogRateLimiter, partition_names};
use metadata::{Image, ImageDelta, RaftGroupId};
use runtime::time::{Instant, sleep};
use tracing::{error, info, warn};

use crate::MonitorShard;
use crate::topic_log::ids;

/// Several elections fit into this time, so a majority is missing if none succeeds.
const ELECTION_TIME_MAX: Duration = Duration::from_secs(5);
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) fn log_changes(delta: &ImageDelta<'_>) {
    let (before, image) = (delta.before, delta.image);
    if delta.nodes_changed() {
        log_membership(before, image);
    }
    let previous = before.controller.map(|node| node.0);
    match image.controller {
        _ if image.controller == before.controller => {}
        Some(leader) => info!(leader = leader.0, previous, "metadata leader elected"),
        None => info!(previous, "metadata leader lost; waiting for an election"),
    }
    if image.format_version() != before.format_version() {
        info!(version = %image.format_version(), "format version changed");
    }
    let has_partitions = |group: &&RaftGroupId| image.partitions().count(**group) > 0;
    for group in delta.leaders.iter().filter(has_partitions) {
        log_leader(before, image, *group);
    }
    let silent = image.silent_leaders.iter().filter(|it| !before.silent_leaders.contains(*it));
    for group in silent.filter(has_partitions) {
        let (replicas, partitions) = (ids(image.voters(*group)), partition_names(image, *group));
        warn!(
            %group, ?replicas, partitions,
            "partitions have no reachable leader; they need a majority of their replicas"
        );
    }
    let heard = before.silent_leaders.iter().filter(|it| !image.silent_leaders.contains(*it));
    for group in heard.filter(has_partitions) {
        let partitions = partition_names(image, *group);
        info!(%group, partitions, "partitions have a reachable leader again");
    }
}

fn log_membership(before: &Image, image: &Image) {
    for (id, new) in &image.nodes {
        let (node, old) = (id.0, before.nodes.get(id));
        if old.is_none_or(|old| (&old.peering, &old.endpoints) != (&new.peering, &new.endpoints)) {
            let endpoints = new.endpoints.iter();
            let endpoints =
                endpoints.map(|(name, _, host, port)| format!("{name}://{host}:{port}"));
            let endpoints = endpoints.collect::<Vec<_>>().join(",");
            let (rack, epoch) =
                (new.rack.as_deref(), new.peering.as_ref().map(|peering| peering.epoch));
            info!(node, endpoints, rack, epoch, "node registered");
        }
        match (old.is_some_and(|old| old.fenced), new.fenced) {
            (false, true) => info!(node, "node fenced"),
            (true, false) => info!(node, "node unfenced"),
            _ => {}
        }
    }
    for id in before.nodes.keys().filter(|id| !image.nodes.contains_key(*id)) {
        info!(node = id.0, "node unregistered");
    }
}

fn log_leader(before: &Image, image: &Image, group: RaftGroupId) {
    let (Some(old), Some(new)) = (before.groups.get(&group), image.groups.get(&group)) else {
        return;
    };
    let (previous, term) = (old.leader.map(|node| node.0), new.term);
    let partitions = partition_names(image, group);
    match new.leader {
        Some(leader) => {
            let (leader, isr) = (leader.0, ids(new.in_sync()));
            info!(%group, leader, previous, term, ?isr, partitions, "partition leader elected");
        }
        None if previous.is_some() => {
            info!(%group, previous, term, partitions, "partition leader stepped down");
        }
        None => {}
    }
}

/// Reports the absence of a metadata leader once it outlasts an election, and then each minute.
pub(crate) async fn run_quorum_check_loop(shard: Rc<MonitorShard>) {
    let images = &shard.images;
    loop {
        while images.current().controller.is_some() {
            images.next().await;
        }
        let (since, reminder) = (Instant::now(), LogRateLimiter::default());
        while images.current().controller.is_none() {
            let is_overdue = since.elapsed() >= ELECTION_TIME_MAX && shard.context.node.is_ready();
            if is_overdue && reminder.is_due(REMINDER_INTERVAL) {
                error!(
                    seconds = since.elapsed().as_secs(),
                    "no metadata leader: a majority of the voters is down, or this node is cut off; \
                     start the missing nodes or repair the network"
                );
            }
            sleep(ELECTION_TIME_MAX / 10).await;
        }
    }
}
