//! The commands of `millrace cluster`, and the execution of reassignment plans with a progress bar.

use crate::balance::balance_pinned;
use crate::brokers::Brokers;
use crate::cluster_config;
use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::health;
use crate::interrupt::Interrupt;
use crate::majority::InMaintenance;
use crate::move_notes::{DownNodes, explain_lost_connection};
use crate::nodes;
use crate::output::{done, json, list, note, table};
use crate::pins::Pins;
use crate::plan::{self, NoPlan, Step};
use crate::progress;
use crate::remove;
use crate::shard_balance::{self, ShardStep};
use crate::throttle::{self, throttled};
use anyhow::{Result, anyhow, bail};
use clap::{Args, Subcommand};
use client::wait_for_nodes;
use client::{Assigned, Client, ErrorCode, Node};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Partitions submitted at a time. Later batches are not started if the command is interrupted.
/// The number grows while batches end quickly, as those of small partitions do.
const STEPS_AT_ONCE: usize = 64;
const STEPS_AT_ONCE_MAX: usize = 4096;
const QUICK_BATCH: Duration = Duration::from_secs(3);
pub const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The pauses between the polls of one wait: short at first, then [`POLL_INTERVAL`].
#[derive(Default)]
pub struct Polls(u32);

impl Polls {
    pub fn pause(&mut self) {
        self.0 = self.0.saturating_add(1);
        sleep(POLL_INTERVAL.min(Duration::from_millis(25) * self.0));
    }
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Write the configuration and certificates of a secured cluster, in one folder for each host
    ///
    /// The command also writes an administrator's profile, and settings for Java and librdkafka
    /// clients. It contacts no host and overwrites nothing.
    #[command(after_help = examples!(
        "millrace cluster init host-a host-b host-c",
        "millrace cluster init 10.0.1.5 10.0.2.5 10.0.3.5 --racks a,b,c",
        "millrace cluster init --add host-d",
        "millrace cluster init --renew",
        "millrace cluster init host-x host-y host-z --dir site2 --from millrace-cluster",
    ))]
    Init(crate::init::Args),
    /// Show the cluster's id, format version, metadata quorum and size
    #[command(after_help = examples!("millrace cluster info"))]
    Info {
        #[command(flatten)]
        connect: Connect,
    },
    /// List the nodes with their state, metadata quorum role and replica counts
    #[command(after_help = examples!("millrace cluster nodes"))]
    Nodes {
        #[command(flatten)]
        connect: Connect,
    },
    /// Check the cluster; exit with 1 and list the problems if it is not healthy
    ///
    /// Problems are: no metadata majority; fenced, unreachable, unregistered or cut-off nodes;
    /// offline or under-replicated partitions; offline replicas; fewer voters or replicas than
    /// intended; and what the nodes report themselves. The first line says whether clients are
    /// served, and the output ends with the next steps.
    #[command(after_help = examples!("millrace cluster health --wait 60"))]
    Health(health::Args),
    /// List the client connections of all nodes, with their rates, throttling and recent errors
    ///
    /// Rates cover the last 5 to 10 seconds. The command needs Describe on the cluster.
    #[command(after_help = examples!("millrace cluster clients --match billing"))]
    Clients(crate::clients::Args),
    /// Read and change the dynamic configuration of the nodes
    #[command(subcommand)]
    #[command(after_help = examples!(
        "millrace cluster config list",
        "millrace cluster config set log.retention.ms=86400000",
    ))]
    Config(cluster_config::Command),
    /// Move all leadership off a node before you stop it, and let it lead again afterwards
    #[command(subcommand)]
    #[command(after_help = examples!(
        "millrace cluster maintenance enable 3",
        "millrace cluster maintenance disable 3",
    ))]
    Maintenance(crate::maintenance::Command),
    /// Add and remove voters of the metadata quorum
    #[command(subcommand)]
    #[command(after_help = examples!("millrace cluster voter add 4"))]
    Voter(crate::voter::Command),
    /// Give a running node the metadata vote and the replicas of another, and remove that one
    ///
    /// The old node may be alive or dead; stop it when the command asks you to. The command can be
    /// interrupted and repeated at any time.
    #[command(after_help = examples!("millrace cluster replace 3 4"))]
    Replace(crate::replace::Args),
    /// Move all replicas off a node, which may be alive or dead
    ///
    /// New topics may be placed on the node until it is stopped; `cluster remove` removes a node
    /// permanently.
    #[command(after_help = examples!("millrace cluster drain 3 --dry-run"))]
    Drain {
        /// The node.id of the node to drain
        node: i32,
        #[command(flatten)]
        options: PlanOptions,
        #[command(flatten)]
        connect: Connect,
    },
    /// Remove a live or dead node: move its replicas, remove it as a voter and unregister it
    ///
    /// Stop the node when the command asks you to. The command can be interrupted and repeated at
    /// any time. A node with the controller role takes the place of a removed voter, and the removed
    /// node's data directory cannot rejoin. To give everything to one new node, use `cluster replace`.
    #[command(after_help = examples!("millrace cluster remove 3"))]
    Remove(remove::Args),
    /// Give up lost nodes, and continue the cluster from the other nodes and the object store
    ///
    /// The command shows what may be lost and asks first. Afterwards, install the lost nodes again
    /// with the same configuration and empty data directories. If most metadata voters are lost, start
    /// all surviving nodes, and run it with --data-dir on the host of one, which needs no login.
    #[command(after_help = examples!(
        "millrace cluster recover --lost-nodes 4,5 --dry-run",
        "millrace cluster recover --lost-nodes 4,5 --allow-data-loss",
        "millrace cluster recover --lost-nodes 1,2 --allow-data-loss --data-dir /var/lib/millrace",
    ))]
    Recover(crate::recover::Args),
    /// Wait until all nodes in --bootstrap see each other as alive, so that topics can be
    /// replicated
    #[command(after_help = examples!(
        "millrace cluster wait --bootstrap node1:9092,node2:9092,node3:9092",
    ))]
    Wait {
        /// Seconds after which to give up
        #[arg(long, default_value_t = 60)]
        timeout: u64,
        #[command(flatten)]
        connect: Connect,
    },
    /// Balance replicas and leaders across all nodes and their shards
    ///
    /// Run it after adding a node or changing the number of shards. Every topic is spread over the
    /// racks and nodes, then over the shards of each node. A move between shards copies no data.
    #[command(after_help = examples!("millrace cluster balance --dry-run"))]
    Balance {
        #[command(flatten)]
        options: PlanOptions,
        #[command(flatten)]
        connect: Connect,
    },
    /// Show the load of all nodes and shards, and the balancer's plan; changes nothing
    ///
    /// The balancer evens out leaders, traffic and stored bytes. It executes its plans only with
    /// millrace.balancer.mode=auto.
    #[command(after_help = examples!("millrace cluster balancer", "millrace cluster balancer -o json"))]
    Balancer {
        #[command(flatten)]
        connect: Connect,
    },
}

