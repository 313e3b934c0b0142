//! Relays leader announcements through the metadata leader, in clusters of many nodes.
//!
//! Lives on: the metadata shard. If every node announced to every other, connections and messages
//! would grow with the square of the nodes. From `NodeSetup::relay_nodes_min` nodes on, a node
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
use std::time::Duration;

use context::{Images, ShardContext};
use metadata::{
    FormatVersion, Image, LeaderAnnouncement, METADATA_SHARD, NodeId, OfflineSet, RaftGroupId,
};
use rpc::PeerId;
use runtime::Mutant;
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep, timeout};
use serde::{Deserialize, Serialize};

use crate::leader_silence::LeaderSilence;
use crate::messages::LEADERS;
use crate::metadata_writer::MetadataWriter;
use crate::methods::Method;
use crate::peers::{PeerCall, PeerMessage, Peers};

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

/// The groups that the sender leads, to all nodes or to the one that relays them.
#[derive(Serialize, Deserialize)]
pub(crate) struct Announcements(pub Vec<LeaderAnnouncement>);

impl PeerMessage for Announcements {
    const KIND: u16 = LEADERS;
}

/// Waits briefly for changes of group leaders.
#[derive(Debug, Serialize, Deserialize)]
struct LeaderQuery {
    /// The serial of the last response; `None` asks for all leaders.
    serial: Option<u64>,
    has_offline_replicas: bool,
}

impl PeerCall for LeaderQuery {
    const METHOD: Method = Method::LeaderChanges;
    type Response = LeaderChanges;
}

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

/// What the relay loop remembers between its calls.
struct RelayFollower {
    /// The node that responded last, and the serial of its response.
    last: Option<(NodeId, u64)>,
    /// The node that is asked while the metadata leader cannot be reached.
    substitute: Option<NodeId>,
    /// When this node last asked for all leaders, and how many groups it knew then.
    refreshed: (Instant, usize),
}

/// Learns the leaders of other nodes, directly or through the metadata leader, and passes them on.
pub struct LeaderRelay {
    shard: ShardContext,
    images: Images,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    /// Since when no call to the metadata leader has succeeded.
    failed_since: Cell<Option<Instant>>,
    /// A direct announcement has changed what the relay believes this node to know.
    needs_all_leaders: Cell<bool>,
    /// Every shard has reported its offline replicas. Until then this node may have some.
    knows_offline: Cell<bool>,
    /// The last response to each node.
    responses: RefCell<BTreeMap<NodeId, SentResponse>>,
    /// How long ago other nodes announced their groups.
    silence: RefCell<LeaderSilence>,
}

impl LeaderRelay {
    pub(crate) fn new(
        shard: &ShardContext,
        images: &Images,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
    ) -> Rc<LeaderRelay> {
        let part = Rc::new(LeaderRelay {
            shard: shard.clone(),
            images: images.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            failed_since: Cell::default(),
            needs_all_leaders: Cell::default(),
            knows_offline: Cell::default(),
            responses: RefCell::default(),
            silence: RefCell::default(),
        });
        peers.register_message(&part, |led: Announcements, it: Rc<Self>, from| {
            it.receive(led.0, from)
        });
        if shard.id == METADATA_SHARD {
            peers.register_fallible(
                &part,
                async |query: LeaderQuery, it: Rc<Self>, from: PeerId| {
                    Ok(it.wait_for_changes(NodeId(from.node), query).await)
                },
            );
        }
        part
    }

    /// Whether the cluster is large enough to relay announcements.
    pub fn is_large(&self, image: &Image) -> bool {
        image.nodes.len() >= self.shard.node.setup.relay_nodes_min
    }

    fn is_relayed(&self) -> bool {
        let image = self.images.current();
        self.is_large(&image) && image.format_version() >= FormatVersion::V5
    }

    /// Whether announcements reach the other nodes through the metadata leader. A repeated one can
    /// wait for the election of another.
    pub fn relays(&self, is_repeated: bool) -> bool {
        let works = match self.failed_since.get() {
            None => is_repeated || self.writer.metadata_leader().is_some(),
            Some(since) => is_repeated && since.elapsed() < FAILURE_TIME_MAX,
        };
        self.peers.is_clustered() && works && self.is_relayed()
    }

    /// Follows the leaders that the metadata leader knows; runs as long as the metadata shard.
    pub(crate) async fn run_relay_loop(self: Rc<Self>) {
        let refreshed = (Instant::now(), 0);
        let mut follower = RelayFollower { last: None, substitute: None, refreshed };
        loop {
            let pause = match self.is_relayed() {
                true => self.poll(&mut follower).await,
                false => WAIT_MAX,
            };
            sleep(pause).await;
        }
    }

    /// Puts the groups whose leader has stopped announcing itself into the image; once per round.
    pub(crate) fn note_silent_leaders(&self) {
        // Release the images that were sent to nodes that have stopped calling.
        self.responses.borrow_mut().retain(|_, (.., at)| at.elapsed() < 4 * CALL_TIMEOUT);
        let silent = self.silence.borrow_mut().end_round(&self.writer.latest());
        if !silent.iter().eq(&self.writer.latest().silent_leaders) {
            self.writer.annotate(|image| {
                image.silent_leaders = silent.into_iter().collect();
                true
            });
            self.writer.publish_soon();
        }
    }

