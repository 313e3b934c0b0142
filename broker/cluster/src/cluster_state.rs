//! The state that catch-up, repair and the copies of reassignments share on a shard.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use metadata::{METADATA_GROUP, PartitionId, RaftGroupId};
use raft_group::SnapshotOffer;
use runtime::sync::{Notify, Semaphore};

use crate::corrupt_source::SkipDelay;
use crate::paged_calls::HeldResponses;
use crate::reassignment::{CopyProgress, Side, TokenBucket};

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
    /// Copy progress of the replicas that reassignments are adding to this shard.
    pub(crate) copy_progress: RefCell<BTreeMap<PartitionId, CopyProgress>>,
    /// The replication throttles of the leader side and the follower side.
    buckets: [TokenBucket; 2],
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
            copy_progress: RefCell::default(),
            buckets: Default::default(),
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
