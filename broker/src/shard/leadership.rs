//! Handles gaining and losing leadership of a Raft group, and defers entries that need newer
//! metadata.
//!
//! Lives on: every shard; called in log order, like `apply.rs`.
//!
//! A partition accepts and serves batches ([`PartitionState::leads`]) only when its group's new
//! leader has applied all entries before its term *and* the shard's image names it as leader,
//! because the leader epoch stamped into batches comes from the image. When leadership is lost,
//! uncommitted proposals are rolled back at once, and their waiters learn that the outcome is
//! unknown.
//!
//! Metadata and data travel in different logs, so a follower may receive batches of a partition
//! that it does not know yet. A leader whose metadata is newer than the index it last announced
//! therefore first writes the new index to the group's log (a `Control` entry of 8 bytes). A
//! replica with older metadata defers the group's entries until it catches up. A standalone node
//! skips both steps. So does a node that recovers from a lost majority, since any newer metadata is
//! lost.
//!
//! [`PartitionState::leads`]: crate::partition::PartitionState

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_group::{
    Committed, EntryKind, Leadership, LeadershipChange, ProposeError, RaftIndex, ReplicaId,
};
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep, timeout};
use storage::wal::FRAME_ALIGNMENT;

use super::apply::apply_entry;
use super::{AppendError, METADATA_SHARD, Partition, Shard};
use crate::ids::{METADATA_GROUP, NodeId, PartitionId, RaftGroupId};
use crate::metadata::{Image, LeaderAnnouncement};

/// The timeout for a metadata barrier entry, and the interval for polling whether it is applied.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The most deferred bytes on a shard. Beyond that, a waiting group accepts no more entries; they
/// are resent or copied later.
const HELD_BYTES_MAX: usize = 64 << 20;

/// An event that is deferred, in log order.
pub(super) enum Held {
    Entry(Committed),
    Leadership(LeadershipChange),
}

/// A group that waits for metadata.
pub(super) struct HeldGroup {
    until: u64,
    waiting: VecDeque<Held>,
    /// The total size of the deferred events.
    bytes: usize,
}

impl Held {
    fn bytes(&self) -> usize {
        match self {
            // A small entry pins a whole frame.
            Held::Entry(committed) => committed.payload.len().max(FRAME_ALIGNMENT),
            Held::Leadership(_) => 0,
        }
    }
}

/// The node that holds this replica.
pub(crate) fn node_of(replica: ReplicaId) -> Option<NodeId> {
    replica.node().and_then(|node| i32::try_from(node).ok()).map(NodeId)
}

/// The metadata index that a `Control` entry of a data group requires.
fn required_metadata(committed: &Committed) -> Option<u64> {
    if committed.raft_group == METADATA_GROUP || committed.kind != EntryKind::Control {
        return None;
    }
    committed.payload.as_ref().try_into().ok().map(u64::from_le_bytes)
}

impl Shard {
    /// Whether `image` names this node as the leader of `group`, in the term that it leads in.
    pub(crate) fn leads_in_image(&self, image: &Image, group: RaftGroupId) -> bool {
        let announced = image.groups.get(&group);
        announced.is_some_and(|announced| {
            announced.leader == Some(image.node) && self.leads_in(group, announced.term)
        })
    }

    /// Whether the last leadership change that this shard applied made it leader of `group` in
    /// `term`. Changes are applied in order with the entries, so the group itself may already be in
    /// a later term, especially after this node was starved of CPU.
    pub(crate) fn leads_in(&self, group: RaftGroupId, term: u64) -> bool {
        self.led.borrow().get(&group) == Some(&term)
    }

    /// Whether a partition that is not on this shard exists, and is therefore on another node.
    pub(crate) fn is_elsewhere(&self, id: PartitionId) -> bool {
        let image = self.image();
        let topic = image.topic_by_id(id.topic);
        topic.is_some_and(|topic| {
            usize::try_from(id.index).is_ok_and(|i| i < topic.partitions.len())
        })
    }

    pub(super) fn must_hold(&self, committed: &Committed) -> bool {
        self.is_held(committed.raft_group) || self.lacks(committed).is_some()
    }

