//! Turns batches into Produce requests, and responses into outcomes.
//!
//! Nothing lingers: a batch is sent by the first poll at which its partition's window has room, and
//! which has budget left. Batches wait in their queues, not in a connection's output, which would
//! have to grow and move them.

use std::sync::Arc;

use bytes::BufMut;
use protocol::wire::{Reader, WriteWire};
use protocol::{ErrorCode as Code, Uuid};
use record::Compressor;

use super::accumulator::Accumulator;
use super::batch::Attempt;
use super::claims::Claims;
use super::fencing::Fencing;
use super::inputs::Inputs;
use super::message::{
    PartitionResult, TOPIC_IDS_FROM, TopicKey, read_producer_id, read_results,
    write_init_producer_id,
};
use super::queue::{ProducerId, is_too_large};
use super::transaction::Transactions;
use crate::consumer::Counters;
use crate::context::Context;
use crate::metadata::Inquiry;
use crate::network::{Call, ConnectionId, Lane, Lost, Response, Role, Serial};
use crate::options::millis;
use crate::readiness::{Readiness, awaiting_coordinator, check_leader, check_topic};
use crate::wire::{Api, Fault, Parsed, ReadFields, WriteFields};
use crate::{Compression, Error, Options, TopicPartition};

/// A request takes no further batch beyond this size.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// A batch that can be sent now. The order of the fields groups them into requests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Sendable {
    broker: i32,
    connection: ConnectionId,
    /// The topic's id, if the batch is conditional.
    topic_id: Option<Uuid>,
    partition: TopicPartition,
    position: usize,
    bytes: usize,
}

pub(crate) struct Sender {
    pub(super) accumulator: Accumulator,
    pub(super) transactions: Option<Transactions>,
    pub claims: Claims,
    /// Of a producer without transactions.
    id: Option<ProducerId>,
    id_inquiry: Inquiry,
    /// Why the latest request for an id failed.
    pub id_error: Option<Error>,
    compressor: Compressor,
    sendable: Vec<Sendable>,
    /// Whether [`Self::run`] has something new to look at.
    pub has_work: bool,
    /// Whether a batch waits for the output of its connection to be written.
    pub awaits_writes: bool,
    /// What is left of this turn's work, in the unit of [`encoding_cost`].
    pub budget: usize,
}

impl Sender {
    pub fn new(options: &Options, seed: u128, consumer: Option<Arc<Counters>>) -> Sender {
        Sender {
            accumulator: Accumulator::new(options, seed),
            transactions: options
                .transactional_id
                .as_deref()
                .map(|id| Transactions::new(id, options, Inputs::new(consumer))),
            claims: Claims::default(),
            id: None,
            id_inquiry: Inquiry::default(),
            id_error: None,
            compressor: Compressor::default(),
            sendable: Vec::new(),
            has_work: false,
            awaits_writes: false,
            budget: options.poll_bytes_max,
        }
    }

    /// Whether every record has its outcome, no transaction is being ended or fenced, and no claim is
    /// being released.
    pub fn is_idle(&self) -> bool {
        self.accumulator.active.is_empty()
            && !self.transactions.as_ref().is_some_and(Transactions::is_ending)
            && self.fencing() != Fencing::Pending
            && !self.claims.is_releasing()
    }

    /// Whether it has its id, and connections to all leaders of the topics that it produces to.
    pub fn check_ready(&self, cx: &Context) -> Readiness {
        for (topic, _) in &self.accumulator.topics {
            let mut partitions = (0..check_topic(cx, *topic)?).map(|it| topic.partition(it));
            partitions.try_for_each(|partition| check_leader(cx, partition, Lane::Produce))?;
        }
        let (has_id, error) = match &self.transactions {
            Some(transactions) => (transactions.is_ready()?, None),
            None => {
                (self.id.is_some() || self.accumulator.topics.is_empty(), self.id_error.clone())
            }
        };
        match has_id {
            true => Ok(()),
            false => {
                Err(error.map_or_else(|| awaiting_coordinator(cx, Lane::Transaction), Into::into))
            }
        }
    }

    pub fn fencing(&self) -> Fencing {
        self.transactions.as_ref().map_or(Fencing::Done, Transactions::fencing)
    }

    /// How many records are written, and how many have failed.
    pub fn outcome_counts(&self) -> (u64, u64) {
        (self.accumulator.written_count, self.accumulator.failed_count)
    }

