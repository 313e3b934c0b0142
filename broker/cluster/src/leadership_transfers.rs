//! Leadership transfers.
//!
//! Lives on: every shard. Leadership is transferred to a group's preferred leader, and away from a
//! leader that is shutting down, is fenced, is in maintenance, has a full or slow disk, or cannot
//! reach another broker. Time is counted in the rounds of `leaders.rs`.
//!
//! A node in maintenance still votes and campaigns, because its log may be the only complete one.
//! If it wins, it passes the group on as soon as another voter can lead.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use context::drives::Space;
use context::{Images, LogRateLimiter, Router, ShardContext, Sharded};
use metadata::{
    Image, LeaderAnnouncement, METADATA_GROUP, NodeId, RaftGroupId, node_of, replica_of,
};
use raft_group::{GroupProgress, GroupStatus, Leadership, MemberProgress, ReplicaId, Term};
use replica::{DiskState, LeaderTracker, Raft};
use rpc::PeerId;
use runtime::Mutant;
use runtime::task::Class;
use runtime::time::{Instant, sleep};
use serde::{Deserialize, Serialize};

use crate::follower_paces::FollowerPaces;
use crate::methods::Method;
use crate::peers::{PeerCall, Peers};

/// Rounds for which a preferred leader must have been in sync before it gets its group back.
const ROUNDS_IN_SYNC: u32 = 20;
/// The same for a voter in a better rack, which leads a pinned group while the preferred one cannot.
const ROUNDS_IN_SYNC_FALLBACK: u32 = 4;
/// Rounds between the attempts of a node with a full disk to transfer leadership to one that has
/// space.
const ROUNDS_FULL: u32 = 4;
/// A replica that has lagged the commit index for this many rounds is given no leadership.
const ROUNDS_LAGGING: u32 = 2;
/// Rounds for which a leader must be fenced before its followers request a leadership transfer.
const ROUNDS_FENCED: u32 = 4;
const LAG_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// How long a stopping node waits for its leadership transfers, and how often it polls.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout of a leadership transfer request to another node.
const TRANSFER_CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// A request to transfer leadership of a group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TransferLeadership {
    /// Number of the group.
    pub group: u64,
    /// The transferee, a voter of the group.
    pub to: NodeId,
}

impl PeerCall for TransferLeadership {
    const METHOD: Method = Method::TransferLeadership;
    type Response = ();
}

/// Transfers the leadership of groups.
pub struct LeadershipTransfers {
    shard: ShardContext,
    images: Images,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    disk: Rc<DiskState>,
    leadership: Rc<LeaderTracker>,
    paces: FollowerPaces,
    /// The preferred leader of a group that this shard leads, and for how many rounds it has been in
    /// sync.
    rounds_in_sync: RefCell<BTreeMap<RaftGroupId, (NodeId, u32)>>,
    /// For how many rounds the leader of a group that this shard follows has been fenced.
    rounds_fenced: RefCell<BTreeMap<RaftGroupId, u32>>,
    rounds_full: Cell<u32>,
    /// The number of cuts to other brokers (`health/cuts.rs`), for the nodes that have some.
    cuts: RefCell<BTreeMap<NodeId, usize>>,
    lag_log: LogRateLimiter,
}

impl Sharded for LeadershipTransfers {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl LeadershipTransfers {
    pub(crate) fn new(
        shard: &ShardContext,
        images: &Images,
        raft: &Rc<Raft>,
        peers: &Rc<Peers>,
        disk: &Rc<DiskState>,
        leadership: &Rc<LeaderTracker>,
    ) -> Rc<LeadershipTransfers> {
        let part = shard.router.register(LeadershipTransfers {
            shard: shard.clone(),
            images: images.clone(),
            raft: raft.clone(),
            peers: peers.clone(),
            disk: disk.clone(),
            leadership: leadership.clone(),
            paces: FollowerPaces::default(),
            rounds_in_sync: RefCell::default(),
            rounds_fenced: RefCell::default(),
            rounds_full: Cell::new(0),
            cuts: RefCell::default(),
            lag_log: LogRateLimiter::default(),
        });
        peers.register(&part, async |call: TransferLeadership, it: Rc<Self>| it.serve(call));
        part
    }

