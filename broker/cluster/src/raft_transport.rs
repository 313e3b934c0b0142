//! Carries Raft messages between the shards of different nodes.
//!
//! Lives on: every shard of a cluster node. Messages may be lost: Raft retransmits.

use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use bytes::Bytes;
use config::TopicClass;
use context::{Images, Sharded};
use metadata::{
    Image, METADATA_GROUP, METADATA_SHARD, NodeId, RaftGroupId, class_of, node_of, replica_of,
};
use raft_group::{
    FlushPolicy, Message, MessageBatch, RaftOptions, ReplicaId, StepError, Transport,
    decode_messages, is_progress,
};
use replica::{Follower, LeaderTracker, Raft};
use rpc::{BadMessage, Body, Lane, PeerId};
use runtime::time::{Instant, next_round};

use crate::entry_admission::EntryAdmission;
use crate::health::Prober;
use crate::isr_monitor::IsrTracker;
use crate::messages::RAFT;
use crate::metadata_writer::MetadataWriter;
use crate::peers::Peers;
use crate::quorum::QuorumMonitor;

/// Sends Raft messages, at most one frame per connection and iteration of the commit loop.
pub struct PeerTransport {
    peers: Weak<Peers>,
    batches: BTreeMap<(PeerId, Lane), (MessageBatch, FlushPolicy)>,
}

impl PeerTransport {
    pub fn new(peers: &Rc<Peers>) -> PeerTransport {
        PeerTransport { peers: Rc::downgrade(peers), batches: BTreeMap::new() }
    }
}

impl Transport for PeerTransport {
    fn send(&mut self, group: RaftGroupId, message: Message) {
        let Some(peers) = self.peers.upgrade() else { return };
        let Some(connections) = peers.connections() else { return };
        let Some(to) = node_of(ReplicaId(message.to)) else { return };
        let Some(host) = peers.host_on(to, group) else { return };
        let peer = PeerId { node: to.0, shard: host };
        let lane = match class_of(group) {
            TopicClass::Standard => Lane::Standard,
            TopicClass::Latency => Lane::Latency,
        };
        let (batch, policy) = self.batches.entry((peer, lane)).or_default();
        batch.push(group, &message);
        policy.note(&message);
        if batch.is_full() {
            send_batch(connections, peer, lane, batch);
        }
    }

    fn flush(&mut self) {
        let Some(peers) = self.peers.upgrade() else { return };
        let Some(connections) = peers.connections() else { return };
        for ((peer, lane), (batch, policy)) in &mut self.batches {
            if policy.take_due() && !batch.is_empty() {
                send_batch(connections, *peer, *lane, batch);
            }
        }
    }
}

fn send_batch(connections: &rpc::Peers, peer: PeerId, lane: Lane, batch: &mut MessageBatch) {
    let (pieces, sum) = batch.take_body();
    if let Err(error) = connections.send_on(lane, peer, RAFT, Body::with_sum(pieces, sum)) {
        tracing::trace!(%peer, %error, "failed to send Raft messages");
    }
}

/// Steps this shard's Raft groups with the messages of peers, and with the clock.
pub(crate) struct RaftReceiver {
    images: Images,
    raft: Rc<Raft>,
    follower: Rc<Follower>,
    leadership: Rc<LeaderTracker>,
    admission: Rc<EntryAdmission>,
    quorum: Rc<QuorumMonitor>,
}

impl RaftReceiver {
    pub fn new(
        images: &Images,
        raft: &Rc<Raft>,
        follower: &Rc<Follower>,
        leadership: &Rc<LeaderTracker>,
        admission: &Rc<EntryAdmission>,
        quorum: &Rc<QuorumMonitor>,
    ) -> Rc<RaftReceiver> {
        Rc::new(RaftReceiver {
            images: images.clone(),
            raft: raft.clone(),
            follower: follower.clone(),
            leadership: leadership.clone(),
            admission: admission.clone(),
            quorum: quorum.clone(),
        })
    }

    pub fn handle_raft_messages(
        &self,
        from: PeerId,
        body: Bytes,
        sum: u32,
    ) -> Result<(), BadMessage> {
        let messages = decode_messages(body, sum).map_err(|e| BadMessage(e.to_string()))?;
        let image = self.images.current();
        let is_removed = image.removed.contains_key(&NodeId(from.node));
        for (group, mut message) in messages {
            if node_of(ReplicaId(message.from)) != Some(NodeId(from.node)) {
                self.follower.reject(from, group, "the sender id is that of another node");
                continue;
            }
            // A removed node may replicate the metadata to register again, but cannot lead or vote.
            if is_removed && (group != METADATA_GROUP || !is_progress(&message)) {
                continue;
            }
            if image.unclean.freezes(group, image.node) {
                continue;
            }
            if !message.entries.is_empty() && self.leadership.is_hold_limit_reached(group) {
                continue;
            }
            self.leadership.note_message(group, NodeId(from.node));
            self.admission.admit_entries(group, &mut message);
            match self.follower.step(group, message) {
                Ok(()) | Err(StepError::NotMember { .. } | StepError::Stopped) => {}
                // The group is not hosted here yet, or no longer.
                Err(StepError::UnknownGroup(_)) => {}
                Err(StepError::Malformed { reason, .. }) => {
                    self.follower.reject(from, group, reason);
                    continue;
                }
            }
            if group == METADATA_GROUP {
                self.quorum.note_quorum(NodeId(from.node));
            }
        }
        Ok(())
    }

    /// Advances Raft's clock; runs as long as the shard.
    pub async fn run_tick_loop(self: Rc<Self>, election_timeout: Duration) {
        let tick = RaftOptions::tick_interval(election_timeout);
        loop {
            next_round(tick).await;
            for group in self.raft.tick() {
                self.leadership.wake_fetches(group);
            }
        }
    }
}

/// Reacts to broken connections.
pub(crate) struct PeerFailures {
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    isr: Rc<IsrTracker>,
    prober: Rc<Prober>,
}

impl PeerFailures {
    pub fn new(
        raft: &Rc<Raft>,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
        isr: &Rc<IsrTracker>,
        prober: &Rc<Prober>,
    ) -> Rc<PeerFailures> {
        Rc::new(PeerFailures {
            raft: raft.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            isr: isr.clone(),
            prober: prober.clone(),
        })
    }

    /// The connection to a peer shard broke: the groups that it leads may need a new leader.
    pub fn suspect(&self, peer: PeerId) {
        let node = NodeId(peer.node);
        self.raft.report_unreachable(replica_of(node));
        self.isr.note_disconnected(peer);
        self.prober.suspect(node);
        self.writer.send_to(METADATA_SHARD, move |there| {
            let suspect_leaders =
                |image: &mut Image| image.suspect_leaders(node, peer.shard, Instant::now());
            if there.annotate(suspect_leaders) {
                there.publish_soon();
            }
        });
        for status in self.raft.statuses() {
            let group = status.raft_group;
            if self.peers.host_on(node, group) == Some(peer.shard) {
                self.raft.suspect(group, replica_of(node));
            }
        }
    }
}

#[cfg(test)]
mod isolation_tests;
