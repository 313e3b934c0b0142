//! Calls this node's neighbours once a second, to compare clocks and to find cuts.
//!
//! Lives on: the metadata shard. In a small cluster all nodes are neighbours. In a large one they are
//! those that share a group with this node, the next few by id, and any whose connection has broken,
//! so the calls grow only linearly with the nodes. A node of an older release responds that it does
//! not know the call: it is reachable, and has no vote on clocks.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use context::{CheckedClock, Images, Router, ShardContext, Sharded};
use controller::health::CUT_CONNECTIONS;
use futures_util::future::join_all;
use metadata::{Image, METADATA_SHARD, NodeId};
use replica::{Membership, ReplicaShard};
use rpc::{CallError, CallFailure, NodeState, PeerId};
use runtime::time::{Instant, next_round, sleep, wall_clock_ms};
use serde::{Deserialize, Serialize};

use super::clocks::Clocks;
use super::cuts::{Connectivity, Cuts};
use crate::leadership_transfers::LeadershipTransfers;
use crate::methods::Method;
use crate::peers::{PeerCall, Peers};

const ROUND_PAUSE: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Outlasts the timeout of a silent connection.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Three heartbeats of an idle connection.
const SILENCE_MAX: Duration = Duration::from_millis(1_500);
/// Enough to outvote the clock of a node that shares no group.
const NEIGHBOURS_BY_ID: usize = 2;

/// Carries the nodes that the caller cannot reach.
#[derive(Serialize, Deserialize)]
struct Probe(Vec<NodeId>);

impl PeerCall for Probe {
    const METHOD: Method = Method::Probe;
    /// The number is the receiver's wall time.
    type Response = (i64, Connectivity);
}

pub(super) fn peer(node: NodeId) -> PeerId {
    PeerId { node: node.0, shard: METADATA_SHARD }
}

/// Probes the neighbours, and publishes what follows.
pub(crate) struct Prober {
    shard: ShardContext,
    images: Images,
    membership: Membership,
    peers: Rc<Peers>,
    transfers: Rc<LeadershipTransfers>,
    /// The nodes to which a connection of any shard has broken since the last round began.
    suspects: RefCell<BTreeSet<NodeId>>,
    cuts: RefCell<Cuts>,
}

impl Sharded for Prober {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl Prober {
    pub fn new(
        replicas: &ReplicaShard,
        peers: &Rc<Peers>,
        transfers: &Rc<LeadershipTransfers>,
    ) -> Rc<Prober> {
        let part = replicas.shard.router.register(Prober {
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            membership: replicas.membership.clone(),
            peers: peers.clone(),
            transfers: transfers.clone(),
            suspects: RefCell::default(),
            cuts: RefCell::default(),
        });
        peers.register(&part, async |probe: Probe, it: Rc<Self>| it.serve(probe));
        part
    }

    fn serve(&self, Probe(mut heard): Probe) -> (i64, Connectivity) {
        heard.retain(|node| self.hears(*node));
        let cuts = self.cuts.borrow().outbound();
        (wall_clock_ms(), Connectivity { heard, cuts, brokers_cut: self.brokers_cut() })
    }

    /// Whether a node has sent something lately, as a running neighbour does.
    pub(super) fn hears(&self, node: NodeId) -> bool {
        let last_heard = self.state_of(node).and_then(|it| it.last_heard);
        last_heard.is_some_and(|at| at.elapsed() <= SILENCE_MAX)
    }

    fn state_of(&self, node: NodeId) -> Option<NodeState> {
        self.peers.connections()?.node_state(node.0)
    }

    /// Other nodes lead no partitions, so a cut to them is no reason to give up any.
    fn brokers_cut(&self) -> usize {
        let image = self.images.current();
        let may_lead =
            |id: &NodeId| image.nodes.get(id).is_some_and(|it| it.is_broker && !it.fenced);
        self.cuts.borrow().other_ends(image.node).into_iter().filter(may_lead).count()
    }

    /// Includes a node in the next round; on any shard.
    pub fn suspect(self: &Rc<Self>, node: NodeId) {
        self.send_to(METADATA_SHARD, move |there| there.suspects.borrow_mut().extend([node]));
    }

    /// Where to send a call for `node`: across a cut, to the metadata leader, which passes it on.
    pub(super) fn route_to(&self, node: NodeId) -> NodeId {
        let is_cut = self.cuts.borrow().outbound().contains(&node);
        self.images.current().controller.filter(|_| is_cut).unwrap_or(node)
    }

    /// Whether a node that has not responded to a call still sends, to this node or to a neighbour.
    /// Waits for at most [`SILENCE_MAX`], because a node that has just died was heard lately too.
    pub(super) async fn is_running(&self, node: NodeId) -> bool {
        let last_heard = || self.state_of(node)?.last_heard;
        let before = last_heard();
        while last_heard() == before && before.is_some_and(|at| at.elapsed() <= SILENCE_MAX) {
            sleep(POLL_INTERVAL).await;
        }
        last_heard() != before || self.cuts.borrow().outbound().contains(&node)
    }

    /// The cuts that the neighbours report.
    pub(super) fn reported_cuts(&self) -> Vec<[NodeId; 2]> {
        self.cuts.borrow().reported().collect()
    }

