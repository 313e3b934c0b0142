//! Producers and consumers on `millrace-client`. Each belongs to one thread, which sleeps in its
//! client while it waits for the broker.

use super::consumers::{Arrival, Source};
use super::producers::Sink;
use anyhow::{Context, Result, anyhow, bail};
use client::TopicOffsets;
use millrace_client::{Address, Client, Error, Event, Options, Outcome, ProducerRecord};
use millrace_client::{Start, Topic};
use std::slice::Chunks;
use std::time::{Duration, Instant};

/// Long enough for an election or the restart of a node.
const OUTAGE_MAX: Duration = Duration::from_secs(10);
/// The client reconnects every second, so a longer time without a failure ends an outage.
const FAILURE_INTERVAL_MAX: Duration = Duration::from_secs(3);
/// Bounds how long an interrupt or the end of the run goes unnoticed.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// A client that is connected to the leaders of the partitions that `prepare` has named.
fn connect(
    options: &Options,
    name: &str,
    prepare: impl FnOnce(&mut Client, Topic) -> Result<(), Error>,
) -> Result<(Client, Topic)> {
    let mut client = Client::new(options.clone())?;
    let topic = client.topic(name)?;
    prepare(&mut client, topic)?;
    let ready = client.wait_until_ready(OUTAGE_MAX);
    ready.with_context(|| format!("cannot connect to the leaders of topic {name}"))?;
    Ok((client, topic))
}

pub struct PollingProducer {
    client: Client,
    topic: Topic,
}

impl PollingProducer {
    pub fn open(options: &Options, topic: &str) -> Result<Self> {
        let (client, topic) = connect(options, topic, |it, topic| it.producer().warm_up(topic))?;
        Ok(Self { client, topic })
    }
}

impl Sink for PollingProducer {
    fn send(&mut self, values: Chunks<'_, u8>) -> Result<()> {
        let mut producer = self.client.producer();
        for value in values {
            producer.send(ProducerRecord::to(self.topic).value(value))?;
        }
        // The delivery timeout bounds this.
        self.client.flush(Duration::MAX)?;
        let failure = std::iter::from_fn(|| self.client.next_event()).filter_map(failure).last();
        let mut producer = self.client.producer();
        while let Some(delivery) = producer.next_delivery() {
            if let Outcome::NotWritten(error) | Outcome::Unknown(error) = delivery.outcome {
                let cause = failure.map(|(address, cause)| format!(" ({address}: {cause})"));
                let (partition, cause) = (delivery.partition.partition, cause.unwrap_or_default());
                bail!("cannot write to partition {partition}: {error}{cause}");
            }
        }
        Ok(())
    }
}

fn failure(event: Event) -> Option<(Address, Error)> {
    let Event::ConnectionFailed { address, error, .. } = event else { return None };
    Some((address, error))
}

pub struct PollingConsumer {
    client: Client,
    topic: Topic,
    positions: TopicOffsets,
    /// The first and the latest failure to reach a leader since the last record.
    outage: Option<(Instant, Instant)>,
}

impl PollingConsumer {
    /// Connects to the leaders, but fetches nothing from `positions` before the first wait.
    pub fn open(options: &Options, topic: &str, positions: TopicOffsets) -> Result<Self> {
        let (mut client, topic) = connect(options, topic, |client, topic| {
            positions.iter().try_for_each(|((_, index), offset)| {
                client.consumer().assign(topic.partition(*index), Start::Offset(*offset))?;
                client.consumer().pause(topic.partition(*index))
            })
        })?;
        for (_, index) in positions.keys() {
            client.consumer().resume(topic.partition(*index))?;
        }
        Ok(Self { client, topic, positions, outage: None })
    }

    /// Whether a partition is led from this address, or has no leader.
    fn depends_on(&self, address: &Address) -> bool {
        let cluster = self.client.cluster();
        self.positions.keys().any(|(_, index)| {
            let leader = cluster.leader(self.topic.partition(*index));
            cluster.brokers().find(|(id, _)| Some(*id) == leader).is_none_or(|it| it.1 == address)
        })
    }
}

impl Source for PollingConsumer {
    fn wait(&mut self) -> Result<()> {
        self.client.wait(WAIT_MAX)?;
        while let Some(event) = self.client.next_event() {
            let Some((address, error)) = failure(event).filter(|it| self.depends_on(&it.0)) else {
                continue;
            };
            let ongoing = self.outage.filter(|(_, latest)| latest.elapsed() < FAILURE_INTERVAL_MAX);
            let first = ongoing.map_or_else(Instant::now, |(first, _)| first);
            // The request timeout is longer than any outage that is waited for.
            if first.elapsed() > OUTAGE_MAX || error == Error::TimedOut {
                bail!("cannot read from {address}: {error}");
            }
            self.outage = Some((first, Instant::now()));
        }
        let count = self.client.cluster().partition_count(self.topic);
        count.map(drop).map_err(|error| anyhow!("cannot read the topic any more: {error}"))
    }

    fn drain(&mut self, each: &mut dyn FnMut(Arrival<'_>)) -> Result<()> {
        let mut consumer = self.client.consumer();
        while let Some(record) = consumer.next_record()? {
            self.outage = None;
            each(Arrival {
                timestamp_ms: record.timestamp_ms,
                key: record.key,
                value: record.value,
            });
        }
        for ((_, index), offset) in &mut self.positions {
            *offset = consumer.position(self.topic.partition(*index)).unwrap_or(*offset);
        }
        Ok(())
    }

    fn positions(&self) -> &TopicOffsets {
        &self.positions
    }
}