    pub(crate) fn is_held(&self, group: RaftGroupId) -> bool {
        self.held.borrow().contains_key(&group)
    }

    fn lacks(&self, committed: &Committed) -> Option<u64> {
        let required = required_metadata(committed).filter(|index| *index > self.image().index);
        let never_comes = self.node.is_recovering_alone.load(Ordering::Relaxed);
        required.filter(|_| !never_comes && !runtime::mutant::is("metadata-not-waited-for"))
    }

    pub(super) fn hold(&self, group: RaftGroupId, held: Held) {
        let until = match &held {
            Held::Entry(committed) => self.lacks(committed).unwrap_or_default(),
            Held::Leadership(_) => 0,
        };
        let mut groups = self.held.borrow_mut();
        if !groups.contains_key(&group) {
            let has = self.image().index;
            tracing::debug!(%group, until, has, shard = %self.id, "entries wait for metadata");
        }
        let new = || HeldGroup { until, waiting: VecDeque::new(), bytes: 0 };
        let of_group = groups.entry(group).or_insert_with(new);
        of_group.bytes += held.bytes();
        of_group.waiting.push_back(held);
    }

    /// Whether a group waits for metadata and so much is deferred that it accepts no more entries.
    pub(crate) fn is_hold_limit_reached(&self, group: RaftGroupId) -> bool {
        let held = self.held.borrow();
        let bytes = || held.values().map(|of_group| of_group.bytes).sum::<usize>();
        held.contains_key(&group) && bytes() >= HELD_BYTES_MAX
    }

    /// Applies the deferred events that were waiting for the current image.
    pub(super) fn apply_held(self: &Rc<Self>) {
        let index = self.image().index;
        let due = |group: &HeldGroup| group.until <= index;
        let groups: Vec<RaftGroupId> =
            self.held.borrow().iter().filter(|(_, held)| due(held)).map(|(id, _)| *id).collect();
        for group in groups {
            let Some(held) = self.held.borrow_mut().remove(&group) else { continue };
            let mut waiting = held.waiting;
            while let Some(next) = waiting.pop_front() {
                match next {
                    Held::Entry(committed) => match self.lacks(&committed) {
                        Some(until) => {
                            waiting.push_front(Held::Entry(committed));
                            let bytes = waiting.iter().map(Held::bytes).sum();
                            let held = HeldGroup { until, waiting, bytes };
                            self.held.borrow_mut().insert(group, held);
                            break;
                        }
                        None => apply_entry(self, &committed),
                    },
                    Held::Leadership(change) => self.leadership_changed(change),
                }
            }
        }
    }

