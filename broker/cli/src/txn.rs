//! `millrace txn list|describe|abort`.

use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::hanging::CoordinatorSurvey;
use crate::output::{done, json, lines, table};
use crate::position;
use anyhow::{Result, bail};
use clap::Subcommand;
use client::{Client, OpenTransaction, Transaction, TransactionDescription};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

const ONGOING: &str = "Ongoing";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the transactional ids, or the transactions that are open on a topic
    #[command(after_help = examples!("millrace txn list --topic orders"))]
    List {
        /// List the transactions that are open on this topic, including hanging ones
        #[arg(long)]
        topic: Option<String>,
        #[command(flatten)]
        connect: Connect,
    },
    /// Show the state and the partitions of a transactional id
    #[command(after_help = examples!("millrace txn describe payments-1"))]
    Describe {
        #[arg(value_name = "TRANSACTIONAL_ID")]
        id: String,
        #[command(flatten)]
        connect: Connect,
    },
    /// Abort the open transaction of an id and fence its producer, or abort a hanging transaction
    #[command(after_help = examples!(
        "millrace txn abort payments-1",
        "millrace txn abort --topic orders --partition 0 --start-offset 1500",
    ))]
    Abort {
        #[arg(value_name = "TRANSACTIONAL_ID", required_unless_present = "topic")]
        id: Option<String>,
        /// The topic of a hanging transaction, as `txn list --topic` shows it
        #[arg(long, conflicts_with = "id", requires_all = ["partition", "start_offset"])]
        topic: Option<String>,
        /// The partition of the hanging transaction
        #[arg(short, long, requires = "topic")]
        partition: Option<i32>,
        /// The first offset of the hanging transaction
        #[arg(long, requires = "topic")]
        start_offset: Option<i64>,
        #[command(flatten)]
        connect: Connect,
    },
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::List { topic: None, connect } => {
            print_list(&connect.client()?.transactions()?, connect.output)
        }
        Command::List { topic: Some(topic), connect } => list_open(&topic, &connect),
        Command::Describe { id, connect } => {
            print_description(&connect.client()?.describe_transaction(&id)?, connect.output)
        }
        Command::Abort { id, topic, partition, start_offset, connect } => {
            match (id, topic, partition.zip(start_offset)) {
                (Some(id), ..) => abort(&id, &connect),
                (None, Some(topic), Some((partition, offset))) => {
                    abort_hanging(&topic, partition, offset, &connect)
                }
                _ => bail!("name a transactional id, or --topic, --partition and --start-offset"),
            }
        }
    }
}

fn print_list(all: &[Transaction], output: Output) -> Result<()> {
    if output == Output::Json {
        let value = |it: &Transaction| json!({"transactional_id": it.id, "state": it.state, "producer_id": it.producer_id});
        return json(&all.iter().map(value).collect());
    }
    let row = |it: &Transaction| vec![it.id.clone(), it.state.clone(), it.producer_id.to_string()];
    table(&["transactional-id", "state", "producer"], all.iter().map(row))
}

fn print_description(it: &TransactionDescription, output: Output) -> Result<()> {
    if output == Output::Json {
        let partition =
            |(topic, index): &(String, i32)| json!({"topic": topic, "partition": index});
        return json(&json!({
            "transactional_id": it.id,
            "state": it.state,
            "producer_id": it.producer_id,
            "producer_epoch": it.producer_epoch,
            "timeout_ms": it.timeout_ms,
            "start_time": it.start_time_ms,
            "partitions": it.partitions.iter().map(partition).collect::<Vec<_>>(),
        }));
    }
    let TransactionDescription { id, state, producer_id, producer_epoch, timeout_ms, .. } = it;
    let started = it.start_time_ms.map_or("-".to_owned(), position::show);
    lines([
        format!("transactional id {id}, state {state}, started {started}"),
        format!("producer {producer_id}, epoch {producer_epoch}, timeout {timeout_ms} ms"),
    ])?;
    if it.partitions.is_empty() {
        return Ok(());
    }
    lines([""])?;
    let rows = it.partitions.iter().map(|(topic, index)| vec![topic.clone(), index.to_string()]);
    table(&["topic", "partition"], rows)
}

/// A transaction that is open on a partition.
struct Open {
    transaction: OpenTransaction,
    /// The id whose coordinator will end it, if the user may describe that id.
    id: Option<String>,
    /// See [`CoordinatorSurvey::hangs`].
    hangs: Option<bool>,
}

