//! The load in Rust; `load.cpp` makes the same calls. It sends a record each millisecond, polls
//! until it has read it, and at the end prints the nanoseconds that each took.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use millrace_client::{Client, Options, Outcome, ProducerRecord, Start};

const TIMEOUT: Duration = Duration::from_secs(30);
const INTERVAL: Duration = Duration::from_millis(1);

pub fn run(bootstrap: &str, records: u64) -> Result<()> {
    let mut options = Options::new(bootstrap);
    options.auto_create_topics = true;
    let mut client = Client::new(options)?;
    let topic = client.open_topic("latency", TIMEOUT)?;
    client.producer().warm_up(topic)?;
    client.consumer().assign(topic.partition(0), Start::Latest)?;
    client.wait_until_ready(TIMEOUT)?;
    let (mut value, mut latencies) = ([0; 256], vec![Duration::ZERO; records as usize]);
    for (number, latency) in (0..records).zip(&mut latencies) {
        value[..8].copy_from_slice(&number.to_ne_bytes());
        let (began, mut is_read) = (Instant::now(), false);
        client
            .producer()
            .send(ProducerRecord::to(topic).partition(0).value(&value).token(number))?;
        while !is_read || began.elapsed() < INTERVAL {
            client.poll()?;
            if let Some(record) = client.consumer().next_record()? {
                *latency = began.elapsed();
                ensure!(!is_read && record.value == Some(&value), "another record has arrived");
                is_read = true;
            }
            while let Some(delivery) = client.producer().next_delivery() {
                ensure!(matches!(delivery.outcome, Outcome::Written { .. }), "{delivery:?}");
            }
        }
    }
    latencies.iter().for_each(|latency| println!("{}", latency.as_nanos()));
    Ok(())
}
