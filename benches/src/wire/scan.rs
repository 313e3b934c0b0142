//! Reads whole partitions with `millrace-client`, for checks that are not timed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use millrace_client::{Client, ConsumerRecord, OffsetReset, Options, Start};

const LIMIT: Duration = Duration::from_secs(120);
const WAIT: Duration = Duration::from_millis(100);

/// Passes on every record up to the end that each partition's leader reports first.
pub fn scan(
    node: SocketAddr,
    topic: &str,
    partitions: impl IntoIterator<Item = i32>,
    mut each: impl FnMut(ConsumerRecord<'_>),
) -> Result<()> {
    let mut options = Options::new(node.to_string());
    options.offset_reset = OffsetReset::Fail;
    let (mut client, began) = (Client::new(options)?, Instant::now());
    let opened = client.open_topic(topic, LIMIT)?;
    let mut ends = BTreeMap::new();
    for partition in partitions.into_iter().map(|index| opened.partition(index)) {
        client.consumer().assign(partition, Start::Latest)?;
        ends.insert(partition, None);
    }
    while !ends.is_empty() {
        ensure!(began.elapsed() < LIMIT, "timed out reading {} partitions of {topic}", ends.len());
        client.wait(WAIT)?;
        let mut consumer = client.consumer();
        while let Some(record) = consumer.next_record()? {
            if ends.get(&record.partition).is_some_and(Option::is_some) {
                each(record);
            }
        }
        for (partition, end) in ends.clone() {
            match (consumer.position(partition), end) {
                (Some(position), None) => {
                    ends.insert(partition, Some(position));
                    consumer.seek(partition, Start::Earliest)?;
                }
                (Some(position), Some(end)) if position >= end => {
                    ends.remove(&partition);
                }
                _ => {}
            }
        }
    }
    Ok(())
}
