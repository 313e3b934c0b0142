//! `millrace cluster health`: reports the problems of a cluster, and fails if there are any.
//!
//! One node's metadata can be stale, so the command moves to a node that is current, confirms the
//! metadata majority, and connects to every node that is listed as alive. It adds what the nodes
//! report themselves. Their warnings are printed, and do not make the command fail.

use crate::cluster::POLL_INTERVAL;
use crate::command::{Connect, Output};
use crate::health_report::{HealthReport, Problem};
use crate::output::{json, lines, list, note};
use crate::progress;
use anyhow::{Result, bail};
use client::{
    Client, ClientError, Connection, DiskSpace, ErrorCode, Health, Leadership, Node,
    PartitionStatus, Partitions, Registered, Security,
};
use serde_json::{Value, json};
use std::thread;
use std::time::{Duration, Instant};

/// Nodes or partitions that a line of text names; JSON lists all of them.
const EXAMPLES_MAX: usize = 10;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Keep checking for up to this many seconds until the cluster is healthy
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u64,
    #[command(flatten)]
    connect: Connect,
}

/// What the cluster reported.
#[derive(Debug, Default)]
struct Observation {
    has_majority: bool,
    nodes: usize,
    fenced: Vec<i32>,
    /// Brokers that are listed as alive and do not respond, and silent dedicated controllers.
    unreachable: Vec<i32>,
    /// Why the first unreachable broker cannot be reached.
    diagnosis: Option<String>,
    low_on_space: Vec<i32>,
    /// No problem, or a rolling restart could not wait for health before it ends the maintenance.
    maintenance: Vec<i32>,
    partitions: Vec<PartitionStatus>,
    reported: HealthReport,
}

pub fn run(args: &Args) -> Result<()> {
    let target = args.connect.target()?;
    let spinner = progress::spinner("checking the cluster");
    let began = Instant::now();
    let (seen, problems) = loop {
        let client = Client::connect_with(&target.bootstrap, &target.security);
        let (seen, problems) = match client.and_then(|mut client| observe(&mut client)) {
            Ok(seen) => {
                let problems = problems_in(&seen);
                (seen, problems)
            }
            Err(error @ ClientError::Address { .. }) => return Err(error.into()),
            Err(error) => {
                let (kind, message) = ("unreachable-bootstrap".to_owned(), error.to_string());
                (Observation::default(), vec![Problem { kind, message, affected: Vec::new() }])
            }
        };
        if problems.is_empty() || began.elapsed() >= Duration::from_secs(args.wait) {
            break (seen, problems);
        }
        thread::sleep(POLL_INTERVAL);
    };
    spinner.finish_and_clear();
    if let Some(diagnosis) = &seen.diagnosis {
        note(&format!("millrace: {diagnosis}"));
    }
    let printed = print(&seen, &problems, args.connect.output);
    // Before the output's own error: a closed pipe counts as success.
    if !problems.is_empty() {
        bail!("the cluster is not healthy");
    }
    printed
}

fn observe(client: &mut Client) -> Result<Observation, ClientError> {
    Health::of(client).use_current_node()?;
    let (has_majority, controllers) = match client.dedicated_controllers() {
        Err(error) if error.code() == Some(ErrorCode::NotLeaderOrFollower) => (false, Vec::new()),
        controllers => (true, controllers?),
    };
    let reported = HealthReport::fetch(client)?;
    let registered = client.registered_nodes()?;
    let mut partitions = client.partition_statuses()?;
    // As in Kafka, a replica that a reassignment is still adding does not make its partition
    // under-replicated.
    for moving in if has_majority { client.reassignments()? } else { Vec::new() } {
        let key = (&moving.topic, moving.partition);
        if let Ok(at) = partitions.binary_search_by(|it| (&it.topic, it.partition).cmp(&key)) {
            partitions[at].replicas.retain(|node| !moving.adding.contains(node));
        }
    }
    let live = client.live_nodes()?;
    let (mut unreachable, low_on_space) = probe_all(&live, client.security());
    let mut diagnose = |node: &i32| {
        let error = Partitions::of(client).reach(*node).err()?;
        Some(format!("node {node}: {error}"))
    };
    // One is enough: each attempt may cost a timeout.
    let mut diagnosis = unreachable.first().and_then(&mut diagnose);
    // An address that responds may still lead to a node of another cluster.
    for node in &live {
        if !unreachable.contains(&node.id)
            && let Some(problem) = diagnose(&node.id)
        {
            unreachable.push(node.id);
            diagnosis.get_or_insert(problem);
        }
    }
    Ok(Observation {
        diagnosis,
        has_majority,
        nodes: registered.len() + controllers.len(),
        fenced: not_alive(&registered),
        unreachable: [unreachable, not_alive(&controllers)].concat(),
        low_on_space,
        maintenance: Leadership::of(client).overview()?.nodes_in_maintenance,
        partitions,
        reported,
    })
}

