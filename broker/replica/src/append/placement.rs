//! Gives a validated batch its offsets, and puts it into the open window or its partition's queue.
//!
//! Lives on: the shard that owns the partition. Nothing here waits, and room is checked before any
//! state changes.

use std::rc::Rc;

use config::{ConditionalAppend, Durability};
use context::WalReason;
use metadata::Offset;
use partition::{AppendOutcome, PartitionState};
use raft_group::{ProposeError, WindowFull};
use record::{BatchRejection, Validated};
use runtime::Mutant;

use crate::acks::append_error::AppendError;
use crate::acks::append_part::{AppendPart, Appended, Origin, Proposal};
use crate::acks::queued_acks::PENDING_INDEX;
use crate::acks::replica_acks::ReplicaAcks;
use crate::append::appender::{Appender, Request};
use crate::append::condition::check_condition;
use crate::extents::route::Route;
use crate::format::entry;
use crate::handles::raft::raft_durability;
use crate::partitions::partition::Partition;
use crate::partitions::waiters::ProduceTicket;

/// The result of a placement; `None` if the batch must wait for room.
type Placed = Result<Option<Appended>, AppendError>;

/// One batch on its way into the Raft log.
pub(super) struct Placement<'a> {
    pub appender: &'a Appender,
    pub partition: &'a Rc<Partition>,
    pub part: &'a AppendPart,
    pub validated: &'a Validated,
    pub request: &'a Request<'a>,
}

