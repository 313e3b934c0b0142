//! The producer's claims: turns the application's calls into requests, and responses into events.
//!
//! A call takes effect once the partition's earlier records have their outcomes. Until then, a claim
//! that is held is kept, and causes no event. Each broker has at most one request per lane in flight,
//! for all claims that are due.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BufMut;
use protocol::ErrorCode as Code;
use protocol::claim::{ClaimRequest, ClaimResponse, TAG};
use protocol::wire::{Reader, WriteWire};

use super::accumulator::Queues;
use super::claim::{Claim, Phase, Progress, Sent, Terms};
use super::queue::{ProducerId, Queue};
use crate::context::Context;
use crate::network::{Call, Lane, Request, Response, Serial};
use crate::options::millis;
use crate::wire::{Api, Fault, Parsed, ReadFields, WriteFields, tagged_field};
use crate::{Error, ErrorClass, ErrorCode, Event, TopicPartition};

/// How long a leader may hold a request. A new wait joins the others after at most this time.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// Further claims go into the next request.
const CLAIMS_PER_REQUEST_MAX: usize = 1_000;

/// What the application has asked of a partition's claim. A release comes first.
#[derive(Clone, Copy, Debug, Default)]
struct Calls {
    releases: bool,
    acquires: Option<Terms>,
}

/// A claim whose request can be sent now. The order of the fields groups them into requests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Due {
    broker: i32,
    lane: Lane,
    /// No claim starves while others are due again and again.
    since: Duration,
    partition: TopicPartition,
}

#[derive(Default)]
pub(crate) struct Claims {
    /// The calls that have not taken effect yet.
    calls: BTreeMap<TopicPartition, Calls>,
    claims: BTreeMap<TopicPartition, Claim>,
    /// The metadata version for which the connections to all replicas are held.
    held_version: Option<u64>,
    due: Vec<Due>,
    requests: Vec<ClaimRequest>,
}

impl Claims {
    pub(super) fn acquire(&mut self, partition: TopicPartition, terms: Terms) {
        self.calls.entry(partition).or_default().acquires = Some(terms);
    }

    pub(super) fn release(&mut self, partition: TopicPartition) {
        self.calls.insert(partition, Calls { releases: true, acquires: None });
    }

    pub fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    pub fn is_releasing(&self) -> bool {
        self.calls.values().any(|calls| calls.releases)
            || self.claims.values().any(|claim| claim.phase == Phase::Releasing)
    }

    /// Whether the partition's claim is awaited, held or being released.
    pub fn has(&self, partition: TopicPartition) -> bool {
        self.calls.contains_key(&partition) || self.claims.contains_key(&partition)
    }

    /// The end of the log at the start of the partition's claim, if the application may use that.
    pub fn claimed_offset(&self, partition: TopicPartition) -> Option<i64> {
        if self.calls.contains_key(&partition) {
            return None;
        }
        match self.claims.get(&partition)?.phase {
            Phase::Holding { start_offset } => Some(start_offset),
            Phase::Taking | Phase::Waiting | Phase::Releasing => None,
        }
    }

    /// `id` is the producer's, and is cleared if it has no epochs left.
    pub(super) fn run(
        &mut self,
        cx: &mut Context,
        queues: &mut Queues,
        id: &mut Option<ProducerId>,
    ) {
        self.apply_calls(queues, id);
        self.end_obsolete(cx, queues);

        if self.held_version.replace(cx.metadata.version) != Some(cx.metadata.version) {
            self.claims.keys().for_each(|partition| cx.hold_replicas(*partition, Lane::Claim));
        }

        let held = self.claims.values().filter(|claim| claim.is_held());
        cx.network.claim_timeout = held.map(|claim| claim.terms.timeout).max().unwrap_or_default();

        self.find_due(cx);
        let due = std::mem::take(&mut self.due);
        for together in due.chunk_by(|a, b| (a.broker, a.lane) == (b.broker, b.lane)) {
            self.send(cx, &together[..together.len().min(CLAIMS_PER_REQUEST_MAX)]);
        }
        self.due = due;
    }