#[derive(Clone, Copy, Debug, Args)]
pub struct PlanOptions {
    /// Show the planned reassignments without executing them
    #[arg(long)]
    pub dry_run: bool,
    /// Limit the rate at which each node sends and receives replicas, as in 50MiB, until the command
    /// ends
    #[arg(long, value_name = "BYTES_PER_SECOND")]
    #[arg(value_parser = crate::units::positive_bytes)]
    pub throttle: Option<u64>,
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Init(args) => crate::init::run(&args),
        Command::Info { connect } => crate::info::run(&connect),
        Command::Maintenance(command) => crate::maintenance::run(command),
        Command::Voter(command) => crate::voter::run(&command),
        Command::Replace(args) => crate::replace::run(&args),
        Command::Nodes { connect } => nodes::run(&connect),
        Command::Clients(args) => crate::clients::run(&args),
        Command::Health(args) => health::run(&args),
        Command::Config(command) => cluster_config::run(command),
        Command::Drain { node, options, connect } => {
            let mut client = connect.client()?;
            if drain(&mut client, node, options, connect.output)? {
                let sentence = format!("node {node} has no replicas left");
                done(connect.output, &sentence, &json!({ "drained": node }))?;
            }
            Ok(())
        }
        Command::Remove(args) => remove::run(&args),
        Command::Recover(args) => crate::recover::run(&args),
        Command::Wait { timeout, connect } => {
            let target = connect.target()?;
            let addresses: Vec<String> = target.bootstrap.split(',').map(str::to_owned).collect();
            let (nodes, wait_max) = (addresses.len(), Duration::from_secs(timeout));
            let spinner = progress::spinner("waiting for the nodes");
            wait_for_nodes(&addresses, &target.security, nodes, Some(wait_max))
                .map_err(|sentence| anyhow!(sentence))?;
            spinner.finish_and_clear();
            let alive = target.client()?.live_nodes()?.len();
            let subject = if alive == 1 { "node is" } else { "nodes are" };
            done(connect.output, &format!("{alive} {subject} alive"), &json!({ "alive": alive }))
        }
        Command::Balance { options, connect } => {
            balance_cluster(&mut connect.client()?, options, connect.output)
        }
        Command::Balancer { connect } => crate::balancer::run(&connect),
    }
}

