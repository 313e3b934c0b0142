//! The application's handle on the producer.

use std::hint::cold_path;
use std::time::Duration;

use protocol::claim::TIMEOUTS_MS;

use super::Sender;
use super::claim::Terms;
use super::fencing::Fencing;
use super::transaction::Transactions;
use super::value::{InPlace, Value};
use crate::context::Context;
use crate::{
    Consumer, ConsumerRecord, Delivery, Error, GroupOffsets, ProducerRecord, Topic, TopicPartition,
};

const IN_FLIGHT: Error =
    Error::WrongState { problem: "records are in flight; await their deliveries" };
const CLAIM_IN_PROGRESS: Error = Error::WrongState {
    problem: "the partition's claim is awaited or being released; poll until that ends",
};
const NOT_TRANSACTIONAL: Error =
    Error::WrongState { problem: "transactions need the option transactional_id" };

/// A client's producer, borrowed between two polls. No method does I/O.
///
/// It is idempotent and waits for all in-sync replicas. The next poll sends what has accumulated,
/// within its [budget](crate::Options::poll_bytes_max) and with up to five batches of a partition in
/// flight; there is no linger time.
pub struct Producer<'a> {
    pub(crate) sender: &'a mut Sender,
    pub(crate) cx: &'a Context,
    pub(crate) wall_time: WallTime,
}

/// The timestamp of records without their own, in Unix milliseconds.
pub(crate) enum WallTime {
    Known(i64),
    /// Most borrows of the producer only take deliveries, and need not read this clock.
    Unread(fn() -> i64),
}

impl WallTime {
    #[inline(always)]
    fn get(&mut self) -> i64 {
        match *self {
            WallTime::Known(time_ms) => time_ms,
            WallTime::Unread(read) => {
                let time_ms = read();
                *self = WallTime::Known(time_ms);
                time_ms
            }
        }
    }
}