    /// Ensures that replicas know the partition before they apply its first batch. Returns false if
    /// the Raft log has no room for the entry now.
    pub(super) fn bind_metadata(
        &self,
        partition: &Partition,
        group: RaftGroupId,
    ) -> Result<bool, AppendError> {
        let Some(cluster) = self.cluster() else {
            return Ok(true);
        };
        if partition.created_at.get() <= cluster.bound_metadata(group) {
            return Ok(true);
        }
        let index = self.image().index;
        match self.raft.propose(group, EntryKind::Control, &index.to_le_bytes()) {
            Ok(_) => {
                cluster.bind_metadata(group, index);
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
    pub(crate) async fn write_metadata_barrier(&self, group: RaftGroupId) -> Option<RaftIndex> {
        let cluster = self.cluster()?;
        let index = self.image().index;
        let ticket = match self.raft.propose(group, EntryKind::Control, &index.to_le_bytes()) {
            Ok(ticket) => ticket,
            Err(error) => {
                tracing::debug!(%group, %error, "failed to propose a metadata barrier");
                return None;
            }
        };
        cluster.bind_metadata(group, index);
        let applied = async {
            while self.applied(group).is_none_or(|applied| applied < ticket.index) {
                sleep(POLL_INTERVAL).await;
            }
        };
        let leads = || self.leads_in(group, ticket.term.0);
        (timeout(BARRIER_TIMEOUT, applied).await.is_ok() && leads()).then_some(ticket.index)
    }

    /// Applies a leadership change of a group, in order with its entries.
    pub(super) fn leadership_changed(self: &Rc<Self>, change: LeadershipChange) {
        match change.raft_group {
            METADATA_GROUP => self.metadata_leadership_changed(change),
            group => match change.leadership {
                Leadership::Ready => self.lead_group(group, change.term.0),
                Leadership::Elected => {}
                Leadership::Following(_) => self.follow_group(group, change.term.0),
            },
        }
    }

    fn lead_group(self: &Rc<Self>, group: RaftGroupId, term: u64) {
        tracing::debug!(%group, term, shard = %self.id, "became group leader");
        self.led.borrow_mut().insert(group, term);
        if let Some(cluster) = self.cluster() {
            cluster.bind_metadata(group, 0);
        }
        self.begin_isr(group);
        let shard = self.clone();
        let announce = async move {
            // Locally first: a client that learns of it from another node may connect at once.
            shard.announce_leader(shard.leader_announcement(&shard.image(), group, term)).await;
            if shard.leads_in(group, term) {
                shard.broadcast_leader(shard.leader_announcement(&shard.image(), group, term));
            }
        };
        task::spawn(Class::Latency, announce).detach();
    }

    fn follow_group(self: &Rc<Self>, group: RaftGroupId, term: u64) {
        if self.led.borrow_mut().remove(&group).is_none() {
            return;
        }
        tracing::debug!(%group, term, shard = %self.id, "lost group leadership");
        let now = Instant::now();
        for partition in self.owned() {
            let mut state = partition.state.borrow_mut();
            if state.group == group {
                for missing in state.become_follower() {
                    self.rejected.borrow_mut().note(partition.id, missing, now);
                }
            }
        }
        self.replica_acks.borrow_mut().forget(group);
        let announced = LeaderAnnouncement { group: group.0, leader: None, term, isr: None };
        let note = move |there: &Rc<Shard>| {
            if there.metadata_writer().annotate(|image| image.note_step_down(group, term)) {
                there.publish_soon();
            }
            task::spawn(Class::Latency, there.clone().note_leaders(vec![announced])).detach();
        };
        self.send_to(METADATA_SHARD, note);
    }

    fn metadata_leadership_changed(self: &Rc<Self>, change: LeadershipChange) {
        let controller = match change.leadership {
            Leadership::Ready => Some(self.node.node_id()),
            Leadership::Elected => None,
            Leadership::Following(leader) => {
                self.metadata_writer().lost_leadership();
                leader.and_then(node_of)
            }
        };
        let Some(cluster) = self.cluster() else {
            return;
        };
        let note = |image: &mut Image| {
            let changed = image.controller != controller;
            image.controller = controller;
            changed
        };
        if self.metadata_writer().annotate(note) {
            self.publish_soon();
        }
        if change.leadership == Leadership::Ready {
            cluster.on_metadata_leadership(self);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use bytes::Bytes;
    use raft_group::{Apply, Committed, EntryKind, RaftIndex, Term};
    use storage::wal::WalPosition;

    use super::HELD_BYTES_MAX;
    use crate::ids::RaftGroupId;
    use crate::shard::Applier;
    use crate::shard::bench::on_a_shard;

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
            let (shard, mut applier) = (&bench.shard, Applier::new(&bench.shard));
            applier.apply(entry(GROUP, 2, &NEWER.to_le_bytes()));
            assert!(shard.is_held(GROUP) && !shard.is_hold_limit_reached(GROUP));
            applier.apply(entry(GROUP, 3, &vec![0; HELD_BYTES_MAX]));
            assert!(shard.is_hold_limit_reached(GROUP));
            assert!(!shard.is_hold_limit_reached(RaftGroupId(1)), "it waits for nothing");
            shard.metadata_writer().advance(NEWER, 1);
            shard.publish_metadata().await;
            assert!(!shard.is_held(GROUP) && !shard.is_hold_limit_reached(GROUP));
        });
    }

    #[test]
    fn a_node_recovering_from_a_lost_majority_does_not_wait_for_lost_metadata() {
        on_a_shard(|bench| async move {
            let needs = entry(GROUP, 2, &NEWER.to_le_bytes());
            assert!(bench.shard.must_hold(&needs));
            bench.shard.node.is_recovering_alone.store(true, Ordering::Relaxed);
            assert!(!bench.shard.must_hold(&needs));
        });
    }
}
