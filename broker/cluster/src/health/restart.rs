//! Whether a node could stop and return, as far as only the node itself can know.
//!
//! Lives on: the metadata shard. Open connections outlive a certificate, a trust store or a password
//! that no longer works. A node with a secured peer port therefore tries a new connection to and from
//! each neighbour: after a reload, and before it enters maintenance.

use std::rc::Rc;
use std::time::Duration;

use context::{Images, ShardContext};
use futures_util::future::{LocalBoxFuture, join_all};
use metadata::NodeId;
use replica::{Raft, ReplicaShard};
use rpc::{CallError, PeerId};
use runtime::task::blocking;
use runtime::time::{sleep, wall_clock_ms};
use serde::{Deserialize, Serialize};

use super::probes::{Prober, peer};
use crate::discovery::{FindLeader, metadata_voters};
use crate::methods::Method;
use crate::peers::{PeerCall, Peers};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// For one of a node's two addresses. Each of the other timeouts covers the attempts that it awaits.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(7);
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// Asks why this node must not stop. Another node passes the call on.
#[derive(Serialize, Deserialize)]
struct RestartObstacle(NodeId);

impl PeerCall for RestartObstacle {
    const METHOD: Method = Method::RestartObstacle;
    type Response = Option<String>;
}

/// Asks for a new connection to the caller; the response is why that failed.
#[derive(Serialize, Deserialize)]
struct DialBack;

impl PeerCall for DialBack {
    const METHOD: Method = Method::DialBack;
    type Response = Option<String>;
}

/// Finds what speaks against the restart of a node.
pub struct RestartCheck {
    shard: ShardContext,
    images: Images,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    prober: Rc<Prober>,
}

impl RestartCheck {
    pub(crate) fn new(
        replicas: &ReplicaShard,
        peers: &Rc<Peers>,
        prober: &Rc<Prober>,
    ) -> Rc<RestartCheck> {
        let part = Rc::new(RestartCheck {
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            raft: replicas.raft.clone(),
            peers: peers.clone(),
            prober: prober.clone(),
        });
        peers.register(&part, async |RestartObstacle(node), it: Rc<Self>| {
            match node == it.shard.node.node_id() {
                true => it.own_obstacle().await,
                false => it.ask(node, node).await,
            }
        });
        peers.register_fallible(&part, async |_: DialBack, it: Rc<Self>, from: PeerId| {
            Ok(it.dial_failure(NodeId(from.node)).await)
        });
        part
    }

    /// Why `node` must not stop; on the metadata shard. A node that is down, or of an older release,
    /// has no objection.
    pub fn obstacle(&self, node: NodeId) -> LocalBoxFuture<'_, Option<String>> {
        Box::pin(self.ask(node, self.prober.route_to(node)))
    }

    async fn ask(&self, node: NodeId, through: NodeId) -> Option<String> {
        if self.images.current().is_fenced(node) {
            return None;
        }
        self.peers.call(peer(through), RestartObstacle(node), CHECK_TIMEOUT).await?
    }

    async fn own_obstacle(&self) -> Option<String> {
        if let Some([NodeId(from), NodeId(to)]) = self.bridged_cut() {
            return Some(format!("node {from} cannot connect to node {to}; repair that first"));
        }
        let node =
            Some(self.shard.node.clone()).filter(|it| it.authentication().has_endpoints())?;
        let (values, now_ms) = (self.images.current().defaults().clone(), wall_clock_ms());
        match blocking(move || node.authentication().restart_obstacle(&values, now_ms)).await {
            None => self.connection_failure().await,
            obstacle => obstacle,
        }
    }

    /// A cut between two other voters of one of this node's groups. Both are in sync while this node
    /// leads, so the ISR does not show that they are no majority.
    fn bridged_cut(&self) -> Option<[NodeId; 2]> {
        let (image, quorum) = (self.images.current(), metadata_voters(&self.raft));
        let groups = || image.groups.values().map(|it| &it.voters[..]).chain(quorum.as_deref());
        self.prober.reported_cuts().into_iter().filter(|it| !it.contains(&image.node)).find(
            |ends| {
                groups()
                    .any(|voters| ends.iter().chain([&image.node]).all(|it| voters.contains(it)))
            },
        )
    }

    /// Tries new connections after each reload, and until they work; runs as long as the shard.
    pub(crate) async fn run_reload_check_loop(self: Rc<Self>) {
        let (node, mut checked) = (&self.shard.node, 0);
        while let Some(reloads) = node.authentication().peer_reloads() {
            let failure = if reloads == checked { None } else { self.connection_failure().await };
            let pause;
            (checked, pause) = if failure.is_some() {
                (checked, RETRY_INTERVAL)
            } else {
                (reloads, POLL_INTERVAL)
            };
            node.warnings.set("cannot-reconnect", &node.node_id().0.to_string(), failure);
            sleep(pause).await;
        }
    }

    async fn connection_failure(&self) -> Option<String> {
        self.shard.node.authentication().peer_reloads()?;
        let image = self.images.current();
        let live = self.prober.neighbours(&image).into_iter().filter(|it| image.is_live(*it));
        let checks = live.map(async |node| {
            match self.peers.call_remote(peer(node), DialBack, DIAL_BACK_TIMEOUT).await {
                Ok(Some(failure)) => Some(failure),
                Ok(None) | Err(CallError::Failed(_)) => self.dial_failure(node).await,
                // There is no open connection that a restart could lose.
                Err(_) => None,
            }
        });
        join_all(checks).await.into_iter().flatten().next()
    }

    /// Tries the addresses that a lasting connection would: the configured and the registered one.
    async fn dial_failure(&self, node: NodeId) -> Option<String> {
        let image = self.images.current();
        let voter = self.shard.node.config.quorum.voters.iter().find(|it| it.node_id == node.0);
        let configured = voter.map(|it| (&*it.address.host, it.address.port));
        let peering = image.nodes.get(&node)?.peering.as_ref();
        let registered =
            peering.map(|it| (&*it.peer.0, it.peer.1)).filter(|it| Some(*it) != configured);
        let mut first = None;
        for (host, port) in configured.into_iter().chain(registered) {
            match self.peers.call_address(host, port, FindLeader, DIAL_TIMEOUT).await {
                Ok(_) | Err(CallError::Failed(_)) => return None,
                Err(error) => first = first.or(Some(error)),
            }
        }
        Some(format!(
            "a new connection from node {} to node {} fails ({}); check their network, \
             certificates, trust stores and passwords before either restarts",
            image.node.0, node.0, first?
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::encode;

    #[test]
    fn the_calls_keep_their_bytes() {
        assert_eq!(encode(&RestartObstacle(NodeId(3)))[..], [6]);
        assert!(encode(&DialBack).is_empty());
    }
}
