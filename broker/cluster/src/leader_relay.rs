//! Relays leader announcements through the metadata leader, in clusters of many nodes.
//!
//! Lives on: the metadata shard. If every node announced to every other, connections and messages
//! would grow with the square of the nodes. From `NodeContext::relay_nodes_min` nodes on, a node
//! announces only to the metadata leader, and keeps one call open there that returns as soon as a
//! leader or an ISR differs from the previous response.
//!
//! Data groups must not depend on the metadata group. A node whose call fails therefore announces
//! changes directly at once, and everything after [`FAILURE_TIME_MAX`]; it then also asks another
//! node for the leaders. Small clusters always announce directly, which saves a hop in a failover.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use metadata::{
    FormatVersion, Image, LeaderAnnouncement, METADATA_SHARD, NodeId, OfflineSet, RaftGroupId,
};
use rpc::{CallFailure, PeerId};
use runtime::Mutant;
use runtime::time::{Instant, sleep, timeout};
use serde::{Deserialize, Serialize};

use crate::cluster_state::Cluster;
use crate::messages::{LEADERS, decode_call, encode};
use crate::methods::BuiltInMethod;
use crate::shard::ClusterShard;

/// How long a call waits for a change; also the least time between two requests for all leaders.
const WAIT_MAX: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two calls, in which the changes of one failover accumulate.
const CALL_PAUSE: Duration = Duration::from_millis(5);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Outlasts an election of the metadata leader, but not the time after which leaders count as silent.
const FAILURE_TIME_MAX: Duration = Duration::from_millis(1_500);
/// How often a node asks for all leaders without a reason.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);

/// The request of [`BuiltInMethod::LeaderChanges`].
#[derive(Debug, Serialize, Deserialize)]
struct LeaderQuery {
    /// The serial of the last response; `None` asks for all leaders.
    serial: Option<u64>,
    has_offline_replicas: bool,
}

/// The response of [`BuiltInMethod::LeaderChanges`].
#[derive(Debug, Serialize, Deserialize)]
struct LeaderChanges {
    serial: u64,
    leads_metadata: bool,
    leaders: Vec<LeaderAnnouncement>,
    /// The groups whose leaders have stopped announcing themselves.
    silent: Vec<u64>,
    /// The nodes with offline replicas. They announce which ones directly.
    with_offline_replicas: Vec<NodeId>,
}

/// The serial, image and time of a response.
type SentResponse = (u64, Arc<Image>, Instant);

/// A node's state of the relay.
#[derive(Default)]
pub(crate) struct LeaderRelay {
    /// Since when no call to the metadata leader has succeeded.
    failed_since: Cell<Option<Instant>>,
    /// A direct announcement has changed what the relay believes this node to know.
    pub needs_all_leaders: Cell<bool>,
    /// The last response to each node.
    responses: RefCell<BTreeMap<NodeId, SentResponse>>,
}

/// Whether the cluster is large enough to relay announcements.
pub(crate) fn is_large(shard: &ClusterShard, image: &Image) -> bool {
    image.nodes.len() >= shard.node.relay_nodes_min.load(Ordering::Relaxed)
}

fn is_relayed(shard: &ClusterShard, image: &Image) -> bool {
    is_large(shard, image) && image.format_version() >= FormatVersion::V5
}

/// Whether announcements reach the other nodes through the metadata leader. A repeated one can
/// wait for the election of another.
pub(crate) fn relays(shard: &Rc<ClusterShard>, is_repeated: bool) -> bool {
    let Some(cluster) = shard.cluster() else { return false };
    let works = match cluster.relay.failed_since.get() {
        None => is_repeated || shard.leases().metadata_leader().is_some(),
        Some(since) => is_repeated && since.elapsed() < FAILURE_TIME_MAX,
    };
    works && is_relayed(shard, &shard.image())
}

