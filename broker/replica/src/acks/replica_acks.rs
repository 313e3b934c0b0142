//! Produce acknowledgements that wait for less or for more than the commit of an entry.
//!
//! - Less: a topic with `memory` durability and several voters. A majority *holds* the entry in its
//!   page cache; the disks follow within milliseconds. Readers still see it only once it is
//!   committed.
//! - More: `min.insync.replicas` above a majority. The entry is committed and readable, but an
//!   `acks=all` request waits until that many voters have it on disk.
//!
//! Lives on: every shard, for the groups that it leads. A group's indexes advance in order, so each
//! requirement has a queue. When leadership is lost, all waiters are woken and get a not-leader
//! error.
//!
//! Bound: one ticket per part of a pending request. Tickets of timed-out requests are removed by
//! [`ReplicaAckWaiters::forget_expired`].

use std::collections::{BTreeMap, VecDeque};

use metadata::RaftGroupId;

use crate::partitions::waiters::ProduceTicket;

/// The replica acknowledgements that a batch needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReplicaAcks {
    /// In the page cache of a majority.
    Held,
    /// Durable on this many voters, more than a majority.
    Durable(usize),
}

/// The index up to which a group meets one requirement, and the waiters for later indexes.
#[derive(Default)]
struct WaitQueue {
    reached: u64,
    waiting: VecDeque<(u64, ProduceTicket)>,
}

/// Produce requests that wait for replica acknowledgements, by group and requirement.
#[derive(Default)]
pub(crate) struct ReplicaAckWaiters(BTreeMap<(RaftGroupId, ReplicaAcks), WaitQueue>);

impl ReplicaAckWaiters {
    /// Completes a ticket once the group meets the requirement up to `index`. Returns false,
    /// without taking a ticket, if it already does.
    pub fn wait(
        &mut self,
        group: RaftGroupId,
        replica_acks: ReplicaAcks,
        index: u64,
        ticket: impl FnOnce() -> ProduceTicket,
    ) -> bool {
        let queue = self.0.entry((group, replica_acks)).or_default();
        if queue.reached >= index {
            return false;
        }
        let at = queue.waiting.partition_point(|(other, _)| *other <= index);
        queue.waiting.insert(at, (index, ticket()));
        true
    }

    /// Records that the group meets the requirement up to `index`, and completes those waiters.
    pub(crate) fn reached(&mut self, group: RaftGroupId, replica_acks: ReplicaAcks, index: u64) {
        let Some(queue) = self.0.get_mut(&(group, replica_acks)) else { return };
        queue.reached = queue.reached.max(index);
        while queue.waiting.front().is_some_and(|(at, _)| *at <= index) {
            queue.waiting.pop_front();
        }
    }

    /// Whether the group is known to meet the requirement up to `index`.
    pub fn has(&self, group: RaftGroupId, replica_acks: ReplicaAcks, index: u64) -> bool {
        self.0.get(&(group, replica_acks)).is_some_and(|queue| queue.reached >= index)
    }

    /// Wakes all waiters of a group that this shard no longer leads.
    pub(crate) fn forget(&mut self, group: RaftGroupId) {
        self.0.retain(|(of, _), _| *of != group);
    }

    /// Removes the tickets of requests that have timed out.
    pub(crate) fn forget_expired(&mut self) {
        for queue in self.0.values_mut() {
            queue.waiting.retain(|(_, ticket)| !ticket.is_expired());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partitions::waiters::ProduceJoin;

    const GROUP: RaftGroupId = RaftGroupId(3);

    #[test]
    fn each_queue_completes_in_order_and_independently() {
        let mut waiters = ReplicaAckWaiters::default();
        let (held, durable) = (ProduceJoin::new(), ProduceJoin::new());
        assert!(waiters.wait(GROUP, ReplicaAcks::Held, 5, || ProduceTicket::take(&held)));
        assert!(waiters.wait(GROUP, ReplicaAcks::Durable(3), 5, || ProduceTicket::take(&durable)));
        waiters.reached(GROUP, ReplicaAcks::Held, 4);
        assert!(held.is_open());
        waiters.reached(GROUP, ReplicaAcks::Held, 5);
        assert!(!held.is_open() && durable.is_open());
        assert!(
            waiters.has(GROUP, ReplicaAcks::Held, 5) && !waiters.has(GROUP, ReplicaAcks::Held, 6)
        );
        assert!(!waiters.has(GROUP, ReplicaAcks::Durable(3), 5));
        assert!(!waiters.wait(GROUP, ReplicaAcks::Held, 5, || unreachable!("already reached")));
        waiters.reached(GROUP, ReplicaAcks::Durable(3), 9);
        assert!(!durable.is_open());
    }

    #[test]
    fn losing_leadership_wakes_all_waiters_and_clears_the_progress() {
        let mut waiters = ReplicaAckWaiters::default();
        let (mine, other) = (ProduceJoin::new(), ProduceJoin::new());
        waiters.wait(GROUP, ReplicaAcks::Durable(3), 7, || ProduceTicket::take(&mine));
        waiters.wait(RaftGroupId(4), ReplicaAcks::Durable(3), 7, || ProduceTicket::take(&other));
        waiters.reached(GROUP, ReplicaAcks::Durable(3), 6);
        waiters.forget(GROUP);
        assert!(!mine.is_open() && other.is_open());
        assert!(!waiters.has(GROUP, ReplicaAcks::Durable(3), 1));
    }

    #[test]
    fn timed_out_waiters_are_removed_while_a_voter_is_offline() {
        let mut waiters = ReplicaAckWaiters::default();
        let (gone, patient) = (ProduceJoin::new(), ProduceJoin::new());
        waiters.wait(GROUP, ReplicaAcks::Durable(3), 7, || ProduceTicket::take(&gone));
        waiters.wait(GROUP, ReplicaAcks::Durable(3), 8, || ProduceTicket::take(&patient));
        gone.expire();
        waiters.forget_expired();
        assert!(!gone.is_open() && patient.is_open());
    }
}
