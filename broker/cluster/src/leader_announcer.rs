//! Sends this node's leadership announcements.
//!
//! Lives on: every shard; the metadata shard announces for all of them, since it is already
//! connected to the other metadata shards. If every shard connected, a few dozen large machines
//! would exceed a metadata shard's connection limit. In large clusters the metadata leader relays
//! announcements (`leader_relay.rs`).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use context::{Images, Router, ShardContext, Sharded};
use metadata::{LeaderAnnouncement, METADATA_SHARD, NodeId, RaftGroupId};

use crate::leader_relay::{Announcements, LeaderRelay};
use crate::metadata_writer::MetadataWriter;
use crate::peers::Peers;

/// Announces the groups that this node leads.
pub(crate) struct LeaderAnnouncer {
    shard: ShardContext,
    images: Images,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    relay: Rc<LeaderRelay>,
    /// The groups that this node's shards lead, until the next round; on the metadata shard.
    led_here: RefCell<BTreeMap<RaftGroupId, LeaderAnnouncement>>,
}

impl Sharded for LeaderAnnouncer {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl LeaderAnnouncer {
    pub fn new(
        shard: &ShardContext,
        images: &Images,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
        relay: &Rc<LeaderRelay>,
    ) -> Rc<LeaderAnnouncer> {
        shard.router.register(LeaderAnnouncer {
            shard: shard.clone(),
            images: images.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            relay: relay.clone(),
            led_here: RefCell::default(),
        })
    }

    /// Announces to all other nodes, asynchronously, that this node leads a group.
    pub fn broadcast_leader(self: &Rc<Self>, led: LeaderAnnouncement) {
        if self.peers.is_clustered() {
            self.send_to(METADATA_SHARD, move |there| there.send(vec![led], false));
        }
    }

    /// Announces changed ISRs at once, and returns when every shard of this node has them.
    pub async fn announce_isr_changes(self: &Rc<Self>, led: Vec<LeaderAnnouncement>) {
        let announce = async move |there: Rc<Self>| {
            there.send(led.clone(), false);
            there.gather(led).await;
        };
        self.on(METADATA_SHARD, announce).await;
    }

    /// Ends a round in which this shard leads `led`. The metadata shard then sends one message per
    /// node, with what all shards have reported since its last round.
    pub async fn end_round(self: &Rc<Self>, led: Vec<LeaderAnnouncement>) {
        if !led.is_empty() {
            self.on(METADATA_SHARD, async move |there: Rc<Self>| there.gather(led).await).await;
        }
        if self.shard.id == METADATA_SHARD {
            self.send(self.led_here.take().into_values().collect(), true);
            self.relay.note_silent_leaders();
        }
    }

    /// Records the groups that a local shard leads, and keeps them for the next round.
    async fn gather(&self, mut led: Vec<LeaderAnnouncement>) {
        // A node that is cut off learns of no later term, and would name itself for good.
        led.retain(|it| !self.writer.has_ended(it));
        let by_group = led.iter().map(|led| (RaftGroupId(led.group), led.clone()));
        self.led_here.borrow_mut().extend(by_group);
        self.writer.note_leaders(led).await;
    }

    fn send(&self, led: Vec<LeaderAnnouncement>, is_repeated: bool) {
        assert_eq!(self.shard.id, METADATA_SHARD, "only the metadata shard acts for its node");
        if led.is_empty() {
            return;
        }
        let image = self.images.current();
        let receivers: Vec<NodeId> = match self.relay.relays(is_repeated) {
            true => self.writer.metadata_leader().into_iter().collect(),
            false => image.nodes.keys().copied().collect(),
        };
        let others = receivers.into_iter().filter(|node| *node != image.node);
        self.peers.send(others, &Announcements(led));
    }
}
