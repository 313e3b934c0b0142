//! The steps of the command.
//!
//! It shows the plan, and has the metadata quorum rebuilt or the lost voters removed from it. The
//! cluster then expels the nodes and does the rest by itself. Each step does only what remains, so
//! the command can be interrupted and repeated.

use std::io::{IsTerminal, stdin};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use client::{Client, ClientError, ErrorCode, Health, Recovery};
use serde_json::Value;

use super::plan::{cell, choices, count, restore_advice, show, summarize};
use super::survivor::{Survivor, identity};
use super::without_store::{elect_survivors, plan_survivors};
use crate::cluster::Polls;
use crate::command::{Connect, Output};
use crate::output::{json, list, note};
use crate::progress;
use crate::question::is_accepted;
use crate::remove::replace_voters;

/// How long the survivors may take to serve clients once the quorum is rebuilt.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(120);
const CHANGED: &str =
    "the cluster has changed since that plan, so nothing was changed; repeat the command";

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The node.id of each node that is lost for good
    #[arg(long, value_name = "NODES", value_delimiter = ',', required = true)]
    lost_nodes: Vec<i32>,
    /// Show the plan, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Accept the plan without a question
    #[arg(long)]
    allow_data_loss: bool,
    /// Restart a partition empty, at offset 0, if it has no surviving replica or upload
    #[arg(long)]
    recreate_empty: bool,
    /// Continue partitions from their surviving replicas even if the object store cannot be read
    #[arg(long)]
    without_store: bool,
    /// Return once the partitions serve, without waiting for their new replicas
    #[arg(long)]
    no_wait: bool,
    /// The data directory of a surviving node on this host, for rebuilding the metadata quorum
    /// (default: one that the nodes report)
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(args: &Args) -> Result<()> {
    let (client, plan) = first_plan(args)?;
    if args.connect.output != Output::Json {
        show(&plan, &list(&args.lost_nodes))?;
    } else if args.dry_run || !args.allow_data_loss {
        json(&plan)?;
    }
    if args.dry_run {
        return Ok(());
    }
    let Some(mut client) = client.filter(|_| plan["quorum"].is_null()) else {
        return rebuild_quorum(args, &plan);
    };
    confirm(args)?;
    // A node may have returned while the question was open, and must then keep its vote.
    if !args.allow_data_loss {
        ensure!(choices(&ask(&mut client, args, false)?) == choices(&plan), CHANGED);
    }
    execute(args, client, &plan)
}

/// Nodes that have restarted without a quorum serve no client, so the plan may come from a file.
fn first_plan(args: &Args) -> Result<(Option<Client>, Value)> {
    if let Some(dir) = args.data_dir.clone()
        && let Some((plan, _)) = (Survivor { dir, lost_nodes: &args.lost_nodes }).plan()?
    {
        return Ok((None, plan));
    }
    let mut client = args.connect.client().inspect_err(|_| {
        note("if the surviving nodes wait for a majority, name a running one with --data-dir");
    })?;
    if let Some(dir) = &args.data_dir {
        check_cluster(client.cluster_id()?, identity(dir, "cluster.id"))?;
    }
    // No warning of staleness is due: without a leader, the plan comes from all survivors.
    Health::of(&mut client).use_current_node()?;
    let mut plan = request(&mut client, args, false)?;
    if let Some(fields) = plan.as_object_mut().filter(|it| it.contains_key("quorum")) {
        // It is for clients that cannot rebuild a quorum.
        fields.remove("error");
    }
    Ok((Some(client), accepted(plan)?))
}

/// The same node ids mean other nodes in another cluster.
fn check_cluster(connected: Option<String>, of_data_dir: Option<String>) -> Result<()> {
    ensure!(
        connected == of_data_dir,
        "--bootstrap or the profile names another cluster than --data-dir; correct one of them"
    );
    Ok(())
}

fn confirm(args: &Args) -> Result<()> {
    let connect = &args.connect;
    if args.allow_data_loss {
        return connect.confirm(&format!("give up node(s) {}", list(&args.lost_nodes)));
    }
    if connect.output != Output::Json
        && stdin().is_terminal()
        && is_accepted(&format!("type yes to accept this plan for {}:", connect.cluster()?))?
    {
        return Ok(());
    }
    bail!("nothing was changed; to accept this plan, repeat with --allow-data-loss")
}