fn not_alive(nodes: &[Registered]) -> Vec<i32> {
    nodes.iter().filter(|node| !node.alive).map(|node| node.id).collect()
}

/// The nodes that do not respond, and those that are low on disk space. Connects to all of them in
/// parallel, since each one that hangs costs a timeout.
fn probe_all(nodes: &[Node], security: &Security) -> (Vec<i32>, Vec<i32>) {
    let (mut unreachable, mut low_on_space) = (Vec::new(), Vec::new());
    thread::scope(|scope| {
        let probe = |node: &Node| Connection::open_with(&node.address, security)?.disk_space();
        let probes: Vec<_> = nodes.iter().map(|node| scope.spawn(move || probe(node))).collect();
        for (node, probe) in nodes.iter().zip(probes) {
            match probe.join() {
                Ok(Ok(volumes)) => {
                    low_on_space.extend(volumes.iter().any(is_low).then_some(node.id))
                }
                _ => unreachable.push(node.id),
            }
        }
    });
    (unreachable, low_on_space)
}

/// Below the smallest default reserve. The protocol does not report a node's actual reserve.
fn is_low(volume: &DiskSpace) -> bool {
    volume.usable_bytes < (volume.total_bytes / 8).min(256 << 20)
}

fn problems_in(seen: &Observation) -> Vec<Problem> {
    let mut problems = Vec::new();
    if !seen.has_majority {
        let message = "no majority of the metadata voters responds; other findings may be stale";
        let (kind, message) = ("no-metadata-majority".to_owned(), message.to_owned());
        problems.push(Problem { kind, message, affected: Vec::new() });
    }
    let ids = |nodes: &[i32]| nodes.iter().map(i32::to_string).collect::<Vec<_>>();
    let name = |it: &PartitionStatus| format!("{}-{}", it.topic, it.partition);
    let is_up = |node: &i32| !seen.unreachable.contains(node);
    // A leader that has just lost its majority has not stepped down yet, but commits nothing.
    let (online, offline): (Vec<_>, Vec<_>) = seen.partitions.iter().partition(|it| {
        let up = it.replicas.iter().filter(|node| is_up(node)).count();
        it.leader.as_ref().is_some_and(is_up) && 2 * up > it.replicas.len()
    });
    let under_replicated = online
        .into_iter()
        .filter(|it| it.in_sync.iter().filter(|node| is_up(node)).count() < it.replicas.len());
    let offline_replicas = seen
        .partitions
        .iter()
        .flat_map(|it| it.offline.iter().map(move |node| format!("{} on node {node}", name(it))));
    // Without a majority every node is stale, and a node that is down is named as such.
    let mut stale = seen.reported.stale_nodes.clone();
    stale.retain(|node| seen.has_majority && is_up(node) && !seen.fenced.contains(node));
    for (kind, what, affected) in [
        ("fenced-nodes", "fenced nodes", ids(&seen.fenced)),
        ("unreachable-nodes", "nodes that do not respond", ids(&seen.unreachable)),
        ("stale-nodes", "nodes that are cut off from other nodes", ids(&stale)),
        ("full-disks", "nodes whose disk is nearly full", ids(&seen.low_on_space)),
        (
            "offline-partitions",
            "partitions without a working leader",
            offline.into_iter().map(name).collect(),
        ),
        (
            "under-replicated-partitions",
            "under-replicated partitions",
            under_replicated.map(name).collect(),
        ),
        ("offline-replicas", "offline replicas", offline_replicas.collect()),
    ] {
        if !affected.is_empty() {
            let examples = affected[..affected.len().min(EXAMPLES_MAX)].join(", ");
            let more = if affected.len() > EXAMPLES_MAX { ", ..." } else { "" };
            let message = format!("{what} ({}): {examples}{more}", affected.len());
            problems.push(Problem { kind: kind.to_owned(), message, affected });
        }
    }
    problems.extend(seen.reported.problems.iter().cloned());
    problems
}