fn balance_cluster(client: &mut Client, options: PlanOptions, output: Output) -> Result<()> {
    ensure_no_reassignments(client)?;
    if let Some(node) = InMaintenance::fetch(client)?.0.first() {
        bail!("node {node} is in maintenance, so it cannot take its share; disable that first");
    }
    let steps =
        balance_pinned(&Brokers::fetch(client)?, &client.assignments()?, &Pins::fetch(client)?);
    if options.dry_run {
        // The shards of the partitions that change nodes are chosen when they move.
        let moved: BTreeSet<_> = steps.iter().map(|step| (&step.topic, step.partition)).collect();
        let mut shard_steps = shard_balance::plan(client)?;
        shard_steps.retain(|it| !moved.contains(&(&it.step.topic, it.step.partition)));
        return show(&steps, &shard_steps, output);
    }
    execute(client, &steps, options, output)?;
    let between_shards = shard_balance::spread(client).map_err(explain_lost_connection)?;
    let moved = steps.len() + between_shards;
    let sentence = match between_shards {
        0 => format!("{moved} partitions were moved"),
        _ => format!("{moved} partitions were moved, {between_shards} of them between shards"),
    };
    done(output, &sentence, &json!({ "moved": moved, "moved_between_shards": between_shards }))
}

/// Returns whether the node is now empty; a dry run changes nothing.
fn drain(client: &mut Client, node: i32, options: PlanOptions, output: Output) -> Result<bool> {
    // A throttled drain takes over the moves of one that was killed, to remove their throttle.
    let is_throttled = options.throttle.is_some() && !options.dry_run;
    let moving = client.reassignments()?;
    if !is_throttled || moving.iter().any(|it| !it.removing.contains(&node)) {
        ensure_no_reassignments(client)?;
    }
    let (nodes, mut assigned) = (Brokers::fetch(client)?, client.assignments()?);
    let has_any = assigned.iter().any(|partition| partition.replicas.contains(&node));
    if !has_any && !nodes.iter().any(|other| other.id == node) {
        // The node may have been stopped after a killed drain had emptied it.
        if is_throttled && client.registered_nodes()?.iter().any(|it| it.id == node) {
            throttle::remove_left_over(client)?;
        }
        let known: Vec<i32> = nodes.iter().map(|node| node.id).collect();
        bail!(
            "there is no node {node} with replicas; the nodes that are alive are {}",
            list(&known)
        );
    }
    let moving: BTreeMap<_, _> =
        moving.iter().map(|it| ((it.topic.clone(), it.partition), it)).collect();
    let mut steps = Vec::new();
    for partition in &mut assigned {
        // A reassignment in progress lists its old and its new replicas.
        if let Some(it) = moving.get(&(partition.topic.clone(), partition.partition)) {
            let mut step = plan::step(partition, partition.replicas.clone());
            step.from.retain(|id| !it.adding.contains(id));
            step.to.retain(|id| !it.removing.contains(id));
            partition.replicas.clone_from(&step.to);
            steps.push(step);
        }
    }
    let (pins, maintenance) = (Pins::fetch(client)?, InMaintenance::fetch(client)?);
    let rest = plan::drain_to(&nodes, &assigned, node, None, &pins, &maintenance);
    steps.extend(rest.map_err(sentence)?);
    execute(client, &steps, options, output)
}