    /// Replaces the leaders that cannot serve clients; once per round.
    pub(crate) fn replace_unfit_leaders(self: &Rc<Self>, image: &Image, statuses: &[GroupStatus]) {
        let has_shortage = self.disk.has_shortage();
        let rounds = self.rounds_full.get();
        self.rounds_full.set(if has_shortage { rounds + 1 } else { 0 });
        if has_shortage && rounds.is_multiple_of(ROUNDS_FULL) {
            let may = |it: &GroupStatus, to| self.relieves_full_drive(image, it, to);
            self.transfer_led_groups(image, statuses, may);
        }
        self.replace_fenced_leaders(image, statuses);
        // A group that waits for metadata or a copy here serves no clients, even if Raft is healthy.
        self.transfer_led_groups(image, statuses, |it, _| {
            self.leadership.is_held(it.raft_group) || image.lags_in(it.raft_group, image.node)
        });
    }

    /// Gives up each group in which voters with faster disks are a majority. Its commits do not wait
    /// for this disk, but the unwritten entries fill memory.
    pub(crate) fn leave_if_outrun(&self) {
        let (image, lag) = (self.images.current(), &self.shard.node.disk_lag);
        let may = |status: &GroupStatus, to| {
            let Some(progress) = self.raft.progress(status.raft_group) else { return false };
            let is_faster = |member: &&MemberProgress| {
                responding_voter(&progress, member).is_some_and(|node| lag.is_outrun_by(node))
            };
            let faster = || progress.members.iter().filter(is_faster);
            2 * faster().count() > status.membership.voters.len()
                && faster().any(|member| member.replica == to)
                && self.paces.rounds_lagging(status.raft_group, status.term.0, to) == 0
                && (status.raft_group == METADATA_GROUP || self.may_store(status, to))
                && !is_in_maintenance(&image, to)
        };
        let groups = self.transfer_led_groups(&image, &self.raft.statuses(), may);
        if groups > 0 {
            tracing::warn!(
                groups,
                "this disk is slower than those of other replicas; transferring leadership"
            );
        }
    }

    /// Whether a group on a full drive should move to `to`. A full leader still serves reads and
    /// deletions, which a leader with an offline replica would not.
    fn relieves_full_drive(&self, image: &Image, status: &GroupStatus, to: ReplicaId) -> bool {
        let group = status.raft_group;
        group != METADATA_GROUP
            && node_of(to).is_some_and(|node| self.has_storage_to_lead(image, group, node))
            && self.keeps_up(group, to)
            && self.disk.space_of_group(group) >= Space::Full
    }

    /// Whether this is a data group, and `transferee` has the disk space to lead it.
    fn may_store(&self, status: &GroupStatus, transferee: ReplicaId) -> bool {
        status.raft_group != METADATA_GROUP
            && node_of(transferee)
                .is_some_and(|node| self.disk.has_space_to_lead(node, status.raft_group))
    }

    /// Gives groups back to their preferred leaders, once those have been in sync for a while.
    pub(crate) fn prefer(&self, image: &Image, led: &[LeaderAnnouncement]) {
        let returns_to_first = self.shard.node.config.prefer_leaders;
        let mut rounds = self.rounds_in_sync.borrow_mut();
        for announced in led {
            let group = RaftGroupId(announced.group);
            let candidates = image.leaders_preferred_to(group, image.node, returns_to_first);
            let can_lead = |node: &NodeId| {
                self.can_lead(image, announced, *node)
                    && !self.shard.node.disk_lag.outruns(*node)
                    && self.cuts_of(*node) <= self.cuts_of(image.node)
            };
            let Some(preferred) = candidates.into_iter().find(can_lead) else {
                rounds.remove(&group);
                continue;
            };
            let before = rounds.remove(&group).filter(|(node, _)| *node == preferred);
            let seen = before.map_or(1, |(_, seen)| seen + 1);
            let is_first = image.voters(group).first() == Some(&preferred);
            if seen < if is_first { ROUNDS_IN_SYNC } else { ROUNDS_IN_SYNC_FALLBACK } {
                rounds.insert(group, (preferred, seen));
            } else {
                self.transfer(group, replica_of(preferred));
            }
        }
    }