    pub fn finished_count(&self) -> usize {
        self.accumulator.finished_count()
    }

    pub fn expire(&mut self, cx: &mut Context) {
        let Accumulator { active, queues, .. } = &mut self.accumulator;
        active.iter().for_each(|partition| queues.of(*partition).expire(&mut cx.clock));
    }

    pub fn run(&mut self, cx: &mut Context) {
        self.awaits_writes = false;
        if std::mem::take(&mut self.accumulator.doubts_metadata) {
            cx.refresh.want();
        }
        self.hold_replicas(cx);
        self.settle(cx);
        let id = match &mut self.transactions {
            Some(transactions) => transactions.run(cx, &self.accumulator.active),
            None => self.request_id(cx),
        };
        while self.budget > 0 && id.is_some_and(|id| self.find_sendable(cx, id)) {
            self.send(cx);
        }
        self.has_work = self.budget == 0;
    }

    /// Takes, keeps and releases claims. It follows [`Self::run`], which ends the finished batches.
    pub fn run_claims(&mut self, cx: &mut Context) {
        let had_id = self.id.is_some();
        self.claims.run(cx, &mut self.accumulator.queues, &mut self.id);
        self.has_work |= had_id && self.id.is_none();
    }

    pub fn on_claims(&mut self, cx: &mut Context, response: &mut Response<'_>) -> Parsed {
        self.claims.on_response(cx, &mut self.accumulator.queues, response)
    }

    fn hold_replicas(&mut self, cx: &mut Context) {
        for (topic, version) in &mut self.accumulator.topics {
            if std::mem::replace(version, cx.metadata.version) != cx.metadata.version {
                for partition in 0..cx.metadata.partition_count(*topic).unwrap_or(0) {
                    cx.hold_replicas(topic.partition(partition), Lane::Produce);
                }
            }
        }
    }

    /// Applies new leaders, splits and gaps to the queues, and ends the batches with an outcome.
    fn settle(&mut self, cx: &mut Context) {
        let Accumulator { active, queues, pool, .. } = &mut self.accumulator;
        for partition in active {
            let queue = queues.of(*partition);
            queue.set_deadlines(cx.options.delivery_timeout, &mut cx.clock);
            if cx.metadata.is_former(partition.topic, queue.topic_id) {
                queue.fail_all(&Error::broker(Code::UnknownTopicId));
            }
            if let Some(leader) = cx.metadata.leader(*partition) {
                queue.follow(leader.broker);
            } else if let Some(error) = cx.metadata.absence(*partition)
                && !queue.is_in_flight()
            {
                // Its batches would fill the send buffer that all topics share.
                queue.fail_all(&error);
            }
            queue.split(pool);
            if self.transactions.is_none() {
                queue.find_gap();
            }
            if queue.close_gap().is_some_and(|exhausted| self.id == Some(exhausted)) {
                self.id = None;
            }
            if queue.stops_on_failure(&cx.options) {
                queue.stop_after_failure();
            }
        }
        let failure = self.accumulator.collect_finished();
        let Some(transactions) = &mut self.transactions else { return };
        if let Some(failure) = failure {
            transactions.on_failure(cx, failure);
        }
        if let Some(error) = transactions.doom() {
            let Accumulator { active, queues, .. } = &mut self.accumulator;
            for partition in active {
                // A pending attempt is awaited, so that its outcome is known.
                if !queues.of(*partition).is_in_flight() {
                    queues.of(*partition).fail_all(&error);
                }
            }
            self.accumulator.collect_finished();
        }
    }

    fn request_id(&mut self, cx: &mut Context) -> Option<ProducerId> {
        if self.id.is_none()
            && !self.accumulator.topics.is_empty()
            && let Some(connection) = self.id_inquiry.connection(cx)
        {
            cx.send(connection, Call::ProducerId, Api::INIT_PRODUCER_ID, |out, _| {
                write_init_producer_id(out, None, i32::MAX, None);
            });
        }
        self.id
    }

