//! Handles gaining and losing leadership of a Raft group, and defers entries that need newer
//! metadata.
//!
//! Lives on: every shard; called in log order, like `apply/applier.rs`.
//!
//! A partition accepts and serves batches ([`PartitionState::leads`]) only when its group's new
//! leader has applied all entries before its term *and* the shard's image names it as leader,
//! because the leader epoch stamped into batches comes from the image. When leadership is lost,
//! uncommitted proposals are rolled back at once, and their waiters learn that the outcome is
//! unknown.
//!
//! A follower serves reads only while it follows. Otherwise it would respond with no records and no
//! error while the others continue without it, and a consumer would have no reason to leave.
//!
//! Metadata and data travel in different logs, so a follower may receive batches of a partition
//! that it does not know yet. A leader whose metadata is newer than the index it last announced
//! therefore first writes the new index to the group's log (a `Control` entry of 8 bytes). A
//! replica with older metadata defers the group's entries until it catches up. A standalone node
//! skips both steps. So does a node that recovers from a lost majority, since any newer metadata is
//! lost.
//!
//! [`PartitionState::leads`]: partition::PartitionState::leads

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use context::{Images, ShardContext};
use metadata::{Image, METADATA_GROUP, NodeId, PartitionId, RaftGroupId, node_of};
use raft_group::{Committed, EntryKind, Leadership, LeadershipChange, ProposeError, RaftIndex};
use runtime::collections::HashMap;
use runtime::recorder::{self, Election, Span};
use runtime::time::{Instant, sleep, timeout};

use crate::acks::acknowledger::Acknowledger;
use crate::acks::append_error::AppendError;
use crate::extents::queue::ExtentQueues;
use crate::handles::backlog::Backlog;
use crate::handles::membership::Membership;
use crate::handles::raft::Raft;
use crate::hooks::cluster_events::ClusterEvents;
use crate::hooks::hook::Hook;
use crate::leadership::elections::Elections;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::producers::retries::RetryTracker;

/// The timeout for a metadata barrier entry, and the interval for polling whether it is applied.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The most deferred bytes on a shard. Beyond that, a waiting group accepts no more entries; they
/// are resent or copied later.
const HELD_BYTES_MAX: usize = 64 << 20;

/// An event that is deferred, in log order.
pub(crate) enum Held {
    Entry(Committed),
    Leadership(LeadershipChange),
}

/// A group that waits for metadata.
struct HeldGroup {
    until: u64,
    waiting: VecDeque<Held>,
    /// The total size of the deferred events.
    bytes: usize,
}

impl Held {
    fn bytes(&self) -> usize {
        match self {
            // A small entry pins a whole frame.
            Held::Entry(committed) => committed.position.footprint(committed.payload.len()),
            Held::Leadership(_) => 0,
        }
    }
}

/// The groups that a shard leads, and those that wait for metadata.
#[derive(Default)]
pub(crate) struct LeadershipState {
    /// Groups that this node leads and may append to, with the term.
    led: RefCell<BTreeMap<RaftGroupId, u64>>,
    /// The newest metadata index that this leader has put into the log of each group.
    bound: RefCell<HashMap<RaftGroupId, u64>>,
    /// Entries of groups that wait for metadata.
    held: RefCell<BTreeMap<RaftGroupId, HeldGroup>>,
    elections: Elections,
}

/// Applies leadership changes, and defers entries that need newer metadata.
pub struct LeaderTracker {
    pub(crate) shard: ShardContext,
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) membership: Membership,
    pub(crate) raft: Rc<Raft>,
    pub(crate) backlog: Rc<Backlog>,
    pub(crate) events: Hook<dyn ClusterEvents>,
    pub(crate) acknowledger: Rc<Acknowledger>,
    pub(crate) retries: Rc<RetryTracker>,
    pub(crate) extent_queues: Rc<ExtentQueues>,
    pub(crate) state: LeadershipState,
}

impl LeaderTracker {
    /// Forgets the leadership of a group that is no longer hosted here.
    pub(crate) fn forget_leadership(&self, group: RaftGroupId) {
        self.state.led.borrow_mut().remove(&group);
        self.state.elections.forget(group);
    }

    /// Notes a Raft message, so that an election is timed from the leader's last one.
    pub fn note_message(&self, group: RaftGroupId, from: NodeId) {
        self.state.elections.note_message(group, from, Instant::recent());
    }

    /// Tells the flight recorder if a partition that `image` lets this shard serve had to wait for
    /// an election.
    pub(crate) fn note_served(&self, image: &Image, group: RaftGroupId, partition: PartitionId) {
        if let Some(previous) = self.state.elections.end(group, image.version) {
            recorder::record_election(Election {
                topic: partition.topic.0,
                partition: partition.index,
                partitions: 1,
                previous_leader: previous.node.0,
                span: Span { start: previous.seen, end: Instant::recent() },
            });
        }
    }