impl Placement<'_> {
    /// Places the batch, and makes its request wait for the commit and for `replica_acks`.
    pub fn place(&self, replica_acks: Option<ReplicaAcks>) -> Placed {
        let Placement { appender, partition, request, .. } = *self;
        let mut state = partition.state.borrow_mut();

        let is_bound = appender.leadership.bind_metadata(partition, state.group())?;
        if !is_bound {
            return Ok(None);
        }

        let queues = &appender.extent_queues;
        let bytes = self.stored().len();
        let is_from_coordinator = request.origin == Origin::Coordinator;
        let placed = match queues.route_batch(partition, &state, bytes, is_from_coordinator) {
            Route::Extent => self.place_in_queue(&mut state, replica_acks)?,
            Route::Wal(reason) => self.place_in_window(&mut state, replica_acks, reason)?,
        };
        drop(state);

        if let Some(appended) = &placed {
            let Appender { acknowledger, backlog, .. } = appender;
            request.queued.watch(acknowledger, backlog, partition, appended, request.join);
        }
        Ok(placed)
    }

    fn stored(&self) -> &[u8] {
        self.validated.bytes(&self.part.records)
    }

    fn place_in_window(
        &self,
        state: &mut PartitionState,
        acks: Option<ReplicaAcks>,
        reason: WalReason,
    ) -> Placed {
        let durability = raft_durability(state.config());
        let mut window = match self.appender.raft.open_window(state.group(), durability) {
            Ok(window) => window,
            Err(ProposeError::Backlog { .. }) => return Ok(None),
            Err(ProposeError::Stopped) => return Err(AppendError::Stopping),
            Err(_) => return Err(AppendError::NotLeader),
        };

        let room = window.check_room(entry::ITEM_HEADER_BYTES + self.stored().len());
        if !has_room(room)? {
            return Ok(None);
        }

        let outcome = self.assign_offsets(state)?;
        if let AppendOutcome::Appended { base_offset, .. } = outcome {
            let memory = state.config().durability == Durability::Memory
                && !self.validated.header.is_control();
            let stamp = |copy: &mut [u8]| {
                self.validated.patch(copy);
                record::stamp(copy, base_offset, state.leader_epoch());
            };
            entry::append_batch(&mut window, memory, self.partition.id, self.stored(), stamp)
                .expect("room was checked");
            self.appender.extent_queues.took_wal(reason, self.stored().len());
        }

        // The original of a duplicate batch is already in the log or in this window.
        let index = window.ticket().index.0 - u64::from(window.is_empty());
        drop(window);
        Ok(Some(self.await_commit(state, outcome, acks, index)))
    }

    fn place_in_queue(&self, state: &mut PartitionState, acks: Option<ReplicaAcks>) -> Placed {
        let queues = &self.appender.extent_queues;
        let room = queues.check_room(entry::ITEM_HEADER_BYTES + self.stored().len());
        if !has_room(room)? {
            return Ok(None);
        }

        let outcome = self.assign_offsets(state)?;
        if let AppendOutcome::Appended { base_offset, .. } = outcome {
            queues.push(self.partition, state, &self.part.records, self.validated, base_offset);
        }

        // The commit of a queued batch implies that a majority holds it.
        let mut acks = acks.filter(|it| *it != ReplicaAcks::Held);
        if Mutant::QueuedBatchSkipsReplicaAcks.is_on() {
            acks = None;
        }

        Ok(Some(self.await_commit(state, outcome, acks, PENDING_INDEX)))
    }

    fn assign_offsets(&self, state: &mut PartitionState) -> Result<AppendOutcome, AppendError> {
        let Placement { appender, partition, part, request, .. } = *self;
        let batch = &self.validated.header;

        let follows_rejected = appender.retries.hold_back(partition.id, batch);
        if follows_rejected && !state.continues(batch) {
            return Err(AppendError::TooEarly);
        }

        let checks_condition = state.config().conditional_append != ConditionalAppend::Off
            && request.origin != Origin::Coordinator
            && !batch.is_control();
        if checks_condition {
            check_condition(state, batch, &part.records)?;
        }

        let known = state.producers().counts();
        let source = (request.source_of)(part);
        let outcome = state.propose(batch, source, request.producer_clock_ms)?;
        appender.retries.record_appended(partition.id, batch);

        appender.producers.count_added(known, state.producers().counts());
        if let Origin::Client { sender, .. } = request.origin
            && state.producers().counts().states > known.states
        {
            appender.producers.count_sender(sender);
        }

        match outcome {
            AppendOutcome::Appended { .. } => self.count_traffic(),
            AppendOutcome::Duplicate(_) => appender.shard.metrics.produce_duplicates.add(1),
        }
        Ok(outcome)
    }

    fn count_traffic(&self) {
        let Placement { appender, partition, .. } = *self;
        let records = self.validated.header.data_records();
        let bytes = self.stored().len();

        appender.shard.metrics.produce_batches.add(1);
        appender.shard.metrics.produce_bytes.add(bytes as u64);
        appender.shard.metrics.produce_records.add(records);
        partition.traffic.count_in(records, bytes);
        partition.load.count_in(bytes);
        appender.extent_queues.count_batch(partition, bytes);
    }

    /// Registers the request's waiters for a batch in the entry `index`.
    fn await_commit(
        &self,
        state: &PartitionState,
        outcome: AppendOutcome,
        acks: Option<ReplicaAcks>,
        index: u64,
    ) -> Appended {
        let (base_offset, last_offset, log_append_time_ms) = match outcome {
            AppendOutcome::Appended { base_offset, last_offset } => {
                (base_offset, last_offset, self.validated.log_append_time_ms())
            }
            AppendOutcome::Duplicate(it) => (it.base_offset, it.last_offset, it.timestamp),
        };

        let join = self.request.join;
        let is_committed = last_offset < state.high_watermark();
        if !is_committed && acks != Some(ReplicaAcks::Held) {
            let ticket = ProduceTicket::take(join);
            self.partition.waiters.borrow_mut().wait_commit(last_offset, ticket);
        }

        // A queued batch has no index yet; `QueuedAcks` waits for its replica acknowledgements.
        if let Some(acks) = acks
            && index != PENDING_INDEX
            && !(is_committed && acks == ReplicaAcks::Held)
        {
            self.appender.acknowledger.wait_replica_acks(state.group(), acks, index, join);
        }

        Appended {
            base_offset: Offset(base_offset),
            last_offset: Offset(last_offset),
            log_append_time_ms,
            log_start_offset: Offset(state.earliest_offset()),
            proposal: Proposal {
                incarnation: self.partition.incarnation,
                leadership_generation: state.leadership_generation(),
                replica_acks: acks.map(|acks| (state.group(), acks, index)),
            },
        }
    }
}

fn has_room(room: Result<(), WindowFull>) -> Result<bool, AppendError> {
    match room {
        Ok(()) => Ok(true),
        Err(WindowFull::Later { .. }) => Ok(false),
        // No topic config allows more. A client that gets MESSAGE_TOO_LARGE splits the batch.
        Err(WindowFull::Never { bytes, bytes_max }) => {
            Err(BatchRejection::TooLarge { size: bytes, max: bytes_max }.into())
        }
    }
}
