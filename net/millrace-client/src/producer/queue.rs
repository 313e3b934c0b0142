//! The unfinished batches of one partition, and the rules that keep them unique and in order.
//!
//! - Only the first [`WINDOW`] batches are sent, because a broker remembers that many.
//! - A batch keeps its sequence in every retry, at any leader. Retries begin at the first batch,
//!   once no attempt is pending.
//! - A batch that fails may leave a gap in the sequences. The partition then begins a new epoch,
//!   which fences attempts that are still on their way: at once, or if later batches have
//!   sequences, when the broker rejects those. Only batches that are certainly not written get new
//!   sequences; the others end as unknown.
//! - A batch that is too large is halved, once no attempt is pending. Its records keep their
//!   sequence numbers, which a broker accepts only once, so this is safe even if an earlier attempt
//!   wrote them. It can push batches that have sequences out of the window.
//! - A broker that does not know the producer accepts any sequence, so a second batch could
//!   overtake a rejected first one. One batch is sent at a time until the broker has confirmed one.

use std::collections::VecDeque;
use std::time::Duration;

use protocol::{ErrorCode as Code, Uuid};
use record::{ProducerFields, increment_sequence};

use super::batch::{Attempt, Batch, BatchPool};
use crate::clock::Clock;
use crate::network::Serial;
use crate::{Error, ErrorClass, Options, Outcome};

const WINDOW: usize = 5;
/// How long a confirmation is relied on. Brokers forget an idle producer after a day by default.
const CONFIRMATION_AGE_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ProducerId {
    pub id: i64,
    pub epoch: i16,
}

#[derive(Default)]
pub(super) struct Queue {
    pub batches: VecDeque<Batch>,
    /// The id that the coordinator gave, and the fields of the next new batch under it.
    numbering: Option<(ProducerId, ProducerFields)>,
    confirmed_at: Option<Duration>,
    /// The failure of the latest finished batch that had a sequence in this epoch.
    possible_gap: Option<Error>,
    /// Why the first batch needs a new epoch.
    gap: Option<Error>,
    /// Whether a batch of the window is marked as too large.
    needs_split: bool,
    /// Whether it takes and sends no records, after a failure.
    pub is_stopped: bool,
    /// The expected offset of the next new batch, if appends are conditional.
    pub next_offset: Option<i64>,
    /// The incarnation of the topic that `next_offset` belongs to.
    pub topic_id: Uuid,
    /// Whether its batches are valid only under the partition's claim.
    pub is_claimed: bool,
    /// Whether it takes no records, because its claim is awaited or has ended.
    pub lacks_claim: bool,
    pub retry_at: Duration,
}

impl Queue {
    fn window(&mut self) -> impl Iterator<Item = &mut Batch> {
        self.batches.iter_mut().take(WINDOW)
    }

    pub fn is_in_flight(&self) -> bool {
        self.batches.iter().take(WINDOW).any(|batch| batch.attempt.is_some())
    }

    /// The batch that takes records.
    #[inline]
    pub fn open_batch(&mut self) -> Option<&mut Batch> {
        self.batches.back_mut().filter(|batch| {
            batch.numbering.is_none() && batch.expected_offset.is_none() && batch.outcome.is_none()
        })
    }

    /// Starts the delivery timeout of new batches.
    pub fn set_deadlines(&mut self, timeout: Duration, clock: &mut Clock) {
        for batch in self.batches.iter_mut().rev().take_while(|batch| batch.deadline.is_none()) {
            batch.deadline = Some(clock.after(timeout));
        }
    }

    /// Fails the batches whose time is over, with their latest error if they have one.
    pub fn expire(&mut self, clock: &mut Clock) {
        for batch in &mut self.batches {
            if !batch.deadline.is_some_and(|deadline| clock.has_reached(deadline)) {
                break;
            }
            let error = batch.error.take().unwrap_or(Error::TimedOut);
            batch.fail(error);
        }
    }

    pub fn fail_all(&mut self, error: &Error) {
        self.batches.iter_mut().for_each(|batch| batch.fail(error.clone()));
    }

    /// Stops once a failure is due for delivery. Pending attempts are awaited, because a rejection
    /// makes it certain that they are not written.
    ///
    /// A batch with an unknown outcome may be in the log, and then later batches can succeed. They
    /// end as unknown too, or the application would act on them without the earlier records.
    pub fn stop_after_failure(&mut self) {
        let finished = self.batches.iter().take_while(|batch| batch.outcome.is_some());
        let written = finished.take_while(|batch| batch.failure().is_none()).count();
        let stops_at = if self.is_stopped { 0 } else { written };
        self.is_stopped |= self.batches.get(written).is_some_and(|batch| batch.failure().is_some());
        if !self.is_stopped {
            return;
        }

        for batch in self.batches.iter_mut().skip(stops_at) {
            if matches!(batch.outcome, Some(Outcome::Written { .. })) {
                batch.outcome = Some(Outcome::Unknown(Error::EarlierRecordFailed));
            }
        }
        if !self.is_in_flight() {
            self.fail_all(&Error::EarlierRecordFailed);
        }
    }