/// One check, as `cluster health -o json` prints it.
pub fn report(client: &mut Client) -> Result<Value> {
    let seen = observe(client)?;
    Ok(as_json(&problems_in(&seen), &seen.reported.warnings))
}

/// One check for `top`: the unreachable nodes, and one line for each problem or warning.
pub fn warnings(client: &mut Client) -> Result<(Vec<i32>, Vec<String>), ClientError> {
    let seen = observe(client)?;
    let all = problems_in(&seen).into_iter().chain(seen.reported.warnings);
    let messages = all.map(|problem| problem.message).collect();
    Ok((seen.unreachable, messages))
}

fn as_json(problems: &[Problem], warnings: &[Problem]) -> Value {
    let problem =
        |it: &Problem| json!({"kind": it.kind, "message": it.message, "affected": it.affected});
    let problems: Vec<Value> = problems.iter().map(problem).collect();
    let warnings: Vec<Value> = warnings.iter().map(problem).collect();
    json!({ "healthy": problems.is_empty(), "problems": problems, "warnings": warnings })
}

fn print(seen: &Observation, problems: &[Problem], output: Output) -> Result<()> {
    if output == Output::Json {
        let mut value = as_json(problems, &seen.reported.warnings);
        if !seen.maintenance.is_empty() {
            value["maintenance"] = json!(seen.maintenance);
        }
        return json(&value);
    }
    if !seen.maintenance.is_empty() {
        lines([format!("nodes in maintenance: {}", list(&seen.maintenance))])?;
    }
    lines(seen.reported.warnings.iter().map(|it| format!("warning: {}", it.message)))?;
    if problems.is_empty() {
        let (nodes, partitions) = (seen.nodes, seen.partitions.len());
        return lines([format!("healthy (nodes: {nodes}, partitions: {partitions})")]);
    }
    lines(problems.iter().map(|problem| &problem.message))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three nodes, and partitions that each of them leads in turn.
    fn healthy(partitions: i32) -> Observation {
        let status = |partition| PartitionStatus {
            topic: "t".to_owned(),
            partition,
            leader: Some(1 + partition % 3),
            replicas: vec![1, 2, 3],
            in_sync: vec![1, 2, 3],
            offline: Vec::new(),
        };
        let partitions = (0..partitions).map(status).collect();
        Observation { has_majority: true, nodes: 3, partitions, ..Observation::default() }
    }

    fn messages(seen: &Observation) -> Vec<String> {
        problems_in(seen).into_iter().map(|problem| problem.message).collect()
    }

    #[test]
    fn a_node_that_is_down_counts_before_it_is_fenced() {
        let mut seen = healthy(3);
        assert_eq!(problems_in(&seen), []);
        seen.unreachable.push(2);
        let expected = [
            "nodes that do not respond (1): 2",
            "partitions without a working leader (1): t-1",
            "under-replicated partitions (2): t-0, t-2",
        ];
        assert_eq!(messages(&seen), expected);
    }

    #[test]
    fn a_node_that_clients_reach_and_its_peers_do_not_is_named_as_cut_off() {
        let mut seen = healthy(0);
        (seen.reported.stale_nodes, seen.unreachable) = (vec![2, 3], vec![3]);
        let expected =
            ["nodes that do not respond (1): 3", "nodes that are cut off from other nodes (1): 2"];
        assert_eq!(messages(&seen), expected);
    }

    #[test]
    fn an_offline_replica_on_a_live_node_is_a_problem() {
        let mut seen = healthy(1);
        seen.partitions[0].offline.push(3);
        assert_eq!(messages(&seen), ["offline replicas (1): t-0 on node 3"]);
    }

    #[test]
    fn a_message_names_a_few_partitions_and_the_problem_lists_all() {
        let mut seen = healthy(100);
        seen.partitions.iter_mut().for_each(|partition| partition.leader = None);
        let [problem] = &problems_in(&seen)[..] else { panic!("one problem") };
        assert!(problem.message.ends_with("t-8, t-9, ..."), "{}", problem.message);
        assert_eq!(problem.affected.len(), 100);
    }
}
