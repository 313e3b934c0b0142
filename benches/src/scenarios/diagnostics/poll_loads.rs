//! The loads of `polls`. Each has a new client, so the growth of its buffers is measured too.

use std::time::{Duration, Instant};

use anyhow::Result;
use millrace_client::{Client, Error, OffsetReset, Options, ProducerRecord, Start, Topic};

use super::poll_meter::{POLL_TIMEOUT, PollMeter, PollTimes};

/// The suffix of each topic that the loads need, and its partitions.
pub const TOPICS: [(&str, i32); 3] = [("small", 64), ("large", 4), ("copy", 64)];
const VALUE: [u8; 100] = [b'x'; 100];
const PACED_RECORDS: u64 = 20_000;
/// Together they outlast several of the node's SASL sessions.
const PACE: Duration = Duration::from_micros(200);
/// More than twice the send buffer, and four times the receive buffer.
const BURST_RECORDS: u64 = 700_000;
const RECORDS_PER_TRANSACTION: usize = 200;

/// Runs each load on the empty topics whose names begin with `prefix`.
pub fn measure(
    options: &Options,
    prefix: &str,
    mut report: impl FnMut(&str, PollTimes),
) -> Result<()> {
    let [small, large, copy] = TOPICS.map(|(suffix, _)| format!("{prefix}-{suffix}"));
    report("5,000 records/s on 64 partitions", write_and_read_paced(options, &small)?);
    report("a burst that fills the send buffer", write_burst(options, &large)?);
    report("a backlog of large batches", read_backlog(options, &large, BURST_RECORDS)?);
    report("a backlog of small batches", read_backlog(options, &small, PACED_RECORDS)?);
    report("transactions in a group", copy_in_transactions(options, &small, &copy)?);
    Ok(())
}

fn open(options: &Options, name: &str) -> Result<(Client, Topic)> {
    let mut client = Client::new(options.clone())?;
    let topic = client.open_topic(name, POLL_TIMEOUT)?;
    Ok((client, topic))
}

fn assign_all(client: &mut Client, topic: Topic) -> Result<()> {
    let mut partitions =
        (0..client.cluster().partition_count(topic)?).map(|it| topic.partition(it));
    Ok(partitions.try_for_each(|it| client.consumer().assign(it, Start::Offset(0)))?)
}

fn send(client: &mut Client, topic: Topic, number: u64) -> Result<(), Error> {
    let (record, key) = (ProducerRecord::to(topic), number.to_be_bytes());
    client.producer().send(record.key(&key).value(&VALUE)).map(drop)
}

/// Returns how many records the client has read so far.
fn read_fetched(client: &mut Client) -> Result<u64> {
    while client.consumer().next_record()?.is_some() {}
    Ok(client.statistics().records_read)
}

fn write_and_read_paced(options: &Options, name: &str) -> Result<PollTimes> {
    let (mut client, topic) = open(options, name)?;
    client.producer().warm_up(topic)?;
    assign_all(&mut client, topic)?;
    let (mut meter, mut sent, began) = (PollMeter::start(client)?, 0, Instant::now());
    while read_fetched(&mut meter.client)? < PACED_RECORDS {
        if sent < PACED_RECORDS && began.elapsed() >= PACE * sent as u32 {
            send(&mut meter.client, topic, sent)?;
            sent += 1;
        }
        meter.poll()?;
    }
    meter.finish()
}

fn write_burst(options: &Options, name: &str) -> Result<PollTimes> {
    let (mut client, topic) = open(options, name)?;
    client.producer().warm_up(topic)?;
    let (mut meter, mut sent) = (PollMeter::start(client)?, 0);
    while sent < BURST_RECORDS {
        match send(&mut meter.client, topic, sent) {
            Err(Error::BufferFull) => meter.poll()?,
            result => sent += result.map(|()| 1)?,
        }
    }
    meter.finish()
}

fn read_backlog(options: &Options, name: &str, records: u64) -> Result<PollTimes> {
    let (mut client, topic) = open(options, name)?;
    assign_all(&mut client, topic)?;
    let mut meter = PollMeter::start(client)?;
    while read_fetched(&mut meter.client)? < records {
        meter.poll()?;
    }
    meter.finish()
}

fn copy_in_transactions(options: &Options, from: &str, to: &str) -> Result<PollTimes> {
    let mut options = options.clone();
    (options.group_id, options.transactional_id) = (Some(to.to_owned()), Some(to.to_owned()));
    options.offset_reset = OffsetReset::Earliest;
    let (mut client, output) = open(&options, to)?;
    let input = client.open_topic(from, POLL_TIMEOUT)?;
    client.producer().warm_up(output)?;
    client.consumer().subscribe(&[input])?;
    let mut meter = PollMeter::start(client)?;
    while meter.client.statistics().records_read < PACED_RECORDS {
        let (mut producer, mut consumer) = meter.client.split();
        producer.transact(&mut consumer, RECORDS_PER_TRANSACTION, |record, producer| {
            let key = record.offset.to_be_bytes();
            producer.send(ProducerRecord::to(output).key(&key).value(&VALUE)).map(drop)
        })?;
        meter.poll()?;
    }
    meter.finish()
}
