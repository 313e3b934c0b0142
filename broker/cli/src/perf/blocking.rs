//! Producers and consumers on the blocking client, for brokers that lack the API versions of
//! Kafka 3.1, which `millrace-client` needs. `perf` measures any Kafka-protocol cluster.

use super::consumers::{Arrival, Source};
use super::producers::Sink;
use crate::connect::Target;
use crate::consume::Outage;
use crate::position::now_ms;
use anyhow::Result;
use client::{BorrowedRecord, Consumer, Isolation, Partitions, ReadRecord, TopicOffsets, Writer};
use std::slice::Chunks;

impl Sink for Writer<'_> {
    fn send(&mut self, values: Chunks<'_, u8>) -> Result<()> {
        let timestamp_ms = now_ms();
        for value in values.map(Some) {
            self.write_borrowed(&BorrowedRecord { timestamp_ms, value, ..Default::default() })?;
        }
        self.flush()?;
        Ok(())
    }
}

pub struct BlockingConsumer {
    consumer: Consumer,
    outage: Outage,
    fetched: Vec<Vec<ReadRecord>>,
}

impl BlockingConsumer {
    pub fn open(
        target: &Target,
        topic: &str,
        leader: Option<i32>,
        positions: TopicOffsets,
    ) -> Result<Self> {
        let mut consumer = Consumer::new(target.client()?, Isolation::ReadUncommitted);
        consumer.assign(positions);
        consumer.leaders(topic)?;
        Partitions::of(consumer.client()).reach(leader.unwrap_or(-1))?;
        Ok(Self { consumer, outage: Outage::bounded(), fetched: Vec::new() })
    }
}

impl Source for BlockingConsumer {
    fn wait(&mut self) -> Result<()> {
        let polled = self.consumer.poll();
        self.fetched = polled.records.into_values().collect();
        Ok(self.outage.observe(polled.failure)?)
    }

    fn drain(&mut self, each: &mut dyn FnMut(Arrival<'_>)) -> Result<()> {
        for record in self.fetched.drain(..).flatten() {
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            each(Arrival { timestamp_ms: record.timestamp_ms, key, value });
        }
        Ok(())
    }

    fn positions(&self) -> &TopicOffsets {
        self.consumer.positions()
    }
}
