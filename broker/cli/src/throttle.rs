//! `--throttle`: Kafka's replication throttle (KIP-73), set for the duration of one command.
//!
//! The rates are cluster-wide defaults, because the configs of a node cannot be changed while it is
//! down. Like `kafka-reassign-partitions --verify`, the end removes the keys whoever set them, so
//! repeating a command that was killed also removes its rates.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use client::{Client, ClientError, ConfigResource, Configs};

use crate::plan::Step;

const RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const REPLICAS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// Runs `work` while each node sends and receives the copies of `steps` at no more than this rate.
pub fn throttled(
    client: &mut Client,
    steps: &[Step],
    bytes_per_second: u64,
    work: impl FnOnce(&mut Client) -> Result<()>,
) -> Result<()> {
    let copies = steps.iter().filter(|step| step.to.iter().any(|node| !step.from.contains(node)));
    let topics: BTreeSet<&str> = copies.map(|step| step.topic.as_str()).collect();
    let worked = match set(client, &topics, Some(bytes_per_second)) {
        Ok(()) => work(client),
        Err(error) => Err(error.into()),
    };
    let removed = set(client, &topics, None);
    let advice = "the throttle may still be set; repeat the command with --throttle to remove it";
    match (worked, removed) {
        (worked, Ok(())) => worked,
        (Ok(()), removed) => removed.context(advice),
        (worked, Err(_)) => worked.context(advice),
    }
}

/// Sets the keys, or deletes them without a rate. The rates come first: they decide the effect.
fn set(client: &mut Client, topics: &BTreeSet<&str>, rate: Option<u64>) -> Result<(), ClientError> {
    let rates = RATES.map(|key| (key.to_owned(), rate.map(|rate| rate.to_string())));
    Configs::of(client).alter(&ConfigResource::BrokerDefaults, &rates, false)?;
    let replicas = REPLICAS.map(|key| (key.to_owned(), rate.map(|_| "*".to_owned())));
    for topic in topics {
        let resource = ConfigResource::Topic((*topic).to_owned());
        match Configs::of(client).alter(&resource, &replicas, false) {
            Err(ClientError::NoTopic { .. }) => {}
            altered => altered?,
        }
    }
    Ok(())
}