    fn time_election(&self, change: LeadershipChange) {
        let (group, elections) = (change.raft_group, &self.state.elections);
        if self.state.led.borrow().contains_key(&group) {
            elections.follow(group, self.shard.node.node_id(), Instant::recent());
        }
        let leader = match change.leadership {
            Leadership::Following(leader) => leader.and_then(node_of),
            Leadership::Elected | Leadership::Ready => None,
        };
        match leader {
            Some(node) => elections.follow(group, node, Instant::recent()),
            None => elections.begin(group),
        }
    }

    /// Whether `image` names this node as the leader of `group`, in the term that it leads in.
    pub fn leads_in_image(&self, image: &Image, group: RaftGroupId) -> bool {
        let announced = image.groups.get(&group);
        announced.is_some_and(|announced| {
            announced.leader == Some(image.node) && self.leads_in(group, announced.term)
        })
    }

    /// Whether the last leadership change that this shard applied made it leader of `group` in
    /// `term`. Changes are applied in order with the entries, so the group itself may already be in
    /// a later term, especially after this node was starved of CPU.
    pub fn leads_in(&self, group: RaftGroupId, term: u64) -> bool {
        self.state.led.borrow().get(&group) == Some(&term)
    }

    /// Wakes the fetches that wait on a group which has become leaderless, so that they fail.
    pub fn wake_fetches(&self, group: RaftGroupId) {
        for partition in self.partitions.owned_in(group) {
            partition.waiters.borrow_mut().wake_fetches();
        }
    }

    /// Whether the events of a group are being deferred.
    pub fn is_held(&self, group: RaftGroupId) -> bool {
        self.state.held.borrow().contains_key(&group)
    }

    /// The payloads of the deferred entries of a group that have batches, in log order.
    pub(crate) fn held_payloads(&self, group: RaftGroupId) -> Vec<bytes::Bytes> {
        let held = self.state.held.borrow();
        let payload = |held: &Held| match held {
            Held::Entry(it) => {
                matches!(it.kind, EntryKind::Inline | EntryKind::Stub).then(|| it.payload.clone())
            }
            Held::Leadership(_) => None,
        };
        held.get(&group).into_iter().flat_map(|it| &it.waiting).filter_map(payload).collect()
    }

    /// Defers an event. If it is the first of its group, the group waits for metadata index
    /// `until`.
    pub(crate) fn hold(&self, group: RaftGroupId, held: Held, until: u64) {
        let mut groups = self.state.held.borrow_mut();
        if !groups.contains_key(&group) {
            let has = self.images.current().index;
            tracing::debug!(%group, until, has, shard = %self.shard.id, "entries wait for metadata");
        }
        let new = || HeldGroup { until, waiting: VecDeque::new(), bytes: 0 };
        let of_group = groups.entry(group).or_insert_with(new);
        of_group.bytes += held.bytes();
        of_group.waiting.push_back(held);
    }

    /// Whether a group waits for metadata and so much is deferred that it accepts no more entries.
    pub fn is_hold_limit_reached(&self, group: RaftGroupId) -> bool {
        let held = self.state.held.borrow();
        let bytes = || held.values().map(|of_group| of_group.bytes).sum::<usize>();
        let bytes_max = HELD_BYTES_MAX.min(self.shard.node.memory.retained_log_bytes_max());
        held.contains_key(&group) && bytes() >= bytes_max
    }

    /// The metadata index that the group's later log entries require.
    pub(crate) fn bound_metadata(&self, group: RaftGroupId) -> u64 {
        self.state.bound.borrow().get(&group).copied().unwrap_or(0)
    }

    /// Ensures that replicas know the partition before they apply its first batch. Returns false if
    /// the Raft log has no room for the entry now.
    pub(crate) fn bind_metadata(
        &self,
        partition: &Partition,
        group: RaftGroupId,
    ) -> Result<bool, AppendError> {
        if !self.membership.is_member() || partition.created_at.get() <= self.bound_metadata(group)
        {
            return Ok(true);
        }
        let index = self.images.current().index;
        match self.raft.propose(group, EntryKind::Control, &index.to_le_bytes()) {
            Ok(_) => {
                self.state.bound.borrow_mut().insert(group, index);
                Ok(true)
            }
            Err(ProposeError::Backlog { .. }) => Ok(false),
            Err(ProposeError::Stopped) => Err(AppendError::Stopping),
            Err(_) => Err(AppendError::NotLeader),
        }
    }

    /// Writes a barrier entry that blocks every later leader of the group until it has this shard's
    /// image, and waits until the entry is applied here. Returns its index, or `None` if this node
    /// is not the leader, loses leadership or times out.
    pub async fn write_metadata_barrier(&self, group: RaftGroupId) -> Option<RaftIndex> {
        let queues = &self.extent_queues;
        let drained = queues.wait_drained(|state| state.is_sealed() && state.group() == group);
        timeout(BARRIER_TIMEOUT, drained).await.ok()?;
        let index = self.images.current().index;
        let ticket = match self.raft.propose(group, EntryKind::Control, &index.to_le_bytes()) {
            Ok(ticket) => ticket,
            Err(error) => {
                tracing::debug!(%group, %error, "failed to propose a metadata barrier");
                return None;
            }
        };
        self.state.bound.borrow_mut().insert(group, index);
        let applied = async {
            while self.backlog.applied(group).is_none_or(|applied| applied < ticket.index) {
                sleep(POLL_INTERVAL).await;
            }
        };
        let leads = || self.leads_in(group, ticket.term.0);
        (timeout(BARRIER_TIMEOUT, applied).await.is_ok() && leads()).then_some(ticket.index)
    }