/// The open transactions. One that ends during the lookup is left out, or it would appear to hang.
fn find_open(client: &mut Client, topic: &str, partition: Option<i32>) -> Result<Vec<Open>> {
    let open = client.open_transactions(topic, partition)?;
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let (mut survey, mut failure) = (CoordinatorSurvey::default(), None);
    let (mut described, mut covered) = (BTreeMap::new(), BTreeSet::new());
    for node in client.live_nodes()? {
        match client.coordinated_on(node.id, topic, &open) {
            Ok(found) => {
                survey.responded.insert(node.id);
                described.extend(found.described.into_iter().map(|it| (it.producer_id, it)));
                if let Some(coverage) = found.coverage {
                    survey.leaders.push(coverage.leaders);
                    covered.extend(coverage.covered);
                }
            }
            Err(error) if error.is_transient() => failure = Some(error),
            Err(error) => return Err(error.into()),
        }
    }
    // Kafka and earlier releases do not report which nodes are coordinators, so all must respond.
    if let Some(error) = failure.filter(|_| survey.leaders.is_empty()) {
        return Err(error.into());
    }
    let still_open = client.open_transactions(topic, partition)?;
    let place = |it: &OpenTransaction| (it.partition, it.start_offset);
    let open =
        open.into_iter().filter(|it| still_open.binary_search_by_key(&place(it), place).is_ok());
    let found = open.map(|transaction| {
        let owner = described.get(&transaction.producer_id);
        let id = owner.filter(|it| it.covers(topic, &transaction)).map(|it| it.id.clone());
        let is_covered = covered.contains(&(transaction.producer_id, transaction.partition));
        Open { hangs: survey.hangs(is_covered || id.is_some()), transaction, id }
    });
    Ok(found.collect())
}

fn list_open(topic: &str, connect: &Connect) -> Result<()> {
    let found = find_open(&mut connect.client()?, topic, None)?.into_iter();
    if connect.output == Output::Json {
        let values = found.map(|Open { transaction: open, id, hangs }| {
            json!({
                "partition": open.partition,
                "start_offset": open.start_offset,
                "producer_id": open.producer_id,
                "last_timestamp": open.last_timestamp_ms,
                "hanging": hangs,
                "transactional_id": id,
            })
        });
        return json(&values.collect());
    }
    let rows = found.map(|Open { transaction: open, id, hangs }| {
        let without_id = match hangs {
            Some(true) => "(hanging)",
            Some(false) => "(not visible to this user)",
            None => "(coordinator unavailable)",
        };
        vec![
            open.partition.to_string(),
            open.start_offset.to_string(),
            open.producer_id.to_string(),
            position::show(open.last_timestamp_ms),
            id.unwrap_or_else(|| without_id.to_owned()),
        ]
    });
    table(&["partition", "start-offset", "producer", "last-record", "transactional-id"], rows)
}

fn abort(id: &str, connect: &Connect) -> Result<()> {
    let mut client = connect.client()?;
    let described = client.describe_transaction(id)?;
    if described.state != ONGOING {
        bail!("{id} has no transaction to abort: its state is {}", described.state);
    }
    connect.confirm(&format!("abort the transaction of {id}"))?;
    client.fence_producer(&described)?;
    let sentence = format!("fenced the producer of {id}, which aborts its open transaction");
    done(connect.output, &sentence, &json!({"transactional_id": id, "fenced": true}))
}

fn abort_hanging(topic: &str, partition: i32, start_offset: i64, connect: &Connect) -> Result<()> {
    let mut client = connect.client()?;
    let found = find_open(&mut client, topic, Some(partition))?;
    let place = format!("offset {start_offset} of {topic}-{partition}");
    match found.into_iter().find(|it| it.transaction.start_offset == start_offset) {
        None => {
            bail!("no open transaction starts at {place}; see `millrace txn list --topic {topic}`")
        }
        Some(Open { id: Some(id), .. }) => bail!(
            "the transaction at {place} is not hanging; abort it on all its partitions with \
             `millrace txn abort {id}`"
        ),
        Some(Open { hangs: Some(false), .. }) => bail!(
            "the transaction at {place} is not hanging; this user may not describe its \
             transactional id"
        ),
        Some(Open { hangs: None, .. }) => bail!(
            "a coordinator that may know the transaction at {place} is unavailable; see `millrace \
             cluster health`"
        ),
        Some(Open { transaction: open, hangs: Some(true), .. }) => {
            connect.confirm(&format!("abort the transaction at {place}"))?;
            client.abort_on_partition(topic, &open)?;
        }
    }
    let value = json!({"topic": topic, "partition": partition, "start_offset": start_offset});
    done(connect.output, &format!("aborted the transaction at {place}"), &value)
}