    fn apply_calls(&mut self, queues: &mut Queues, id: &mut Option<ProducerId>) {
        self.calls.retain(|partition, calls| {
            let queue = queues.of(*partition);
            if !queue.batches.is_empty() {
                return true;
            }

            if std::mem::take(&mut calls.releases) {
                match self.claims.get_mut(partition) {
                    Some(claim) if claim.phase != Phase::Waiting => claim.begin_release(),
                    _ => _ = self.claims.remove(partition),
                }
            }

            let Some(terms) = calls.acquires else { return false };
            if self.claims.get(partition).is_some_and(|claim| claim.phase == Phase::Releasing) {
                return true;
            }
            let Some(producer) = next_epoch(queue, id) else { return true };
            self.claims.insert(*partition, Claim::new(terms, producer));
            self.held_version = None;
            false
        });
    }

    /// Ends the claims whose topics are deleted or denied.
    fn end_obsolete(&mut self, cx: &mut Context, queues: &mut Queues) {
        let error_of = |(partition, claim): (&TopicPartition, &Claim)| {
            let error = match cx.metadata.is_former(partition.topic, claim.terms.topic_id) {
                true => Error::broker(Code::UnknownTopicId),
                false => cx.metadata.absence(*partition)?,
            };
            Some((*partition, error))
        };
        for (partition, error) in Vec::from_iter(self.claims.iter().filter_map(error_of)) {
            self.end(cx, partition, queues.of(partition), error);
        }
    }

    fn find_due(&mut self, cx: &mut Context) {
        self.due.clear();
        for (&partition, claim) in &mut self.claims {
            let Some(leader) = cx.leader(partition) else { continue };
            claim.sent.take_if(|sent| sent.broker != leader.broker);
            if claim.sent.is_none() && cx.clock.has_reached(claim.due_at) {
                let (broker, lane, since) = (leader.broker, claim.lane(), claim.due_at);
                self.due.push(Due { broker, lane, since, partition });
            }
        }
        self.due.sort_unstable();
    }

    /// Sends one request for claims with the same broker and lane, unless that lane is busy.
    fn send(&mut self, cx: &mut Context, together: &[Due]) {
        let Due { broker, lane, .. } = together[0];
        let Some(connection) = cx.leader_connection(broker, lane) else { return };
        if cx.network.is_busy(broker, lane) {
            return;
        }

        let serial = cx.network.next_serial();
        self.requests.clear();
        for (position, Due { partition, .. }) in together.iter().enumerate() {
            let claim = self.claims.get_mut(partition).expect("it was just found due");
            claim.sent = Some(Sent { serial, broker, position });
            claim.due_at = cx.clock.now();
            self.requests.push(claim.request(partition.partition));
        }

        // The next request that keeps a claim waits for this response.
        let keeping = self.claims.values().filter(|claim| claim.lane() == Lane::Claim);
        let wait = match lane {
            Lane::Claim => keeping.map(Claim::keep_interval).fold(WAIT_MAX, Duration::min),
            _ => WAIT_MAX,
        };
        let request = Request { call: Call::Claim, api: Api::LIST_OFFSETS, wait };
        cx.network.send(connection, request, &mut cx.clock, |out, _| {
            out.put_i32(-1); // not a replica
            out.put_i8(0); // the isolation level
            out.count(0); // topics
            out.put_uvarint(1); // tagged fields
            ClaimRequest::write_field(out, millis(wait), &self.requests);
        });
    }

