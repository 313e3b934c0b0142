//! `millrace partition move|transfer-leader`: changes the replicas or the leader of one partition.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Subcommand;
use client::{Client, Leadership, PartitionStatus};
use serde_json::json;

use crate::cluster::{PlanOptions, Polls, ensure_no_reassignments, execute, same_nodes, sentence};
use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::health_report::use_current_node;
use crate::majority::InMaintenance;
use crate::output::{done, list, note};
use crate::pins::Pins;
use crate::{plan, progress};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Give a partition other replicas, and wait until they have its records
    ///
    /// The move continues if the command is interrupted, unless it is throttled.
    #[command(after_help = examples!(
        "millrace partition move orders 0 --to 4,2,3",
        "millrace partition move orders 0 --to 4,2,3 --throttle 50000000",
    ))]
    Move {
        /// The name of the topic
        topic: String,
        /// The index of the partition
        partition: i32,
        /// The node ids of the replicas, the preferred leader first
        #[arg(long, value_name = "NODES", value_delimiter = ',', required = true)]
        to: Vec<i32>,
        #[command(flatten)]
        options: PlanOptions,
        #[command(flatten)]
        connect: Connect,
    },
    /// Make another replica the leader and the preferred leader of a partition
    ///
    /// No data is copied, and no other partition changes its leader. All replicas must be in sync.
    #[command(after_help = examples!("millrace partition transfer-leader orders 0 --to 2"))]
    TransferLeader {
        /// The name of the topic
        topic: String,
        /// The index of the partition
        partition: i32,
        /// The node id of the replica
        #[arg(long, value_name = "NODE")]
        to: i32,
        /// Seconds to wait for the new leader
        #[arg(long, value_name = "SECONDS", default_value_t = 60)]
        timeout: u64,
        #[command(flatten)]
        connect: Connect,
    },
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Move { topic, partition, to, options, connect } => {
            let mut client = connect.client()?;
            use_current_node(&mut client)?;
            move_replicas(&mut client, (&topic, partition), to, options, connect.output)
        }
        Command::TransferLeader { topic, partition, to, timeout, connect } => {
            let mut client = connect.client()?;
            use_current_node(&mut client)?;
            Leadership::of(&mut client).transfer(&topic, partition, to)?;
            wait_for_leader(&mut client, (&topic, partition), to, Duration::from_secs(timeout))?;
            let value = json!({ "topic": topic, "partition": partition, "leader": to });
            done(connect.output, &format!("node {to} leads {topic}-{partition}"), &value)
        }
    }
}

fn move_replicas(
    client: &mut Client,
    (topic, partition): (&str, i32),
    requested: Vec<i32>,
    options: PlanOptions,
    output: Output,
) -> Result<()> {
    if options.throttle.is_some() {
        // The throttle of other reassignments would be replaced, and then removed.
        ensure_no_reassignments(client)?;
    }
    let mut assigned = client.assignments()?.into_iter();
    let assigned = assigned.find(|it| it.topic == topic && it.partition == partition);
    let mut assigned = assigned.with_context(|| unknown(topic, partition))?;
    // Moving a partition back to its replicas cancels its reassignment.
    for moving in client.reassignments()? {
        if moving.topic == topic && moving.partition == partition {
            assigned.replicas.retain(|node| !moving.adding.contains(node));
            // A reassignment lists its replicas in the order of its target, not as they were.
            if same_nodes(&assigned.replicas, &requested) {
                assigned.replicas.clone_from(&requested);
            }
        }
    }
    let nodes = crate::Brokers::fetch(client)?;
    // The rack of a dead node is unknown, so ordering could turn a cancellation into a move.
    let to = match requested == assigned.replicas {
        true => requested.clone(),
        false => Pins::fetch(client)?.order(topic, &nodes, requested.clone()),
    };
    let step = plan::move_to(&nodes, &assigned, to.clone()).map_err(sentence)?;
    let live: Vec<i32> = nodes.iter().map(|node| node.id).collect();
    let name = format!("{topic}-{partition}");
    InMaintenance::fetch(client)?.check(&name, &live, &step.from, &step.to).map_err(sentence)?;
    if to != requested {
        note(&format!("the order is {}, because {topic} is pinned to racks", list(&to)));
    }
    if execute(client, &[step], options, output)? {
        let value = json!({ "topic": topic, "partition": partition, "replicas": to });
        done(output, &format!("{topic}-{partition} is on nodes {}", list(&to)), &value)?;
    }
    Ok(())
}

fn wait_for_leader(
    client: &mut Client,
    (topic, partition): (&str, i32),
    node: i32,
    limit: Duration,
) -> Result<()> {
    let _spinner = progress::spinner("transferring leadership");
    let (began, mut polls) = (Instant::now(), Polls::default());
    loop {
        let is_it = |it: &PartitionStatus| it.topic == topic && it.partition == partition;
        let status = client.partition_statuses()?.into_iter().find(is_it);
        let status = status.with_context(|| unknown(topic, partition))?;
        if status.leader == Some(node) && status.replicas.first() == Some(&node) {
            return Ok(());
        }
        if began.elapsed() >= limit {
            bail!(
                "node {node} does not lead {topic}-{partition} yet; see `millrace cluster health`, \
                 and repeat this command"
            );
        }
        polls.pause();
    }
}

fn unknown(topic: &str, partition: i32) -> String {
    format!("there is no partition {topic}-{partition}; `millrace topic describe` lists them")
}
