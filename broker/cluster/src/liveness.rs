//! Heartbeats and fencing: the leader of the metadata group decides which nodes are alive.
//!
//! Every node's metadata shard sends it a heartbeat twice a second, unless the node's disk is
//! stalled or the node is stopping. `controller::Sessions` has the rules.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use context::ShardContext;
use controller::{Change, HEARTBEAT_INTERVAL_MAX, Sessions, has_majority};
use metadata::{Image, MetadataRecord, NodeId};
use replica::Raft;
use rpc::PeerId;
use runtime::time::{Instant, next_round, timeout};
use serde::{Deserialize, Serialize};

use crate::discovery::metadata_voters;
use crate::messages::HEARTBEAT;
use crate::metadata_writer::MetadataWriter;
use crate::peers::{PeerMessage, Peers};
use crate::watchdog;

/// How long a stopping node waits for the quorum to fence it.
const FENCING_TIMEOUT: Duration = Duration::from_secs(1);

/// Shows that a node is alive.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Heartbeat {
    /// The sender.
    pub node: NodeId,
}

impl PeerMessage for Heartbeat {
    const KIND: u16 = HEARTBEAT;
}

/// Sends and checks heartbeats.
pub struct Liveness {
    shard: ShardContext,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    is_stopping: Cell<bool>,
    /// The last heartbeat of each node; used while this node leads the metadata group.
    sessions: RefCell<Sessions>,
}

impl Liveness {
    pub(crate) fn new(
        shard: &ShardContext,
        raft: &Rc<Raft>,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
    ) -> Rc<Liveness> {
        let part = Rc::new(Liveness {
            shard: shard.clone(),
            raft: raft.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            is_stopping: Cell::new(false),
            sessions: RefCell::default(),
        });
        peers.register_message(&part, |beat: Heartbeat, it: Rc<Self>, from: PeerId| {
            if beat.node.0 == from.node {
                it.record_heartbeat(beat.node);
            }
        });
        part
    }

    /// Called when this node becomes the metadata leader.
    pub(crate) fn begin_term(&self) {
        self.sessions
            .borrow_mut()
            .begin_term(self.shard.node.config.session_timeout, Instant::now());
    }

    fn record_heartbeat(&self, node: NodeId) {
        self.sessions.borrow_mut().record_heartbeat(node, Instant::now());
    }

    /// Sends heartbeats or, on the metadata leader, checks them; runs until the node stops.
    pub(crate) async fn run_heartbeat_loop(self: Rc<Self>) {
        let config = &self.shard.node.config;
        let every =
            config.heartbeat_interval.clamp(Duration::from_millis(50), HEARTBEAT_INTERVAL_MAX);
        while !self.is_stopping.get() {
            if self.writer.leads_metadata() {
                self.check_sessions().await;
            } else if !watchdog::is_stalled(&self.shard.node) {
                // A lost heartbeat is not retried; the next one replaces it.
                self.peers
                    .send(self.heartbeat_targets(), &Heartbeat { node: self.shard.node.node_id() });
            }
            next_round(every).await;
        }
    }

    /// Fences this node, so that clients and new replicas avoid it at once; on the metadata shard, at
    /// a graceful shutdown. Without a quorum, the session times out as after a crash.
    pub async fn end_session(&self) {
        self.is_stopping.set(true);
        let image = self.writer.latest();
        let node = image.node;
        let voters = metadata_voters(&self.raft).unwrap_or_default();
        let has_quorum = has_majority(&voters, |voter| image.is_live(voter));
        let is_last = image.nodes.keys().all(|other| *other == node || image.is_fenced(*other));
        if !has_quorum || is_last || !image.is_live(node) {
            return;
        }

        let fence = move |image: &Image| {
            let records = image.is_live(node).then_some(MetadataRecord::Fence { node });
            Change { records: Vec::from_iter(records), response: () }
        };
        if !matches!(timeout(FENCING_TIMEOUT, self.writer.change_metadata(fence)).await, Ok(Ok(())))
        {
            tracing::info!(
                "no metadata quorum responds; this node stays listed until its session ends"
            );
        }
    }

    /// The metadata leader. Without one, the voters: one of them may have come back with an empty
    /// directory, and learns of its old cluster only by being dialled (`predecessor.rs`).
    fn heartbeat_targets(&self) -> Vec<NodeId> {
        match (self.writer.metadata_leader(), metadata_voters(&self.raft)) {
            (Some(leader), _) => vec![leader],
            (None, Some(mut voters)) => {
                voters.retain(|voter| *voter != self.shard.node.node_id());
                voters
            }
            (None, None) => Vec::new(),
        }
    }

    async fn check_sessions(&self) {
        self.record_heartbeat(self.shard.node.node_id());
        let time_limit = self.shard.node.config.session_timeout;
        let image = self.writer.latest();
        let fencing = self.sessions.borrow_mut().check(&image, time_limit, Instant::now());
        if fencing.is_empty() {
            return;
        }
        for (node, silent) in &fencing.fence {
            tracing::warn!(node = node.0, since_heartbeat = ?silent, "node session timed out; fencing it");
        }
        let change = move |image: &Image| fencing.change(image);
        if let Err(error) = self.writer.change_metadata(change).await {
            tracing::debug!(%error, "failed to commit fencing changes");
        }
    }
}