/// A plan counts the current replicas, so ongoing reassignments would be counted wrongly.
pub fn ensure_no_reassignments(client: &mut Client) -> Result<()> {
    match client.reassignments()?.len() {
        0 => Ok(()),
        moving => {
            bail!("{moving} partitions are already being reassigned; wait or cancel that first")
        }
    }
}

pub fn sentence(NoPlan(sentence): NoPlan) -> anyhow::Error {
    anyhow!(sentence)
}

/// Submits the planned reassignments and waits for them. Returns false for a dry run.
pub fn execute(
    client: &mut Client,
    steps: &[Step],
    options: PlanOptions,
    output: Output,
) -> Result<bool> {
    if let Some(warning) = Brokers::fetch(client)?.rack_warning(steps) {
        note(&warning);
    }
    if options.dry_run {
        show(steps, &[], output)?;
        return Ok(false);
    }
    let Some(rate) = options.throttle else {
        submit_and_wait(client, steps, &Interrupt::default()).map_err(explain_lost_connection)?;
        return Ok(true);
    };
    let (interrupt, finished) = (Interrupt::on_signals()?, Interrupt::default());
    interrupt.also_on_hangup(&finished)?;
    let moved = throttled(client, steps, rate, |client| {
        submit_and_wait(client, steps, &interrupt).map_err(explain_lost_connection)
    });
    // From now on a signal ends the process at once.
    interrupt.request();
    finished.request();
    moved.map(|()| true)
}

/// Cancels those reassignments of `steps` that are in progress. Without their throttle they would
/// continue at full speed.
fn cancel(client: &mut Client, steps: &[Step]) -> Result<()> {
    let moving = client.reassignments()?;
    let moving: BTreeSet<_> = moving.iter().map(|it| (&it.topic, it.partition)).collect();
    for step in steps.iter().filter(|step| moving.contains(&(&step.topic, step.partition))) {
        match client.cancel_reassignment(&[(step.topic.clone(), step.partition)]) {
            Err(error) if error.code() == Some(ErrorCode::NoReassignmentInProgress) => {}
            cancelled => cancelled?,
        }
    }
    Ok(())
}

fn submit_and_wait(client: &mut Client, steps: &[Step], interrupt: &Interrupt) -> Result<()> {
    let bar = progress::bar(steps.len() as u64, "{pos}/{len} partitions, {msg}");
    let (mut rest, mut at_once) = (steps, STEPS_AT_ONCE);
    while !rest.is_empty() {
        let steps;
        (steps, rest) = rest.split_at(at_once.min(rest.len()));
        let (before, began, mut polls) = (bar.position(), Instant::now(), Polls::default());
        let wanted: Vec<Assigned> = steps.iter().map(Step::wanted).collect();
        client.reassign(&wanted)?;
        let (mut noted, mut down) = (false, DownNodes::default());
        while let Some((left, next)) = pending_reassignments(client, &wanted)? {
            if interrupt.is_requested() {
                cancel(client, steps)?;
                bail!("interrupted; the unfinished moves are cancelled, so repeat the command");
            }
            let live = client.live_nodes()?;
            down.report(steps.iter(), &live);
            if !noted && let Some(step) = without_majority(steps, &live) {
                noted = true;
                note(&format!(
                    "{}-{} cannot be reassigned until a majority of its replicas ({}) is online; start \
                     the nodes that are down",
                    step.topic,
                    step.partition,
                    list(&step.from)
                ));
            }
            bar.set_position(before + (wanted.len() - left) as u64);
            bar.set_message(next);
            polls.pause();
        }
        bar.set_position(before + wanted.len() as u64);
        at_once = match began.elapsed() < QUICK_BATCH {
            true => STEPS_AT_ONCE_MAX.min(4 * at_once),
            false => STEPS_AT_ONCE.max(at_once / 2),
        };
    }
    bar.finish_and_clear();
    Ok(())
}

