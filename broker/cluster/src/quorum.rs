//! The metadata group's voters and observers, and their progress (Kafka's DescribeQuorum).
//!
//! Lives on: the metadata shard. The leader has the state; other nodes ask it. Offsets are Raft
//! indexes in Kafka's convention: the log end offset is the offset after the last entry. As in
//! Kafka's `LeaderState`, a replica that has reached the log end of the time of its previous
//! response counts as caught up at that time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use context::ShardContext;
use controller::MetadataVoters;
use metadata::{METADATA_GROUP, METADATA_SHARD, NodeId, TopicId, node_of, replica_of};
use raft_group::{GroupProgress, MemberProgress, ReplicaId};
use replica::Raft;
use rpc::PeerId;
use runtime::time::{Instant, sleep, wall_clock_ms};
use serde::{Deserialize, Serialize};

use crate::metadata_writer::MetadataWriter;
use crate::methods::Method;
use crate::peers::{PeerCall, Peers};

/// How long to wait for a leader that can respond.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Delay between two attempts.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// A voter is in sync if it was caught up at most this long ago.
const IN_SYNC_MS_MAX: i64 = 2_000;

/// The leader's record of the last response from a replica of the metadata group.
#[derive(Clone, Copy, Debug, Default)]
struct LastResponse {
    /// Wall clock time of the last response, in ms.
    at: i64,
    /// The end of the leader's log at that time.
    end: u64,
    /// Wall clock time at which the replica was last caught up, in ms.
    caught_up: i64,
}

/// The metadata group, as its leader sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct QuorumReport {
    pub leader: NodeId,
    pub epoch: u64,
    pub high_watermark: i64,
    pub voters: Vec<ReplicaReport>,
    pub observers: Vec<ReplicaReport>,
}

impl QuorumReport {
    /// The leader reports its current time for itself, so this node's clock does not matter.
    fn now_ms(&self) -> i64 {
        self.voters.iter().find(|it| it.node == self.leader).map_or(0, |it| it.heard)
    }

    /// The nodes without a vote that the leader has heard from lately.
    pub(crate) fn responding_observers(&self) -> impl Iterator<Item = NodeId> {
        let now = self.now_ms();
        self.observers.iter().filter(move |it| now - it.heard <= IN_SYNC_MS_MAX).map(|it| it.node)
    }

    /// The voters, and which of them are in sync.
    pub fn metadata_voters(&self) -> MetadataVoters {
        let now = self.now_ms();
        let in_sync = self.voters.iter().filter(|it| now - it.caught_up <= IN_SYNC_MS_MAX);
        MetadataVoters {
            leader: self.leader,
            voters: self.voters.iter().map(|it| it.node).collect(),
            in_sync: in_sync.map(|it| it.node).collect(),
        }
    }
}

/// One member of the metadata group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplicaReport {
    pub node: NodeId,
    /// Zero if it is not registered.
    pub directory: TopicId,
    /// Its peer address, if known.
    pub peer: Option<(String, u16)>,
    pub log_end: i64,
    /// Wall clock time of its last response, in ms; -1 for never.
    pub heard: i64,
    /// Wall clock time at which it was last caught up, in ms; -1 for never.
    pub caught_up: i64,
}

/// Asks the metadata leader for its report.
#[derive(Serialize, Deserialize)]
struct DescribeQuorum;

impl PeerCall for DescribeQuorum {
    const METHOD: Method = Method::Quorum;
    /// `None` if the node does not lead.
    type Response = Option<QuorumReport>;
}

/// Reports the progress of the metadata group.
pub struct QuorumMonitor {
    shard: ShardContext,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    /// The last response of each replica of the metadata group; used while this node leads it.
    responses: RefCell<BTreeMap<ReplicaId, LastResponse>>,
}

impl QuorumMonitor {
    pub(crate) fn new(
        shard: &ShardContext,
        raft: &Rc<Raft>,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
    ) -> Rc<QuorumMonitor> {
        let part = Rc::new(QuorumMonitor {
            shard: shard.clone(),
            raft: raft.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            responses: RefCell::default(),
        });
        if shard.id == METADATA_SHARD {
            peers.register(&part, async |_: DescribeQuorum, it: Rc<Self>| {
                it.confirmed_quorum().await
            });
        }
        part
    }