    /// Whether `node` would lead a data group of this shard as well as this node does.
    fn can_lead(&self, image: &Image, announced: &LeaderAnnouncement, node: NodeId) -> bool {
        let group = RaftGroupId(announced.group);
        announced.isr.as_ref().is_none_or(|isr| isr.contains(&node))
            && self.paces.rounds_lagging(group, announced.term, replica_of(node)) < ROUNDS_LAGGING
            && image.is_live(node)
            && self.has_storage_to_lead(image, group, node)
    }

    /// Whether `node` has disk space for a data group, and no more offline replicas than this node.
    fn has_storage_to_lead(&self, image: &Image, group: RaftGroupId, node: NodeId) -> bool {
        image.offline.count(group, node) <= image.offline.count(group, image.node)
            && self.disk.has_space_to_lead(node, group)
    }

    /// Passes the nodes' numbers of cuts to every shard.
    pub(crate) fn publish_cuts(self: &Rc<Self>, cuts: &BTreeMap<NodeId, usize>) {
        for to in self.shards() {
            let cuts = cuts.clone();
            self.send_to(to, move |there| *there.cuts.borrow_mut() = cuts);
        }
    }

    fn cuts_of(&self, node: NodeId) -> usize {
        self.cuts.borrow().get(&node).copied().unwrap_or(0)
    }

    /// Transfers each group to a voter with fewer cuts, because a coordinator must reach the leaders
    /// of all partitions. Both ends of a cut leave, which also keeps both in the ISR.
    pub(crate) fn leave_if_cut(&self, image: &Image, led: &[LeaderAnnouncement]) {
        let own @ 1.. = self.cuts_of(image.node) else { return };
        for announced in led {
            self.pass_on(image, RaftGroupId(announced.group), |node, _| {
                self.cuts_of(node) < own
                    && self.can_lead(image, announced, node)
                    && !self.shard.node.disk_lag.outruns(node)
            });
        }
    }

    /// Transfers every group that another voter can lead; once per round while in maintenance.
    pub(crate) fn leave_for_maintenance(
        &self,
        image: &Image,
        statuses: &[GroupStatus],
        led: &[LeaderAnnouncement],
    ) {
        for announced in led {
            let can_lead = |node, _: &MemberProgress| self.can_lead(image, announced, node);
            self.pass_on(image, RaftGroupId(announced.group), can_lead);
        }
        if let Some(status) = statuses.iter().find(|status| status.raft_group == METADATA_GROUP) {
            self.pass_on(image, METADATA_GROUP, |node, member| {
                image.is_live(node) && member.matched >= status.committed
            });
        }
    }

    /// If this shard leads `group`, transfers it to a voter that responds and is not in maintenance.
    fn pass_on(
        &self,
        image: &Image,
        group: RaftGroupId,
        can_lead: impl Fn(NodeId, &MemberProgress) -> bool,
    ) {
        let Some(progress) = self.raft.progress(group) else { return };
        let candidate = |member: &MemberProgress| {
            let node = responding_voter(&progress, member)?;
            (!image.is_in_maintenance(node) && can_lead(node, member)).then_some(node)
        };
        let candidates: Vec<NodeId> = progress.members.iter().filter_map(candidate).collect();
        if let Some(successor) = image.successor_among(group, &candidates) {
            self.transfer(group, replica_of(successor));
        }
    }

