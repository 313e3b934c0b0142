//! `millrace group seek`: moves the committed offsets of a group, or the start offsets of a share
//! group.

use super::offsets_file;
use crate::connect::{Connect, Output};
use crate::output::{json, note, number_or_dash, table};
use crate::position::{self, FORMS, Position};
use anyhow::{Context, Result, bail, ensure};
use clap::ArgGroup;
use client::{ClientError, CommittedOffset, Consumer, GroupAdmin, Isolation, Start, TopicOffsets};
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("target").args(["to", "to_group", "to_file"]).required(true))]
pub struct Args {
    group: String,
    #[arg(long, value_name = "POSITION", value_parser = position::parse, allow_hyphen_values = true)]
    #[arg(help = format!("Where the group continues: {FORMS}"))]
    to: Option<Position>,
    /// Continue at the committed offsets of this group
    #[arg(long, value_name = "GROUP")]
    to_group: Option<String>,
    /// Continue at the offsets in this file, or - for standard input: TOPIC PARTITION OFFSET on each
    /// line, separated by spaces or commas
    #[arg(long, value_name = "FILE")]
    to_file: Option<PathBuf>,
    /// Move the offsets of this topic; may be repeated (default: all topics that the group has read,
    /// or all of --to-group or --to-file)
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
    let (is_new, members, offsets) = match consumer.client().describe_group(group) {
        Ok(described) => (false, described.members.len(), described.offsets),
        // Offsets can be set before a group's first consumer starts.
        Err(ClientError::NoGroup { .. }) if !args.topics.is_empty() || args.to.is_none() => {
            (true, 0, Vec::new())
        }
        Err(error) => return Err(error.into()),
    };
    if members > 0 && !args.dry_run {
        bail!("group {group} still has members ({members}); stop its consumers first");
    }
    let new = match args.to {
        Some(position) => at_position(&mut consumer, args, position, &offsets)?,
        None => {
            let listed = listed_offsets(&mut consumer, args)?;
            within_logs(&mut consumer, listed)?
        }
    };
    match args.dry_run {
        true => note("dry run: nothing is committed"),
        false => {
            args.connect.confirm(&format!("move the offsets of group {group}"))?;
            let mut admin = GroupAdmin::of(consumer.client());
            // Share consumers could never join a copy that is created as a classic group.
            match &args.to_group {
                Some(source) if is_new && admin.describe(source)?.group_type == "share" => {
                    admin.reset_start_offsets(group, &new)?;
                }
                _ => admin.reset_offsets(group, &new)?,
            }
        }
    }
    let old = offsets.into_iter().filter_map(|it| Some(((it.topic, it.partition), it.committed?)));
    print(&old.collect(), &new, args.connect.output)
}

fn at_position(
    consumer: &mut Consumer,
    args: &Args,
    position: Position,
    offsets: &[CommittedOffset],
) -> Result<TopicOffsets> {
    let mut topics = args.topics.clone();
    if topics.is_empty() {
        topics.extend(offsets.iter().map(|it| it.topic.clone()));
        topics.dedup();
    }
    if topics.is_empty() {
        bail!("group {} has no offsets; name a topic with --topic", args.group);
    }
    position.note_time();
    let new = position.locate(consumer, &topics, args.partition)?;
    if let Position::At(Start::Offset(offset)) = position
        && new.values().any(|new| *new != offset)
    {
        note(&format!("millrace: partitions without offset {offset} get their nearest one"));
    }
    Ok(new)
}

/// The offsets of `--to-group` or `--to-file` that `--topic` and `--partition` select.
fn listed_offsets(consumer: &mut Consumer, args: &Args) -> Result<TopicOffsets> {
    let (source, mut offsets) = match (&args.to_group, &args.to_file) {
        (Some(group), _) => {
            let all = consumer.client().describe_group(group)?.offsets.into_iter();
            let committed = all.filter_map(|it| Some(((it.topic, it.partition), it.committed?)));
            (format!("group {group}"), committed.collect::<TopicOffsets>())
        }
        (None, Some(path)) => {
            let source = format!("--to-file {}", path.display());
            (source.clone(), offsets_file::read(path).context(source)?)
        }
        (None, None) => bail!("name the new offsets with --to, --to-group or --to-file"),
    };
    offsets.retain(|(topic, partition), _| {
        (args.topics.is_empty() || args.topics.contains(topic))
            && args.partition.is_none_or(|it| it == *partition)
    });
    for topic in &args.topics {
        let partition = args.partition.map(|it| format!("-{it}")).unwrap_or_default();
        ensure!(
            offsets.keys().any(|it| it.0 == *topic),
            "{source} has no offset of {topic}{partition}"
        );
    }
    ensure!(!offsets.is_empty(), "{source} has no offsets");
    Ok(offsets)
}

/// Moves each offset that is outside its log to the nearest one, as Kafka's tool does. Consumers
/// would otherwise continue wherever their `auto.offset.reset` says.
fn within_logs(consumer: &mut Consumer, mut offsets: TopicOffsets) -> Result<TopicOffsets> {
    let mut topics: Vec<String> = offsets.keys().map(|(topic, _)| topic.clone()).collect();
    topics.dedup();
    let starts = consumer.locate(&topics, None, Start::Beginning)?;
    let ends = consumer.locate(&topics, None, Start::End)?;
    for (at, offset) in &mut offsets {
        let (topic, partition) = (at.0.clone(), at.1);
        let (Some(start), Some(end)) = (starts.get(at), ends.get(at)) else {
            let partitions = ends.keys().filter(|it| it.0 == topic).count();
            return Err(ClientError::NoPartition { topic, partition, partitions }.into());
        };
        let nearest = (*offset).min(*end).max(*start);
        if nearest != *offset {
            note(&format!("millrace: {topic}-{partition} has no offset {offset}; using {nearest}"));
            *offset = nearest;
        }
    }
    Ok(offsets)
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
