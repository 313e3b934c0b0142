//! State shared by the connection tasks of one shard.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use runtime::task::Task;
use runtime::time::Instant;

use crate::guests::Doorway;
use crate::hello::{Identity, NO_CLUSTER};
use crate::peers::NodeAddress;
use crate::rejection_log::RejectionLog;
use crate::{Handler, Lane, Options, PeerId, Policy, Rejection, Security};

pub(crate) struct Shared {
    pub options: Options,
    pub handler: Rc<dyn Handler>,
    pub security: OnceCell<Rc<dyn Security>>,
    pub doorway: OnceCell<Doorway>,
    pub cluster: Cell<[u8; 16]>,
    pub nodes: RefCell<BTreeMap<i32, Rc<Node>>>,
    /// Addresses that are dialled before those of `nodes`.
    pub preferred: RefCell<BTreeMap<i32, (String, u16)>>,
    pub rejections: RejectionLog,
    /// See [`crate::Stats::foreign_connections`].
    pub foreign_connections: Cell<u64>,
    /// Inbound connections that have sent a valid hello.
    pub inbound: RefCell<BTreeMap<u64, Inbound>>,
    /// Inbound connections that have not sent their hello yet, oldest first.
    pub greeting: RefCell<BTreeMap<u64, Task<()>>>,
    numbers: Cell<u64>,
}

/// A node of the cluster: its configured address and what this shard has observed of it.
pub(crate) struct Node {
    pub address: NodeAddress,
    /// When any connection of this shard last received bytes from the node.
    pub last_heard: Rc<Cell<Option<Instant>>>,
    /// The shard count that the node reported in its last handshake.
    pub shard_count: Cell<Option<u16>>,
    /// Why the last connection attempt was rejected.
    pub rejected: Cell<Option<Rejection>>,
}

pub(crate) struct Inbound {
    pub identity: Identity,
    /// `None` for a single call.
    pub lane: Option<Lane>,
    pub task: Option<Task<()>>,
}

impl Shared {
    pub fn new(options: Options, handler: Rc<dyn Handler>) -> Shared {
        Shared {
            options,
            handler,
            security: OnceCell::new(),
            doorway: OnceCell::new(),
            cluster: Cell::new(NO_CLUSTER),
            nodes: RefCell::default(),
            preferred: RefCell::default(),
            foreign_connections: Cell::new(0),
            rejections: RejectionLog::default(),
            inbound: RefCell::default(),
            greeting: RefCell::default(),
            numbers: Cell::new(0),
        }
    }

    pub fn policy(&self) -> Policy {
        self.security.get().map(|security| security.policy()).unwrap_or_default()
    }

    /// The initiator's limit for the handshake, which takes longer with TLS or SCRAM.
    pub fn handshake_timeout(&self) -> Duration {
        match self.security.get() {
            None => self.options.connect_timeout,
            Some(_) => self.options.hello_timeout,
        }
    }

    pub fn number(&self) -> u64 {
        self.numbers.set(self.numbers.get() + 1);
        self.numbers.get()
    }

    pub fn identity(&self) -> Identity {
        Identity::new(&self.options, self.cluster.get())
    }

    pub fn node(&self, node: i32) -> Option<Rc<Node>> {
        self.nodes.borrow().get(&node).cloned()
    }

    /// The directory that a node id belongs to, if that is known.
    pub fn directory(&self, node: i32) -> Option<[u8; 16]> {
        self.nodes.borrow().get(&node).and_then(|node| node.address.directory)
    }

    /// Records a successful handshake, and returns the cell that tracks the node's last activity.
    pub fn record_handshake(&self, identity: &Identity) -> Rc<Cell<Option<Instant>>> {
        match self.node(identity.peer.node) {
            Some(node) => {
                node.shard_count.set(Some(identity.shard_count));
                node.rejected.set(None);
                node.last_heard.set(Some(Instant::now()));
                Rc::clone(&node.last_heard)
            }
            None => Rc::default(),
        }
    }

    /// Closes the inbound connections for which `keep` is false. Their tasks are dropped after the
    /// borrow is released.
    pub fn retain_inbound(&self, keep: impl Fn(&u64, &Inbound) -> bool) {
        let mut ended = Vec::new();
        let mut inbound = self.inbound.borrow_mut();
        inbound.retain(|number, connection| {
            let kept = keep(number, connection);
            if !kept {
                ended.push(connection.task.take());
            }
            kept
        });
        drop(inbound);
        drop(ended);
    }

    /// Closes this peer shard's inbound connection of a lane.
    pub fn replace_inbound(&self, peer: PeerId, lane: Lane) {
        self.retain_inbound(|_, connection| {
            connection.lane != Some(lane) || connection.identity.peer != peer
        });
    }
}
