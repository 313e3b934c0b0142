//! A shard's cluster state: connections, leases, snapshot offers, and replica and node progress.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use raft_group::{ReplicaId, SnapshotOffer};
use runtime::collections::HashMap;
use runtime::sync::{Notify, Semaphore, oneshot};
use runtime::time::Instant;

use super::corrupt_source::SkipDelay;
use super::isr_monitor::IsrMonitor;
use super::leader_silence::LeaderSilence;
use super::quorum::LastResponse;
use super::reassignment::{CopyProgress, Side, TokenBucket};
use crate::ids::{METADATA_GROUP, NodeId, PartitionId, RaftGroupId, TopicId};
use crate::metadata::{LeaderAnnouncement, MetadataRecord};
use crate::shard::ChangeError;

/// Completes a leased change: carries its records and the channel for the outcome.
pub(super) type LeaseSender =
    oneshot::Sender<(Vec<MetadataRecord>, oneshot::Sender<Result<u64, ChangeError>>)>;

/// How well the replicas of a group keep up with its commits; used to choose a leader.
pub(super) struct GroupPace {
    pub(super) term: u64,
    /// The commit index at the last check.
    pub(super) committed: u64,
    pub(super) replicas: BTreeMap<ReplicaId, Pace>,
}

/// How well one replica keeps up with the commit index.
#[derive(Default)]
pub(super) struct Pace {
    /// Consecutive checks at which the replica had not reached the previous check's commit index.
    pub(super) rounds_lagging: u32,
}

/// A shard's cluster state.
pub struct Cluster {
    /// Connections to the shards of other nodes.
    pub(super) peers: Rc<rpc::Peers>,
    /// Newest metadata index that this leader has put into the log of a group.
    pub(super) bound_metadata: RefCell<HashMap<RaftGroupId, u64>>,
    /// Notified when there is an image that not every shard has.
    pub(super) unpublished: Notify,
    /// Leases granted to other nodes, by number; on the metadata shard.
    pub(super) leases: RefCell<BTreeMap<u64, LeaseSender>>,
    pub(super) next_lease: Cell<u64>,
    /// The newest snapshot offer of each group that cannot catch up from its leader's log.
    pub(super) offers: RefCell<BTreeMap<RaftGroupId, SnapshotOffer>>,
    /// One group is copied at a time.
    pub(super) copying: Semaphore,
    /// Segments awaiting repair, by base offset. A repair task runs while the set is not empty.
    pub(super) corrupt: RefCell<BTreeSet<(PartitionId, i64)>>,
    /// Notified when another corrupt segment is found.
    pub(super) corruption_found: Notify,
    /// Incoming partitions whose reassignment has run into corruption.
    pub(super) skip_delays: RefCell<BTreeMap<PartitionId, SkipDelay>>,
    /// Recent reports on the disks of other nodes.
    pub(super) peer_disks: RefCell<super::peer_disks::PeerDisks>,
    /// Follower progress of each group that this shard leads.
    pub(super) caught_up: RefCell<BTreeMap<RaftGroupId, GroupPace>>,
    /// The ISRs of the groups that this shard leads.
    pub(super) isr: RefCell<IsrMonitor>,
    /// How long ago other nodes announced their groups; on the metadata shard.
    pub(super) leader_silence: RefCell<LeaderSilence>,
    /// The groups that this node's shards lead, until the next announcement; on the metadata shard.
    pub(super) led_here: RefCell<BTreeMap<RaftGroupId, LeaderAnnouncement>>,
    /// For how many rounds the preferred leader of a group that this shard leads has been in sync.
    pub(super) rounds_in_sync: RefCell<BTreeMap<RaftGroupId, u32>>,
    /// For how many rounds the leader of a group that this shard follows has been fenced.
    pub(super) rounds_fenced: RefCell<BTreeMap<RaftGroupId, u32>>,
    /// This node is registered and has applied all earlier metadata.
    registered: Cell<bool>,
    /// Copy progress of the replicas that reassignments are adding to this shard.
    pub(super) copy_progress: RefCell<BTreeMap<PartitionId, CopyProgress>>,
    /// The replication throttles of the leader side and the follower side.
    buckets: [TokenBucket; 2],
    /// Partitions that were removed from this shard and whose files have not been cleared yet.
    pub(crate) removing: RefCell<BTreeSet<PartitionId>>,
    /// The last heartbeat of each node; used while this node leads the metadata group.
    pub(super) heard: RefCell<BTreeMap<NodeId, Instant>>,
    /// The last response of each replica of the metadata group; used while this node leads it.
    pub(super) quorum_responses: RefCell<BTreeMap<ReplicaId, LastResponse>>,
    /// One change of voters at a time.
    pub(super) changing_voters: Semaphore,
    /// Nodes that have joined and may not be registered yet, with join time and directory id.
    pub(super) joining: RefCell<BTreeMap<NodeId, (Instant, TopicId)>>,
}

impl Cluster {
    pub(crate) fn new(peers: Rc<rpc::Peers>) -> Rc<Cluster> {
        Rc::new(Cluster {
            peers,
            bound_metadata: RefCell::default(),
            unpublished: Notify::new(),
            leases: RefCell::default(),
            // Random, because a message meant for an earlier run of this node may still arrive.
            next_lease: Cell::new(runtime::random::u64() >> 1),
            offers: RefCell::default(),
            copying: Semaphore::new(1),
            corrupt: RefCell::default(),
            peer_disks: RefCell::default(),
            corruption_found: Notify::new(),
            skip_delays: RefCell::default(),
            caught_up: RefCell::default(),
            isr: RefCell::default(),
            leader_silence: RefCell::default(),
            led_here: RefCell::default(),
            rounds_in_sync: RefCell::default(),
            rounds_fenced: RefCell::default(),
            registered: Cell::new(false),
            copy_progress: RefCell::default(),
            buckets: Default::default(),
            removing: RefCell::default(),
            heard: RefCell::default(),
            quorum_responses: RefCell::default(),
            changing_voters: Semaphore::new(1),
            joining: RefCell::default(),
        })
    }

    pub(super) fn bucket(&self, side: Side) -> &TokenBucket {
        &self.buckets[side as usize]
    }

    /// Whether data groups may be hosted.
    pub(crate) fn is_registered(&self) -> bool {
        self.registered.get()
    }

    pub(crate) fn set_registered(&self) {
        self.registered.set(true);
    }

    /// Whether a group is catching up from a snapshot.
    pub(super) fn is_catching_up(&self, group: RaftGroupId) -> bool {
        self.offers.borrow().contains_key(&group)
    }

    /// Whether any data group on this shard needs catch-up.
    pub(super) fn needs_catch_up(&self) -> bool {
        self.offers.borrow().keys().any(|group| *group != METADATA_GROUP)
    }

    /// The newest metadata index written to the group's log; see `shard/leadership.rs`.
    pub(crate) fn bound_metadata(&self, group: RaftGroupId) -> u64 {
        self.bound_metadata.borrow().get(&group).copied().unwrap_or(0)
    }

    /// Records that the group's later log entries require this metadata index.
    pub(crate) fn bind_metadata(&self, group: RaftGroupId, index: u64) {
        self.bound_metadata.borrow_mut().insert(group, index);
    }
}