    /// Finds the next batch of each partition within the budget, and returns whether there is any.
    fn find_sendable(&mut self, cx: &mut Context, id: ProducerId) -> bool {
        self.sendable.clear();
        for &partition in &self.accumulator.active {
            let queue = self.accumulator.queues.of(partition);
            queue.use_id(id, self.transactions.is_some());
            if self.budget > 0
                && let Some(position) = queue.sendable(&mut cx.clock)
                && !(queue.stops_on_failure(&cx.options) && queue.follows_failure(position))
                && self.transactions.as_ref().is_none_or(|it| it.may_write(partition))
                && let Some(leader) = cx.leader(partition)
                && let Some(connection) = cx.leader_connection(leader.broker, Lane::Produce)
            {
                let bytes_max = cx.options.poll_bytes_max;
                if cx.network.get(connection).is_some_and(|it| it.has_backlog(bytes_max)) {
                    self.awaits_writes = true;
                    continue;
                }
                let bytes = queue.batches[position].builder.size();
                let cost = encoding_cost(cx.options.compression, bytes);
                self.budget = self.budget.saturating_sub(cost);
                self.sendable.push(Sendable {
                    broker: leader.broker,
                    connection,
                    topic_id: queue.next_offset.map(|_| queue.topic_id),
                    partition,
                    position,
                    bytes,
                });
            }
        }
        if self.budget == 0 {
            // The partitions that were left out lead the next run.
            let served = self.sendable.iter().map(|it| it.partition);
            let mut unseen = served.clone().peekable();
            self.accumulator.active.retain(|it| unseen.next_if_eq(it).is_none());
            self.accumulator.active.extend(served);
        }
        self.sendable.sort_unstable();
        !self.sendable.is_empty()
    }

    /// Sends what was found. A connection that has room for one request takes all of a round, so
    /// that no partition starves the later ones.
    fn send(&mut self, cx: &mut Context) {
        let is_v2 = self.transactions.as_ref().is_none_or(Transactions::is_v2);
        let timeout_ms = millis(cx.options.request_timeout);
        let request_of = |it: &Sendable| (it.broker, it.topic_id.is_some());
        for mut rest in self.sendable.chunk_by(|a, b| request_of(a) == request_of(b)) {
            let Sendable { broker, connection, topic_id, .. } = rest[0];
            let api = match topic_id {
                Some(_) => Api::CONDITIONAL_PRODUCE,
                None => Api::PRODUCE.in_transaction_version(is_v2),
            };
            let has_ids = topic_id.is_some()
                && cx.network.versions_of(connection).choose(api) >= Some(TOPIC_IDS_FROM);
            while !rest.is_empty() {
                let batches;
                (batches, rest) = rest.split_at(fitting_count(rest));
                let attempt = Attempt { serial: cx.network.next_serial(), broker };
                cx.send(connection, Call::Produce, api, |out, metadata| {
                    out.nullable_text(self.transactions.as_ref().map(Transactions::id));
                    out.put_i16(-1); // acks=all, which idempotence requires
                    out.put_i32(timeout_ms);
                    let name = |out: &mut Vec<u8>, (topic, id): (_, Option<Uuid>)| match id {
                        Some(id) if has_ids => out.put_slice(id.as_bytes()),
                        _ => out.text(metadata.name(topic)),
                    };
                    let batch = |out: &mut Vec<u8>, it: &Sendable| {
                        let queue = self.accumulator.queues.of(it.partition);
                        let is_claimed = queue.is_claimed;
                        let batch = queue.start(it.position, attempt);
                        let bytes = batch.builder.finish_with(&mut self.compressor);
                        let bytes = bytes.expect("compression into memory does not fail");
                        out.put_i32(it.partition.partition);
                        out.put_bytes_len(true, Some(bytes.len()));
                        let start = out.len();
                        out.extend_from_slice(bytes);
                        if let Some(offset) = batch.expected_offset {
                            record::layout::set_expected_offset(&mut out[start..], offset);
                        }
                        if is_claimed {
                            record::layout::set_claimed(&mut out[start..]);
                        }
                        out.end();
                    };
                    out.topics(batches, |it| (it.partition.topic, it.topic_id), name, batch);
                    out.end();
                });
            }
        }
        if let Some(transactions) = &mut self.transactions {
            transactions.on_produce_sent();
        }
    }