impl Producer<'_> {
    /// Encodes the record into its partition's outgoing batch, and returns that partition.
    ///
    /// Every accepted record ends with one [`Delivery`], and counts towards the
    /// [send buffer](crate::Options::send_buffer_bytes) until that is taken.
    ///
    /// # Errors
    /// The record is not accepted after [`Error::BufferFull`], [`Error::RecordTooLarge`], an error
    /// of [`Cluster::partition_count`](crate::Cluster::partition_count), or [`Error::Invalid`] for
    /// its partition or timestamp. A transactional producer needs an open transaction, and repeats
    /// the error that has made it fail. A stopped partition returns [`Error::EarlierRecordFailed`]
    /// or [`Error::ClaimNotHeld`].
    #[inline(always)]
    pub fn send(&mut self, record: ProducerRecord<'_>) -> Result<TopicPartition, Error> {
        self.append(&record, record.value)
    }

    /// Like [`send`](Self::send), but `write` encodes a value of `value_bytes` directly into the
    /// outgoing batch. The space starts as zeros.
    ///
    /// `write` runs only if the record is accepted. If `write` panics, the record is not sent.
    ///
    /// ```
    /// # use millrace_client::{Error, Producer, ProducerRecord, Topic};
    /// # fn quote(mut producer: Producer<'_>, quotes: Topic, price: u64) -> Result<(), Error> {
    /// producer.send_in_place(ProducerRecord::to(quotes), 12, |value| {
    ///     value[..4].copy_from_slice(b"ACME");
    ///     value[4..].copy_from_slice(&price.to_le_bytes());
    /// })?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`send`](Self::send), and [`Error::Invalid`] if the record already has a value.
    #[inline]
    pub fn send_in_place(
        &mut self,
        record: ProducerRecord<'_>,
        value_bytes: usize,
        write: impl FnOnce(&mut [u8]),
    ) -> Result<TopicPartition, Error> {
        if record.value.is_some() {
            return Err(Error::invalid("value", "send_in_place needs a record without one"));
        }
        self.append(&record, InPlace { bytes: value_bytes, write })
    }

    /// Like [`send_in_place`](Self::send_in_place), but returns the space for the value. The record
    /// is accepted, and is sent with whatever that space holds at the next poll.
    ///
    /// # Errors
    /// As [`send_in_place`](Self::send_in_place), and [`Error::Invalid`] for a record with headers.
    pub fn reserve(
        &mut self,
        record: ProducerRecord<'_>,
        value_bytes: usize,
    ) -> Result<&mut [u8], Error> {
        if !record.headers.is_empty() {
            return Err(Error::invalid("headers", "reserve takes none; use send_in_place"));
        }
        let partition = self.send_in_place(record, value_bytes, |_| {})?;
        let batch = self.sender.accumulator.queues.of(partition).open_batch();
        Ok(batch.expect("it has just taken the record").builder.last_value_mut(value_bytes))
    }

    /// Inlined down to the encoding, so that a caller pays only for the fields that it sets. Rare
    /// branches are marked as cold; otherwise the compiler takes the encoding after them for rare.
    #[inline(always)]
    fn append(
        &mut self,
        record: &ProducerRecord<'_>,
        value: impl Value,
    ) -> Result<TopicPartition, Error> {
        if let Some(transactions) = &mut self.sender.transactions {
            transactions.admit_record().inspect_err(|_| cold_path())?;
        }
        let timestamp_ms = record.timestamp_ms.unwrap_or_else(|| self.wall_time.get());
        if timestamp_ms < 0 {
            cold_path();
            return Err(Error::invalid("timestamp", "it is negative"));
        }
        self.sender.has_work = true;
        self.sender.accumulator.append(record, timestamp_ms, value, &self.cx.metadata)
    }

    /// Accepts records again for a partition that has [stopped](crate::Options::stop_on_failure), or
    /// whose [claim](Self::wait_for_claim) has ended. The records are then unconditional.
    ///
    /// # Errors
    /// [`Error::WrongState`] until all its earlier records have their outcomes, after
    /// [`expect_offset`](Self::expect_offset), and until the partition's claim has ended.
    pub fn resume(&mut self, partition: TopicPartition) -> Result<(), Error> {
        let Sender { accumulator, claims, .. } = &mut *self.sender;
        let queue = accumulator.queues.find(partition);
        let Some(queue) = queue.filter(|it| it.is_stopped || it.lacks_claim) else { return Ok(()) };
        if !queue.batches.is_empty() {
            return Err(IN_FLIGHT);
        }
        if queue.lacks_claim && claims.has(partition) {
            return Err(CLAIM_IN_PROGRESS);
        }
        if !queue.lacks_claim && queue.next_offset.is_some() {
            return Err(Error::WrongState {
                problem: "appends are conditional; set the expected offset",
            });
        }

        queue.resume_unconditionally();
        Ok(())
    }

    /// Makes all later appends to the partition conditional: the next record is written at `offset`
    /// or not at all, and each further one right after the one before. The topic needs the config
    /// `millrace.conditional.append`.
    ///
    /// If the log ends elsewhere, the delivery has [`Error::ConditionFailed`]. After any failure,
    /// the partition's later records fail too, until you call this again. The offset belongs to the
    /// present topic of this name: if that is deleted, no record goes to a new one.
    ///
    /// # Errors
    /// [`Error::WrongState`] for a transactional producer, until the partition's records have their
    /// outcomes, and while its claim is awaited or being released; [`Error::Invalid`] for the offset
    /// or the partition; an error of [`Cluster::partition_count`](crate::Cluster::partition_count).
    pub fn expect_offset(&mut self, partition: TopicPartition, offset: i64) -> Result<(), Error> {
        if self.sender.transactions.is_some() {
            return Err(Error::WrongState {
                problem: "an expected offset cannot be combined with transactional_id",
            });
        }
        if offset < 0 {
            return Err(Error::invalid("offset", "it is negative"));
        }
        self.warm_up_partition(partition)?;

        let Sender { accumulator, claims, .. } = &mut *self.sender;
        let queue = accumulator.queues.of(partition);
        if !queue.batches.is_empty() {
            return Err(IN_FLIGHT);
        }
        let is_claimed = claims.claimed_offset(partition).is_some();
        if claims.has(partition) && !is_claimed {
            return Err(CLAIM_IN_PROGRESS);
        }

        queue.expect_offset(self.cx.metadata.id(partition.topic), offset);
        queue.is_claimed = is_claimed;
        Ok(())
    }

    /// Makes this producer the partition's only writer, as soon as no other holds its claim. The
    /// topic needs the config `millrace.conditional.append`.
    ///
    /// [`Event::Claimed`](crate::Event::Claimed) then has the end of the log, and records are
    /// appended there, as after [`expect_offset`](Self::expect_offset). Until then, and after
    /// [`Event::ClaimLost`](crate::Event::ClaimLost), a send returns [`Error::ClaimNotHeld`].
    ///
    /// Polls keep the claim. A writer that waits gets it once this one releases it, loses its
    /// connection, or is silent for `timeout`: 10 ms to one hour.
    ///
    /// After a failed record, call this again. A holder gets a new claim without waiting, and learns
    /// from the end which records were written.
    ///
    /// # Errors
    /// [`Error::WrongState`] for a transactional producer; [`Error::Invalid`] for the timeout or the
    /// partition; [`Error::BufferFull`] if events are not taken; an error of
    /// [`Cluster::partition_count`](crate::Cluster::partition_count).
    pub fn wait_for_claim(
        &mut self,
        partition: TopicPartition,
        timeout: Duration,
    ) -> Result<(), Error> {
        self.acquire_claim(partition, timeout, false)
    }

    /// Like [`wait_for_claim`](Self::wait_for_claim), but takes the claim at once, even from a holder
    /// that is writing.
    ///
    /// # Errors
    /// As [`wait_for_claim`](Self::wait_for_claim).
    pub fn claim(&mut self, partition: TopicPartition, timeout: Duration) -> Result<(), Error> {
        self.acquire_claim(partition, timeout, true)
    }

    fn acquire_claim(
        &mut self,
        partition: TopicPartition,
        timeout: Duration,
        seizes: bool,
    ) -> Result<(), Error> {
        if self.sender.transactions.is_some() {
            return Err(Error::WrongState {
                problem: "a claim cannot be combined with transactional_id",
            });
        }
        if !i32::try_from(timeout.as_millis()).is_ok_and(|ms| TIMEOUTS_MS.contains(&ms)) {
            return Err(Error::invalid("timeout", "it must be between 10 ms and one hour"));
        }
        self.cx.events.check_room()?;
        self.warm_up_partition(partition)?;

        let terms = Terms { topic_id: self.cx.metadata.id(partition.topic), timeout, seizes };
        self.sender.claims.acquire(partition, terms);
        self.sender.accumulator.queues.of(partition).lacks_claim = true;
        Ok(())
    }

    /// The end of the log at which this producer got the partition's claim; `None` unless it holds the
    /// claim. A successor may already have the claim, but then no further record is written.
    pub fn claimed_offset(&self, partition: TopicPartition) -> Option<i64> {
        self.sender.claims.claimed_offset(partition)
    }

    /// Gives up the partition's claim once the records that were sent have their outcomes, or stops
    /// waiting for it. It is done when the producer [is idle](Self::is_idle), and causes no event.
    /// Without a claim, it does nothing.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the topic is not this client's.
    pub fn release_claim(&mut self, partition: TopicPartition) -> Result<(), Error> {
        self.cx.metadata.check(partition.topic)?;
        if self.sender.claims.has(partition) {
            self.sender.claims.release(partition);
            self.sender.accumulator.queues.of(partition).lacks_claim = true;
            self.sender.has_work = true;
        }
        Ok(())
    }

    /// Checks that the partition exists, and warms its topic up.
    fn warm_up_partition(&mut self, partition: TopicPartition) -> Result<(), Error> {
        let count = self.cx.metadata.partition_count(partition.topic)?;
        self.warm_up(partition.topic)?;
        if !(0..count).contains(&partition.partition) {
            return Err(self.sender.accumulator.on_unknown_partition(partition.partition, count));
        }
        Ok(())
    }

    /// Takes the outcome of a record.
    #[inline]
    pub fn next_delivery(&mut self) -> Option<Delivery> {
        self.sender.accumulator.next_delivery()
    }

    /// Whether every record has its outcome, no transaction is being committed or aborted, and no
    /// claim is being released.
    ///
    /// A new transactional producer is not idle until it has fenced its predecessors, which may
    /// commit offsets until then. This client's consumer waits for that; one in another client must
    /// not start at the committed offsets earlier.
    pub fn is_idle(&self) -> bool {
        self.sender.is_idle()
    }

    /// Whether it has its producer id, and a connection to every leader of the topics that it has
    /// [warmed up](Self::warm_up) or sent to, so that a record would leave with the next poll.
    pub fn is_ready(&self) -> bool {
        self.sender.check_ready(self.cx).is_ok()
    }

    /// Connects to the topic's replicas and gets a producer id, so that the first record need not.
    /// That takes some polls; see [`Client::wait_until_ready`](crate::Client::wait_until_ready).
    ///
    /// # Errors
    /// [`Error::Invalid`] if the topic is not this client's.
    pub fn warm_up(&mut self, topic: Topic) -> Result<(), Error> {
        self.cx.metadata.check(topic)?;
        self.sender.accumulator.add_topic(topic);
        self.sender.has_work = true;
        Ok(())
    }

    fn transactions(&mut self) -> Result<&mut Transactions, Error> {
        self.sender.has_work = true;
        self.sender.transactions.as_mut().ok_or(NOT_TRANSACTIONAL)
    }

    /// Ends the [standby](crate::Options::standby): the next poll fences the other producers with
    /// this transactional id. Later calls do nothing.
    ///
    /// # Errors
    /// [`Error::WrongState`] without a transactional id.
    pub fn take_over(&mut self) -> Result<(), Error> {
        self.transactions().map(Transactions::take_over)
    }

    /// Processes up to `records_max` fetched records exactly once, and returns their number.
    ///
    /// It begins a transaction, passes each record to `process`, which sends the output, and
    /// [commits](Self::commit_transaction) with the consumer's offsets. After an abort, `process`
    /// gets the records again. Call it after every poll: it does nothing while no record is fetched
    /// or the previous transaction is ending. The output must fit into the
    /// [send buffer](crate::Options::send_buffer_bytes).
    ///
    /// # Errors
    /// An error of `process` or [`Consumer::offsets`] aborts the transaction. After
    /// [`Error::Stopped`], the earlier records are still committed. Otherwise as
    /// [`begin_for`](Self::begin_for).
    pub fn transact<E: From<Error>>(
        &mut self,
        consumer: &mut Consumer<'_>,
        records_max: usize,
        mut process: impl FnMut(ConsumerRecord<'_>, &mut Self) -> Result<(), E>,
    ) -> Result<usize, E> {
        if records_max == 0 {
            return Ok(self.can_begin().map(|_| 0)?);
        }
        if !self.begin_for(consumer)? {
            return Ok(0);
        }
        let (mut count, mut read, mut processed) = (0, Ok(()), Ok(()));
        while count < records_max && processed.is_ok() {
            let next = consumer.next_record().map_err(|error| read = Err(error));
            let Ok(Some(record)) = next else { break };
            count += 1;
            processed = process(record, self);
        }
        let added = consumer.offsets().and_then(|offsets| self.send_offsets(offsets));
        let ended = self.transactions()?.end(processed.is_ok() && added.is_ok());
        processed?;
        added.and(ended)?;
        Ok(read.map(|()| count)?)
    }

    /// The first step of [`transact`](Self::transact): opens a transaction if the previous one has
    /// ended and the consumer has a record, and returns whether it did.
    ///
    /// That transaction takes its input itself. So no abort returns to the records that were taken
    /// after a seek and before any transaction's, as after [`Consumer::end_replay`].
    ///
    /// # Errors
    /// Once, the [hopeless](crate::ErrorClass::Hopeless) cause that has turned the previous commit
    /// into an abort. Otherwise as [`begin_transaction`](Self::begin_transaction) and
    /// [`Consumer::next_record`].
    pub fn begin_for(&mut self, consumer: &mut Consumer<'_>) -> Result<bool, Error> {
        if !self.can_begin()? {
            return Ok(false);
        }
        let Some(counters) = consumer.receiver.begin_input()? else { return Ok(false) };
        self.transactions()?.begin(Some(counters)).map(|()| true)
    }

    fn can_begin(&mut self) -> Result<bool, Error> {
        let transactions = self.sender.transactions.as_mut().ok_or(NOT_TRANSACTIONAL)?;
        if transactions.is_ending() || transactions.fencing() == Fencing::Standby {
            return Ok(false);
        }
        transactions.check_idle()?;
        self.cx.events.check_room()?;
        transactions.hopeless.take().map_or(Ok(true), Err)
    }

    /// Opens a transaction. Records may follow at once.
    ///
    /// # Errors
    /// [`Error::WrongState`] before the previous transaction's event, [`Error::BufferFull`] if
    /// events are not taken, or the error of
    /// [`Event::ProducerFailed`](crate::Event::ProducerFailed).
    pub fn begin_transaction(&mut self) -> Result<(), Error> {
        self.cx.events.check_room()?;
        self.transactions()?.begin(None)
    }

    /// Commits a consumer's [offsets](crate::Consumer::offsets) if the transaction commits.
    ///
    /// Take them after the last record. If they do not cover all that was read, because the
    /// group has taken a partition away, the transaction can only abort, with
    /// [`Error::StaleOffsets`].
    ///
    /// # Errors
    /// As [`send`](Self::send) without an open transaction, and [`Error::BufferFull`].
    pub fn send_offsets(&mut self, offsets: GroupOffsets) -> Result<(), Error> {
        self.transactions()?.add_offsets(offsets)
    }

    /// Commits once all records and offsets are written, or aborts if one of them fails.
    ///
    /// Ends with [`Event::TransactionCommitted`](crate::Event::TransactionCommitted),
    /// [`Event::TransactionAborted`](crate::Event::TransactionAborted) or
    /// [`Event::ProducerFailed`](crate::Event::ProducerFailed). The client retries until the
    /// coordinator responds.
    ///
    /// # Errors
    /// [`Error::WrongState`] without an open transaction, or the error of a failed producer.
    pub fn commit_transaction(&mut self) -> Result<(), Error> {
        self.transactions()?.end(true)
    }

    /// Aborts the transaction; records that are still queued end with [`Error::Aborted`].
    ///
    /// Every abort rewinds this client's consumer, if that has a group id, and each consumer whose
    /// offsets the transaction has. Drop the records that you have taken and not committed. Those
    /// from before the transaction come again too, unless you have
    /// [ended their replay](Consumer::end_replay).
    ///
    /// # Errors
    /// As [`commit_transaction`](Self::commit_transaction).
    pub fn abort_transaction(&mut self) -> Result<(), Error> {
        self.transactions()?.end(false)
    }
}
