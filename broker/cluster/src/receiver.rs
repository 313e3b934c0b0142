//! Routes what arrives from peers.

use std::rc::{Rc, Weak};

use bytes::Bytes;
use rpc::{BadMessage, CallFailure, Handler, HandlerFuture, PeerId};

use crate::messages::RAFT;
use crate::peers::Peers;
use crate::raft_transport::{PeerFailures, RaftReceiver};

/// Dispatches the messages and calls that this shard receives from peers. The references are weak
/// because each of these parts holds the connections, which hold the receiver.
pub(crate) struct Receiver {
    peers: Weak<Peers>,
    raft: Weak<RaftReceiver>,
    failures: Weak<PeerFailures>,
}

impl Receiver {
    pub fn new(
        peers: &Rc<Peers>,
        raft: &Rc<RaftReceiver>,
        failures: &Rc<PeerFailures>,
    ) -> Rc<Receiver> {
        Rc::new(Receiver {
            peers: Rc::downgrade(peers),
            raft: Rc::downgrade(raft),
            failures: Rc::downgrade(failures),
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

    fn unreachable(&self, to: PeerId) {
        if let Some(failures) = self.failures.upgrade() {
            failures.suspect(to);
        }
    }
}
