//! Leadership announcements and transfers.
//!
//! Each group leader announces itself to all nodes, once when it is elected and then periodically.
//! One announcement covers all partitions of a group. Repetition compensates for lost messages,
//! carries the ISR, and updates nodes that were offline. An announcement with an outdated term is
//! ignored.
//!
//! Leadership is transferred to a group's preferred leader, and away from a leader that is shutting
//! down, is fenced, or has a full or slow disk.
//!
//! The metadata shard announces for all shards of its node, since it is already connected to the
//! other metadata shards. If every shard connected, a few dozen large machines would exceed a
//! metadata shard's connection limit. In large clusters the metadata leader relays announcements
//! (`leader_relay.rs`).

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::Sharded;
use metadata::{Image, LeaderAnnouncement, METADATA_GROUP, METADATA_SHARD, NodeId, RaftGroupId};
use raft_group::{GroupStatus, Leadership, ReplicaId};
use replica::{node_of, replica_of};
use rpc::{CallFailure, PeerId};
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep};

use crate::cluster_state::{Cluster, GroupPace};
use crate::leader_relay::relays;
use crate::messages::{LEADERS, TransferLeadership, decode_call, encode};
use crate::methods::BuiltInMethod;
use crate::shard::ClusterShard;

/// The time between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// Rounds for which a preferred leader must have been in sync before it gets its group back.
const ROUNDS_IN_SYNC: u32 = 20;
/// Rounds between the attempts of a node with a full disk to transfer leadership to one that has
/// space.
const ROUNDS_FULL: u32 = 4;
/// Rounds for which a leader's disk must lag the other replicas before it transfers leadership.
/// Commits do not wait for that disk, but its unwritten entries fill memory.
const ROUNDS_OUTRUN: u32 = 4;
/// Rounds for which a leader must be fenced before its followers request a leadership transfer.
const ROUNDS_FENCED: u32 = 4;
/// How long a stopping node waits for its leadership transfers, and how often it polls.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout of a leadership transfer request to another node.
const TRANSFER_CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Announces and transfers the leadership of groups.
#[derive(Clone, Copy)]
pub struct GroupLeaders<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl GroupLeaders<'_> {
    /// Announces to all other nodes, asynchronously, that this node leads a group.
    pub(crate) fn broadcast_leader(self, led: LeaderAnnouncement) {
        if self.shard.cluster().is_some() {
            self.shard.send_to(METADATA_SHARD, move |there| {
                there.leaders().announce_leaders(&[led], false)
            });
        }
    }

    /// Sends leadership announcements to all other nodes; on the metadata shard.
    fn announce_leaders(self, led: &[LeaderAnnouncement], is_repeated: bool) {
        assert_eq!(self.shard.id, METADATA_SHARD, "only the metadata shard acts for its node");
        let Some(cluster) = self.shard.cluster().filter(|_| !led.is_empty()) else {
            return;
        };
        let image = self.shard.image();
        let announced = encode(&led);
        let receivers: Vec<NodeId> = match relays(self.shard, is_repeated) {
            true => self.shard.leases().metadata_leader().into_iter().collect(),
            false => image.nodes.keys().copied().collect(),
        };
        for node in receivers.into_iter().filter(|node| *node != image.node) {
            let peer = PeerId { node: node.0, shard: METADATA_SHARD };
            let _ = cluster.peers.send(peer, LEADERS, vec![announced.clone()]);
        }
    }

    /// Periodically announces the groups that this shard leads, and transfers leadership where
    /// necessary; runs as long as the shard.
    pub(crate) async fn run_leader_announcement_loop(self) {
        let (mut rounds_full, mut rounds_outrun) = (0, 0);
        loop {
            sleep(ROUND_INTERVAL).await;
            let (image, statuses) = (self.shard.image(), self.shard.raft.statuses());
            let has_data = |status: &GroupStatus| status.raft_group != METADATA_GROUP;
            let has_space = |transferee| {
                node_of(transferee)
                    .is_some_and(|node| self.shard.replicas.disk.has_space_to_lead(node))
            };
            if !self.shard.replicas.disk.is_full() {
                rounds_full = 0;
            } else if rounds_full % ROUNDS_FULL != 0
                || self.transfer_led_groups(&image, &statuses, |it, transferee| {
                    has_data(it) && has_space(transferee)
                }) > 0
            {
                rounds_full += 1;
            }
            self.replace_fenced_leaders(&image, &statuses);
            // A group that waits for metadata here serves no clients, even if Raft is healthy.
            self.transfer_led_groups(&image, &statuses, |status, _| {
                self.shard.replicas.leadership().is_held(status.raft_group)
            });
            let mut led = Vec::new();
            for status in statuses.iter().filter(|status| is_led(status)) {
                let group = status.raft_group;
                let is_announced = self.shard.replicas.leadership().leads_in_image(&image, group)
                    && self.shard.replicas.leadership().leads_in(group, status.term.0);
                if group == METADATA_GROUP || !is_announced {
                    continue;
                }
                if let Some(cluster) = self.shard.cluster() {
                    cluster.note_pace(status);
                }
                led.push(self.shard.isr().leader_announcement(&image, group, status.term.0));
            }
            rounds_outrun = if self.is_outrun(&image, &statuses) { rounds_outrun + 1 } else { 0 };
            if rounds_outrun == ROUNDS_OUTRUN {
                // Restart the count: a group accepts no writes during a leadership transfer.
                rounds_outrun = 0;
                let keeps_up =
                    |status: &GroupStatus, transferee| self.rounds_lagging(status, transferee) == 0;
                let may = |status: &GroupStatus, transferee| {
                    has_data(status) && keeps_up(status, transferee) && has_space(transferee)
                };
                let groups = self.transfer_led_groups(&image, &statuses, may);
                tracing::info!(
                    groups,
                    "this disk is slower than those of other replicas; transferring leadership"
                );
            }
            if !led.is_empty() {
                self.prefer(&image, &led);
                self.shard
                    .on(METADATA_SHARD, move |there| async move {
                        there.leaders().gather_leaders(led).await
                    })
                    .await;
            }
            if self.shard.id == METADATA_SHARD {
                let gathered = self.shard.cluster().map(|cluster| cluster.led_here.take());
                let gathered: Vec<LeaderAnnouncement> =
                    gathered.into_iter().flatten().map(|it| it.1).collect();
                self.announce_leaders(&gathered, true);
                self.note_silent_leaders();
            }
        }
    }

    /// Records the groups that a local shard leads and keeps them for the next round, which sends
    /// one message per node.
    async fn gather_leaders(self, led: Vec<LeaderAnnouncement>) {
        if let Some(cluster) = self.shard.cluster() {
            let by_group = led.iter().map(|led| (RaftGroupId(led.group), led.clone()));
            cluster.led_here.borrow_mut().extend(by_group);
        }
        self.shard.controller().note_leaders(led).await;
    }

    /// Announces changed ISRs at once, to all nodes; on the metadata shard.
    pub(crate) async fn announce_isr_changes(self, led: Vec<LeaderAnnouncement>) {
        self.announce_leaders(&led, false);
        self.gather_leaders(led).await;
    }

    /// Puts the groups whose leader has stopped announcing itself into the image; once per round.
    fn note_silent_leaders(self) {
        let Some(cluster) = self.shard.cluster() else { return };
        let writer = self.shard.metadata_writer();
        cluster.relay.forget_callers();
        let silent = cluster.leader_silence.borrow_mut().end_round(&writer.latest());
        if !silent.iter().eq(&writer.latest().silent_leaders) {
            writer.annotate(|image| {
                image.silent_leaders = silent.into_iter().collect();
                true
            });
            self.shard.metadata_writer.publish_soon();
        }
    }

    /// The leaders of this shard's groups whose Raft term is newer than the image's. Until a leader
    /// announces its ISR, only the leader is known to be in it.
    pub fn leaders_in_logs(self) -> Vec<LeaderAnnouncement> {
        let known = |status: GroupStatus| {
            let leader = match status.leadership.leadership {
                Leadership::Following(leader) => leader.and_then(node_of),
                _ => None,
            };
            let isr = (status.membership.voters.len() > 1).then(|| leader.into_iter().collect());
            LeaderAnnouncement { group: status.raft_group.0, leader, term: status.term.0, isr }
        };
        let image = self.shard.image();
        let is_newer = |status: &GroupStatus| {
            let announced = image.groups.get(&status.raft_group);
            status.raft_group != METADATA_GROUP
                && announced.is_some_and(|announced| announced.term < status.term.0)
        };
        self.shard.raft.statuses().into_iter().filter(is_newer).map(known).collect()
    }

    /// Gives groups back to their preferred leaders, once those have been in sync for a while.
    fn prefer(self, image: &Image, led: &[LeaderAnnouncement]) {
        let Some(cluster) = self.shard.cluster() else { return };
        if !self.shard.node.config.prefer_leaders {
            return;
        }
        let mut rounds = cluster.rounds_in_sync.borrow_mut();
        for announced in led {
            let group = RaftGroupId(announced.group);
            let Some(view) = image.groups.get(&group) else { continue };
            let preferred = view.voters[0];
            let in_sync = announced.isr.as_ref().is_none_or(|isr| isr.contains(&preferred));
            let replica = replica_of(preferred);
            let keeps_up = in_sync
                && cluster.rounds_lagging(group, announced.term, replica) < ROUNDS_OUTRUN / 2;
            let offline = |node| image.offline.count(group, node);
            let is_worse = offline(preferred) > offline(image.node);
            if preferred == image.node
                || !keeps_up
                || is_worse
                || !image.is_live(preferred)
                || !self.shard.replicas.disk.has_space_to_lead(preferred)
            {
                rounds.remove(&group);
                continue;
            }
            let seen = rounds.entry(group).or_default();
            *seen += 1;
            if *seen >= ROUNDS_IN_SYNC {
                rounds.remove(&group);
                self.transfer(group, replica_of(preferred));
            }
        }
    }

    /// Takes over from fenced leaders. A fenced leader is hidden from clients, but its group elects
    /// no other while the followers still hear from it. This happens when only its connection to
    /// the metadata leader is broken.
    ///
    /// Followers request the transfer in rotation, so there is one transferee at a time. A follower
    /// that is itself cut off from the metadata leader makes no request.
    fn replace_fenced_leaders(self, image: &Image, statuses: &[GroupStatus]) {
        let Some(cluster) = self.shard.cluster() else { return };
        let me = image.node;
        let mut rounds = BTreeMap::new();
        for status in statuses {
            let group = status.raft_group;
            let Leadership::Following(Some(leader)) = status.leadership.leadership else {
                continue;
            };
            let leader = node_of(leader).filter(|leader| image.is_fenced(*leader));
            let view = image.groups.get(&group).filter(|view| view.in_sync().contains(&me));
            let (Some(leader), Some(view)) = (leader, view) else { continue };
            if group == METADATA_GROUP || image.controller.is_none() || !image.is_live(me) {
                continue;
            }
            let seen = cluster.rounds_fenced.borrow().get(&group).map_or(1, |seen| seen + 1);
            rounds.insert(group, seen);
            let turn = view.voters[seen as usize % view.voters.len()];
            if seen > ROUNDS_FENCED && turn == me {
                let shard = self.shard.clone();
                let ask = async move {
                    shard.leaders().request_leadership_transfer(leader, group, me).await
                };
                task::spawn(Class::Latency, ask).detach();
            }
        }
        cluster.rounds_fenced.replace(rounds);
    }

    /// Whether, in a group that this shard leads, the local disk lacks entries that were committed
    /// a round ago.
    fn is_outrun(self, image: &Image, statuses: &[GroupStatus]) -> bool {
        let me = replica_of(image.node);
        statuses.iter().any(|status| is_led(status) && self.rounds_lagging(status, me) > 0)
    }

    /// See [`Cluster::rounds_lagging`].
    fn rounds_lagging(self, status: &GroupStatus, replica: ReplicaId) -> u32 {
        let (group, term) = (status.raft_group, status.term.0);
        self.shard.cluster().map_or(0, |cluster| cluster.rounds_lagging(group, term, replica))
    }

    /// Transfers leadership of every group that another node can lead; called at shutdown.
    pub async fn transfer_all_leadership(self) {
        if self.shard.cluster().is_none() {
            return;
        }
        let began = Instant::now();
        while began.elapsed() < TRANSFER_TIMEOUT {
            if self
                .transfer_led_groups(&self.shard.image(), &self.shard.raft.statuses(), |_, _| true)
                == 0
            {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts leadership transfers for the groups that this shard leads, to transferees that `may`
    /// allows. Returns the number of transfers requested.
    fn transfer_led_groups(
        self,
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
    pub async fn request_leadership_transfer(self, leader: NodeId, group: RaftGroupId, to: NodeId) {
        if leader == self.shard.node.node_id() {
            let Some(host) = self.shard.image().groups.get(&group).map(|view| view.shard) else {
                return;
            };
            return self
                .shard
                .on(
                    host,
                    move |there| async move { there.leaders().transfer(group, replica_of(to)) },
                )
                .await;
        }
        let (Some(cluster), Some(shard)) =
            (self.shard.cluster(), self.shard.link().host_on(leader, group))
        else {
            return;
        };
        let body = vec![encode(&TransferLeadership { group: group.0, to })];
        let peer = PeerId { node: leader.0, shard };
        if let Err(error) = cluster
            .peers
            .call(peer, BuiltInMethod::TransferLeadership.number(), body, TRANSFER_CALL_TIMEOUT)
            .await
        {
            tracing::debug!(%group, leader = leader.0, %error, "leadership transfer failed");
        }
    }

    /// Handles [`BuiltInMethod::TransferLeadership`].
    pub(crate) fn handle_transfer_leadership(
        self,
        body: &Bytes,
    ) -> Result<Vec<Bytes>, CallFailure> {
        let TransferLeadership { group, to } = decode_call(body)?;
        let group = RaftGroupId(group);
        let is_voter =
            self.shard.image().groups.get(&group).is_some_and(|it| it.voters.contains(&to));
        if group != METADATA_GROUP && is_voter {
            self.transfer(group, replica_of(to));
        }
        Ok(Vec::new())
    }

    fn transfer(self, group: RaftGroupId, to: ReplicaId) {
        if let Err(error) = self.shard.raft.transfer_leadership(group, to) {
            tracing::debug!(%group, %error, "leadership transfer failed");
        }
    }
}

impl Cluster {
    /// Counts one round for each replica that lacks what was committed at the previous one.
    fn note_pace(&self, status: &GroupStatus) {
        let mut seen = self.caught_up.borrow_mut();
        let (term, committed) = (status.term.0, status.committed.0);
        let new = || GroupPace { term, committed, replicas: BTreeMap::new() };
        let of_group = seen.entry(status.raft_group).or_insert_with(new);
        if of_group.term != term {
            *of_group = new();
        }
        let before = std::mem::replace(&mut of_group.committed, committed);
        for (replica, matched) in &status.matched {
            let pace = of_group.replicas.entry(*replica).or_default();
            pace.rounds_lagging = if matched.0 >= before { 0 } else { pace.rounds_lagging + 1 };
        }
    }

    /// For how many rounds a replica has lacked the previous round's committed entries, in a group
    /// that this shard leads.
    fn rounds_lagging(&self, group: RaftGroupId, term: u64, replica: ReplicaId) -> u32 {
        let seen = self.caught_up.borrow();
        let seen = seen.get(&group).filter(|seen| seen.term == term);
        seen.and_then(|seen| seen.replicas.get(&replica)).map_or(0, |pace| pace.rounds_lagging)
    }
}

fn is_led(status: &GroupStatus) -> bool {
    matches!(status.leadership.leadership, Leadership::Ready | Leadership::Elected)
}

/// Of the eligible voters with the fewest offline replicas in the group, the one with the longest
/// log.
fn transferee(
    status: &GroupStatus,
    image: &Image,
    is_eligible: impl Fn(ReplicaId) -> bool,
) -> Option<ReplicaId> {
    let me = replica_of(image.node);
    let others = status.matched.iter().filter(|(replica, _)| *replica != me);
    let able = others.filter(|(replica, _)| {
        let live = node_of(*replica).is_some_and(|node| image.is_live(node));
        live && status.membership.voters.contains(replica) && is_eligible(*replica)
    });
    let offline = |replica| node_of(replica).map(|it| image.offline.count(status.raft_group, it));
    let best =
        able.max_by_key(|(replica, matched)| (std::cmp::Reverse(offline(*replica)), *matched));
    best.map(|(replica, _)| *replica)
}
