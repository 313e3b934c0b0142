//! `millrace topic trim`: deletes the oldest records of topics.

use super::selection::Selection;
use crate::connect::{Connect, Output};
use crate::output::{json, note, table};
use crate::position::{self, FORMS, Position};
use anyhow::{Result, bail};
use client::{Client, ConfigResource, Configs, Consumer, ErrorCode, Isolation, Partitions, Start};
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    selection: Selection,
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

/// The start offsets of a topic's partitions before and after the deletion.
#[derive(Clone)]
struct Trim {
    topic: String,
    old: BTreeMap<i32, i64>,
    new: BTreeMap<i32, i64>,
}

pub fn run(mut args: Args) -> Result<()> {
    // A mistyped year must not empty the topic.
    if let Position::At(Start::Time(ms)) = args.before
        && ms > position::now_ms()
    {
        bail!("{} is in the future; to delete all records, use --before end", position::show(ms));
    }
    args.selection.resolve(&args.connect)?;
    let mut consumer = Consumer::new(args.connect.client()?, Isolation::ReadUncommitted);
    // Every topic is checked first, so that a mistake deletes nothing.
    let mut planned = BTreeMap::new();
    args.selection.try_each(|topic| {
        planned.insert(topic.to_owned(), plan(&mut consumer, &args, topic)?);
        Ok(())
    })?;
    args.before.note_time();
    if !args.dry_run {
        args.connect.confirm(&format!("delete records of {}", args.selection.phrase()))?;
    }
    let trim = |topic: &str| execute(&mut consumer, &args, planned[topic].clone());
    args.selection.each(trim, |trims| print(&args, &trims))
}

fn plan(consumer: &mut Consumer, args: &Args, topic: &str) -> Result<Trim> {
    let topics = [topic.to_owned()];
    let mut locate = |position: Position| -> Result<BTreeMap<i32, i64>> {
        let offsets = position.locate(consumer, &topics, args.partition)?;
        Ok(offsets.into_iter().map(|((_, partition), offset)| (partition, offset)).collect())
    };
    let (old, new) = (locate(Position::At(Start::Beginning))?, locate(args.before)?);
    // An offset that was meant for another partition must not empty this one.
    if let Position::At(Start::Offset(offset)) = args.before
        && let Some((partition, end)) = new.iter().find(|(_, end)| **end < offset)
    {
        bail!(
            "offset {offset} is past the end of {topic}-{partition} (end offset {end}); choose a \
             --partition, or delete all records with --before end"
        );
    }
    check_cleanup_policy(consumer.client(), args, topic)?;
    Ok(Trim { topic: topic.to_owned(), old, new })
}

fn execute(consumer: &mut Consumer, args: &Args, planned: Trim) -> Result<Trim> {
    let (topic, mut new) = (&planned.topic, planned.new);
    match args.dry_run {
        true => {
            check_with_broker(consumer.client(), topic, &new)?;
        }
        false => new = Partitions::of(consumer.client()).delete_records(topic, &new)?,
    }
    Ok(Trim { topic: planned.topic, old: planned.old, new })
}

fn print(args: &Args, trims: &[Trim]) -> Result<()> {
    if args.dry_run {
        note("dry run: nothing is deleted");
    }
    let rows = trims.iter().flat_map(|Trim { topic, old, new }| {
        new.iter().map(move |(index, new)| (topic, index, old.get(index).unwrap_or(new), new))
    });
    if args.connect.output == Output::Json {
        let rows = rows.map(|(topic, index, old, new)| {
            json!({"topic": topic, "partition": index, "old_start_offset": old, "start_offset": new})
        });
        return json(&rows.collect());
    }
    let first = usize::from(args.selection.is_single());
    let rows = rows.map(|(topic, index, old, new)| {
        [topic.clone(), index.to_string(), old.to_string(), new.to_string()][first..].to_vec()
    });
    table(&["topic", "partition", "old start", "new start"][first..], rows)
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
fn check_cleanup_policy(client: &mut Client, args: &Args, topic: &str) -> Result<()> {
    let entries = match Configs::of(client).describe(&ConfigResource::Topic(topic.to_owned())) {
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