    pub fn on_produce(&mut self, cx: &mut Context, response: &mut Response<'_>) -> Parsed {
        self.has_work = true;
        // Nothing of a response counts unless all of it parses.
        let mut results = response.body.clone();
        read_results(&mut response.body, response.version, |_| {})?;
        cx.network.throttle(response.connection, response.body.i32()?, &mut cx.clock);
        cx.read_endpoints(&mut response.body)?;
        let on_result = |result| self.on_result(cx, response.serial, &result);
        read_results(&mut results, response.version, on_result)?;
        let Accumulator { active, queues, .. } = &mut self.accumulator;
        match active.iter().any(|it| queues.of(*it).position_of(response.serial).is_some()) {
            true => Err(Fault::malformed("a produced partition has no result")),
            false => Ok(()),
        }
    }

    fn on_result(&mut self, cx: &mut Context, serial: Serial, result: &PartitionResult<'_>) {
        let topic = match result.topic {
            TopicKey::Name(name) => cx.metadata.by_name(name),
            TopicKey::Id(id) => cx.metadata.by_id(id).or_else(|| cx.metadata.by_former_id(id)),
        };
        let Some(topic) = topic else { return };
        let partition = topic.partition(result.partition);
        let Some(queue) = self.accumulator.queues.find(partition) else { return };
        let Some(position) = queue.position_of(serial) else { return };
        match result.code.known() {
            Code::None | Code::DuplicateSequenceNumber => {
                let offset = Some(result.base_offset).filter(|offset| *offset >= 0);
                queue.on_written(position, offset, cx.clock.now());
            }
            code => {
                let error = result.error(queue);
                if error == Error::ClaimNotHeld {
                    self.claims.on_fenced(cx, partition, queue);
                }
                queue.on_rejected(position, code, error, self.transactions.is_none());
                if code.is_retriable() {
                    queue.retry_at = cx.redirect(partition, result.leader);
                } else if position == 0 && !is_too_large(code) {
                    queue.retry_at = cx.retry_time();
                }
            }
        }
    }

    pub fn on_producer_id(&mut self, cx: &mut Context, body: &mut Reader<'_>) -> Parsed {
        let code = body.code()?;
        self.id_inquiry.on_response(cx, code.known());
        self.id_error = code.known().is_error().then(|| code.error());
        if !code.known().is_error() {
            self.id = self.id.or(Some(read_producer_id(body)?));
        } else if self.id.is_none() && !code.known().is_retriable() {
            self.fail_all(&code.error());
            self.claims.fail_unnumbered(cx, &code.error());
        }
        Ok(())
    }

    fn fail_all(&mut self, error: &Error) {
        let Accumulator { active, queues, .. } = &mut self.accumulator;
        active.iter().for_each(|partition| queues.of(*partition).fail_all(error));
    }

    pub fn on_transaction(&mut self, cx: &mut Context, response: &mut Response<'_>) -> Parsed {
        self.transactions.as_mut().map_or(Ok(()), |it| it.on_response(cx, response))
    }

    pub fn on_coordinator(
        &mut self,
        cx: &mut Context,
        role: Role,
        body: &mut Reader<'_>,
    ) -> Parsed {
        self.transactions.as_mut().map_or(Ok(()), |it| it.on_coordinator(cx, role, body))
    }

    pub fn on_lost(&mut self, cx: &mut Context, lost: &Lost) {
        if let (Call::Transaction, Some(transactions)) = (lost.call, &mut self.transactions) {
            return transactions.on_lost(cx);
        }
        let Accumulator { active, queues, .. } = &mut self.accumulator;
        for partition in active {
            let queue = queues.of(*partition);
            if let Some(position) = queue.position_of(lost.serial) {
                queue.on_lost(position, lost.error.clone());
            }
        }
    }
}

/// The bytes that could be sent without compression in the time that this batch takes.
fn encoding_cost(compression: Compression, bytes: usize) -> usize {
    let (per_batch, per_byte) = match compression {
        Compression::None => (256, 1),
        Compression::Snappy | Compression::Lz4 => (2 << 10, 4),
        Compression::Zstd => (8 << 10, 8),
        Compression::Gzip => (32 << 10, 32),
    };
    bytes.saturating_mul(per_byte).saturating_add(per_batch)
}

/// How many of the batches go into the next request: at least one.
fn fitting_count(batches: &[Sendable]) -> usize {
    let mut bytes = 0;
    let fitting = batches.iter().take_while(|batch| {
        bytes += batch.bytes;
        bytes <= REQUEST_BYTES_MAX
    });
    fitting.count().max(1)
}