    /// Applies a leadership change of a group, in order with its entries.
    pub(crate) fn leadership_changed(&self, change: LeadershipChange) {
        self.time_election(change);
        match change.raft_group {
            METADATA_GROUP => self.events.wired().metadata_leadership_changed(change),
            group => match change.leadership {
                Leadership::Ready => self.lead_group(group, change.term.0),
                Leadership::Elected => {}
                Leadership::Following(_) => self.follow_group(group, change.term.0),
            },
        }
    }

    fn lead_group(&self, group: RaftGroupId, term: u64) {
        tracing::debug!(%group, term, shard = %self.shard.id, "became group leader");
        let earlier = self.state.led.borrow_mut().insert(group, term).unwrap_or(0);
        assert!(earlier <= term, "raft group {group} went back from term {earlier} to {term}");
        self.state.bound.borrow_mut().remove(&group);
        self.events.wired().became_leader(group, term);
    }

    fn follow_group(&self, group: RaftGroupId, term: u64) {
        if self.state.led.borrow_mut().remove(&group).is_none() {
            return;
        }
        tracing::debug!(%group, term, shard = %self.shard.id, "lost group leadership");
        for partition in self.partitions.owned_in(group) {
            let (wake, uncommitted) = partition.state.borrow_mut().become_follower();
            partition.wake(wake);
            for missing in uncommitted {
                self.retries.note(partition.id, missing);
            }
        }
        self.acknowledger.forget(group);
        self.events.wired().became_follower(group, term);
    }

    /// The groups that were waiting for the metadata up to `index`.
    pub(crate) fn due_groups(&self, index: u64) -> Vec<RaftGroupId> {
        let held = self.state.held.borrow();
        held.iter().filter(|(_, held)| held.until <= index).map(|(id, _)| *id).collect()
    }

    /// Ends the deferral of a group, and returns its events.
    pub(crate) fn take_held(&self, group: RaftGroupId) -> VecDeque<Held> {
        self.state.held.borrow_mut().remove(&group).map(|held| held.waiting).unwrap_or_default()
    }

    /// Defers the rest of those events again.
    pub(crate) fn hold_again(&self, group: RaftGroupId, waiting: VecDeque<Held>, until: u64) {
        let bytes = waiting.iter().map(Held::bytes).sum();
        self.state.held.borrow_mut().insert(group, HeldGroup { until, waiting, bytes });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use bytes::Bytes;
    use local_store::wal::WalPosition;
    use metadata::RaftGroupId;
    use raft_group::{Apply, Committed, EntryKind, RaftIndex, Term};

    use super::HELD_BYTES_MAX;
    use crate::fixture::on_a_shard;

    const GROUP: RaftGroupId = RaftGroupId(2);
    /// A metadata index that the shard has not reached.
    const NEWER: u64 = 100;

    fn entry(raft_group: RaftGroupId, index: u64, payload: &[u8]) -> Committed {
        Committed {
            raft_group,
            term: Term(2),
            index: RaftIndex(index),
            kind: EntryKind::Control,
            payload: Bytes::copy_from_slice(payload),
            position: WalPosition::START,
            ticket: None,
        }
    }

    #[test]
    fn a_group_that_waits_for_metadata_defers_a_bounded_number_of_bytes() {
        on_a_shard(|bench| async move {
            let (shard, mut applier) = (&bench.shard, &*bench.shard.applier);
            applier.apply(entry(GROUP, 2, &NEWER.to_le_bytes()));
            assert!(
                shard.leadership.is_held(GROUP) && !shard.leadership.is_hold_limit_reached(GROUP)
            );
            applier.apply(entry(GROUP, 3, &vec![0; HELD_BYTES_MAX]));
            assert!(shard.leadership.is_hold_limit_reached(GROUP));
            assert!(
                !shard.leadership.is_hold_limit_reached(RaftGroupId(1)),
                "it waits for nothing"
            );
            while shard.images.current().index < NEWER {
                bench.change(&[]).await;
            }
            assert!(
                !shard.leadership.is_held(GROUP) && !shard.leadership.is_hold_limit_reached(GROUP)
            );
        });
    }

    #[test]
    fn a_node_recovering_from_a_lost_majority_does_not_wait_for_lost_metadata() {
        on_a_shard(|bench| async move {
            let needs = entry(GROUP, 2, &NEWER.to_le_bytes());
            assert!(bench.shard.applier.must_hold(&needs));
            bench.shard.shard.node.is_recovering_alone.store(true, Ordering::Relaxed);
            assert!(!bench.shard.applier.must_hold(&needs));
        });
    }
}