    pub(super) fn on_response(
        &mut self,
        cx: &mut Context,
        queues: &mut Queues,
        response: &mut Response<'_>,
    ) -> Parsed {
        let field = read_field(&mut response.body)?;
        let mut ended = Vec::new();
        for (&partition, claim) in &mut self.claims {
            let Some(sent) = claim.sent.take_if(|sent| sent.serial == response.serial) else {
                continue;
            };
            let Some(field) = field else {
                ended.push((partition, Error::protocol("claims need Millrace 0.6")));
                continue;
            };
            let result = ClaimResponse::read(field, sent.position);
            let result = result.ok_or_else(|| Fault::malformed("a claim has no result"))?;

            let code = ErrorCode(result.error_code);
            if code.known().is_error() {
                match code.class() {
                    ErrorClass::Repeat => claim.due_at = cx.redirect(partition, None),
                    _ => ended.push((partition, explain(code))),
                }
                continue;
            }

            match claim.on_response(result) {
                Progress::Granted if !self.calls.contains_key(&partition) => {
                    let queue = queues.of(partition);
                    queue.expect_offset(claim.terms.topic_id, result.end_offset);
                    queue.is_claimed = true;
                    cx.events.push(Event::Claimed { partition, end_offset: result.end_offset });
                }
                Progress::Granted | Progress::Continues => {}
                Progress::Lost | Progress::Released => ended.push((partition, Error::ClaimNotHeld)),
            }
        }

        for (partition, error) in ended {
            self.end(cx, partition, queues.of(partition), error);
        }
        Ok(())
    }

    /// The request's connection has closed.
    pub fn on_lost(&mut self, serial: Serial) {
        for claim in self.claims.values_mut() {
            claim.sent.take_if(|sent| sent.serial == serial);
        }
    }

    /// The leader has rejected a batch, because its claim has ended.
    pub(super) fn on_fenced(
        &mut self,
        cx: &mut Context,
        partition: TopicPartition,
        queue: &mut Queue,
    ) {
        self.end(cx, partition, queue, Error::ClaimNotHeld);
    }

    /// Fails the calls that wait for a producer id, which the brokers deny.
    pub(super) fn fail_unnumbered(&mut self, cx: &mut Context, error: &Error) {
        let is_acquire = |_: &_, calls: &mut Calls| calls.acquires.is_some();
        for (partition, _) in self.calls.extract_if(.., is_acquire) {
            self.claims.remove(&partition);
            cx.events.push(Event::ClaimLost { partition, error: error.clone() });
        }
    }

    /// Forgets a claim, and reports that unless the application has given it up or asked again. The
    /// partition's batches are still sent, so that the leader decides their outcomes.
    fn end(
        &mut self,
        cx: &mut Context,
        partition: TopicPartition,
        queue: &mut Queue,
        error: Error,
    ) {
        let Some(claim) = self.claims.remove(&partition) else { return };
        queue.lacks_claim = true;
        if claim.phase != Phase::Releasing && !self.calls.contains_key(&partition) {
            cx.events.push(Event::ClaimLost { partition, error });
        }
    }
}

/// Begins the epoch of a new claim. `None` while the producer has no id with an epoch left.
fn next_epoch(queue: &mut Queue, id: &mut Option<ProducerId>) -> Option<ProducerId> {
    if let Some(exhausted) = queue.begin_epoch() {
        id.take_if(|id| *id == exhausted);
    }
    if let Some(id) = *id {
        queue.use_id(id, false);
    }
    queue.producer()
}

/// Reads a ListOffsets response after its throttle time. `None` if it lacks the field of claims.
fn read_field<'a>(body: &mut Reader<'a>) -> Parsed<Option<&'a [u8]>> {
    body.structs(|_| Err(Fault::malformed("it has a topic that was not requested")))?;
    Ok(tagged_field(body, u32::from(TAG))?)
}

/// Adds the remedy to an error that a retry would meet again.
fn explain(code: ErrorCode) -> Error {
    let remedy: Option<&[u8]> = match code.known() {
        Code::InvalidConfig => Some(b"a claim needs the topic config millrace.conditional.append"),
        Code::UnsupportedVersion => Some(b"claims need format version 15; finish the upgrade"),
        Code::InvalidRequest => {
            Some(b"the claims exceed the broker's millrace.request.partitions.max")
        }
        Code::PolicyViolation => Some(b"the topic is a read-only copy"),
        _ => None,
    };
    code.with_message(remedy)
}
