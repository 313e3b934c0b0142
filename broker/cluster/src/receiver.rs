//! Routes what arrives from peers.

use std::rc::{Rc, Weak};

use bytes::Bytes;
use metadata::{NodeId, TopicId};
use rpc::{BadMessage, CallFailure, Handler, HandlerFuture, PeerId, Rejection};

use crate::ClusterShard;
use crate::exclusion::Exclusion;
use crate::member_lookup::MemberLookup;
use crate::messages::RAFT;
use crate::peers::Peers;
use crate::raft_transport::{PeerFailures, RaftReceiver};

/// Dispatches the messages and calls that this shard receives from peers. The references are weak
/// because each of these parts holds the connections, which hold the receiver.
pub(crate) struct Receiver {
    peers: Weak<Peers>,
    raft: Weak<RaftReceiver>,
    failures: Weak<PeerFailures>,
    exclusion: Weak<Exclusion>,
    member_lookup: Weak<MemberLookup>,
}

impl Receiver {
    pub fn new(cluster: &ClusterShard) -> Rc<Receiver> {
        Rc::new(Receiver {
            peers: Rc::downgrade(&cluster.peers),
            raft: Rc::downgrade(&cluster.raft_receiver),
            failures: Rc::downgrade(&cluster.peer_failures),
            exclusion: Rc::downgrade(&cluster.exclusion),
            member_lookup: Rc::downgrade(&cluster.member_lookup),
        })
    }
}

impl Handler for Receiver {
    fn message(&self, from: PeerId, kind: u16, body: Bytes, sum: u32) -> Result<(), BadMessage> {
        let handled = match kind {
            RAFT => self.raft.upgrade().map(|raft| raft.handle_raft_messages(from, body, sum)),
            other => self.peers.upgrade().map(|peers| peers.receive(other, from, &body)),
        };
        handled.unwrap_or(Ok(()))
    }

    fn call(
        &self,
        from: PeerId,
        method: u16,
        body: Bytes,
    ) -> HandlerFuture<Result<Vec<Bytes>, CallFailure>> {
        let served = self.peers.upgrade().and_then(|peers| peers.serve_encoded(method, from, body));
        served.unwrap_or_else(|| Box::pin(async move { Err(CallFailure::unknown_method(method)) }))
    }

    fn admits(&self, node: i32, directory: [u8; 16]) -> bool {
        self.exclusion.upgrade().is_none_or(|it| it.admits(NodeId(node), TopicId(directory)))
    }

    fn has_other_directory(&self, node: i32) {
        if let Some(lookup) = self.member_lookup.upgrade() {
            lookup.start(NodeId(node));
        }
    }

    fn rejected(&self, by: PeerId, rejection: Rejection) {
        if let Some(exclusion) = self.exclusion.upgrade() {
            exclusion.handle_rejection(NodeId(by.node), rejection);
        }
    }

    fn unreachable(&self, to: PeerId) {
        if let Some(failures) = self.failures.upgrade() {
            failures.suspect(to);
        }
    }
}