    pub(super) fn neighbours(&self, image: &Image) -> BTreeSet<NodeId> {
        let me = image.node;
        let others = || image.nodes.keys().copied().filter(move |node| *node != me);
        if image.nodes.len() < self.shard.node.setup.relay_nodes_min {
            return others().collect();
        }
        let by_id = others().filter(|it| *it > me).chain(others()).filter(|it| image.is_live(*it));
        let shared = image.groups.values().filter(|group| group.voters.contains(&me));
        let voters = shared.flat_map(|group| group.voters.iter().copied()).filter(|it| *it != me);
        voters.chain(by_id.take(NEIGHBOURS_BY_ID)).collect()
    }

    /// Runs as long as the metadata shard.
    pub async fn run_probe_loop(self: Rc<Self>) {
        // Until then the image may lack the other nodes, and this one would confirm its own clock.
        while !self.membership.is_registered() {
            sleep(POLL_INTERVAL).await;
        }
        let (mut published, mut was_skewed) = (BTreeMap::new(), false);
        loop {
            let before = self.cuts.borrow().outbound();
            let clocks = self.probe_all().await;
            was_skewed = self.publish_clocks(&clocks, was_skewed);
            self.warn_of_cuts(&before);
            let counts = self.counts();
            if counts != published {
                self.transfers.publish_cuts(&counts);
                published = counts;
            }
            next_round(ROUND_PAUSE).await;
        }
    }

    fn targets(&self, unreachable: &[NodeId]) -> BTreeSet<NodeId> {
        let image = self.images.current();
        let mut targets = self.suspects.take();
        targets.extend(unreachable);
        // Only the metadata leader has a reason to reach a fenced node that is no neighbour.
        targets.retain(|node| image.is_live(*node) || image.controller == Some(image.node));
        targets.extend(self.neighbours(&image));
        // It hears from every live node.
        targets.extend(image.controller.filter(|_| !unreachable.is_empty()));
        targets.retain(|node| *node != image.node && image.nodes.contains_key(node));
        targets
    }

    async fn probe_all(&self) -> Clocks {
        let (asked, sent) = (self.cuts.borrow().unreachable(), Instant::now());
        let calls = self.targets(&asked).into_iter().map(async |node| {
            let call = self.peers.call_remote(peer(node), Probe(asked.clone()), CALL_TIMEOUT);
            (node, call.await, Instant::now())
        });
        let responses = join_all(calls).await;
        let (origin_ms, image) = (CheckedClock::origin_ms, self.images.current());
        let mut clocks = Clocks::new(origin_ms(wall_clock_ms(), Instant::now()));
        let (mut unreachable, mut reports) = (Vec::new(), BTreeMap::new());
        for (node, response, received) in responses {
            match response {
                Ok((wall_ms, report)) => {
                    clocks.add(node, origin_ms(wall_ms, received)..=origin_ms(wall_ms, sent));
                    reports.insert(node, report);
                }
                Err(CallError::Failed(CallFailure {
                    code: CallFailure::UNKNOWN_METHOD, ..
                })) => {}
                Err(_) => {
                    clocks.silent += usize::from(image.is_live(node));
                    // A connection that is only busy must move no leadership.
                    if self.state_of(node).is_none_or(|it| !it.connected.contains(&METADATA_SHARD))
                    {
                        unreachable.push(node);
                    }
                }
            }
        }
        self.cuts.borrow_mut().end_round(&unreachable, reports);
        clocks
    }

    /// Returns whether there is a warning.
    fn publish_clocks(&self, clocks: &Clocks, was_skewed: bool) -> bool {
        let node = &self.shard.node;
        match clocks.is_confirmed() {
            Some(true) => node.clock.confirm(clocks.origin_ms),
            Some(false) => node.clock.distrust(),
            None => {}
        }
        let warning = clocks.warning(node.clock.now_ms().is_some());
        if let Some(warning) = warning.as_ref().filter(|_| !was_skewed) {
            tracing::warn!("this node disagrees with others about the time: {warning}");
        }
        let is_skewed = warning.is_some();
        node.warnings.set("clock-skew", &node.node_id().0.to_string(), warning);
        is_skewed
    }

    fn warn_of_cuts(&self, before: &[NodeId]) {
        let me = self.shard.node.node_id().0;
        let warning = |node @ NodeId(id)| {
            let message = format!(
                "cannot connect to node {id}, which other nodes hear from; check the network and \
                 the firewall between nodes {me} and {id}"
            );
            if !before.contains(&node) {
                tracing::warn!("{message}");
            }
            (format!("{me} to {id}"), message)
        };
        let cuts = self.cuts.borrow().outbound();
        self.shard.node.warnings.replace(CUT_CONNECTIONS, cuts.into_iter().map(warning));
    }

    /// The number of cuts to other brokers, for each node that is known to have some.
    fn counts(&self) -> BTreeMap<NodeId, usize> {
        let (cuts, me) = (self.cuts.borrow(), self.shard.node.node_id());
        let reported = cuts.reports.iter().map(|(node, report)| (*node, report.brokers_cut));
        reported.chain([(me, self.brokers_cut())]).filter(|(_, count)| *count > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::encode;

    #[test]
    fn the_call_and_its_response_keep_their_bytes() {
        assert_eq!(encode(&Probe(vec![NodeId(2)]))[..], [1, 4]);
        let report = Connectivity { heard: vec![NodeId(2)], cuts: vec![NodeId(3)], brokers_cut: 5 };
        let response: <Probe as PeerCall>::Response = (7, report);
        assert_eq!(encode(&response)[..], [14, 1, 4, 1, 6, 5]);
    }
}
