//! The peer shards that may have restarted, and whose replicas therefore stay out of the ISR.
//!
//! Lives on: every shard of a cluster node. A shard that has started without a drive acknowledges
//! Raft entries like any other, and its announcement of the offline replicas may come later. So it
//! counts as connected again only once this node's image has the offline replicas that it reports.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use context::Images;
use metadata::{NodeId, PartitionId};
use replica::{Membership, ReplicaShard, Spills};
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
    spills: Rc<Spills>,
    membership: Membership,
    peers: Rc<Peers>,
    pending: RefCell<BTreeMap<PeerId, Stage>>,
}

impl Reconnections {
    pub fn new(replicas: &ReplicaShard, peers: &Rc<Peers>) -> Rc<Reconnections> {
        let ReplicaShard { images, spills, membership, .. } = replicas;
        let part = Rc::new(context::part!(Reconnections: images, spills, membership, peers;
            pending: RefCell::default()));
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

    pub fn is_pending(&self, peer: PeerId) -> bool {
        self.pending.borrow().contains_key(&peer)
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
        } else {
            pending.insert(peer, Stage::Disconnected);
        }
    }
}
