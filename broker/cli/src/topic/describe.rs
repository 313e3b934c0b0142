//! The output of `millrace topic list|describe`.

use super::selection::Selection;
use crate::connect::{Connect, Output};
use crate::health_report::use_current_node;
use crate::output::{json, lines, list, note, number_or_dash, size_or_dash, table};
use anyhow::Result;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use client::{Client, ClientError, Partition, Partitions, Topic, TopicDescription};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Log sizes in bytes.
#[derive(Default)]
struct Sizes {
    of_leaders: BTreeMap<i32, u64>,
    of_all_replicas: u64,
}

impl Sizes {
    fn total(&self) -> Option<u64> {
        (!self.of_leaders.is_empty()).then(|| self.of_leaders.values().sum())
    }
}

pub fn run(mut selection: Selection, connect: &Connect) -> Result<()> {
    selection.resolve(connect)?;
    let mut client = connect.client()?;
    let is_stale = !use_current_node(&mut client)?;
    let print = |all: Vec<(TopicDescription, Sizes)>| {
        if connect.output == Output::Json {
            return selection.print_json(all.iter().map(|(description, sizes)| {
                let mut value = as_json(description, sizes);
                value["stale"] = is_stale.into();
                value
            }));
        }
        all.iter().enumerate().try_for_each(|(index, (description, sizes))| {
            lines((index > 0).then_some(""))?;
            print_description(description, sizes)
        })
    };
    selection.each(|topic| describe(&mut client, topic, is_stale), print)
}

fn describe(client: &mut Client, topic: &str, is_stale: bool) -> Result<(TopicDescription, Sizes)> {
    let mut description = client.describe_topic(topic)?;
    let unreached = description.partitions.iter().filter(|it| it.leader >= 0 && it.end_offset < 0);
    for leader in unreached.map(|it| it.leader).collect::<BTreeSet<_>>() {
        if let Err(error) = Partitions::of(client).reach(leader) {
            note(&format!("millrace: node {leader}: {error}"));
            // A node that is stale names the last leader it knew, however long that has been gone.
            let led =
                description.partitions.iter_mut().filter(|it| is_stale && it.leader == leader);
            led.for_each(|partition| partition.leader = -1);
        }
    }
    let leaders: BTreeSet<_> =
        description.partitions.iter().map(|it| (it.index, it.leader)).collect();
    let mut sizes = Sizes::default();
    // Sizes need Describe on the cluster, which a user of the topic may lack.
    for replica in Partitions::of(client).sizes(Some(topic)).unwrap_or_default() {
        sizes.of_all_replicas += replica.bytes;
        if leaders.contains(&(replica.partition, replica.node)) {
            sizes.of_leaders.insert(replica.partition, replica.bytes);
        }
    }
    Ok((description, sizes))
}

/// An id as Kafka's tools and logs show it.
pub fn kafka_id(id: &[u8; 16]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(id)
}

fn summary(topic: &Topic) -> Value {
    json!({
        "topic": topic.name,
        "id": topic.id.to_string(),
        "topic_id": kafka_id(topic.id.as_bytes()),
        "partitions": topic.partitions,
        "replication": topic.replication,
        "internal": topic.internal,
    })
}

/// A topic that is named is listed even if it is internal.
pub fn list_topics(selection: &Selection, internal: bool, connect: &Connect) -> Result<()> {
    let mut client = connect.client()?;
    use_current_node(&mut client)?;
    let (mut topics, given) = (client.topics()?, selection.given());
    if selection.is_pattern() || given.is_empty() {
        topics.retain(|topic| internal || !topic.internal);
    } else {
        topics.retain(|topic| given.contains(&topic.name));
        if let Some(topic) = given.iter().find(|name| !topics.iter().any(|it| it.name == **name)) {
            return Err(ClientError::NoTopic { topic: topic.clone() }.into());
        }
    }
    if selection.is_pattern() {
        topics = selection.filter(topics)?;
    }
    print_list(&topics, connect.output)
}

fn print_list(topics: &[Topic], output: Output) -> Result<()> {
    if output == Output::Json {
        return json(&topics.iter().map(summary).collect());
    }
    let rows = topics.iter().map(|topic| {
        vec![topic.name.clone(), topic.partitions.to_string(), topic.replication.to_string()]
    });
    table(&["topic", "partitions", "replication"], rows)
}

/// `None` for -1, which stands for a missing leader or an unknown offset.
fn known(number: impl Into<i64>) -> Option<i64> {
    Some(number.into()).filter(|number| *number >= 0)
}

fn print_description(description: &TopicDescription, sizes: &Sizes) -> Result<()> {
    let topic = &description.topic;
    let configs = description.configs.iter().map(|c| format!("  {} = {}", c.name, c.value));
    let (id, size) = (kafka_id(topic.id.as_bytes()), size_or_dash(sizes.total()));
    let is_tiered = description
        .configs
        .iter()
        .any(|it| it.name == config::TIERING_KEY && it.value.eq_ignore_ascii_case("true"));
    let scope = if is_tiered { " (local; sizes exclude the object store)" } else { "" };
    lines(
        [format!("topic {}, id {id}, size {size}{scope}", topic.name)].into_iter().chain(configs),
    )?;
    let columns = ["partition", "leader", "epoch", "replicas", "in sync", "start", "end", "size"];
    let rows = description.partitions.iter().map(|partition| {
        vec![
            partition.index.to_string(),
            number_or_dash(known(partition.leader)),
            partition.leader_epoch.to_string(),
            list(&partition.replicas),
            list(&partition.in_sync),
            number_or_dash(known(partition.start_offset)),
            number_or_dash(known(partition.end_offset)),
            size_or_dash(sizes.of_leaders.get(&partition.index).copied()),
        ]
    });
    table(&columns, rows)
}

fn as_json(description: &TopicDescription, sizes: &Sizes) -> Value {
    let partition = |partition: &Partition| {
        json!({
            "partition": partition.index,
            "leader": known(partition.leader),
            "leader_epoch": partition.leader_epoch,
            "replicas": partition.replicas,
            "in_sync": partition.in_sync,
            "start_offset": known(partition.start_offset),
            "end_offset": known(partition.end_offset),
            "size_bytes": sizes.of_leaders.get(&partition.index),
        })
    };
    let configs =
        description.configs.iter().map(|config| (config.name.clone(), json!(config.value)));
    let mut value = summary(&description.topic);
    value["partitions"] = description.partitions.iter().map(partition).collect();
    value["size_bytes"] = json!(sizes.total());
    value["replica_size_bytes"] = json!(sizes.total().map(|_| sizes.of_all_replicas));
    value["configs"] = Value::Object(configs.collect());
    value
}

#[cfg(test)]
mod tests {
    use super::{kafka_id, known};
    use serde_json::json;

    #[test]
    fn an_unknown_number_is_null() {
        assert_eq!(json!([known(-1), known(0), known(i64::MAX)]), json!([null, 0, i64::MAX]));
    }

    #[test]
    fn an_id_is_url_safe_base64_without_padding() {
        assert_eq!(kafka_id(&1u128.to_be_bytes()), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(kafka_id(&[0xff; 16]), "_____________________w");
    }
}
