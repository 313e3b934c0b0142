//! A shard's cluster state: connections, leases, snapshot offers, and replica and node progress.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use metadata::{LeaderAnnouncement, METADATA_GROUP, PartitionId, RaftGroupId};
use raft_group::{ReplicaId, SnapshotOffer};
use runtime::sync::{Notify, Semaphore};

use crate::corrupt_source::SkipDelay;
use crate::isr_monitor::IsrMonitor;
use crate::leader_silence::LeaderSilence;
use crate::paged_calls::HeldResponses;
use crate::quorum::LastResponse;
use crate::reassignment::{CopyProgress, Side, TokenBucket};

/// How well the replicas of a group keep up with its commits; used to choose a leader.
pub(crate) struct GroupPace {
    pub(crate) term: u64,
    /// The commit index at the last check.
    pub(crate) committed: u64,
    pub(crate) replicas: BTreeMap<ReplicaId, Pace>,
}

/// How well one replica keeps up with the commit index.
#[derive(Default)]
pub(crate) struct Pace {
    /// Consecutive checks at which the replica had not reached the previous check's commit index.
    pub(crate) rounds_lagging: u32,
}

/// A shard's cluster state.
pub struct Cluster {
    /// Connections to the shards of other nodes.
    pub(crate) peers: Rc<rpc::Peers>,
    /// The newest snapshot offer of each group that cannot catch up from its leader's log.
    pub(crate) offers: RefCell<BTreeMap<RaftGroupId, SnapshotOffer>>,
    /// One group is copied at a time.
    pub(crate) copying: Semaphore,
    /// State that other replicas are reading in pages.
    pub(crate) held_responses: HeldResponses,
    /// Segments awaiting repair, by base offset. A repair task runs while the set is not empty.
    pub(crate) corrupt: RefCell<BTreeSet<(PartitionId, i64)>>,
    /// Notified when another corrupt segment is found.
    pub(crate) corruption_found: Notify,
    /// Incoming partitions whose reassignment has run into corruption.
    pub(crate) skip_delays: RefCell<BTreeMap<PartitionId, SkipDelay>>,
    /// Follower progress of each group that this shard leads.
    pub(crate) caught_up: RefCell<BTreeMap<RaftGroupId, GroupPace>>,
    /// The ISRs of the groups that this shard leads.
    pub(crate) isr: RefCell<IsrMonitor>,
    /// How long ago other nodes announced their groups; on the metadata shard.
    pub(crate) leader_silence: RefCell<LeaderSilence>,
    /// The relay of announcements in a large cluster; on the metadata shard.
    pub(crate) relay: crate::leader_relay::LeaderRelay,
    /// The groups that this node's shards lead, until the next announcement; on the metadata shard.
    pub(crate) led_here: RefCell<BTreeMap<RaftGroupId, LeaderAnnouncement>>,
    /// For how many rounds the preferred leader of a group that this shard leads has been in sync.
    pub(crate) rounds_in_sync: RefCell<BTreeMap<RaftGroupId, u32>>,
    /// For how many rounds the leader of a group that this shard follows has been fenced.
    pub(crate) rounds_fenced: RefCell<BTreeMap<RaftGroupId, u32>>,
    /// Copy progress of the replicas that reassignments are adding to this shard.
    pub(crate) copy_progress: RefCell<BTreeMap<PartitionId, CopyProgress>>,
    /// The replication throttles of the leader side and the follower side.
    buckets: [TokenBucket; 2],
    /// The last heartbeat of each node; used while this node leads the metadata group.
    pub(crate) heard: RefCell<controller::Sessions>,
    /// The last response of each replica of the metadata group; used while this node leads it.
    pub(crate) quorum_responses: RefCell<BTreeMap<ReplicaId, LastResponse>>,
    /// One change of voters at a time.
    pub(crate) changing_voters: Semaphore,
    /// Nodes that have joined and may not be registered yet, with join time and directory id.
    pub(crate) joining: RefCell<controller::Joiners>,
}

impl Cluster {
    pub fn new(peers: Rc<rpc::Peers>) -> Rc<Cluster> {
        // Random, because a message meant for an earlier run of this node may still arrive.
        let first_number = runtime::random::u64() >> 1;
        Rc::new(Cluster {
            peers,
            offers: RefCell::default(),
            copying: Semaphore::new(1),
            held_responses: HeldResponses::new(first_number),
            corrupt: RefCell::default(),
            corruption_found: Notify::new(),
            skip_delays: RefCell::default(),
            caught_up: RefCell::default(),
            isr: RefCell::default(),
            leader_silence: RefCell::default(),
            relay: Default::default(),
            led_here: RefCell::default(),
            rounds_in_sync: RefCell::default(),
            rounds_fenced: RefCell::default(),
            copy_progress: RefCell::default(),
            buckets: Default::default(),
            heard: RefCell::default(),
            quorum_responses: RefCell::default(),
            changing_voters: Semaphore::new(1),
            joining: RefCell::default(),
        })
    }

    pub(crate) fn bucket(&self, side: Side) -> &TokenBucket {
        &self.buckets[side as usize]
    }

    /// Whether a group is catching up from a snapshot.
    pub(crate) fn is_catching_up(&self, group: RaftGroupId) -> bool {
        self.offers.borrow().contains_key(&group)
    }

    /// Whether any data group on this shard needs catch-up.
    pub(crate) fn needs_catch_up(&self) -> bool {
        self.offers.borrow().keys().any(|group| *group != METADATA_GROUP)
    }
}