    fn receive(&self, mut announced: Vec<LeaderAnnouncement>, from: PeerId) {
        announced.retain(|led| led.leader == Some(NodeId(from.node)));
        self.silence.borrow_mut().note_announced(&announced);
        self.needs_all_leaders.set(true);
        let writer = self.writer.clone();
        task::spawn(Class::Latency, async move { writer.note_leaders(announced).await }).detach();
    }

    /// The newest image has all offline replicas of this node from now on.
    pub fn note_offline_known(&self) {
        self.knows_offline.set(true);
    }

    async fn wait_for_changes(&self, from: NodeId, query: LeaderQuery) -> LeaderChanges {
        if !query.has_offline_replicas {
            self.writer.publish_offline(from, OfflineSet::new());
        }
        let last = self.responses.borrow_mut().remove(&from);
        let before =
            last.filter(|(serial, ..)| query.serial == Some(*serial)).map(|(_, image, _)| image);
        let began = Instant::now();
        let (image, mut leaders) = loop {
            let image = self.images.current();
            let leaders = image.leaders_since(before.as_deref());
            let is_due = before.as_ref().is_none_or(|before| before.controller != image.controller);
            let left = WAIT_MAX.saturating_sub(began.elapsed());
            if is_due || !leaders.is_empty() || left.is_zero() {
                break (image, leaders);
            }
            let _ = timeout(left, self.images.next()).await;
        };
        if Mutant::RelayOmitsChanges.is_on() && before.is_some() {
            leaders.clear();
        }
        let changes = LeaderChanges {
            serial: runtime::random::u64(),
            leads_metadata: self.writer.leads_metadata(),
            leaders,
            silent: image.silent_leaders.iter().map(|group| group.0).collect(),
            with_offline_replicas: image.offline.nodes().collect(),
        };
        self.responses.borrow_mut().insert(from, (changes.serial, image, Instant::now()));
        changes
    }

    /// Makes one call, or two after a lasting failure. Returns the pause before the next.
    async fn poll(&self, follower: &mut RelayFollower) -> Duration {
        let (image, failed_since) = (self.images.current(), &self.failed_since);
        let leader = self.writer.metadata_leader();
        if leader == Some(image.node) {
            failed_since.set(None);
            return RETRY_PAUSE;
        }
        if let Some(leader) = leader {
            if follower.last.is_none_or(|(node, _)| node != leader) {
                self.announce_own_groups(&image, leader);
            }
            if self.ask(follower, leader).await == Some(true) {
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
            follower.substitute = follower.substitute.or_else(random);
            if let Some(substitute) = follower.substitute
                && self.ask(follower, substitute).await.is_none()
            {
                follower.substitute = None;
            }
        }
        RETRY_PAUSE
    }

    /// Repeats what its predecessor may have received and not passed on.
    fn announce_own_groups(&self, image: &Image, leader: NodeId) {
        let mut led = image.leaders_since(None);
        led.retain(|led| led.leader == Some(image.node));
        self.peers.send([leader], &Announcements(led));
    }

    /// Applies the response of `node`, if there is one, and returns whether it leads the metadata.
    async fn ask(&self, follower: &mut RelayFollower, node: NodeId) -> Option<bool> {
        let image = self.images.current();
        let known = follower.last.take().filter(|(last, _)| *last == node);
        let serial =
            known.map(|(_, serial)| serial).filter(|_| !self.may_lack_leaders(follower, &image));
        if serial.is_none() {
            follower.refreshed = (Instant::now(), image.groups.len());
            self.needs_all_leaders.set(false);
        }
        let has_offline_replicas =
            !self.knows_offline.get() || self.writer.latest().offline.count_on(image.node) > 0;
        let query = LeaderQuery { serial, has_offline_replicas };
        let (me, peer) = (image.node, PeerId { node: node.0, shard: METADATA_SHARD });
        drop(image);
        let mut changes = self.peers.call_remote(peer, query, CALL_TIMEOUT).await.ok()?;
        follower.last = Some((node, changes.serial));
        // Two nodes that are cut off must not confirm to each other that leaders are alive.
        if changes.leads_metadata {
            let silent = changes.silent.into_iter().map(RaftGroupId).collect();
            self.silence.borrow_mut().note_announced_except(&silent);
            let image = self.writer.latest();
            for other in image.nodes.keys().filter(|other| **other != me) {
                if image.offline.count_on(*other) > 0
                    && !changes.with_offline_replicas.contains(other)
                {
                    self.writer.publish_offline(*other, OfflineSet::new());
                }
            }
        }
        changes.leaders.retain(|led| led.leader.is_some_and(|leader| leader != me));
        self.writer.note_leaders(changes.leaders).await;
        Some(changes.leads_metadata)
    }

    /// Whether this node may lack something that the relay has sent: it knows new groups, or waits
    /// for a suspected leader to be confirmed.
    fn may_lack_leaders(&self, follower: &RelayFollower, image: &Image) -> bool {
        let (at, groups) = follower.refreshed;
        let suspects = !image.suspected_leaders.is_empty()
            && image.suspicion_wait_left(Instant::now()).is_none();
        let has_reason = suspects || groups != image.groups.len() || self.needs_all_leaders.get();
        at.elapsed() >= if has_reason { WAIT_MAX } else { REFRESH_INTERVAL }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::encode;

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
