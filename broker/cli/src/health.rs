//! `millrace cluster health`: prints a node's health report, and fails if it has problems.
//!
//! One node's view can be stale, so the command first moves to a node that is current. It adds only
//! what no node can know: whether a client reaches the advertised addresses.

use crate::cluster::POLL_INTERVAL;
use crate::command::{Connect, Output};
use crate::health_of_older_node;
use crate::health_report::fetch_health;
use crate::output::{json, lines, list, note};
use crate::progress;
use anyhow::{Result, bail};
use client::{Client, ClientError, Connection, DiskSpace, ErrorCode, Health, Node, Partitions};
use controller::health::{Finding, Report, STALLED_DISKS, Served, Service, Summary};
use metadata::NodeId;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Keep checking for up to this many seconds until the cluster is healthy
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u64,
    #[command(flatten)]
    connect: Connect,
}

/// The result of one check.
#[derive(Default)]
struct Check {
    /// Has all problems, not only those of availability.
    summary: Summary,
    warnings: Vec<Finding>,
    probes: Probes,
    failure: Option<Failure>,
}

/// Why a check has no report.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Failure {
    /// No given address responds.
    Unreachable,
    /// An address responds, but not to these TLS settings. A proxy before a starting node does too.
    Mismatch,
    /// The login or a permission was rejected, which says nothing about the cluster's health.
    Rejected,
}

impl Failure {
    fn reason(self) -> &'static str {
        match self {
            Failure::Unreachable => "no given address responds",
            Failure::Mismatch => "this client cannot set up a connection",
            Failure::Rejected => "the cluster rejects this login or user",
        }
    }
}

/// What a client finds at the advertised addresses of the brokers that are not fenced.
#[derive(Default)]
pub struct Probes {
    pub unreachable: Vec<i32>,
    /// Why the first unreachable broker cannot be reached.
    diagnosis: Option<String>,
    pub volumes: Vec<(i32, DiskSpace)>,
}

pub fn run(args: &Args) -> Result<()> {
    let target = args.connect.target()?;
    let spinner = progress::spinner("checking the cluster");
    let began = Instant::now();
    let check = loop {
        let client = Client::connect_with(&target.bootstrap, &target.security);
        let check = match client.and_then(|mut client| Check::of(&mut client)) {
            Ok(check) => check,
            Err(error @ ClientError::Address { .. }) => return Err(error.into()),
            Err(error) => Check::failed(&error, &args.connect),
        };
        let is_final = check.is_healthy() || check.failure == Some(Failure::Rejected);
        if is_final || began.elapsed() >= Duration::from_secs(args.wait) {
            break check;
        }
        thread::sleep(POLL_INTERVAL);
    };
    spinner.finish_and_clear();
    if let Some(diagnosis) = &check.probes.diagnosis {
        note(&format!("millrace: {diagnosis}"));
    }
    let printed = match args.connect.output == Output::Json {
        true => json(&check.as_json()),
        false => lines(check.as_text()),
    };
    // Before the output's own error: a closed pipe counts as success.
    match check.failure {
        None if check.is_healthy() => printed,
        None | Some(Failure::Unreachable) => bail!("the cluster is not healthy"),
        Some(Failure::Mismatch | Failure::Rejected) => bail!("the cluster's health is unknown"),
    }
}

/// One check, as `cluster health -o json` prints it.
pub fn report(client: &mut Client) -> Result<Value> {
    Ok(Check::of(client)?.as_json())
}

/// One check for `top`: the unreachable nodes, and one line for each problem or warning.
pub fn warnings(client: &mut Client) -> Result<(Vec<i32>, Vec<String>), ClientError> {
    let Check { summary, warnings, probes, .. } = Check::of(client)?;
    let service = Some(Service::of(&summary)).filter(|it| it.state != Served::All);
    let messages = summary.problems.into_iter().chain(warnings).map(|it| it.message);
    Ok((probes.unreachable, service.map(|it| it.message).into_iter().chain(messages).collect()))
}

impl Check {
    fn of(client: &mut Client) -> Result<Check, ClientError> {
        Health::of(client).use_current_node()?;
        let Report { availability, problems, warnings, stale_nodes, .. } = fetch_health(client)?;
        let probes = Probes::of(client, availability.is_none())?;
        let mut summary = match availability {
            Some(summary) => summary,
            None => health_of_older_node::summary(client, &probes, &stale_nodes)?,
        };
        let unreachable = probes.problem(&summary);
        summary.problems.extend(unreachable.into_iter().chain(problems));
        Ok(Check { summary, warnings, probes, failure: None })
    }

