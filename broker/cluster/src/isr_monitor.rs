//! Keeps the ISR of every data group that a shard leads, announces changes, and applies
//! back-pressure for its members.
//!
//! Lives on: every shard of a cluster node. A smaller ISR is installed in this node's image before
//! producers are released, so the leader never reports a follower as in sync that it has stopped
//! waiting for.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use context::snapshot::FollowerLag;
use context::{Sharded, partition_names};
use metadata::{
    FormatVersion, Image, LeaderAnnouncement, METADATA_GROUP, METADATA_SHARD, NodeId, RaftGroupId,
    RaftGroupView,
};
use raft_group::{GroupLag, RaftIndex, ReplicaId};
use replica::{node_of, replica_of};
use rpc::PeerId;
use runtime::time::sleep;

use crate::cluster_state::Cluster;
use crate::isr::{CHECK_INTERVAL, Departure, Isr, IsrChange, LagBounds};
use crate::shard::ClusterShard;

/// The entry with which the first leader of a group begins: up to here a follower lacks no data.
const FIRST_ENTRY: RaftIndex = RaftIndex(2);
/// Checks after this node's start within which a leader offers a snapshot to a replica that needs
/// one.
const OFFER_CHECKS: u64 = 20;

/// The ISRs of the groups that one shard leads.
#[derive(Default)]
pub(crate) struct IsrMonitor {
    groups: BTreeMap<RaftGroupId, Isr>,
    /// Peer shards whose connection failed and has not been seen working since.
    disconnected: BTreeSet<PeerId>,
}

impl IsrMonitor {
    /// The connection to a peer shard failed. Its process may have restarted since.
    pub fn note_disconnected(&mut self, peer: PeerId) {
        self.disconnected.insert(peer);
    }

    fn forget_reconnected(&mut self, peers: &rpc::Peers) {
        self.disconnected.retain(|peer| {
            peers.node_state(peer.node).is_some_and(|node| !node.connected.contains(&peer.shard))
        });
    }
}

