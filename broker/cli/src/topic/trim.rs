//! `millrace topic trim`: deletes the oldest records of a topic.

use crate::connect::{Connect, Output};
use crate::output::{json, note, table};
use crate::position::{self, FORMS, Position};
use anyhow::{Result, bail};
use client::{Client, ConfigResource, Configs, Consumer, ErrorCode, Isolation, Partitions, Start};
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Debug, clap::Args)]
pub struct Args {
    topic: String,
    #[arg(long, visible_alias = "to", alias = "offset", value_name = "POSITION")]
    #[arg(value_parser = position::parse, allow_hyphen_values = true)]
    #[arg(help = format!("Delete the records before this position: {FORMS}"))]
    before: Position,
    /// Trim this partition only
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Show the new start offsets without deleting anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(args: &Args) -> Result<()> {
    let (topic, topics) = (&args.topic, [args.topic.clone()]);
    // A mistyped year must not empty the topic.
    if let Position::At(Start::Time(ms)) = args.before
        && ms > position::now_ms()
    {
        bail!("{} is in the future; to delete all records, use --before end", position::show(ms));
    }
    let mut consumer = Consumer::new(args.connect.client()?, Isolation::ReadUncommitted);
    let mut locate = |position: Position| -> Result<BTreeMap<i32, i64>> {
        let offsets = position.locate(&mut consumer, &topics, args.partition)?;
        Ok(offsets.into_iter().map(|((_, partition), offset)| (partition, offset)).collect())
    };
    let (old, mut new) = (locate(Position::At(Start::Beginning))?, locate(args.before)?);
    // An offset that was meant for another partition must not empty this one.
    if let Position::At(Start::Offset(offset)) = args.before
        && let Some((partition, end)) = new.iter().find(|(_, end)| **end < offset)
    {
        bail!(
            "offset {offset} is past the end of {topic}-{partition} (end offset {end}); choose a \
             --partition, or delete all records with --before end"
        );
    }
    check_cleanup_policy(consumer.client(), args)?;
    match args.dry_run {
        true => {
            check_with_broker(consumer.client(), topic, &new)?;
            note("dry run: nothing is deleted");
        }
        false => {
            args.connect.confirm(&format!("delete records of topic {topic}"))?;
            new = Partitions::of(consumer.client()).delete_records(topic, &new)?;
        }
    }
    let rows = new.iter().map(|(index, new)| (index, old.get(index).unwrap_or(new), new));
    if args.connect.output == Output::Json {
        let rows = rows.map(|(index, old, new)| {
            json!({"topic": topic, "partition": index, "old_start_offset": old, "start_offset": new})
        });
        return json(&rows.collect());
    }
    let rows =
        rows.map(|(index, old, new)| vec![index.to_string(), old.to_string(), new.to_string()]);
    table(&["partition", "old start", "new start"], rows)
}

/// DeleteRecords cannot validate only, but one before offset 0 is validated like any other, for
/// example against `millrace.protected.topics`, and deletes nothing.
fn check_with_broker(client: &mut Client, topic: &str, new: &BTreeMap<i32, i64>) -> Result<()> {
    let nothing: BTreeMap<i32, i64> = new.keys().map(|partition| (*partition, 0)).collect();
    match Partitions::of(client).delete_records(topic, &nothing) {
        Ok(_) => {}
        // A preview does not require the permission to delete.
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            note(&format!("millrace: the topic's protection is not checked: {error}"));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// Repeats one of the broker's rules, because the response to DeleteRecords carries no message.
fn check_cleanup_policy(client: &mut Client, args: &Args) -> Result<()> {
    let topic = &args.topic;
    let entries = match Configs::of(client).describe(&ConfigResource::Topic(topic.clone())) {
        Ok(entries) => entries,
        // Deleting records does not require the permission to describe configs.
        Err(error) => {
            if args.dry_run {
                note(&format!("millrace: cleanup.policy is not checked: {error}"));
            }
            return Ok(());
        }
    };
    let policy = entries.into_iter().find(|it| it.name == "cleanup.policy").and_then(|it| it.value);
    if policy.is_some_and(|it| it.contains("compact") && !it.contains("delete")) {
        bail!(
            "cannot delete records of {topic}, which has cleanup.policy=compact \
             (POLICY_VIOLATION); set cleanup.policy=compact,delete to allow it"
        );
    }
    Ok(())
}
