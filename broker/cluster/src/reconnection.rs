//! The peer shards that may have restarted, and whose replicas therefore stay out of the ISR.
//!
//! Lives on: every shard of a cluster node. A shard that has started without a drive acknowledges
//! Raft entries like any other, and its announcement of the offline replicas may come later. So it
//! counts as connected again only once this node's image has the offline replicas that it reports.
//!
//! The same holds after this node's own start: it has missed the earlier announcements, although no
//! connection has failed. A shard asks the other replicas of its partitions at once, so that a
//! later election does not wait for their responses.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use context::Images;
use metadata::{METADATA_GROUP, NodeId, PartitionId, RaftGroupId};
use replica::{Membership, Partitions, ReplicaObserver, ReplicaShard, Spills};
use rpc::{CallError, CallFailure, PeerId};
use runtime::task::{self, Class};
use serde::{Deserialize, Serialize};

use crate::methods::Method;
use crate::peers::{PeerCall, Peers};

const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks a shard for its offline replicas. It has no response until it has opened its partitions.
#[derive(Debug, Serialize, Deserialize)]
struct OfflineOnShard;

impl PeerCall for OfflineOnShard {
    const METHOD: Method = Method::OfflineOnShard;
    type Response = Option<Vec<PartitionId>>;
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Disconnected,
    Asked,
}

/// Follows the peer shards from a failed connection until their replicas can be trusted again.
pub(crate) struct Reconnections {
    images: Images,
    partitions: Partitions,
    spills: Rc<Spills>,
    membership: Membership,
    peers: Rc<Peers>,
    pending: RefCell<BTreeMap<PeerId, Stage>>,
    /// The voters whose offline replicas have been unknown since this node's start. `None` until
    /// the shard has opened its partitions. Kept by group, because a node's shard count may change.
    unknown: RefCell<Option<BTreeSet<(NodeId, RaftGroupId)>>>,
}

impl Reconnections {
    pub fn new(replicas: &ReplicaShard, peers: &Rc<Peers>) -> Rc<Reconnections> {
        let ReplicaShard { images, partitions, spills, membership, .. } = replicas;
        let part = Rc::new(context::part!(Reconnections: images, partitions, spills, membership,
            peers; pending: RefCell::default(), unknown: RefCell::default()));
        replicas.observers.add(&part);
        peers.register(&part, async |OfflineOnShard, it: Rc<Self>| it.offline_replicas());
        part
    }

    fn offline_replicas(&self) -> Option<Vec<PartitionId>> {
        let offline = self.spills.partitions().into_iter().filter(|it| !it.state().is_adding());
        self.membership.is_registered().then(|| offline.map(|it| it.id).collect())
    }

    pub fn note_disconnected(&self, peer: PeerId) {
        self.pending.borrow_mut().insert(peer, Stage::Disconnected);
    }

    /// Whether the image has every offline replica of `node` in `group`, as far as this shard can
    /// tell.
    pub fn knows_offline_replicas(&self, node: NodeId, group: RaftGroupId) -> bool {
        let Some(shard) = self.peers.host_on(node, group) else { return false };
        let is_pending = self.pending.borrow().contains_key(&PeerId { node: node.0, shard });
        !is_pending && !self.is_unknown(node, group)
    }

    /// Whether the image may lack offline replicas in `group` that `node` announced before this
    /// node started.
    fn is_unknown(&self, node: NodeId, group: RaftGroupId) -> bool {
        // The metadata group has no partitions, and elects its leader before hosting starts.
        if group == METADATA_GROUP {
            return false;
        }
        self.unknown.borrow().as_ref().is_none_or(|unknown| unknown.contains(&(node, group)))
    }

    /// Asks the live voters whose offline replicas are unknown. Two followers are usually not
    /// connected, so this does not wait for a connection.
    pub fn ask_unknown(self: &Rc<Self>) {
        let image = self.images.current();
        let unknown = self.unknown.borrow();
        for &(node, group) in unknown.iter().flatten().filter(|(node, _)| image.is_live(*node)) {
            let Some(shard) = self.peers.host_on(node, group) else { continue };
            let peer = PeerId { node: node.0, shard };
            let earlier = self.pending.borrow_mut().insert(peer, Stage::Asked);
            if earlier != Some(Stage::Asked) {
                task::spawn(Class::Latency, self.clone().ask(peer)).detach();
            }
        }
    }

    /// Asks the peer shards that are connected again.
    pub fn ask_reconnected(self: &Rc<Self>) {
        let Some(connections) = self.peers.connections() else { return };
        self.pending.borrow_mut().retain(|peer, stage| {
            let Some(node) = connections.node_state(peer.node) else { return false };
            if *stage == Stage::Disconnected && node.connected.contains(&peer.shard) {
                *stage = Stage::Asked;
                task::spawn(Class::Latency, self.clone().ask(*peer)).detach();
            }
            true
        });
    }

    async fn ask(self: Rc<Self>, peer: PeerId) {
        let response = self.peers.call_remote(peer, OfflineOnShard, CALL_TIMEOUT).await;
        let image = self.images.current();
        let is_known = match response {
            Ok(Some(offline)) => offline.iter().all(|id| {
                image.offline.contains(NodeId(peer.node), *id) || image.group_of(*id).is_none()
            }),
            // An earlier release.
            Err(CallError::Failed(CallFailure { code: CallFailure::UNKNOWN_METHOD, .. })) => true,
            Ok(None) | Err(_) => false,
        };

        let mut pending = self.pending.borrow_mut();
        if is_known && pending.get(&peer) == Some(&Stage::Asked) {
            pending.remove(&peer);
            self.note_known(peer);
        } else {
            pending.insert(peer, Stage::Disconnected);
        }
    }

    fn note_known(&self, peer: PeerId) {
        if let Some(unknown) = self.unknown.borrow_mut().as_mut() {
            unknown.retain(|&(node, group)| {
                node.0 != peer.node || self.peers.host_on(node, group) != Some(peer.shard)
            });
        }
    }
}

impl ReplicaObserver for Reconnections {
    fn hosting_started(self: Rc<Self>) {
        let image = self.images.current();
        let mut unknown = BTreeSet::new();
        for group in self.partitions.ids().into_iter().filter_map(|id| image.group_of(id)) {
            let others = image.voters(group).iter().filter(|node| **node != image.node);
            unknown.extend(others.map(|node| (*node, group)));
        }

        *self.unknown.borrow_mut() = Some(unknown);
        self.ask_unknown();
    }
}
