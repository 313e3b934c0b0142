//! `--throttle`: Kafka's replication throttle (KIP-73), set for the duration of one command.
//!
//! The rates are cluster-wide defaults, because the configs of a node cannot be changed while it is
//! down. Like `kafka-reassign-partitions --verify`, the end removes the keys however they were set, so
//! repeating a command that was killed also removes its rates, and its keys on the topics.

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
    let left_over = topics_left_over(client)?;
    let topics: BTreeSet<&str> =
        copies.map(|step| &step.topic).chain(&left_over).map(String::as_str).collect();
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

/// Removes the throttle of a command that was killed.
pub fn remove_left_over(client: &mut Client) -> Result<(), ClientError> {
    let left_over = topics_left_over(client)?;
    let topics: BTreeSet<&str> = left_over.iter().map(String::as_str).collect();
    set(client, &topics, None)
}

/// The topics that a killed command has throttled; those that it has moved are in no later plan.
/// The search takes a request per topic, so it is made only if the rates are still set.
fn topics_left_over(client: &mut Client) -> Result<BTreeSet<String>, ClientError> {
    let defaults = Configs::of(client).describe(&ConfigResource::BrokerDefaults)?;
    if !defaults.iter().any(|it| it.source == "cluster" && RATES.contains(&it.name.as_str())) {
        return Ok(BTreeSet::new());
    }
    let mut topics: BTreeSet<String> =
        client.assignments()?.into_iter().map(|it| it.topic).collect();
    topics.retain(|topic| {
        // A topic that is gone, or that this user may not read, must not stop the moves.
        let entries = Configs::of(client).describe(&ConfigResource::Topic(topic.clone()));
        entries
            .unwrap_or_default()
            .iter()
            .any(|it| REPLICAS.contains(&it.name.as_str()) && it.value.as_deref() == Some("*"))
    });
    Ok(topics)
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