/// Maintains the ISRs of the groups that this shard leads.
#[derive(Clone, Copy)]
pub struct IsrTracker<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl IsrTracker<'_> {
    /// The announcement that this node leads `group` in `term`, with its current ISR.
    pub(crate) fn leader_announcement(
        self,
        image: &Image,
        group: RaftGroupId,
        term: u64,
    ) -> LeaderAnnouncement {
        let mut led =
            LeaderAnnouncement { group: group.0, leader: Some(image.node), term, isr: None };
        let (Some(cluster), Some(view)) = (self.shard.cluster(), image.groups.get(&group)) else {
            return led;
        };
        let monitor = cluster.isr.borrow();
        let isr = monitor.groups.get(&group).filter(|isr| isr.term().0 == term);
        let is_in_sync = |node: &NodeId| {
            *node == image.node
                || isr.is_some_and(|isr| isr.followers().any(|it| it == replica_of(*node)))
        };
        let in_sync: Vec<NodeId> = view.voters.iter().copied().filter(is_in_sync).collect();
        led.isr = (in_sync.len() < view.voters.len()).then_some(in_sync);
        led
    }

    /// Establishes the ISR of a group whose leader this shard has just become.
    pub(crate) fn begin_isr(self, group: RaftGroupId) {
        let image = self.shard.image();
        let view = image.groups.get(&group).filter(|view| view.voters.len() > 1);
        let (Some(cluster), Some(view)) = (self.shard.cluster(), view) else { return };
        let Some(lag) = self.shard.raft.report_lag(group) else { return };
        let mut monitor = cluster.isr.borrow_mut();
        monitor.forget_reconnected(&cluster.peers);
        let isr = Isr::new(&lag, |replica| {
            was_in_sync(view, &lag, replica) && self.reaches(&monitor.disconnected, group, replica)
        });
        self.shard.raft.set_in_sync(group, isr.followers().collect(), self.lag_bounds().bytes);
        monitor.groups.insert(group, isr);
    }

    /// Checks the ISRs periodically; runs as long as the shard.
    pub(crate) async fn run_isr_loop(self) {
        let Some(cluster) = self.shard.cluster().cloned() else { return };
        let mut checks_since_start = 0;
        loop {
            let catching_up = self.count_catching_up(&cluster, checks_since_start < OFFER_CHECKS);
            self.shard.metrics.raft_groups_catching_up.set(catching_up);
            sleep(CHECK_INTERVAL).await;
            checks_since_start += u64::from(self.shard.node.is_ready());
            let changed = self.check_isrs(&cluster);
            if changed.is_empty() {
                continue;
            }
            let image = self.shard.image();
            let led = changed
                .iter()
                .filter(|(group, term)| self.shard.replicas.leadership().leads_in(*group, *term));
            let led =
                led.map(|(group, term)| self.leader_announcement(&image, *group, *term)).collect();
            self.shard
                .on(METADATA_SHARD, move |there| async move {
                    there.leaders().announce_isr_changes(led).await
                })
                .await;
            let monitor = cluster.isr.borrow();
            for (group, _) in changed {
                let followers = monitor.groups.get(&group).into_iter().flat_map(Isr::followers);
                self.shard.raft.set_in_sync(group, followers.collect(), self.lag_bounds().bytes);
            }
        }
    }

    /// Returns the groups whose ISR changed, with their terms.
    fn check_isrs(self, cluster: &Cluster) -> Vec<(RaftGroupId, u64)> {
        let mut monitor = cluster.isr.borrow_mut();
        let IsrMonitor { groups, disconnected } = &mut *monitor;
        let (mut changed, mut lag_bytes) = (Vec::new(), 0);
        let mut by_node = BTreeMap::new();
        groups.retain(|group, isr| {
            let lag = self.shard.raft.report_lag(*group).filter(|lag| lag.term == isr.term());
            let Some(lag) = lag else { return false };
            let is_reachable = |replica| self.reaches(disconnected, *group, replica);
            let changes = isr.check(&lag, self.lag_bounds(), is_reachable);
            changes.iter().for_each(|change| record_change(self.shard, *group, *change));
            self.add_follower_lag(*group, isr, &lag, &mut by_node);
            changed.extend((!changes.is_empty()).then_some((*group, lag.term.0)));
            let members =
                lag.followers.iter().filter(|it| isr.followers().any(|r| r == it.replica));
            lag_bytes += members.filter_map(|follower| follower.bytes).max().unwrap_or(0);
            self.shard.metrics.replica_backpressure_waits.add(lag.waits);
            true
        });
        // After the checks, so that each failure is seen by at least one.
        monitor.forget_reconnected(&cluster.peers);
        self.shard.metrics.isr_lag_bytes.set(lag_bytes);
        if let Ok(mut published) = self.shard.metrics.follower_lag.lock() {
            *published = by_node;
        }
        changed
    }

    /// Adds the lag of a group's followers to that of their nodes. A follower that needs a snapshot
    /// lacks at least the whole Raft log.
    fn add_follower_lag(
        self,
        group: RaftGroupId,
        isr: &Isr,
        lag: &GroupLag,
        by_node: &mut BTreeMap<NodeId, FollowerLag>,
    ) {
        for follower in &lag.followers {
            let Some(node) = node_of(follower.replica) else { continue };
            let log_bytes = || self.shard.raft.status(group).map_or(0, |it| it.log_bytes as u64);
            let bytes = follower.bytes.unwrap_or_else(log_bytes);
            let time = isr.lag_time(follower.replica);
            by_node.entry(node).or_default().include(FollowerLag { bytes, time });
        }
    }

    /// Counts the replicated data groups on this shard that copy data from their leader, or may be
    /// about to.
    fn count_catching_up(self, cluster: &Cluster, has_just_started: bool) -> u64 {
        let image = self.shard.image();
        // A leader that predates format version 2 keeps a restarted replica in its ISR, so only
        // its snapshot offer shows that the replica lags.
        let awaits_offers = has_just_started && image.format_version() < FormatVersion::V2;
        let is_replicated_here = |group: &RaftGroupId| {
            image.groups.get(group).is_some_and(|view| {
                let is_replica = view.voters.len() > 1 && view.voters.contains(&image.node);
                *group != METADATA_GROUP && view.shard == self.shard.id && is_replica
            })
        };
        // Every shard does this ten times a second, so it must not visit the cluster's groups.
        let count = match awaits_offers {
            true => image.groups.keys().filter(|group| is_replicated_here(group)).count(),
            false => {
                cluster.offers.borrow().keys().filter(|group| is_replicated_here(group)).count()
            }
        };
        count as u64
    }

    fn reaches(self, disconnected: &BTreeSet<PeerId>, group: RaftGroupId, to: ReplicaId) -> bool {
        let Some(node) = node_of(to).filter(|node| self.shard.image().is_live(*node)) else {
            return false;
        };
        let peer =
            self.shard.link().host_on(node, group).map(|shard| PeerId { node: node.0, shard });
        peer.is_some_and(|peer| !disconnected.contains(&peer))
    }

    fn lag_bounds(self) -> LagBounds {
        let config = &self.shard.node.config;
        LagBounds { time: config.replica_lag_max, bytes: config.replica_lag_bytes_max as u64 }
    }
}

/// Whether the previous leader's ISR contained a replica. A view of term 0 has never been announced
/// to this process, so it says nothing unless the group is new.
fn was_in_sync(view: &RaftGroupView, lag: &GroupLag, replica: ReplicaId) -> bool {
    let is_listed = || node_of(replica).is_some_and(|node| view.in_sync().contains(&node));
    lag.committed <= FIRST_ENTRY || view.term > 0 && is_listed()
}

fn record_change(shard: &ClusterShard, group: RaftGroupId, change: IsrChange) {
    let (metrics, partitions) = (&shard.metrics, partition_names(&shard.image(), group));
    let id = |replica| node_of(replica).map(|node| node.0);
    match change {
        IsrChange::Joined(replica) => {
            metrics.isr_expands.add(1);
            tracing::info!(%group, node = id(replica), partitions, "replica joined the ISR");
        }
        IsrChange::Left(replica, reason) => {
            metrics.isr_shrinks.add(1);
            let node = id(replica);
            match reason {
                // Routine in a rolling restart.
                Departure::Unreachable => {
                    tracing::info!(%group, node, %reason, partitions, "replica left the ISR");
                }
                _ => tracing::warn!(%group, node, %reason, partitions, "replica left the ISR"),
            }
        }
    }
}
