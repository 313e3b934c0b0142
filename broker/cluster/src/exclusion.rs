//! Stops a node that a recovery or a removal has left out while it hung or was cut off.
//!
//! Such a node gets no more metadata, and could go on acknowledging records, alone or together with
//! others like it. Silence proves nothing, because partitions must outlast a metadata outage. A node
//! stops only on one of these:
//!
//! - A member rejects its connection because its directory is barred, or given up (`given_up.rs`).
//! - A member notifies it. Members dial removed nodes periodically, and when one of them connects.
//! - Most metadata voters know its id with another directory. They no longer have its address then.
//!
//! Lives on: every shard; the metadata shard dials.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use context::{ImageSubscriber, Images, Router, ShardContext, Sharded};
use futures_util::future::join_all;
use metadata::{ImageDelta, METADATA_SHARD, NodeId, TopicId};
use replica::Raft;
use rpc::{CallError, Rejection};
use runtime::task::Class;
use runtime::time::sleep;
use serde::{Deserialize, Serialize};

use crate::discovery::{FindLeader, metadata_voters};
use crate::given_up::GivenUp;
use crate::methods::Method;
use crate::peers::{PeerCall, Peers};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between the notices to one node doubles within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// Notifies the node at an address that a registration has ended. Older releases ignore it.
#[derive(Debug, Serialize, Deserialize)]
struct Excluded {
    directory: TopicId,
    /// The broker epoch of that registration. A node that was only unregistered may register again.
    epoch: u64,
    is_barred: bool,
}

impl PeerCall for Excluded {
    const METHOD: Method = Method::Excluded;
    type Response = ();
}

/// Work of which one task at a time is enough.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    NotifyPeriodically(NodeId),
    NotifyNow(NodeId),
    AskVoters,
}

/// Both sides of an exclusion: that of the members, and that of the excluded node.
pub(crate) struct Exclusion {
    shard: ShardContext,
    images: Images,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    given_up: Rc<GivenUp>,
    running: RefCell<BTreeSet<Job>>,
}

impl Exclusion {
    pub fn new(
        shard: &ShardContext,
        images: &Images,
        raft: &Rc<Raft>,
        peers: &Rc<Peers>,
        given_up: &Rc<GivenUp>,
    ) -> Rc<Exclusion> {
        let part = shard.router.register(
            context::part!(Exclusion: shard, images, raft, peers, given_up; running: RefCell::default()),
        );
        peers.register_fallible(&part, async |notice: Excluded, part, from| {
            part.handle_notice(NodeId(from.node), &notice);
            Ok(())
        });
        if shard.id == METADATA_SHARD {
            images.subscribe(&part);
        }
        part
    }

    /// Whether a node may connect. One that was only unregistered may, so that it can register again.
    pub fn admits(self: &Rc<Self>, node: NodeId, directory: TopicId) -> bool {
        let image = self.images.current();
        if image.is_barred_directory(node, directory) || self.given_up.contains(node, directory) {
            return false;
        }
        if image.removed.contains_key(&node) {
            self.start(Job::NotifyNow(node));
        }
        true
    }

    /// Handles a peer's rejection of this node's connection.
    pub fn handle_rejection(self: &Rc<Self>, by: NodeId, rejection: Rejection) {
        if rejection == Rejection::Expelled {
            self.handle_expulsion(by);
        } else if rejection == Rejection::UsedNodeId && self.shard.node.is_ready() {
            self.start(Job::AskVoters);
        }
    }

    fn handle_notice(self: &Rc<Self>, from: NodeId, notice: &Excluded) {
        let (node, image) = (&self.shard.node, self.images.current());
        if self.shard.data.identity.directory != notice.directory {
            return;
        }
        let own = image.nodes.get(&image.node).and_then(|own| own.peering.as_ref());
        if notice.is_barred {
            self.handle_expulsion(from);
        } else if node.is_ready() && own.is_none_or(|own| own.epoch <= notice.epoch) {
            self.stop(format!(
                "node {} was removed from the cluster; its files are kept, and it joins again if \
                 it is restarted",
                image.node.0
            ));
        }
    }

    /// A node that has left is no member: an operator may have recovered its directory to read it.
    fn handle_expulsion(self: &Rc<Self>, by: NodeId) {
        let image = self.images.current();
        // Before the first image that is unknown. An expelled node then fails to register, or is
        // notified again.
        if image.index > 0 && !image.removed.contains_key(&by) {
            self.stop(format!(
                "node {} reports: {}",
                by.0,
                metadata::expulsion_message(image.node)
            ));
        }
    }

    /// Ends all shards as a crash does. A graceful shutdown would still acknowledge records.
    fn stop(self: &Rc<Self>, reason: String) {
        let node = &self.shard.node;
        if node.is_stopping() {
            // `millrace cluster remove` goes on once the node is fenced, which is before its exit.
            tracing::info!(reason, "the node was removed while it was stopping");
        } else if node.failure.get().is_none() {
            node.fail(reason);
        }

        self.shard.router.abort_all();
    }

    fn start(self: &Rc<Self>, job: Job) {
        self.send_to(METADATA_SHARD, move |there| {
            if there.running.borrow_mut().insert(job) {
                there.spawn(Class::Latency, move |there| there.run(job));
            }
        });
    }

    async fn run(self: Rc<Self>, job: Job) {
        match job {
            Job::NotifyPeriodically(node) => {
                let mut pause = PAUSE_MIN;
                while self.images.current().removed.contains_key(&node) {
                    self.notify(node).await;
                    sleep(pause).await;
                    pause = PAUSE_MAX.min(pause * 2);
                }
            }
            Job::NotifyNow(node) => self.notify(node).await,
            Job::AskVoters => self.ask_voters().await,
        }
        self.running.borrow_mut().remove(&job);
    }

    async fn notify(&self, node: NodeId) {
        let image = self.images.current();
        let Some(removed) = image.removed.get(&node).filter(|_| node != image.node) else { return };
        let Some(last) = &removed.node.peering else { return };
        let notice = Excluded {
            directory: last.directory,
            epoch: last.epoch,
            is_barred: image.is_barred_directory(node, last.directory),
        };
        // Usually nothing listens there any more.
        let _ = self.peers.call_address(&last.peer.0, last.peer.1, notice, CALL_TIMEOUT).await;
    }

    /// One rejection is not conclusive: that peer may lag, and still know this node's predecessor.
    async fn ask_voters(self: &Rc<Self>) {
        let (image, voters) =
            (self.images.current(), metadata_voters(&self.raft).unwrap_or_default());
        let others = voters.iter().filter(|voter| **voter != image.node);
        let addresses =
            others.filter_map(|voter| Some(&image.nodes.get(voter)?.peering.as_ref()?.peer));
        let calls = addresses
            .map(|(host, port)| self.peers.call_address(host, *port, FindLeader, CALL_TIMEOUT));
        let mut responses = join_all(calls).await;
        responses.retain(|it| matches!(it, Err(CallError::Rejected(Rejection::UsedNodeId))));
        if 2 * responses.len() > voters.len() {
            self.stop(format!(
                "node {} was removed from the cluster, and another node has its id; its files are \
                 kept",
                image.node.0
            ));
        }
    }
}

impl ImageSubscriber for Exclusion {
    fn image_installed(self: Rc<Self>, delta: &ImageDelta<'_>) {
        let removed = &delta.image.removed;
        if delta.nodes_changed() || removed.len() != delta.before.removed.len() {
            removed.keys().for_each(|node| self.start(Job::NotifyPeriodically(*node)));
        }
    }
}

impl Sharded for Exclusion {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
