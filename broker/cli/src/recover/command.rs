//! The steps of the command.
//!
//! It shows the plan, and has a node execute it: as a client, or through the node's data directory,
//! which needs no login. The cluster does the rest by itself, and the command only watches. It can be
//! interrupted and repeated.

use std::io::{IsTerminal, stdin};
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use client::{Client, Health, Recovery, RecoveryFlags};
use serde_json::Value;

use super::older_node;
use super::plan::{cell, choices, count, is_lossless, restore_advice, show, summarize};
use super::survivor::{Request, Survivor, identity};
use crate::cluster::Polls;
use crate::command::{Connect, Output};
use crate::output::{json, list, note};
use crate::progress;
use crate::question::is_accepted;

/// The fields of a report that change while the cluster recovers.
const PROGRESS: [&str; 5] =
    ["electing", "regaining_replicas", "lacking_replicas", "voters", "voters_intended"];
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
    /// Accept the plan without a question; --yes accepts only a plan that loses no records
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
    /// The data directory of a surviving node on this host. The command then needs no login, and
    /// can rebuild the metadata quorum
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    connect: Connect,
}

impl Args {
    /// The request for the plan.
    fn request(&self) -> Request {
        let (lost_nodes, recreates_empty) = (self.lost_nodes.clone(), self.recreate_empty);
        Request {
            recovery: Recovery { lost_nodes, executes: false, recreates_empty },
            flags: RecoveryFlags { is_without_store: self.without_store, is_progress: false },
        }
    }
}

/// How the command reaches the cluster.
enum Channel {
    Client(Box<Client>),
    DataDir(Survivor),
}

pub fn run(args: &Args) -> Result<()> {
    let (output, nodes) = (args.connect.output, list(&args.lost_nodes));
    let (mut channel, plan) = first_plan(args)?;
    let has_flag = args.allow_data_loss || args.connect.has_yes() && is_lossless(&plan);
    if output != Output::Json {
        show(&plan, &nodes)?;
    } else if args.dry_run || !has_flag {
        json(&plan)?;
    }
    let quorum = plan.get("quorum");
    if let (Channel::Client(_), Some(quorum)) = (&channel, quorum) {
        let survivor = Survivor::find(quorum, args.data_dir.as_deref())?;
        survivor.plan(&args.request())?.context(CHANGED)?;
        channel = Channel::DataDir(survivor);
    }
    if args.dry_run {
        return Ok(());
    }
    confirm(args, &channel, &plan, has_flag)?;
    let mut report = execute(args, &mut channel, &plan)?;
    if let Some(quorum) = quorum {
        note(&format!("the metadata quorum is rebuilt on node {}", quorum["voter"]));
    }
    if output != Output::Json && choices(&report) != choices(&plan) {
        note(match quorum {
            Some(_) => "the partitions continue as follows:",
            None => "the cluster has changed since that plan; this one was executed:",
        });
        show(&report, &nodes)?;
    }
    restore_advice(&report).inspect(|advice| note(advice));
    let last = wait(args, &mut channel)?;
    for key in PROGRESS.into_iter().filter(|key| !last[*key].is_null()) {
        report[key] = last[key].clone();
    }
    if let Some(quorum) = quorum {
        report["quorum"] = quorum.clone();
    }
    match output {
        Output::Json => json(&report)?,
        Output::Table => summarize(&report, &args.lost_nodes),
    }
    match count(&report, "lost") + count(&report, "offline") {
        0 => Ok(()),
        left => bail!("{left} partition(s) stay offline; the plan says why"),
    }
}

fn first_plan(args: &Args) -> Result<(Channel, Value)> {
    if let Some(dir) = args.data_dir.clone() {
        let survivor = Survivor { dir };
        if let Some((plan, _)) = survivor.plan(&args.request())? {
            // A connection is not needed, but one that reaches another cluster reveals a mistake.
            if let Some(id) = args.connect.client().ok().and_then(|mut it| it.cluster_id().ok()) {
                check_cluster(id, identity(&survivor.dir, "cluster.id"))?;
            }
            return Ok((Channel::DataDir(survivor), plan));
        }
    }
    let mut client = args.connect.client().inspect_err(|_| match &args.data_dir {
        None => note("if most metadata voters are lost, run this on a survivor's host with --data-dir"),
        Some(dir) => note(&format!(
            "the node of {} did not take the request: it is not running, is busy with a recovery, or \
             has not found any node to be down yet",
            dir.display()
        )),
    })?;
    if let Some(dir) = &args.data_dir {
        check_cluster(client.cluster_id()?, identity(dir, "cluster.id"))?;
    }
    // No warning of staleness is due: without a leader, the plan comes from all survivors.
    Health::of(&mut client).use_current_node()?;
    let mut plan = send(&mut client, &args.request())?;
    if let Some(fields) = plan.as_object_mut().filter(|it| it.contains_key("quorum")) {
        // It is for clients that cannot rebuild a quorum.
        fields.remove("error");
    }
    Ok((Channel::Client(Box::new(client)), accepted(plan)?))
}