    pub fn stops_on_failure(&self, options: &Options) -> bool {
        options.stop_on_failure || self.next_offset.is_some()
    }

    pub fn follows_failure(&self, position: usize) -> bool {
        self.is_stopped || self.batches.iter().take(position).any(|it| it.failure().is_some())
    }

    /// Stops waiting for brokers other than the leader.
    pub fn follow(&mut self, leader: i32) {
        for batch in self.window() {
            if batch.attempt.is_some_and(|attempt| attempt.broker != leader) {
                batch.abandon_attempt();
            }
        }
    }

    /// The position of the batch that a request carries.
    pub fn position_of(&self, serial: Serial) -> Option<usize> {
        let mut window = self.batches.iter().take(WINDOW);
        window.position(|batch| batch.attempt.is_some_and(|attempt| attempt.serial == serial))
    }

    /// Halves the batches that the broker has found too large.
    pub fn split(&mut self, pool: &mut BatchPool) {
        if !self.needs_split || self.is_in_flight() {
            return;
        }
        self.needs_split = false;
        for position in (0..self.batches.len().min(WINDOW)).rev() {
            let batch = &mut self.batches[position];
            if !std::mem::take(&mut batch.is_too_large) || batch.outcome.is_some() {
                continue;
            }
            if !pool.can_split() {
                let error = batch.error.take();
                batch.fail(error.unwrap_or(Error::BufferFull));
            } else if let Some(whole) = self.batches.remove(position) {
                for half in pool.split(whole).into_iter().rev() {
                    self.batches.insert(position, half);
                }
            }
        }
    }

    /// Notes failed batches. Millrace does not report a gap while it expects a retry to fill it.
    pub fn find_gap(&mut self) {
        let mut numbered = self
            .batches
            .iter()
            .filter(|it| it.numbering.is_some() || it.outcome.is_none())
            .peekable();
        while let Some(finished) = numbered.next_if(|it| it.outcome.is_some()) {
            self.possible_gap = finished.failure().cloned();
        }
        if self.possible_gap.is_some() {
            self.confirmed_at = None;
            if numbered.next().is_none_or(|next| next.numbering.is_none()) {
                self.gap = self.possible_gap.take();
            }
        }
    }

    /// Begins a new epoch if a gap calls for one. Returns the producer id if it has no epochs left.
    pub fn close_gap(&mut self) -> Option<ProducerId> {
        if self.gap.is_none() || self.is_in_flight() {
            return None;
        }
        let error = self.gap.take()?;
        let is_written = |batch: &Batch| matches!(batch.outcome, Some(Outcome::Written { .. }));
        let overtaken = self.batches.iter().rposition(is_written).unwrap_or(0);
        for (position, batch) in self.batches.iter_mut().enumerate() {
            if batch.is_in_doubt || position < overtaken {
                batch.fail(error.clone());
            }
            batch.numbering = None;
        }
        self.begin_epoch()
    }

    /// Begins a new epoch, in which no batch has a sequence yet. Returns the producer id if it has no
    /// epochs left.
    pub fn begin_epoch(&mut self) -> Option<ProducerId> {
        (self.confirmed_at, self.possible_gap, self.gap) = (None, None, None);
        let (_, next) = self.numbering.as_mut()?;
        if next.producer_epoch == i16::MAX {
            return self.numbering.take().map(|(given, _)| given);
        }

        (next.producer_epoch, next.base_sequence) = (next.producer_epoch + 1, 0);
        None
    }

    /// The producer id and epoch of the next new batch.
    pub fn producer(&self) -> Option<ProducerId> {
        let (_, next) = self.numbering?;
        Some(ProducerId { id: next.producer_id, epoch: next.producer_epoch })
    }

    /// Makes the next record's append conditional on `offset` in the topic with this id. The queue
    /// must be empty.
    pub fn expect_offset(&mut self, topic_id: Uuid, offset: i64) {
        self.next_offset = Some(offset);
        self.topic_id = topic_id;
        self.is_stopped = false;
        self.lacks_claim = false;
    }

    /// Takes records again, and appends them at any offset. The queue must be empty.
    pub fn resume_unconditionally(&mut self) {
        self.next_offset = None;
        self.topic_id = Uuid::nil();
        self.is_stopped = false;
        self.is_claimed = false;
        self.lacks_claim = false;
    }