/// A step whose partition has lost its majority since the plan was made.
fn without_majority<'a>(steps: &'a [Step], live: &[Node]) -> Option<&'a Step> {
    let is_live = |id: &&i32| live.iter().any(|node| node.id == **id);
    steps.iter().find(|step| 2 * step.from.iter().filter(is_live).count() <= step.from.len())
}

/// The number of partitions that have not reached their target, with the name of the first.
fn pending_reassignments(
    client: &mut Client,
    wanted: &[Assigned],
) -> Result<Option<(usize, String)>> {
    let (moving, there) = (client.reassignments()?, client.assignments()?);
    let moving: BTreeSet<_> = moving.iter().map(|it| (&it.topic, it.partition)).collect();
    let there: BTreeMap<_, _> = there.iter().map(|it| ((&it.topic, it.partition), it)).collect();
    let mut left = wanted.iter().filter(|wanted| {
        let key = (&wanted.topic, wanted.partition);
        // A topic that has been deleted in the meantime counts as done.
        there.get(&key).is_some_and(|now| now.replicas != wanted.replicas || moving.contains(&key))
    });
    let Some(first) = left.next() else { return Ok(None) };
    let key = (&first.topic, first.partition);
    if let Some(now) = there.get(&key)
        && !moving.contains(&key)
        && !same_nodes(&now.replicas, &first.replicas)
    {
        bail!("the reassignment of {}-{} was cancelled", first.topic, first.partition);
    }
    // Kafka's API does not list a change of order, which a pin or an operator may have superseded.
    let has_nodes = |it: &Assigned| {
        let now = there.get(&(&it.topic, it.partition));
        now.is_none_or(|now| same_nodes(&now.replicas, &it.replicas))
    };
    if wanted.iter().all(has_nodes) && shard_balance::moving(client).is_ok_and(|it| it == 0) {
        return Ok(None);
    }
    Ok(Some((1 + left.count(), format!("{}-{}", first.topic, first.partition))))
}

pub fn same_nodes(one: &[i32], other: &[i32]) -> bool {
    let sorted = |list: &[i32]| {
        let mut list = list.to_vec();
        list.sort_unstable();
        list
    };
    sorted(one) == sorted(other)
}

fn show(steps: &[Step], shard_steps: &[ShardStep], output: Output) -> Result<()> {
    if output == Output::Json {
        let step = |step: &Step| {
            json!({
                "topic": step.topic,
                "partition": step.partition,
                "replicas": step.from,
                "target": step.to,
            })
        };
        let shard_step = |it: &ShardStep| {
            let mut value = step(&it.step);
            (value["shard"], value["target_shard"]) = (it.shard.into(), it.target_shard.into());
            value
        };
        let all = steps.iter().map(step).chain(shard_steps.iter().map(shard_step));
        return json(&Value::Array(all.collect()));
    }
    let row = |step: &Step| {
        let copied = step.to.iter().filter(|node| !step.from.contains(node));
        let copied: Vec<i32> = copied.copied().collect();
        let to = if copied.is_empty() { "-".to_owned() } else { list(&copied) };
        vec![step.topic.clone(), step.partition.to_string(), list(&step.from), list(&step.to), to]
    };
    let shard_row = |it: &ShardStep| {
        [row(&it.step), vec![it.shard.to_string(), it.target_shard.to_string()]].concat()
    };
    let mut columns = vec!["topic", "partition", "replicas", "target", "copied to"];
    if !shard_steps.is_empty() {
        columns.extend(["shard", "target shard"]);
    }
    table(&columns, steps.iter().map(row).chain(shard_steps.iter().map(shard_row)))
}
