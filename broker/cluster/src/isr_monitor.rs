//! Keeps the ISR of every data group that a shard leads, announces changes, and applies
//! back-pressure for its members.
//!
//! Lives on: every shard of a cluster node. A smaller ISR is installed in this node's image before
//! producers are released, so the leader never reports a follower as in sync that it has stopped
//! waiting for.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use context::snapshot::FollowerLag;
use context::{Images, ShardContext, partition_names};
use metadata::{
    Image, LeaderAnnouncement, NodeId, RaftGroupId, RaftGroupView, node_of, replica_of,
};
use raft_group::{GroupLag, RaftIndex, ReplicaId};
use replica::{LeaderTracker, Raft, ReplicaShard};
use rpc::PeerId;
use runtime::time::next_round;

use crate::isr::{CHECK_INTERVAL, Departure, Isr, IsrChange, LagBounds};
use crate::leader_announcer::LeaderAnnouncer;
use crate::peers::Peers;
use crate::reconnection::Reconnections;

/// The entry with which the first leader of a group begins: up to here a follower lacks no data.
const FIRST_ENTRY: RaftIndex = RaftIndex(2);

/// Maintains the ISRs of the groups that this shard leads.
pub(crate) struct IsrTracker {
    shard: ShardContext,
    images: Images,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    leadership: Rc<LeaderTracker>,
    announcer: Rc<LeaderAnnouncer>,
    reconnections: Rc<Reconnections>,
    groups: RefCell<BTreeMap<RaftGroupId, Isr>>,
}

impl IsrTracker {
    pub fn new(
        replicas: &ReplicaShard,
        peers: &Rc<Peers>,
        announcer: &Rc<LeaderAnnouncer>,
    ) -> Rc<IsrTracker> {
        let ReplicaShard { shard, images, raft, leadership, .. } = replicas;
        Rc::new(IsrTracker {
            shard: shard.clone(),
            images: images.clone(),
            raft: raft.clone(),
            peers: peers.clone(),
            leadership: leadership.clone(),
            announcer: announcer.clone(),
            reconnections: Reconnections::new(replicas, peers),
            groups: RefCell::default(),
        })
    }

    /// The connection to a peer shard failed. Its process may have restarted since.
    pub fn note_disconnected(&self, peer: PeerId) {
        self.reconnections.note_disconnected(peer);
    }

    /// The announcement that this node leads `group` in `term`, with its current ISR.
    pub fn leader_announcement(
        &self,
        image: &Image,
        group: RaftGroupId,
        term: u64,
    ) -> LeaderAnnouncement {
        let mut led =
            LeaderAnnouncement { group: group.0, leader: Some(image.node), term, isr: None };
        let Some(view) = image.groups.get(&group).filter(|_| self.peers.is_clustered()) else {
            return led;
        };
        let groups = self.groups.borrow();
        let isr = groups.get(&group).filter(|isr| isr.term().0 == term);
        let is_in_sync = |node: &NodeId| {
            *node == image.node
                || isr.is_some_and(|isr| isr.followers().any(|it| it == replica_of(*node)))
        };
        let in_sync: Vec<NodeId> = view.voters.iter().copied().filter(is_in_sync).collect();
        led.isr = (in_sync.len() < view.voters.len()).then_some(in_sync);
        led
    }

    /// Establishes the ISR of a group whose leader this shard has just become.
    pub fn begin_isr(&self, group: RaftGroupId) {
        let image = self.images.current();
        let view = image.groups.get(&group).filter(|view| view.voters.len() > 1);
        let Some(view) = view.filter(|_| self.peers.is_clustered()) else { return };
        let Some(lag) = self.raft.report_lag(group) else { return };
        let isr = Isr::new(
            &lag,
            |replica| was_in_sync(view, &lag, replica),
            |replica| self.reaches(group, replica),
        );
        self.raft.set_in_sync(group, isr.followers().collect(), self.lag_bounds().bytes);
        self.groups.borrow_mut().insert(group, isr);
    }