    /// Takes over from fenced leaders. A fenced leader is hidden from clients, but its group elects
    /// no other while the followers still hear from it. This happens when only its connection to
    /// the metadata leader is broken.
    ///
    /// Followers request the transfer in rotation, so there is one transferee at a time. A follower
    /// that is itself cut off from the metadata leader makes no request. Followers outside the
    /// ISR ask too, because the leader's stale metadata may keep them out for good.
    fn replace_fenced_leaders(self: &Rc<Self>, image: &Image, statuses: &[GroupStatus]) {
        let me = image.node;
        let mut rounds = BTreeMap::new();
        for status in statuses {
            let group = status.raft_group;
            let Leadership::Following(Some(leader)) = status.leadership.leadership else {
                continue;
            };
            let leader = node_of(leader).filter(|leader| image.is_fenced(*leader));
            let (Some(leader), Some(view)) = (leader, image.groups.get(&group)) else { continue };
            let can_serve = image.is_live(me) && !image.lags_in(group, me);
            if group == METADATA_GROUP || image.controller.is_none() || !can_serve {
                continue;
            }
            let seen = self.rounds_fenced.borrow().get(&group).map_or(1, |seen| seen + 1);
            rounds.insert(group, seen);
            let turn = view.voters[seen as usize % view.voters.len()];
            let (is_in_sync, is_in_maintenance) =
                (view.in_sync().contains(&me), image.is_in_maintenance(me));
            if turn == me && seen > takeover_delay(is_in_sync, is_in_maintenance, view.voters.len())
            {
                self.spawn(Class::Latency, async move |it: Rc<Self>| {
                    it.request_leadership_transfer(leader, group, me).await
                });
            }
        }
        self.rounds_fenced.replace(rounds);
    }