    /// The position of the batch to send now.
    pub fn sendable(&self, clock: &mut Clock) -> Option<usize> {
        let is_confirmed =
            self.confirmed_at.is_some_and(|at| clock.now() - at < CONFIRMATION_AGE_MAX);
        let mut window = self.batches.iter().take(if is_confirmed { WINDOW } else { 1 });
        let position = window.position(|it| it.attempt.is_none() && it.outcome.is_none())?;
        let is_draining = window.any(|later| later.attempt.is_some());
        let is_blocked = is_draining || self.gap.is_some() || self.needs_split;
        (!is_blocked && clock.has_reached(self.retry_at)).then_some(position)
    }

    /// Adopts the producer's id if the partition has none. With transactions it also follows each
    /// new epoch, which begins only when no batch has a sequence.
    pub fn use_id(&mut self, given: ProducerId, is_transactional: bool) {
        if self.numbering.is_none_or(|(known, _)| is_transactional && known != given) {
            let ProducerId { id: producer_id, epoch: producer_epoch } = given;
            let first = ProducerFields { producer_id, producer_epoch, base_sequence: 0 };
            (self.numbering, self.confirmed_at) = (Some((given, first)), None);
        }
    }

    /// Gives the batch its sequence, if it has none, and notes the request that carries it.
    pub fn start(&mut self, position: usize, attempt: Attempt) -> &mut Batch {
        let batch = &mut self.batches[position];
        if let (None, Some((_, next))) = (batch.numbering, &mut self.numbering) {
            batch.numbering = Some(*next);
            batch.builder.set_producer(*next);
            next.base_sequence = increment_sequence(next.base_sequence, batch.tokens.len() as i32);
        }
        if let (None, Some(next)) = (batch.expected_offset, &mut self.next_offset) {
            batch.expected_offset = Some(*next);
            *next = next.saturating_add(batch.tokens.len() as i64);
        }
        batch.attempt = Some(attempt);
        batch
    }

    pub fn on_written(&mut self, position: usize, offset: Option<i64>, now: Duration) {
        let batch = &mut self.batches[position];
        (batch.attempt, batch.outcome) = (None, Some(Outcome::Written { offset }));
        self.confirmed_at = Some(now);
    }

    /// The request's connection has closed.
    pub fn on_lost(&mut self, position: usize, error: Error) {
        let batch = &mut self.batches[position];
        batch.abandon_attempt();
        batch.error = Some(error);
        self.confirmed_at = None;
    }

    /// A transactional producer cannot begin an epoch itself, so for it a gap is a failure.
    pub fn on_rejected(&mut self, position: usize, code: Code, error: Error, can_bump: bool) {
        let batch = &mut self.batches[position];
        batch.attempt = None;
        batch.is_in_doubt |= !is_before_append(code);
        batch.error = Some(error.clone());
        self.confirmed_at = None;
        match code {
            // The earlier batch explains it, and is retried first.
            Code::OutOfOrderSequenceNumber | Code::UnknownProducerId if position > 0 => {}
            Code::OutOfOrderSequenceNumber | Code::UnknownProducerId if can_bump => {
                self.gap = Some(error);
            }
            Code::NotLeaderOrFollower if position == 0 && self.possible_gap.is_some() => {
                self.gap = Some(error);
            }
            code if is_too_large(code) && batch.tokens.len() > 1 => {
                (batch.is_too_large, self.needs_split) = (true, true);
            }
            code if code.is_retriable() && error.class() == ErrorClass::Repeat => {}
            _ => batch.fail(error),
        }
    }
}

/// Whether the batch exceeds the topic's `max.message.bytes` or its `segment.bytes`.
pub(super) fn is_too_large(code: Code) -> bool {
    matches!(code, Code::MessageTooLarge | Code::RecordListTooLarge)
}

/// Whether a broker returns this code only before it appends. NOT_LEADER_OR_FOLLOWER and
/// UNKNOWN_TOPIC_OR_PARTITION also end a wait for replication.
fn is_before_append(code: Code) -> bool {
    matches!(
        code,
        Code::NotEnoughReplicas
            | Code::MessageTooLarge
            | Code::RecordListTooLarge
            | Code::CorruptMessage
            | Code::InvalidRecord
            | Code::InvalidTimestamp
            | Code::InvalidTopicException
            | Code::UnknownTopicId
            | Code::UnsupportedCompressionType
            | Code::PolicyViolation
            | Code::OffsetOutOfRange
            | Code::TopicAuthorizationFailed
            | Code::ClusterAuthorizationFailed
            | Code::TransactionalIdAuthorizationFailed
            | Code::OutOfOrderSequenceNumber
            | Code::UnknownProducerId
            | Code::InvalidProducerEpoch
            | Code::InvalidProducerIdMapping
            | Code::ProducerFenced
            | Code::InvalidTxnState
            | Code::ConcurrentTransactions
            | Code::TransactionAbortable
    )
}