    /// Checks the ISRs periodically; runs as long as the shard.
    pub async fn run_isr_loop(self: Rc<Self>) {
        loop {
            next_round(CHECK_INTERVAL).await;
            let changed = self.check_isrs();
            if changed.is_empty() {
                continue;
            }
            let image = self.images.current();
            let led =
                changed.iter().filter(|(group, term)| self.leadership.leads_in(*group, *term));
            let led =
                led.map(|(group, term)| self.leader_announcement(&image, *group, *term)).collect();
            self.announcer.announce_isr_changes(led).await;
            let groups = self.groups.borrow();
            for (group, _) in changed {
                let followers = groups.get(&group).into_iter().flat_map(Isr::followers);
                self.raft.set_in_sync(group, followers.collect(), self.lag_bounds().bytes);
            }
        }
    }

    /// Returns the groups whose ISR changed, with their terms.
    fn check_isrs(&self) -> Vec<(RaftGroupId, u64)> {
        let mut groups = self.groups.borrow_mut();
        let (mut changed, mut lag_bytes) = (Vec::new(), 0);
        let mut by_node = BTreeMap::new();
        groups.retain(|group, isr| {
            let lag = self.raft.report_lag(*group).filter(|lag| lag.term == isr.term());
            let Some(lag) = lag else { return false };
            let is_reachable = |replica| self.reaches(*group, replica);
            let changes = isr.check(&lag, self.lag_bounds(), is_reachable);
            changes
                .iter()
                .for_each(|change| record_change(&self.shard, &self.images, *group, *change));
            self.add_follower_lag(*group, isr, &lag, &mut by_node);
            changed.extend((!changes.is_empty()).then_some((*group, lag.term.0)));
            let members =
                lag.followers.iter().filter(|it| isr.followers().any(|r| r == it.replica));
            lag_bytes += members.filter_map(|follower| follower.bytes).max().unwrap_or(0);
            self.shard.metrics.replica_backpressure_waits.add(lag.waits);
            true
        });
        // After the checks, so that each failure is seen by at least one.
        self.reconnections.ask_reconnected();
        self.reconnections.ask_unknown();
        self.shard.metrics.isr_lag_bytes.set(lag_bytes);
        if let Ok(mut published) = self.shard.metrics.follower_lag.lock() {
            *published = by_node;
        }
        changed
    }

    /// Adds the lag of a group's followers to that of their nodes. A follower that needs a snapshot
    /// lacks at least the whole Raft log.
    fn add_follower_lag(
        &self,
        group: RaftGroupId,
        isr: &Isr,
        lag: &GroupLag,
        by_node: &mut BTreeMap<NodeId, FollowerLag>,
    ) {
        for follower in &lag.followers {
            let Some(node) = node_of(follower.replica) else { continue };
            let log_bytes = || self.raft.status(group).map_or(0, |it| it.log_bytes as u64);
            let bytes = follower.bytes.unwrap_or_else(log_bytes);
            let time = isr.lag_time(follower.replica);
            by_node.entry(node).or_default().include(FollowerLag { bytes, time });
        }
    }

    /// Whether the entries that `to` acknowledges reach its partitions.
    fn reaches(&self, group: RaftGroupId, to: ReplicaId) -> bool {
        let image = self.images.current();
        let takes_part = |node: &NodeId| image.is_live(*node) && !image.lags_in(group, *node);
        let Some(node) = node_of(to).filter(takes_part) else { return false };
        self.reconnections.knows_offline_replicas(node, group)
    }

    fn lag_bounds(&self) -> LagBounds {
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

fn record_change(shard: &ShardContext, images: &Images, group: RaftGroupId, change: IsrChange) {
    let (metrics, partitions) = (&shard.metrics, partition_names(&images.current(), group));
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