/// Follows the leaders that the metadata leader knows; runs as long as the metadata shard.
pub(crate) async fn run_relay_loop(shard: Rc<ClusterShard>) {
    let Some(cluster) = shard.cluster().cloned() else { return };
    let mut follower = RelayFollower {
        shard: &shard,
        cluster: &cluster,
        last: None,
        substitute: None,
        refreshed: (Instant::now(), 0),
    };
    loop {
        let pause = match is_relayed(&shard, &shard.image()) {
            true => follower.poll().await,
            false => WAIT_MAX,
        };
        sleep(pause).await;
    }
}

struct RelayFollower<'a> {
    shard: &'a Rc<ClusterShard>,
    cluster: &'a Cluster,
    /// The node that responded last, and the serial of its response.
    last: Option<(NodeId, u64)>,
    /// The node that is asked while the metadata leader cannot be reached.
    substitute: Option<NodeId>,
    /// When this node last asked for all leaders, and how many groups it knew then.
    refreshed: (Instant, usize),
}

impl RelayFollower<'_> {
    /// Makes one call, or two after a lasting failure. Returns the pause before the next.
    async fn poll(&mut self) -> Duration {
        let (image, failed_since) = (self.shard.image(), &self.cluster.relay.failed_since);
        let leader = self.shard.leases().metadata_leader();
        if leader == Some(image.node) {
            failed_since.set(None);
            return RETRY_PAUSE;
        }
        if let Some(leader) = leader {
            if self.last.is_none_or(|(node, _)| node != leader) {
                self.announce_own_groups(&image, leader);
            }
            if self.ask(leader).await == Some(true) {
                failed_since.set(None);
                return CALL_PAUSE;
            }
        }
        let since = failed_since.get().unwrap_or_else(Instant::now);
        failed_since.set(Some(since));
        if since.elapsed() >= FAILURE_TIME_MAX {
            let others: Vec<NodeId> =
                image.nodes.keys().copied().filter(|it| *it != image.node).collect();
            let random =
                || others.get(runtime::random::below(others.len() as u64) as usize).copied();
            self.substitute = self.substitute.or_else(random);
            if let Some(substitute) = self.substitute
                && self.ask(substitute).await.is_none()
            {
                self.substitute = None;
            }
        }
        RETRY_PAUSE
    }

    /// Repeats what its predecessor may have received and not passed on.
    fn announce_own_groups(&self, image: &Image, leader: NodeId) {
        let mut led = image.leaders_since(None);
        led.retain(|led| led.leader == Some(image.node));
        let peer = PeerId { node: leader.0, shard: METADATA_SHARD };
        let _ = self.cluster.peers.send(peer, LEADERS, vec![encode(&led)]);
    }

    /// Applies the response of `node`, if there is one, and returns whether it leads the metadata.
    async fn ask(&mut self, node: NodeId) -> Option<bool> {
        let image = self.shard.image();
        let known = self.last.take().filter(|(last, _)| *last == node);
        let serial = known.map(|(_, serial)| serial).filter(|_| !self.needs_all_leaders(&image));
        if serial.is_none() {
            self.refreshed = (Instant::now(), image.groups.len());
            self.cluster.relay.needs_all_leaders.set(false);
        }
        let query =
            LeaderQuery { serial, has_offline_replicas: image.offline.count_on(image.node) > 0 };
        let (me, peer) = (image.node, PeerId { node: node.0, shard: METADATA_SHARD });
        drop(image);
        let call = self.cluster.peers.call(
            peer,
            BuiltInMethod::LeaderChanges.number(),
            vec![encode(&query)],
            CALL_TIMEOUT,
        );
        let mut changes: LeaderChanges = decode_call(&call.await.ok()?).ok()?;
        self.last = Some((node, changes.serial));
        // Two nodes that are cut off must not confirm to each other that leaders are alive.
        if changes.leads_metadata {
            let silent = changes.silent.into_iter().map(RaftGroupId).collect();
            self.cluster.leader_silence.borrow_mut().note_announced_except(&silent);
            let image = self.shard.metadata_writer().latest();
            for other in image.nodes.keys().filter(|other| **other != me) {
                if image.offline.count_on(*other) > 0
                    && !changes.with_offline_replicas.contains(other)
                {
                    self.shard.metadata_writer.publish_offline(*other, OfflineSet::new());
                }
            }
        }
        changes.leaders.retain(|led| led.leader.is_some_and(|leader| leader != me));
        self.shard.controller().note_leaders(changes.leaders).await;
        Some(changes.leads_metadata)
    }

    /// Whether this node may lack something that the relay has sent: it knows new groups, or waits
    /// for a suspected leader to be confirmed.
    fn needs_all_leaders(&self, image: &Image) -> bool {
        let (at, groups) = self.refreshed;
        let suspects = !image.suspected_leaders.is_empty()
            && image.suspicion_wait_left(Instant::now()).is_none();
        let has_reason =
            suspects || groups != image.groups.len() || self.cluster.relay.needs_all_leaders.get();
        at.elapsed() >= if has_reason { WAIT_MAX } else { REFRESH_INTERVAL }
    }
}