/// The same node ids mean other nodes in another cluster.
fn check_cluster(connected: Option<String>, of_data_dir: Option<String>) -> Result<()> {
    ensure!(
        connected == of_data_dir,
        "--bootstrap or the profile names another cluster than --data-dir; correct one of them"
    );
    Ok(())
}

fn confirm(args: &Args, channel: &Channel, plan: &Value, has_flag: bool) -> Result<()> {
    let connect = &args.connect;
    let place = match channel {
        Channel::Client(_) => connect.cluster()?,
        Channel::DataDir(survivor) => format!("the cluster of {}", survivor.dir.display()),
    };
    if has_flag {
        return connect.confirm_at(&format!("give up node(s) {}", list(&args.lost_nodes)), &place);
    }
    if connect.output != Output::Json
        && stdin().is_terminal()
        && is_accepted(&format!("type yes to accept this plan for {place}:"))?
    {
        return Ok(());
    }
    let flags = match (is_lossless(plan), connect.asks()?) {
        (true, _) => "--yes",
        (false, false) => "--allow-data-loss",
        (false, true) => "--allow-data-loss --yes",
    };
    bail!("nothing was changed; to accept this plan, repeat with {flags}")
}

/// Returns the plan that was executed. A node may have returned while the question was open, so only
/// `--allow-data-loss` accepts another plan than the one that was `shown`.
fn execute(args: &Args, channel: &mut Channel, shown: &Value) -> Result<Value> {
    let mut request = args.request();
    match channel {
        Channel::DataDir(survivor) => {
            let (plan, token) = survivor.plan(&request)?.context(CHANGED)?;
            let is_same = choices(&plan) == choices(shown) && plan["quorum"] == shown["quorum"];
            ensure!(is_same, CHANGED);
            let _spinner = progress::spinner("recovering");
            survivor.ask(&request, &token)?.context(CHANGED)
        }
        Channel::Client(client) => {
            if !args.allow_data_loss {
                ensure!(choices(&accepted(send(client, &request)?)?) == choices(shown), CHANGED);
            }
            request.recovery.executes = true;
            let expel = |client: &mut Client| accepted(send(client, &request)?);
            match older_node::has_made(shown) {
                true => older_node::execute(client, &args.lost_nodes, expel),
                false => expel(client),
            }
        }
    }
}

/// The report, which has an `error` if the request was rejected.
fn send(client: &mut Client, request: &Request) -> Result<Value> {
    let Some((_, report)) = client.recover_with(&request.recovery, request.flags)? else {
        bail!("this cluster cannot recover from lost nodes; that needs Millrace 0.3 on every node");
    };
    let mut report = serde_json::from_slice(&report).context("the report is not JSON")?;
    if request.flags.is_without_store && older_node::has_made(&report) {
        older_node::plan_survivors(&mut report);
    }
    Ok(report)
}

fn accepted(report: Value) -> Result<Value> {
    ensure!(report["error"].is_null(), cell(&report["error"]));
    Ok(report)
}

/// Waits until the partitions serve, and have the replicas that they can get. Returns the last report.
fn wait(args: &Args, channel: &mut Channel) -> Result<Value> {
    let (spinner, mut polls) = (progress::spinner("{msg}"), Polls::default());
    let mut request = args.request();
    request.flags.is_progress = true;
    loop {
        let report = match channel {
            Channel::Client(client) => send(client, &request).and_then(accepted),
            Channel::DataDir(survivor) => survivor
                .ask(&request, &Value::Null)
                .and_then(|report| report.context("the node has stopped")),
        };
        let report = report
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