    fn failed(error: &ClientError, connect: &Connect) -> Check {
        let (failure, kind, message) = match error.code() {
            Some(
                ErrorCode::SaslAuthenticationFailed
                | ErrorCode::UnsupportedSaslMechanism
                | ErrorCode::IllegalSaslState,
            ) => (Failure::Rejected, "login-failed", format!("the login failed: {error}")),
            Some(ErrorCode::ClusterAuthorizationFailed) => {
                let message = "this user lacks the permission Describe on the cluster \
                               (CLUSTER_AUTHORIZATION_FAILED); an administrator can grant it with \
                               `millrace acl add --allow User:NAME --operation describe --cluster`";
                (Failure::Rejected, "not-authorized", message.to_owned())
            }
            _ => {
                let failure =
                    if error.is_transient() { Failure::Unreachable } else { Failure::Mismatch };
                (failure, "unreachable-bootstrap", error.to_string())
            }
        };
        let advice = connect.advice(error).map(|it| format!("; {it}")).unwrap_or_default();
        let problem = Finding::new(kind, message + &advice, Vec::new());
        let problems = vec![Finding { critical: failure != Failure::Rejected, ..problem }];
        let summary = Summary { problems, ..Summary::default() };
        Check { summary, failure: Some(failure), ..Check::default() }
    }

    fn service(&self) -> Service {
        self.failure.map_or_else(|| Service::of(&self.summary), |it| Service::unknown(it.reason()))
    }

    fn is_healthy(&self) -> bool {
        self.summary.problems.is_empty()
    }

    fn as_json(&self) -> Value {
        let Summary { problems, maintenance, .. } = &self.summary;
        let healthy = (self.failure != Some(Failure::Rejected)).then(|| self.is_healthy());
        let mut value = json!({
            "healthy": healthy,
            "service": self.service(),
            "problems": problems,
            "warnings": self.warnings,
        });
        if !maintenance.is_empty() {
            value["maintenance"] = json!(maintenance);
        }
        value
    }

    fn as_text(&self) -> Vec<String> {
        let Summary { nodes, partitions, maintenance, problems, .. } = &self.summary;
        let mut text = vec![self.service().message];
        if !maintenance.is_empty() {
            text.push(format!("nodes in maintenance: {}", list(maintenance)));
        }
        text.extend(self.warnings.iter().map(|it| format!("warning: {}", it.message)));
        text.extend(problems.iter().map(|it| it.message.clone()));
        let steps = problems.iter().chain(&self.warnings).filter_map(|it| it.next_step.as_ref());
        let mut printed = BTreeSet::new();
        text.extend(steps.filter(|it| printed.insert(*it)).map(|it| format!("next step: {it}")));
        if self.is_healthy() {
            text.push(format!("healthy (nodes: {nodes}, partitions: {partitions})"));
        }
        text
    }
}

impl Probes {
    /// Connects to all brokers in parallel, since each one that hangs costs a timeout. Only
    /// older releases need `with_volumes`, which waits for their disks.
    fn of(client: &mut Client, with_volumes: bool) -> Result<Probes, ClientError> {
        let (live, mut probes) = (client.live_nodes()?, Probes::default());
        let security = client.security();
        thread::scope(|scope| {
            let probe = |node: &Node| {
                let mut connection = Connection::open_with(&node.address, security)?;
                if with_volumes { connection.disk_space() } else { Ok(Vec::new()) }
            };
            let all: Vec<_> = live.iter().map(|node| scope.spawn(move || probe(node))).collect();
            for (node, probe) in live.iter().zip(all) {
                match probe.join() {
                    Ok(Ok(found)) => {
                        probes.volumes.extend(found.into_iter().map(|it| (node.id, it)))
                    }
                    _ => probes.unreachable.push(node.id),
                }
            }
        });
        let mut diagnose = |node: &i32| {
            let error = Partitions::of(client).reach(*node).err()?;
            Some(format!("node {node}: {error}"))
        };
        // One is enough: each attempt may cost a timeout.
        probes.diagnosis = probes.unreachable.first().and_then(&mut diagnose);
        // An address that responds may still lead to a node of another cluster.
        for node in &live {
            if !probes.unreachable.contains(&node.id)
                && let Some(problem) = diagnose(&node.id)
            {
                probes.unreachable.push(node.id);
                probes.diagnosis.get_or_insert(problem);
            }
        }
        Ok(probes)
    }

    /// The brokers that their peers reach, and this client does not.
    fn problem(&self, Summary { nodes_down, problems, hosts, .. }: &Summary) -> Option<Finding> {
        let nodes = self.unreachable.iter().filter(|node| !nodes_down.contains(node));
        // A node that withdraws closes the connections of its clients.
        let is_stalled = |node: &String| {
            problems.iter().any(|it| it.kind == STALLED_DISKS && it.affected.contains(node))
        };
        let nodes = nodes.filter(|id| !is_stalled(&id.to_string())).copied().map(NodeId).collect();
        let finding = hosts.listing("unreachable-nodes", "nodes that do not respond", &nodes)?;
        // A node that has restarted without a majority serves no client, whatever its address.
        if let Some(cause) = problems.iter().find(|it| it.kind == "no-metadata-majority") {
            let Finding { kind, message, affected, .. } = finding;
            let message = format!("{message}; they run, and may only wait for the majority");
            return Some(Finding { kind, message, affected, ..cause.clone() });
        }
        let command = "millrace cluster nodes";
        let step = format!(
            "correct advertised.listeners or the network to those nodes; list their addresses with \
             `{command}`"
        );
        Some(Finding {
            critical: true,
            next_step: Some(step),
            command: Some(command.to_owned()),
            ..finding
        })
    }
}
