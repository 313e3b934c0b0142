//! How many small records one thread can have acknowledged.

use anyhow::Result;
use millrace_client::{Client, Error, Options, ProducerRecord};

use crate::clients::{Stack, TIMEOUT, check_transport, client_options, written};
use crate::clock::now_ns;
use crate::load::{Payload, Window};
use crate::results::Sample;
use crate::stage::{Settings, on_clean_stage, warm_up};
use crate::systems::{Cluster, Place};

const RECORD_BYTES: usize = 100;
/// About one full batch between two polls.
const RECORDS_PER_POLL: usize = 2_500;
/// Keeps the batches that are being written in the CPU's cache.
const SEND_BUFFER_BYTES: usize = 4 << 20;
/// At the target rate, each second takes more than half a gigabyte of disk.
const LEAD_IN_SECONDS_MAX: f64 = 0.5;
const SECONDS_MAX: f64 = 2.0;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let stacks = Stack::chosen(settings, Stack::uses_millrace_client)?;
    let cluster = &Cluster::configured(place, Cluster::tune_for_latency)?;
    warm_up(cluster, settings)?;
    let burst = |stack: Stack, durability| {
        on_clean_stage(cluster, durability, settings, |stage| {
            let (topic, mut sample) = (stage.topic("burst", 1)?, stack.sample(durability, None));
            sample.set("records/s", measure(client_options(cluster, stack), &topic, settings)?);
            Ok(sample)
        })
    };
    settings.for_each_durability(|it| stacks.iter().map(|stack| burst(*stack, it)).collect())
}

/// Acknowledged records per second.
fn measure(mut options: Options, topic: &str, settings: &Settings) -> Result<f64> {
    options.send_buffer_bytes = SEND_BUFFER_BYTES;
    let offers_memory = options.shared_memory;
    let mut client = Client::new(options)?;
    let topic = client.open_topic(topic, TIMEOUT)?;
    check_transport(offers_memory)?;
    let values = Payload::new(1).bytes(RECORD_BYTES * RECORDS_PER_POLL);
    let start_ns = now_ns() + (settings.lead_in.min(LEAD_IN_SECONDS_MAX) * 1e9) as u64;
    let end_ns = start_ns + (settings.seconds.min(SECONDS_MAX) * 1e9) as u64;
    let (window, mut acknowledged) = (Window { start_ns, end_ns }, 0u64);
    while now_ns() < end_ns {
        let mut producer = client.producer();
        for value in values.chunks(RECORD_BYTES) {
            match producer.send(ProducerRecord::to(topic).partition(0).value(value)) {
                Ok(_) => {}
                Err(Error::BufferFull) => break,
                Err(error) => return Err(error.into()),
            }
        }
        client.poll()?;
        let (counts, mut producer) = (window.contains(now_ns()), client.producer());
        while let Some(delivery) = producer.next_delivery() {
            written(delivery)?;
            acknowledged += u64::from(counts);
        }
    }
    client.flush(TIMEOUT)?;
    Ok(acknowledged as f64 / window.seconds())
}