    /// Transfers leadership of every group that another node can lead; called at shutdown.
    ///
    /// A group that comes back does not go to the same voter again, which is probably stopping too.
    pub async fn transfer_all_leadership(&self) {
        if !self.peers.is_clustered() {
            return;
        }
        let began = Instant::now();
        let mut transferees: BTreeMap<RaftGroupId, BTreeMap<Term, ReplicaId>> = BTreeMap::new();
        while began.elapsed() < TRANSFER_TIMEOUT {
            let mut is_done = true;
            for status in self.raft.statuses().into_iter().filter(is_led) {
                let by_term = transferees.entry(status.raft_group).or_default();
                let is_untried = |to| {
                    by_term.range(..status.term).all(|(_, tried)| *tried != to)
                        || Mutant::StopRepeatsTransferee.is_on()
                };
                if let Some(to) = transferee(&status, &self.images.current(), is_untried) {
                    by_term.insert(status.term, to);
                    self.transfer(status.raft_group, to);
                    is_done = false;
                }
            }
            if is_done {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts leadership transfers for the groups that this shard leads, to transferees that `may`
    /// allows. Returns the number of transfers requested.
    fn transfer_led_groups(
        &self,
        image: &Image,
        statuses: &[GroupStatus],
        may: impl Fn(&GroupStatus, ReplicaId) -> bool,
    ) -> usize {
        let mut asked = 0;
        for status in statuses.iter().filter(|status| is_led(status)) {
            if let Some(transferee) =
                transferee(status, image, |transferee| may(status, transferee))
            {
                asked += 1;
                self.transfer(status.raft_group, transferee);
            }
        }
        asked
    }

    /// Asks the leader of a data group to transfer leadership to another voter. Does not wait for
    /// the transfer.
    pub async fn request_leadership_transfer(
        self: &Rc<Self>,
        leader: NodeId,
        group: RaftGroupId,
        to: NodeId,
    ) {
        if leader == self.shard.node.node_id() {
            let Some(host) = self.images.current().groups.get(&group).map(|view| view.shard) else {
                return;
            };
            let transfer = async move |there: Rc<Self>| there.grant(group, replica_of(to));
            return self.on(host, transfer).await;
        }
        let Some(shard) = self.peers.host_on(leader, group) else { return };
        let (peer, call) =
            (PeerId { node: leader.0, shard }, TransferLeadership { group: group.0, to });
        if let Err(error) = self.peers.call_remote(peer, call, TRANSFER_CALL_TIMEOUT).await {
            tracing::debug!(%group, leader = leader.0, %error, "leadership transfer failed");
        }
    }

    fn serve(&self, TransferLeadership { group, to }: TransferLeadership) {
        let group = RaftGroupId(group);
        let is_voter =
            self.images.current().groups.get(&group).is_some_and(|it| it.voters.contains(&to));
        if group != METADATA_GROUP && is_voter {
            self.grant(group, replica_of(to));
        }
    }

    /// Starts a requested transfer if `to` keeps up, which only the leader knows. Requests repeat,
    /// so each transfer that leaves the term unchanged doubles the wait for the next one.
    fn grant(&self, group: RaftGroupId, to: ReplicaId) {
        if !self.keeps_up(group, to) {
            if self.lag_log.is_due(LAG_LOG_INTERVAL) {
                let node = node_of(to).map(|node| node.0);
                tracing::info!(%group, node, "not transferring leadership to a lagging replica");
            }
            return;
        }
        if self.raft.progress(group).is_some_and(|it| self.paces.take_grant(group, it.term.0, to)) {
            self.transfer(group, to);
        }
    }

    /// Whether this shard leads `group`, and `to` responds and does not lag. A transfer that cannot
    /// complete pauses the group's writes for an election timeout.
    fn keeps_up(&self, group: RaftGroupId, to: ReplicaId) -> bool {
        self.raft.progress(group).is_some_and(|progress| {
            progress.responds(to)
                && self.paces.rounds_lagging(group, progress.term.0, to) < ROUNDS_LAGGING
        })
    }

    fn transfer(&self, group: RaftGroupId, to: ReplicaId) {
        if let Err(error) = self.raft.transfer_leadership(group, to) {
            tracing::debug!(%group, %error, "leadership transfer failed");
        }
    }

    /// Counts one round for each follower of a group that this shard leads.
    pub(crate) fn note_pace(&self, status: &GroupStatus) {
        self.paces.count_round(status);
    }
}

/// The rounds that a follower waits before it asks a fenced leader for the leadership. Members of
/// the ISR come first, and on each side the nodes that are not in maintenance. Each rank leaves
/// the one before it a whole rotation.
fn takeover_delay(is_in_sync: bool, is_in_maintenance: bool, voters: usize) -> u32 {
    let rank = 2 * u32::from(!is_in_sync) + u32::from(is_in_maintenance);
    ROUNDS_FENCED + rank * voters as u32
}

pub(crate) fn is_led(status: &GroupStatus) -> bool {
    matches!(status.leadership.leadership, Leadership::Ready | Leadership::Elected)
}

/// The node of `member`, if that is another voter and responds. The group accepts no writes while a
/// transfer waits for a dead voter.
fn responding_voter(progress: &GroupProgress, member: &MemberProgress) -> Option<NodeId> {
    node_of(member.replica).filter(|_| member.voter && progress.responds(member.replica))
}

fn is_in_maintenance(image: &Image, replica: ReplicaId) -> bool {
    node_of(replica).is_some_and(|node| image.is_in_maintenance(node))
}

/// Of the eligible voters with the fewest offline replicas in the group, the one with the longest
/// log. A node in maintenance comes after those that have all committed entries.
fn transferee(
    status: &GroupStatus,
    image: &Image,
    is_eligible: impl Fn(ReplicaId) -> bool,
) -> Option<ReplicaId> {
    let me = replica_of(image.node);
    let others = status.matched.iter().filter(|(replica, _)| *replica != me);
    let able = others.filter(|(replica, _)| {
        let can_serve = |node| image.is_live(node) && !image.lags_in(status.raft_group, node);
        node_of(*replica).is_some_and(can_serve)
            && status.membership.voters.contains(replica)
            && is_eligible(*replica)
    });
    let offline = |replica| node_of(replica).map(|it| image.offline.count(status.raft_group, it));
    let best = able.max_by_key(|(replica, matched)| {
        let is_ready = *matched >= status.committed && !is_in_maintenance(image, *replica);
        (std::cmp::Reverse(offline(*replica)), is_ready, *matched)
    });
    best.map(|(replica, _)| *replica)
}

#[cfg(test)]
mod tests {
    use super::takeover_delay;

    #[test]
    fn a_node_in_maintenance_asks_a_rotation_later_both_in_the_isr_and_outside_it() {
        let ranks = [(true, false), (true, true), (false, false), (false, true)];
        let delays =
            ranks.map(|(is_in_sync, maintained)| takeover_delay(is_in_sync, maintained, 3));
        assert!(delays.windows(2).all(|pair| pair[1] >= pair[0] + 3), "{delays:?}");
    }
}
