//! The conditions for acknowledging a batch, and their check just before the response.
//!
//! Lives on: the shard that owns the partition. A request completes when its last part does. By
//! then the partition of an earlier part may have lost leadership, left the shard and returned. An
//! offset below the high watermark therefore proves nothing by itself: another leader may have
//! assigned it to other records.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use config::{Durability, TopicConfig};
use context::Images;
use metadata::RaftGroupId;
use raft_group::RaftIndex;
use runtime::Mutant;

use crate::acks::append_error::AppendError;
use crate::acks::append_part::{AppendPart, AppendResponse, Appended, Proposal};
use crate::acks::produce_timeouts::ProduceTimeouts;
use crate::acks::replica_acks::{ReplicaAckWaiters, ReplicaAcks};
use crate::handles::membership::Membership;
use crate::handles::raft::Raft;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::partitions::waiters::{ProduceJoin, ProduceTicket};

/// Decides when a batch may be acknowledged.
pub(crate) struct Acknowledger {
    images: Images,
    partitions: Partitions,
    membership: Membership,
    raft: Rc<Raft>,
    waiters: RefCell<ReplicaAckWaiters>,
    timeouts: ProduceTimeouts,
}

impl Acknowledger {
    pub(crate) fn new(
        images: &Images,
        partitions: &Partitions,
        membership: &Membership,
        raft: &Rc<Raft>,
    ) -> Rc<Acknowledger> {
        Rc::new(Acknowledger {
            images: images.clone(),
            partitions: partitions.clone(),
            membership: membership.clone(),
            raft: raft.clone(),
            waiters: RefCell::default(),
            timeouts: ProduceTimeouts::default(),
        })
    }

    /// The replica acknowledgements that a batch needs, or `None` if it just waits for the commit.
    /// Fails if fewer than `min.insync.replicas` replicas are in sync. A group of one replica is
    /// always in sync and needs no check.
    pub(crate) fn required_replica_acks(
        &self,
        group: RaftGroupId,
        config: &TopicConfig,
        all: bool,
    ) -> Result<Option<ReplicaAcks>, AppendError> {
        let memory = config.durability == Durability::Memory;
        let least = if all { usize::try_from(config.min_insync_replicas).unwrap_or(1) } else { 1 };
        if !self.membership.is_member() || (least <= 1 && !memory) {
            return Ok(None);
        }

        let image = self.images.current();
        let Some(view) = image.groups.get(&group) else { return Ok(None) };
        let least = view.voters.len().min(least);
        let in_sync = || view.in_sync().iter().filter(|node| image.is_live(**node)).count();
        if least > 1 && in_sync() < least {
            return Err(AppendError::NotEnoughReplicas);
        }

        let majority = view.voters.len() / 2 + 1;
        let mut exceeds_majority = least > majority;
        if Mutant::MinInSyncNotWaitedFor.is_on() {
            exceeds_majority = false;
        }

        if exceeds_majority {
            Ok(Some(ReplicaAcks::Durable(least)))
        } else if memory && view.voters.len() > 1 {
            Ok(Some(ReplicaAcks::Held))
        } else {
            Ok(None)
        }
    }

    pub(crate) fn wait_replica_acks(
        &self,
        group: RaftGroupId,
        replica_acks: ReplicaAcks,
        index: u64,
        join: &Rc<ProduceJoin>,
    ) {
        let ticket = || ProduceTicket::take(join);
        let waits = self.waiters.borrow_mut().wait(group, replica_acks, index, ticket);
        if waits && let ReplicaAcks::Durable(voters) = replica_acks {
            self.raft.request_replica_acks(group, RaftIndex(index), voters);
        }
    }

    /// Records that the group meets the requirement up to `index`, and completes those waiters.
    pub(crate) fn reached(&self, group: RaftGroupId, replica_acks: ReplicaAcks, index: u64) {
        self.waiters.borrow_mut().reached(group, replica_acks, index);
    }

    /// Wakes all waiters of a group that this shard no longer leads.
    pub(crate) fn forget(&self, group: RaftGroupId) {
        self.waiters.borrow_mut().forget(group);
    }

    /// Waits until all tickets of `join` are completed, or for `time_limit`.
    pub(crate) async fn wait(&self, join: &Rc<ProduceJoin>, time_limit: Duration) {
        self.timeouts.watch(join, time_limit);

        let is_complete = join.done().await;
        if !is_complete {
            self.forget_expired();
        }
    }

    /// Removes the tickets of requests that have timed out.
    pub(crate) fn forget_expired(&self) {
        self.waiters.borrow_mut().forget_expired();
    }

    /// Turns each result that cannot be acknowledged into an error. The wait may have been cut
    /// short by the request's timeout, the removal of the partition or the loss of leadership.
    pub(crate) fn check_acknowledged(
        &self,
        parts: &[AppendPart],
        responses: &mut [AppendResponse],
    ) {
        for (part, (_, response)) in parts.iter().zip(responses) {
            let Ok(appended) = response else { continue };
            let error = match self.partitions.get(part.partition) {
                None => Some(AppendError::absent(&self.partitions, part.partition)),
                Some(partition) => self.missing(&partition, appended),
            };
            if let Some(error) = error {
                *response = Err(error.into());
            }
        }
    }

    /// The reason why a batch cannot be acknowledged, if any.
    fn missing(&self, partition: &Partition, appended: &Appended) -> Option<AppendError> {
        let Proposal { incarnation, leadership_generation, replica_acks } = appended.proposal;
        if partition.incarnation != incarnation {
            return Some(AppendError::NotLeader);
        }

        let Appended { base_offset, last_offset, .. } = appended;
        assert!(base_offset <= last_offset, "a batch spans {base_offset:?} to {last_offset:?}");

        let state = partition.state.borrow();
        let committed = state.has_committed(leadership_generation, appended.last_offset.0);
        let leads = state.leadership_generation() == leadership_generation;
        let has = |(group, replica_acks, index)| {
            leads && self.waiters.borrow().has(group, replica_acks, index)
        };
        let has_acks = replica_acks.is_some_and(has);

        // `Durable` is required in addition to the commit; `Held` is enough without it.
        let asks_for_more = matches!(replica_acks, Some((_, ReplicaAcks::Durable(_), _)));
        let is_acknowledged =
            if asks_for_more { committed && has_acks } else { committed || has_acks };

        if is_acknowledged {
            None
        } else if !leads {
            Some(AppendError::NotLeader)
        } else if committed {
            Some(AppendError::NotEnoughReplicasAfterAppend)
        } else {
            Some(AppendError::TimedOut)
        }
    }
}