    /// The metadata group as its leader sees it; `None` if no leader responds in time.
    pub async fn describe_quorum(&self) -> Option<QuorumReport> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(report) = self.confirmed_quorum().await {
                return Some(report);
            }
            if let Some(leader) = self.writer.metadata_leader()
                && leader != self.shard.node.node_id()
                && let peer = (PeerId { node: leader.0, shard: METADATA_SHARD })
                && let Ok(Some(report)) =
                    self.peers.call_remote(peer, DescribeQuorum, TIMEOUT).await
            {
                return Some(report);
            }
            if Instant::now() >= deadline {
                return None;
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// The local report, if a majority confirms that this node leads: a leader that has lost its
    /// majority takes up to a second to step down.
    async fn confirmed_quorum(&self) -> Option<QuorumReport> {
        self.raft.confirm_leadership(METADATA_GROUP).await.then(|| self.report_quorum()).flatten()
    }

    fn report_quorum(&self) -> Option<QuorumReport> {
        if !self.writer.leads_metadata() {
            return None;
        }
        let progress = self.raft.progress(METADATA_GROUP)?;
        let report = |member: &MemberProgress| self.report_replica(&progress, member);
        let (voters, observers): (Vec<_>, Vec<_>) =
            progress.members.iter().partition(|member| member.voter);
        Some(QuorumReport {
            leader: self.shard.node.node_id(),
            epoch: progress.term.0,
            high_watermark: offset(progress.committed.0),
            voters: voters.into_iter().filter_map(report).collect(),
            observers: observers.into_iter().filter_map(report).collect(),
        })
    }

    fn report_replica(
        &self,
        progress: &GroupProgress,
        member: &MemberProgress,
    ) -> Option<ReplicaReport> {
        let node = node_of(member.replica)?;
        let image = self.writer.latest();
        let peering = image.nodes.get(&node).and_then(|node| node.peering.as_ref());
        let is_leader = node == self.shard.node.node_id();
        let heard = match is_leader {
            true => {
                let now = wall_clock_ms();
                LastResponse { at: now, end: progress.last_index.0, caught_up: now }
            }
            false => self.responses.borrow().get(&member.replica).copied().unwrap_or_default(),
        };
        let quorum = &self.shard.node.config.quorum;
        let named = quorum.voters.iter().find(|voter| voter.node_id == node.0);
        let named = match is_leader {
            true => quorum.peer_advertised.as_ref(),
            false => named.map(|voter| &voter.address),
        };
        let peer = match peering {
            Some(peering) => Some((peering.peer.0.to_string(), peering.peer.1)),
            None => named.map(|address| (address.host.clone(), address.port)),
        };
        let matched = if is_leader { progress.last_index } else { member.matched };
        let to_kafka_ms = |ms: i64| if ms == 0 { -1 } else { ms };
        Some(ReplicaReport {
            node,
            directory: peering.map_or(TopicId::ZERO, |peering| peering.directory),
            peer,
            log_end: offset(matched.0),
            heard: to_kafka_ms(heard.at),
            caught_up: to_kafka_ms(heard.caught_up),
        })
    }

    /// Records a node's progress after a Raft message of the metadata group, if this node leads it.
    pub(crate) fn note_quorum(&self, from: NodeId) {
        let Some(progress) = self.raft.progress(METADATA_GROUP) else { return };
        let replica = replica_of(from);
        if let Some(member) = progress.members.iter().find(|member| member.replica == replica) {
            self.record_response(replica, member.matched.0, progress.last_index.0, wall_clock_ms());
        }
    }

    /// Forgets the responses of an earlier term in which this node led.
    pub(crate) fn forget_responses(&self) {
        self.responses.borrow_mut().clear();
    }

    fn record_response(&self, replica: ReplicaId, matched: u64, end: u64, now: i64) {
        let mut heard = self.responses.borrow_mut();
        let heard = heard.entry(replica).or_default();
        if matched >= end {
            heard.caught_up = now;
        } else if heard.at != 0 && matched >= heard.end {
            heard.caught_up = heard.at;
        }
        (heard.at, heard.end) = (now, end);
    }
}

/// The Kafka offset after the entry at `index`.
fn offset(index: u64) -> i64 {
    i64::try_from(index).unwrap_or(i64::MAX - 1) + 1
}
