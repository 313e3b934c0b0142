//! A producer that always has `in_flight_max` requests in flight, to find a broker's maximum
//! throughput.

use std::collections::VecDeque;

use anyhow::Result;
use bytes::Bytes;

use super::{Agent, BatchTemplate, ProducerIdentity, Recorder};
use crate::wire::{Connection, PartitionBatch, encode_produce, parse_produce};

pub struct Saturate {
    pub topic: String,
    /// Partitions that this producer writes to, round-robin.
    pub partitions: Vec<i32>,
    /// Batches per request, each for a different partition.
    pub batches_per_request: usize,
    pub in_flight_max: usize,
}

impl Saturate {
    /// One batch per request, and as many requests in flight as Kafka's producer has.
    pub fn new(topic: &str, partitions: Vec<i32>) -> Saturate {
        Saturate { topic: topic.to_owned(), partitions, batches_per_request: 1, in_flight_max: 5 }
    }
}

struct Sent {
    at_ns: u64,
    records: u64,
    bytes: u64,
}

pub struct SaturatingProducer {
    plan: Saturate,
    connection: Connection,
    identity: ProducerIdentity,
    template: BatchTemplate,
    sequences: Vec<i32>,
    next: usize,
    in_flight: VecDeque<Sent>,
}

impl SaturatingProducer {
    pub fn new(
        plan: Saturate,
        connection: Connection,
        identity: ProducerIdentity,
        template: BatchTemplate,
    ) -> SaturatingProducer {
        let sequences = vec![0; plan.partitions.len()];
        let in_flight = VecDeque::with_capacity(plan.in_flight_max);
        SaturatingProducer { plan, connection, identity, template, sequences, next: 0, in_flight }
    }

    fn send(&mut self, now: u64) -> Result<()> {
        let mut batches = Vec::with_capacity(self.plan.batches_per_request);
        for _ in 0..self.plan.batches_per_request {
            let sequence = &mut self.sequences[self.next];
            let batch = self.template.stamped(self.identity, *sequence);
            *sequence = record::increment_sequence(*sequence, self.template.records as i32);
            batches.push(PartitionBatch { partition: self.plan.partitions[self.next], batch });
            self.next = (self.next + 1) % self.plan.partitions.len();
        }
        let correlation = self.connection.correlation();
        let frame = encode_produce(correlation, &self.plan.topic, &batches);
        let count = batches.len() as u64;
        self.in_flight.push_back(Sent {
            at_ns: now,
            records: count * self.template.records as u64,
            bytes: count * self.template.size() as u64,
        });
        self.connection.send(frame)
    }
}

impl Agent for SaturatingProducer {
    fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    fn tick(&mut self, now: u64, recorder: &mut Recorder) -> Result<()> {
        let is_running = now < recorder.window.end_ns && !recorder.is_full();
        while is_running && self.in_flight.len() < self.plan.in_flight_max {
            self.send(now)?;
        }
        Ok(())
    }

    fn on_response(&mut self, now: u64, frame: &Bytes, recorder: &mut Recorder) -> Result<()> {
        let mut rejected = false;
        parse_produce(frame, |error| {
            rejected |= error != 0;
            recorder.error(error);
        })?;
        let Some(sent) = self.in_flight.pop_front() else {
            anyhow::bail!("received a response with no request in flight");
        };
        if !rejected {
            recorder.acked(now, sent.at_ns, sent.records, sent.bytes);
        } else {
            // Every later batch of the partition would be out of sequence.
            recorder.close(now);
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.in_flight.is_empty()
    }
}
