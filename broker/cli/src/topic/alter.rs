//! `millrace topic alter`: configs, partition count and replication factor.

use super::command::{pair, warn_of_two_replicas};
use super::selection::Selection;
use crate::cluster::{self, PlanOptions};
use crate::connect::{Connect, Output};
use crate::majority::InMaintenance;
use crate::output::{lines, note};
use crate::plan;
use crate::units::convert_configs;
use anyhow::{Result, bail};
use clap::ArgGroup;
use client::{Client, ConfigResource, Configs, Partitions};
use serde_json::{Value, json};

#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
// Here `-r` is the replication factor.
#[command(mut_arg("regex", |arg| arg.short(None)))]
pub struct Args {
    #[command(flatten)]
    topic: Selection,
    /// Set a topic configuration, such as retention.ms=7d or retention.bytes=10GiB; may be repeated
    #[arg(short, long = "config", value_name = "KEY=VALUE", value_parser = pair, group = "change")]
    configs: Vec<(String, String)>,
    /// Return a configuration to the cluster's default; may be repeated
    #[arg(long = "delete-config", value_name = "KEY", group = "change")]
    deleted_configs: Vec<String>,
    /// The new number of partitions; it can only grow, and keys then map to other partitions
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(1..), group = "change")]
    partitions: Option<i32>,
    /// The new replication factor
    #[arg(short, long, value_parser = clap::value_parser!(u16).range(1..), group = "change")]
    replication: Option<u16>,
    /// Check the changes and show them without making them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(mut args: Args) -> Result<()> {
    convert_configs(&mut args.configs)?;
    args.topic.resolve(&args.connect)?;
    let args = &args;
    let (topic, output) = (&args.topic, args.connect.output);
    let mut client = args.connect.client()?;
    // Everything is checked first, so that an invalid option leaves all topics unchanged.
    topic.try_each(|name| {
        client.describe_topic(name)?;
        check_deleted_keys(&mut client, args, name)
    })?;
    alter(&mut client, args, true)?;
    let mut steps = replication_steps(&mut client, args)?;
    if args.replication == Some(2) {
        topic.names().iter().for_each(|name| warn_of_two_replicas(name));
    }
    if !args.dry_run {
        let mut keys = args.configs.iter().map(|(key, _)| key).chain(&args.deleted_configs);
        if let Some(key) = keys.find(|key| crate::question::can_delete_records(key)) {
            args.connect.confirm(&format!("change {key} of {}", topic.phrase()))?;
        }
        alter(&mut client, args, false)?;
        if args.partitions.is_some() {
            steps = replication_steps(&mut client, args)?;
        }
    }
    if let Some(steps) = steps {
        if !args.dry_run {
            let is_moved = |name: &str| steps.iter().any(|step| step.topic == name);
            for name in topic.names().iter().filter(|name| !is_moved(name)) {
                confirm_replication(&mut client, name)?;
            }
        }
        let options = PlanOptions { dry_run: args.dry_run, throttle: None };
        if !cluster::execute(&mut client, &steps, options, output)? && output == Output::Json {
            return Ok(());
        }
    }
    let reports = topic.names().iter().map(|name| report(args, name));
    match output {
        Output::Json => topic.print_json(reports.map(|(_, value)| value)),
        Output::Table => lines(reports.flat_map(|(changes, _)| changes)),
    }
}

/// The broker accepts the deletion of any key, as Kafka does, which would hide a misspelt one.
fn check_deleted_keys(client: &mut Client, args: &Args, topic: &str) -> Result<()> {
    for key in args.deleted_configs.iter().filter(|key| config::topic_key(key).is_none()) {
        // The cluster may be newer than this program.
        let known = Configs::of(client).describe(&ConfigResource::Topic(topic.to_owned()))?;
        if !known.iter().any(|entry| entry.name == *key) {
            bail!(
                "{key} is not a topic config; `millrace topic describe` lists those that are set"
            );
        }
    }
    Ok(())
}

fn alter(client: &mut Client, args: &Args, validate_only: bool) -> Result<()> {
    let set = args.configs.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
    let changes: Vec<_> =
        set.chain(args.deleted_configs.iter().map(|key| (key.clone(), None))).collect();
    let mut altered = Vec::new();
    let result = args.topic.try_each(|topic| {
        if !changes.is_empty() {
            let resource = ConfigResource::Topic(topic.to_owned());
            Configs::of(client).alter(&resource, &changes, validate_only)?;
        }
        if let Some(count) = args.partitions {
            Partitions::of(client).create(topic, count, validate_only)?;
        }
        altered.push(topic.to_owned());
        Ok(())
    });
    if result.is_err() && !validate_only && !altered.is_empty() {
        note(&format!("millrace: altered configs and partitions only of {}", altered.join(", ")));
    }
    result
}

fn replication_steps(client: &mut Client, args: &Args) -> Result<Option<Vec<plan::Step>>> {
    let Some(replication) = args.replication else { return Ok(None) };
    cluster::ensure_no_reassignments(client)?;
    let (nodes, assigned) = (crate::Brokers::fetch(client)?, client.assignments()?);
    let maintenance = InMaintenance::fetch(client)?;
    let mut steps = Vec::new();
    args.topic.try_each(|topic| {
        let planned = plan::replicate(&nodes, &assigned, topic, replication.into(), &maintenance);
        steps.extend(planned.map_err(cluster::sentence)?);
        Ok(())
    })?;
    Ok(Some(steps))
}

/// Assigns a partition the replicas that it has. That ends the cluster's attempts to give the topic
/// the higher replication factor that it had before a recovery.
fn confirm_replication(client: &mut Client, topic: &str) -> Result<()> {
    let first = client.assignments()?.into_iter().find(|it| it.topic == topic);
    Ok(client.reassign(first.as_slice())?)
}

/// The changes of one topic, as sentences and as JSON.
fn report(args: &Args, topic: &str) -> (Vec<String>, Value) {
    let mut value = json!({ "altered": topic });
    let mut changes = Vec::new();
    for (key, new) in &args.configs {
        value["configs"][key] = json!(new);
        changes.push(format!("{topic} has {key}={new}"));
    }
    for key in &args.deleted_configs {
        value["configs"][key] = json!(null);
        changes.push(format!("{topic} has the default {key}"));
    }
    if let Some(count) = args.partitions {
        value["partitions"] = json!(count);
        changes.push(format!("{topic} has {count} partitions"));
    }
    if let Some(replication) = args.replication.filter(|_| !args.dry_run) {
        value["replication"] = json!(replication);
        changes.push(format!("each partition of {topic} has {replication} replicas"));
    }
    if args.dry_run {
        value["dry_run"] = json!(true);
        changes.iter_mut().for_each(|change| change.insert_str(0, "without --dry-run: "));
    }
    (changes, value)
}