/// Rebuilds the quorum, and continues with the plan that the cluster can make then.
fn rebuild_quorum(args: &Args, shown: &Value) -> Result<()> {
    let quorum = &shown["quorum"];
    let survivor = Survivor::find(quorum, args.data_dir.as_deref(), &args.lost_nodes)?;
    // Survivors that have restarted serve no client yet; `rejoin` checks then.
    if let Some(connected) = args.connect.client().ok().and_then(|mut it| it.cluster_id().ok()) {
        check_cluster(connected, Some(cell(&quorum["cluster_id"])))?;
    }
    confirm(args)?;
    let (plan, token) = survivor.plan()?.context(CHANGED)?;
    ensure!(choices(&plan) == choices(shown), CHANGED);
    survivor.ask(&token)?.context(CHANGED)?;
    note(&format!("the metadata quorum is rebuilt on node {}", plan["quorum"]["voter"]));
    let (client, mut next) = rejoin(args, &cell(&quorum["cluster_id"])).context(
        "the quorum is rebuilt, but the partitions are not recovered; repeat the command",
    )?;
    if args.connect.output != Output::Json {
        show(&next, &list(&args.lost_nodes))?;
    }
    next["quorum"] = plan["quorum"].clone();
    execute(args, client, &next)
}

/// Waits until the survivors have the new metadata, and have opened their partitions.
fn rejoin(args: &Args, cluster_id: &str) -> Result<(Client, Value)> {
    let (began, mut polls) = (Instant::now(), Polls::default());
    let _spinner = progress::spinner("waiting for the surviving nodes");
    loop {
        let planned = match args.connect.client() {
            Ok(mut client) => {
                if let Ok(connected) = client.cluster_id() {
                    check_cluster(connected, Some(cluster_id.to_owned()))?;
                }
                ask(&mut client, args, false).map(|plan| (client, plan))
            }
            Err(error) => Err(error),
        };
        let code = planned.as_ref().err().and_then(|it| it.downcast_ref::<ClientError>()?.code());
        let is_denied = code == Some(ErrorCode::ClusterAuthorizationFailed);
        if planned.is_ok() || is_denied || began.elapsed() >= REJOIN_TIMEOUT {
            return planned;
        }
        polls.pause();
    }
}

fn execute(args: &Args, mut client: Client, plan: &Value) -> Result<()> {
    let (output, nodes) = (args.connect.output, list(&args.lost_nodes));
    for voter in client.voters()?.into_iter().filter(|it| args.lost_nodes.contains(&it.id)) {
        client.remove_voter(voter)?;
    }
    let mut report = ask(&mut client, args, true)?;
    if output != Output::Json && choices(&report) != choices(plan) {
        note("the cluster has changed since that plan; this one was executed:");
        show(&report, &nodes)?;
    }
    // Before any waiting: a repeated command no longer knows where the partitions ended.
    restore_advice(&report).inspect(|advice| note(advice));
    elect_survivors(&mut client, &report)?;
    let (voters, intended) = replace_voters(&mut client, &args.lost_nodes)?;
    let last = wait(&mut client, args)?;
    for key in ["electing", "regaining_replicas", "lacking_replicas"] {
        report[key] = last[key].clone();
    }
    if let Some(quorum) = plan.get("quorum") {
        report["quorum"] = quorum.clone();
    }
    if voters.len() < intended {
        note(&format!(
            "the metadata voters are now node(s) {}; start more nodes with the controller role, \
             {intended} in all, and repeat this command",
            list(&voters)
        ));
    }
    match output {
        Output::Json => json(&report)?,
        _ => summarize(&report, &nodes),
    }
    match count(&report, "lost") + count(&report, "offline") {
        0 => Ok(()),
        left => bail!("{left} partition(s) stay offline; the plan says why"),
    }
}

fn ask(client: &mut Client, args: &Args, executes: bool) -> Result<Value> {
    accepted(request(client, args, executes)?)
}

/// The report, which has an `error` if the request was rejected.
fn request(client: &mut Client, args: &Args, executes: bool) -> Result<Value> {
    let lost_nodes = args.lost_nodes.clone();
    let recovery = Recovery { lost_nodes, executes, recreates_empty: args.recreate_empty };
    let Some((_, report)) = client.recover(&recovery)? else {
        bail!("this cluster cannot recover from lost nodes; that needs Millrace 0.3 on every node");
    };
    let mut report = serde_json::from_slice(&report).context("the report is not JSON")?;
    if args.without_store {
        plan_survivors(&mut report);
    }
    Ok(report)
}

fn accepted(report: Value) -> Result<Value> {
    ensure!(report["error"].is_null(), cell(&report["error"]));
    Ok(report)
}

/// Waits until the partitions serve, and have the replicas that they can get. Returns the last report.
fn wait(client: &mut Client, args: &Args) -> Result<Value> {
    let (spinner, mut polls) = (progress::spinner("{msg}"), Polls::default());
    loop {
        let report = ask(client, args, false)
            .context("the nodes are expelled and the recovery continues, but cannot be watched")?;
        let number = |key: &str| report[key].as_u64().unwrap_or(0);
        spinner.set_message(match (number("electing"), number("regaining_replicas")) {
            (0, regaining) if regaining == 0 || args.no_wait => {
                spinner.finish_and_clear();
                return Ok(report);
            }
            (0, regaining) => format!("all partitions serve; {regaining} are getting new replicas"),
            (electing, _) => format!("{electing} partitions are about to continue"),
        });
        polls.pause();
    }
}