/// Handles [`BuiltInMethod::LeaderChanges`].
pub(crate) async fn handle_leader_changes(
    shard: &Rc<ClusterShard>,
    from: NodeId,
    body: Bytes,
) -> Result<Vec<Bytes>, CallFailure> {
    let query: LeaderQuery = decode_call(&body)?;
    let Some(cluster) = shard.cluster() else {
        return Err(CallFailure::unknown_method(BuiltInMethod::LeaderChanges.number()));
    };
    if !query.has_offline_replicas {
        shard.metadata_writer.publish_offline(from, OfflineSet::new());
    }
    let last = cluster.relay.responses.borrow_mut().remove(&from);
    let before =
        last.filter(|(serial, ..)| query.serial == Some(*serial)).map(|(_, image, _)| image);
    let began = Instant::now();
    let (image, mut leaders) = loop {
        let image = shard.image();
        let leaders = image.leaders_since(before.as_deref());
        let is_due = before.as_ref().is_none_or(|before| before.controller != image.controller);
        let left = WAIT_MAX.saturating_sub(began.elapsed());
        if is_due || !leaders.is_empty() || left.is_zero() {
            break (image, leaders);
        }
        let _ = timeout(left, shard.replicas.next_image()).await;
    };
    if Mutant::RelayOmitsChanges.is_on() && before.is_some() {
        leaders.clear();
    }
    let changes = LeaderChanges {
        serial: runtime::random::u64(),
        leads_metadata: shard.controller().leads_metadata(),
        leaders,
        silent: image.silent_leaders.iter().map(|group| group.0).collect(),
        with_offline_replicas: image.offline.nodes().collect(),
    };
    cluster.relay.responses.borrow_mut().insert(from, (changes.serial, image, Instant::now()));
    Ok(vec![encode(&changes)])
}

impl LeaderRelay {
    /// Releases the images that were sent to nodes that have stopped calling.
    pub fn forget_callers(&self) {
        self.responses.borrow_mut().retain(|_, (.., at)| at.elapsed() < 4 * CALL_TIMEOUT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_request_and_the_response_keep_their_bytes() {
        let query = LeaderQuery { serial: Some(9), has_offline_replicas: false };
        assert_eq!(encode(&query)[..], [1, 9, 0]);
        let led = LeaderAnnouncement { group: 4, leader: Some(NodeId(1)), term: 5, isr: None };
        let changes = LeaderChanges {
            serial: 9,
            leads_metadata: true,
            leaders: vec![led],
            silent: vec![7],
            with_offline_replicas: vec![NodeId(3)],
        };
        assert_eq!(encode(&changes)[..], [9, 1, 1, 4, 1, 2, 5, 0, 1, 7, 1, 6]);
    }
}
