//! `millrace group seek`: moves the committed offsets of a group, or the start offsets of a share
//! group.

use crate::connect::{Connect, Output};
use crate::output::{json, note, number_or_dash, table};
use crate::position::{self, FORMS, Position};
use anyhow::{Result, bail};
use client::{ClientError, Consumer, GroupAdmin, Isolation, Start, TopicOffsets};
use serde_json::json;

#[derive(Debug, clap::Args)]
pub struct Args {
    group: String,
    #[arg(long, value_name = "POSITION", value_parser = position::parse, allow_hyphen_values = true)]
    #[arg(help = format!("Where the group continues: {FORMS}"))]
    to: Position,
    /// Move the offsets of this topic; may be repeated (default: all topics that the group has read)
    #[arg(short, long = "topic", alias = "topics", value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Move the offset of this partition only
    #[arg(short, long, requires = "topics", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Show the new offsets without committing them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(args: &Args) -> Result<()> {
    let group = &args.group;
    let mut consumer = Consumer::new(args.connect.client()?, Isolation::ReadUncommitted);
    let (members, offsets) = match consumer.client().describe_group(group) {
        Ok(described) => (described.members.len(), described.offsets),
        // Offsets can be set before a group's first consumer starts.
        Err(ClientError::NoGroup { .. }) if !args.topics.is_empty() => (0, Vec::new()),
        Err(error) => return Err(error.into()),
    };
    if members > 0 && !args.dry_run {
        bail!("group {group} still has members ({members}); stop its consumers first");
    }
    let mut topics = args.topics.clone();
    if topics.is_empty() {
        topics.extend(offsets.iter().map(|it| it.topic.clone()));
        topics.dedup();
    }
    if topics.is_empty() {
        bail!("group {group} has no offsets; name a topic with --topic");
    }
    let new = args.to.locate(&mut consumer, &topics, args.partition)?;
    if let Position::At(Start::Offset(offset)) = args.to
        && new.values().any(|new| *new != offset)
    {
        note(&format!("millrace: partitions without offset {offset} get their nearest one"));
    }
    match args.dry_run {
        true => note("dry run: nothing is committed"),
        false => {
            args.connect.confirm(&format!("move the offsets of group {group}"))?;
            GroupAdmin::of(consumer.client()).reset_offsets(group, &new)?;
        }
    }
    let old = offsets.into_iter().filter_map(|it| Some(((it.topic, it.partition), it.committed?)));
    print(&old.collect(), &new, args.connect.output)
}

fn print(old: &TopicOffsets, new: &TopicOffsets, output: Output) -> Result<()> {
    let rows = new.iter().map(|(at, new)| (&at.0, at.1, old.get(at).copied(), new));
    if output == Output::Json {
        let rows = rows.map(|(topic, partition, old, new)| {
            json!({"topic": topic, "partition": partition, "old_offset": old, "offset": new})
        });
        return json(&rows.collect());
    }
    let rows = rows.map(|(topic, partition, old, new)| {
        vec![topic.clone(), partition.to_string(), number_or_dash(old), new.to_string()]
    });
    table(&["topic", "partition", "old offset", "new offset"], rows)
}
