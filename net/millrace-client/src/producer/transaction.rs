//! The client's side of transactions, in versions 1 and 2 (KIP-890).
//!
//! One request to a coordinator is pending at a time, and it is retried until it has a result. A
//! transaction ends only once all its batches have outcomes. Every abort leads to a new epoch,
//! which restarts the sequences and fences batches that are still on their way: in version 2 by
//! EndTxn itself, in version 1 by an InitProducerId after it. So does a commit after a lost
//! request, which could otherwise arrive late and end the next transaction (KAFKA-17754).
//!
//! A transaction's timeout and a successor both bump the epoch. The client aborts to tell them
//! apart: in version 2, the coordinator accepts that abort only after a timeout.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::BufMut;
use protocol::ErrorCode as Code;
use protocol::wire::Reader;

use super::Fencing;
use super::inputs::Inputs;
use super::message::{read_producer_id, write_init_producer_id, write_producer_id};
use super::queue::ProducerId;
use crate::consumer::Counters;
use crate::context::Context;
use crate::metadata::{Coordinator, Metadata, read_topic_ids, write_request};
use crate::network::{Call, Response, Role};
use crate::options::millis;
use crate::wire::{Api, Parsed, ReadFields, WriteFields, decisive_code, is_unknown_topic};
use crate::{Error, ErrorClass, Event, GroupOffsets, Options, TopicPartition};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Standby {
        is_connected: bool,
    },
    Idle,
    Open,
    Committing,
    Aborting,
    /// For good.
    Failed,
}

#[derive(Debug)]
enum Step {
    Init,
    AddPartitions(Vec<TopicPartition>),
    AddGroup,
    /// With the number of partitions.
    CommitOffsets(usize),
    /// TxnOffsetCommit names topics without their ids, so this follows it. If a topic is deleted
    /// later, the group's coordinator drops the offsets itself.
    CheckTopics,
    End {
        commits: bool,
    },
}

#[derive(Debug)]
pub(super) struct Transactions {
    coordinator: Coordinator,
    producer: Option<ProducerId>,
    needs_epoch: bool,
    /// Whether a request of this epoch got no response.
    has_lost_request: bool,
    is_v2: bool,
    phase: Phase,
    /// Why the transaction cannot commit, or why the producer has failed.
    failure: Option<Error>,
    /// Why the latest commit became an abort, if a repetition would fail in the same way.
    pub hopeless: Option<Error>,
    /// Whether the coordinator may know the transaction.
    is_started: bool,
    /// Version 1 only.
    added: BTreeSet<TopicPartition>,
    inputs: Inputs,
    /// These four describe the offsets that are stored next.
    group_coordinator: Coordinator,
    is_group_added: bool,
    are_offsets_stored: bool,
    offsets_deadline: Option<Duration>,
    pending: Option<Step>,
    retry_at: Duration,
}

impl Transactions {
    pub fn new(id: &str, options: &Options, inputs: Inputs) -> Transactions {
        Transactions {
            coordinator: Coordinator::new(Role::Transaction, id),
            producer: None,
            needs_epoch: true,
            has_lost_request: false,
            is_v2: false,
            phase: if options.standby {
                Phase::Standby { is_connected: false }
            } else {
                Phase::Idle
            },
            failure: None,
            hopeless: None,
            is_started: false,
            added: BTreeSet::new(),
            inputs,
            group_coordinator: Coordinator::new(
                Role::TransactionGroup,
                options.group_id.as_deref().unwrap_or(""),
            ),
            is_group_added: false,
            are_offsets_stored: false,
            offsets_deadline: None,
            pending: None,
            retry_at: Duration::ZERO,
        }
    }

    pub fn id(&self) -> &str {
        self.coordinator.key()
    }

    pub fn is_v2(&self) -> bool {
        self.is_v2
    }

    pub fn is_ending(&self) -> bool {
        matches!(self.phase, Phase::Committing | Phase::Aborting)
    }

    pub fn fencing(&self) -> Fencing {
        match (self.phase, self.failure.as_ref().map(Error::class)) {
            (Phase::Failed, class) => {
                Fencing::Failed { is_fenced: class == Some(ErrorClass::Fenced) }
            }
            (Phase::Standby { .. }, _) => Fencing::Standby,
            _ if self.producer.is_none() => Fencing::Pending,
            _ => Fencing::Done,
        }
    }

    pub fn take_over(&mut self) {
        if let Phase::Standby { .. } = self.phase {
            self.phase = Phase::Idle;
        }
    }

    /// Whether it has the epoch for its next batch, or as a standby the connections to get one.
    /// Errors: that of a failed producer.
    pub fn is_ready(&self) -> Result<bool, Error> {
        match (self.phase, &self.failure) {
            (Phase::Failed, Some(failure)) => Err(failure.clone()),
            (Phase::Standby { is_connected }, _) => Ok(is_connected),
            _ => Ok(!self.needs_epoch),
        }
    }

    fn has_pending_offsets(&self) -> bool {
        self.inputs.front().is_some() && self.doom().is_none()
    }

    fn check_phase(&self, phase: Phase) -> Result<(), Error> {
        let problem = match (self.phase, &self.failure) {
            (current, _) if current == phase => return Ok(()),
            (Phase::Failed, Some(failure)) => return Err(failure.clone()),
            (Phase::Idle | Phase::Failed, _) => "no transaction is open; begin one",
            (Phase::Standby { .. }, _) => "this producer is a standby; take over first",
            (Phase::Open, _) => "a transaction is open; commit or abort it",
            (Phase::Committing | Phase::Aborting, _) => "a transaction is ending; await its event",
        };
        Err(Error::WrongState { problem })
    }

    /// Whether the transaction takes records and offsets.
    #[inline]
    fn check_open(&self) -> Result<(), Error> {
        self.check_phase(Phase::Open)?;
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Precedes each record.
    #[inline]
    pub fn admit_record(&mut self) -> Result<(), Error> {
        self.check_open().map(|()| self.inputs.on_output())
    }

    pub fn check_idle(&self) -> Result<(), Error> {
        self.check_phase(Phase::Idle)
    }

    pub fn begin(&mut self, consumer: Option<Arc<Counters>>) -> Result<(), Error> {
        self.check_idle()?;
        (self.phase, self.hopeless) = (Phase::Open, None);
        self.inputs.on_begun(consumer);
        Ok(())
    }

    pub fn end(&mut self, commits: bool) -> Result<(), Error> {
        self.check_phase(Phase::Open)?;
        match commits {
            true => self.failure = self.failure.take().or(self.inputs.complete().err()),
            // At once, so that the end of the abort does not undo a seek after this call.
            false => self.inputs.rewind(),
        }
        self.inputs.close();
        let can_commit = commits && self.failure.is_none();
        self.phase = if can_commit { Phase::Committing } else { Phase::Aborting };
        Ok(())
    }

    pub fn add_offsets(&mut self, offsets: GroupOffsets) -> Result<(), Error> {
        self.check_phase(Phase::Open)?;
        if self.inputs.is_full() {
            return Err(Error::BufferFull);
        }
        // A failed transaction takes them too, so that its abort reaches their consumer.
        let result = self.check_open();
        if !self.inputs.add(offsets) {
            self.failure.get_or_insert(Error::StaleOffsets);
        }
        result
    }

    /// The error for the queued records, if the transaction will not commit.
    pub fn doom(&self) -> Option<Error> {
        self.failure.clone().or((self.phase == Phase::Aborting).then_some(Error::Aborted))
    }

    pub fn may_write(&self, partition: TopicPartition) -> bool {
        self.doom().is_none() && (self.is_v2 || self.added.contains(&partition))
    }

    pub fn on_produce_sent(&mut self) {
        self.is_started = true;
    }

    /// A batch or a step has failed, so the transaction can only be aborted.
    pub fn on_failure(&mut self, cx: &mut Context, error: Error) {
        let is_fatal = error.class() == ErrorClass::Fenced
            || error
                .code()
                .is_some_and(|it| it.known() == Code::TransactionalIdAuthorizationFailed);
        match self.phase {
            _ if is_fatal => self.fail_producer(cx, error),
            Phase::Open => self.failure = self.failure.take().or(Some(error)),
            Phase::Committing => {
                self.hopeless = (error.class() == ErrorClass::Hopeless).then(|| error.clone());
                (self.phase, self.failure) = (Phase::Aborting, Some(error));
            }
            Phase::Standby { .. } | Phase::Idle | Phase::Aborting | Phase::Failed => {}
        }
    }

    fn fail_producer(&mut self, cx: &mut Context, error: Error) {
        if self.phase != Phase::Failed {
            (self.phase, self.failure) = (Phase::Failed, Some(error.clone()));
            self.inputs.abandon();
            cx.has_changed = true;
            cx.events.push(Event::ProducerFailed { error });
        }
    }

    /// Sends the next request, given the partitions with unfinished batches. Returns the producer's
    /// id while it is valid.
    pub fn run(&mut self, cx: &mut Context, active: &[TopicPartition]) -> Option<ProducerId> {
        if self.phase == Phase::Failed {
            return None;
        }
        if let Phase::Standby { is_connected } = &mut self.phase {
            *is_connected = self.coordinator.connection(cx).is_some();
            if !self.group_coordinator.key().is_empty() {
                self.group_coordinator.connection(cx);
            }
            return None;
        }
        if self.doom().is_some() && self.inputs.front().is_some() {
            self.inputs.skip_queued();
            cx.has_changed = true;
        }
        match &self.pending {
            Some(Step::CommitOffsets(_) | Step::CheckTopics) => self.group_coordinator.watch(cx),
            Some(_) => self.coordinator.watch(cx),
            None => {
                if let Some(step) = self.next_step(cx, active)
                    && cx.clock.has_reached(self.retry_at)
                {
                    self.send(cx, step);
                }
            }
        }
        self.producer.filter(|_| !self.needs_epoch)
    }

    fn next_step(&mut self, cx: &mut Context, active: &[TopicPartition]) -> Option<Step> {
        if self.has_pending_offsets() {
            let timeout = cx.options.delivery_timeout;
            let deadline = *self.offsets_deadline.get_or_insert_with(|| cx.clock.after(timeout));
            if cx.clock.has_reached(deadline) {
                self.on_failure(cx, Error::TimedOut);
                cx.has_changed = true;
            }
        }
        if self.is_ending() && active.is_empty() && !self.has_pending_offsets() {
            let commits = self.phase == Phase::Committing;
            if self.is_started {
                return Some(Step::End { commits });
            }
            self.finish(cx, commits);
        }
        if self.needs_epoch {
            return Some(Step::Init);
        }
        if self.doom().is_some() {
            return None;
        }
        let mut new = active.iter().filter(|it| !self.is_v2 && !self.added.contains(it)).peekable();
        if new.peek().is_some() {
            let mut partitions: Vec<TopicPartition> = new.copied().collect();
            partitions.sort_unstable();
            return Some(Step::AddPartitions(partitions));
        }
        let offsets = self.inputs.front()?;
        if self.group_coordinator.key() != offsets.group_id() {
            self.group_coordinator = Coordinator::new(Role::TransactionGroup, offsets.group_id());
        }
        match self.is_v2 || self.is_group_added {
            true if self.are_offsets_stored => Some(Step::CheckTopics),
            true => Some(Step::CommitOffsets(offsets.len())),
            false => Some(Step::AddGroup),
        }
    }

    fn coordinator_of(&mut self, step: &Step) -> &mut Coordinator {
        match step {
            Step::CommitOffsets(_) | Step::CheckTopics => &mut self.group_coordinator,
            _ => &mut self.coordinator,
        }
    }

    fn send(&mut self, cx: &mut Context, step: Step) {
        let Some(connection) = self.coordinator_of(&step).connection(cx) else { return };
        let api = match step {
            Step::Init => Api::INIT_PRODUCER_ID,
            Step::AddPartitions(_) => Api::ADD_PARTITIONS,
            Step::AddGroup => Api::ADD_OFFSETS,
            Step::CommitOffsets(_) => Api::TXN_OFFSET_COMMIT.in_transaction_version(self.is_v2),
            Step::CheckTopics => Api::METADATA,
            Step::End { .. } => Api::END_TXN.in_transaction_version(self.is_v2),
        };
        let timeout_ms = millis(cx.options.transaction_timeout);
        cx.send(connection, Call::Transaction, api, |out, metadata| match (&step, self.producer) {
            (Step::Init, current) | (_, current @ None) => {
                write_init_producer_id(out, Some(self.id()), timeout_ms, current);
            }
            (Step::CheckTopics, _) => self
                .inputs
                .front()
                .iter()
                .for_each(|it| write_request(out, it.topic_names(), false)),
            (step, Some(producer)) => self.write(out, step, producer, metadata),
        });
        self.is_started |= matches!(step, Step::CommitOffsets(_));
        if let Step::End { commits: true } = step {
            self.inputs.on_commit_sent();
        }
        self.pending = Some(step);
    }

    fn write(&self, out: &mut Vec<u8>, step: &Step, producer: ProducerId, metadata: &Metadata) {
        out.text(self.id());
        if let Step::CommitOffsets(_) = step {
            out.text(self.group_coordinator.key());
        }
        write_producer_id(out, producer);
        match step {
            Step::Init | Step::CheckTopics => {}
            Step::AddPartitions(partitions) => out.partitions(partitions, metadata),
            Step::AddGroup => out.text(self.group_coordinator.key()),
            Step::CommitOffsets(_) => self.inputs.front().iter().for_each(|it| it.write(out)),
            Step::End { commits } => out.put_u8((*commits).into()),
        }
        out.end();
    }

    pub fn on_response(&mut self, cx: &mut Context, response: &mut Response<'_>) -> Parsed {
        let Some(step) = self.pending.take() else { return Ok(()) };
        let code = match &step {
            Step::AddPartitions(partitions) => {
                decisive_code(&mut response.body, partitions.len(), false)?
            }
            Step::CommitOffsets(partitions) => {
                decisive_code(&mut response.body, *partitions, false)?
            }
            Step::CheckTopics => return self.on_success(cx, step, response),
            Step::Init | Step::AddGroup | Step::End { .. } => response.body.code()?,
        };
        match (code.known(), step) {
            (Code::None, step) => self.on_success(cx, step, response)?,
            (known, Step::CommitOffsets(_)) if is_unknown_topic(known) => {
                cx.refresh.want_urgently();
                self.on_failure(cx, code.error());
            }
            (code, step) if self.coordinator_of(&step).should_retry(code) => {
                self.retry_at = cx.retry_time();
            }
            (Code::TransactionAbortable | Code::InvalidTxnState, Step::End { commits: true }) => {
                self.on_failure(cx, code.error());
            }
            (Code::InvalidProducerEpoch | Code::InvalidTxnState, Step::Init | Step::End { .. }) => {
                self.fail_producer(cx, Error::broker(Code::ProducerFenced));
            }
            (_, Step::Init | Step::End { .. }) => match code.class() {
                ErrorClass::Repeat => self.retry_at = cx.retry_time(),
                ErrorClass::Hopeless | ErrorClass::Fenced => self.fail_producer(cx, code.error()),
            },
            _ => self.on_failure(cx, code.error()),
        }
        Ok(())
    }

    fn on_success(&mut self, cx: &mut Context, step: Step, response: &mut Response<'_>) -> Parsed {
        match step {
            Step::Init => {
                self.producer = Some(read_producer_id(&mut response.body)?);
                (self.needs_epoch, self.has_lost_request) = (false, false);
                self.is_v2 = cx.network.versions_of(response.connection).has_transactions_v2;
            }
            Step::AddPartitions(partitions) => {
                self.added.extend(partitions);
                self.is_started = true;
            }
            Step::AddGroup => (self.is_group_added, self.is_started) = (true, true),
            Step::CommitOffsets(_) => self.are_offsets_stored = true,
            Step::CheckTopics => {
                let topic_ids = read_topic_ids(&mut response.body)?;
                if self.inputs.front().is_some_and(|it| !it.belong_to(&topic_ids)) {
                    cx.refresh.want_urgently();
                    self.on_failure(cx, Error::StaleOffsets);
                }
                self.inputs.on_stored();
                self.await_next_offsets();
            }
            Step::End { commits } => {
                if response.version == Api::END_TXN.max {
                    self.producer = Some(read_producer_id(&mut response.body)?);
                }
                self.finish(cx, commits);
            }
        }
        Ok(())
    }

    fn await_next_offsets(&mut self) {
        (self.is_group_added, self.are_offsets_stored) = (false, false);
        self.offsets_deadline = None;
    }

    fn finish(&mut self, cx: &mut Context, commits: bool) {
        if self.phase == Phase::Failed {
            return;
        }
        cx.events.push(match commits {
            true => Event::TransactionCommitted,
            false => Event::TransactionAborted { cause: self.failure.take() },
        });
        self.needs_epoch |= !self.is_v2 && (!commits || self.has_lost_request);
        self.phase = Phase::Idle;
        self.is_started = false;
        self.await_next_offsets();
        self.added.clear();
        self.inputs.on_ended(commits);
        cx.has_changed = true;
    }

    pub fn on_coordinator(
        &mut self,
        cx: &mut Context,
        role: Role,
        body: &mut Reader<'_>,
    ) -> Parsed {
        if role == Role::Transaction {
            if let Some(error) = self.coordinator.on_found(cx, body)?
                && error.class() != ErrorClass::Repeat
            {
                self.fail_producer(cx, error);
            }
        } else if let Some(error) = self.group_coordinator.on_found(cx, body)?
            && self.has_pending_offsets()
        {
            self.on_failure(cx, error);
        }
        Ok(())
    }

    pub fn on_lost(&mut self, cx: &mut Context) {
        (self.pending, self.has_lost_request) = (None, true);
        self.retry_at = cx.retry_time();
    }
}
