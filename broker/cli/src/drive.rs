//! `millrace drive list|move|empty|cordon|uncordon|strays|delete-stray`.

use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::output::{done, json, note, size_or_dash, table};
use anyhow::{Context, Result, bail, ensure};
use clap::{Args, Subcommand};
use client::{
    Client, ConfigResource, Configs, ContentKind, DirContent, LogDir, LogDirReplica, LogDirs,
};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// How long a node gets to release a directory once its replicas have moved.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(120);
/// Ends the name of a stray that the node deletes by itself once it has read its records elsewhere.
const UNCONFIRMED_SUFFIX: &str = "-unconfirmed-stray";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the log directories with their state, replicas and free space
    #[command(after_help = examples!("millrace drive list", "millrace drive list --node 1 -o json"))]
    List {
        /// Only this node; default: all live nodes
        #[arg(long, value_name = "ID")]
        node: Option<i32>,
        #[command(flatten)]
        connect: Connect,
    },
    /// Move a node's replicas of a topic to one of its directories, and wait for them
    #[command(after_help = examples!("millrace drive move 1 /mnt/b --topic orders --partition 0"))]
    Move {
        #[command(flatten)]
        drive: Drive,
        /// The topic
        #[arg(long, value_name = "NAME")]
        topic: String,
        /// Only this partition; may be repeated
        #[arg(long, value_name = "INDEX")]
        partition: Vec<i32>,
    },
    /// Cordon a directory and move all its replicas to the node's others, so that it can be removed
    #[command(after_help = examples!("millrace drive empty 1 /mnt/b"))]
    Empty(Drive),
    /// Place no new replicas in a directory
    #[command(after_help = examples!("millrace drive cordon 1 /mnt/b"))]
    Cordon(Drive),
    /// Place new replicas in a directory again
    #[command(after_help = examples!("millrace drive uncordon 1 /mnt/b"))]
    Uncordon(Drive),
    /// List the directories with records that no replica holds, which nodes keep until they are deleted
    #[command(after_help = examples!("millrace drive strays", "millrace drive strays --node 1 -o json"))]
    Strays {
        /// Only this node; default: all live nodes
        #[arg(long, value_name = "ID")]
        node: Option<i32>,
        #[command(flatten)]
        connect: Connect,
    },
    /// Delete stray directories; their records may exist nowhere else
    #[command(after_help = examples!("millrace drive delete-stray 1 /mnt/b/orders-0.0f3c9a52d1e84b7796c05a1d2e3f4b68-stray"))]
    DeleteStray {
        /// The node's id
        node: i32,
        /// The directories, as `millrace drive strays` prints them
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<String>,
        #[command(flatten)]
        connect: Connect,
    },
}

#[derive(Debug, Args)]
pub struct Drive {
    /// The node's id
    node: i32,
    /// The directory, as in the node's log.dirs
    dir: String,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::List { node, connect } => print_entries(&connect, node, describe_node, print_dirs),
        Command::Move { drive, topic, partition } => move_topic(&drive, &topic, &partition),
        Command::Empty(drive) => empty(&drive),
        Command::Strays { node, connect } => print_entries(&connect, node, strays_of, print_strays),
        Command::DeleteStray { node, paths, connect } => delete_strays(&connect, node, &paths),
        Command::Cordon(drive) => {
            drive.set_cordoned(&mut drive.connect.client()?, true)?;
            drive.report("cordoned", 0)
        }
        Command::Uncordon(drive) => {
            drive.set_cordoned(&mut drive.connect.client()?, false)?;
            drive.report("uncordoned", 0)
        }
    }
}

impl Drive {
    /// This directory, and the node's other ones.
    fn describe(&self, client: &mut Client) -> Result<(LogDir, Vec<LogDir>)> {
        let mut dirs = describe_node(client, self.node)?;
        let mut at = dirs.iter().position(|dir| Path::new(&dir.path) == Path::new(&self.dir));
        if at.is_none() && Path::new(&self.dir).is_relative() {
            let entries = log_dirs(client, self.node)?;
            let wanted = without_dots(&self.dir);
            at = dirs.iter().position(|dir| without_dots(entry_of(&dir.path, &entries)) == wanted);
        }
        let at = at.with_context(|| {
            let paths: Vec<&str> = dirs.iter().map(|dir| dir.path.as_str()).collect();
            format!("node {} has no directory {}; it has {}", self.node, self.dir, paths.join(", "))
        })?;
        Ok((dirs.remove(at), dirs))
    }

    fn set_cordoned(&self, client: &mut Client, is_cordoned: bool) -> Result<()> {
        let (own, others) = self.describe(client)?;
        let others = others.into_iter().filter(|dir| dir.is_cordoned).map(|dir| dir.path);
        let cordoned: Vec<String> = others.chain(is_cordoned.then_some(own.path)).collect();
        let entries = log_dirs(client, self.node)?;
        let cordoned: Vec<&str> = cordoned.iter().map(|path| entry_of(path, &entries)).collect();
        let change = [("cordoned.log.dirs".to_owned(), Some(cordoned.join(",")))];
        Ok(Configs::of(client).alter(&ConfigResource::Broker(self.node), &change, false)?)
    }

    fn report(&self, verb: &str, moved: usize) -> Result<()> {
        let Drive { node, dir, connect } = self;
        let sentence = match verb {
            "moved" => format!("moved {moved} replicas to {dir} on node {node}"),
            "emptied" => format!("emptied {dir} on node {node}; it can be removed from log.dirs"),
            _ => format!("{verb} {dir} on node {node}"),
        };
        let value = json!({"action": verb, "node": node, "directory": dir, "replicasMoved": moved});
        done(connect.output, &sentence, &value)
    }
}

/// The entries of a node's `log.dirs`, or else of its `log.dir`.
fn log_dirs(client: &mut Client, node: i32) -> Result<Vec<String>> {
    let configs = Configs::of(client).describe(&ConfigResource::Broker(node))?;
    let value = |name: &str| configs.iter().find(|it| it.name == name)?.value.as_deref();
    let list = value("log.dirs").or_else(|| value("log.dir")).unwrap_or_default();
    Ok(list.split(',').map(|entry| entry.trim().to_owned()).collect())
}

/// The entry of `log.dirs` for a described directory, whose path is absolute even if the entry is not.
fn entry_of<'a>(path: &'a str, entries: &'a [String]) -> &'a str {
    let matching = entries.iter().filter(|entry| Path::new(path).ends_with(without_dots(entry)));
    let longest = matching.max_by_key(|entry| without_dots(entry).components().count());
    longest.filter(|entry| !entry.is_empty()).map_or(path, String::as_str)
}

fn without_dots(path: &str) -> PathBuf {
    Path::new(path).components().filter(|it| *it != Component::CurDir).collect()
}

/// Prints the `entries` of this node, or of all live ones. If one of those fails, as a dead node
/// does until it is fenced, the others are still printed.
fn print_entries<T>(
    connect: &Connect,
    node: Option<i32>,
    entries: fn(&mut Client, i32) -> Result<Vec<T>>,
    print: impl FnOnce(Output, &[(i32, T)]) -> Result<()>,
) -> Result<()> {
    let mut client = connect.client()?;
    let mut nodes = match node {
        Some(node) => vec![node],
        None => client.live_nodes()?.iter().map(|node| node.id).collect(),
    };
    nodes.sort_unstable();
    let (mut all, mut failures) = (Vec::new(), Vec::new());
    for &id in &nodes {
        match entries(&mut client, id) {
            Ok(entries) => all.extend(entries.into_iter().map(|entry| (id, entry))),
            Err(error) if nodes.len() == 1 => return Err(error),
            Err(error) => failures.push(format!("node {id}: {error:#}")),
        }
    }
    print(connect.output, &all)?;
    ensure!(failures.is_empty(), "the list is incomplete; {}", failures.join("; "));
    Ok(())
}

fn ensure_live(client: &mut Client, node: i32) -> Result<()> {
    let is_live = client.live_nodes()?.iter().any(|it| it.id == node);
    ensure!(is_live, "no live node has the id {node}; `millrace cluster nodes` lists them");
    Ok(())
}

fn describe_node(client: &mut Client, node: i32) -> Result<Vec<LogDir>> {
    ensure_live(client, node)?;
    Ok(LogDirs::of(client).describe(node)?)
}

fn contents_of(client: &mut Client, node: i32) -> Result<Vec<DirContent>> {
    ensure_live(client, node)?;
    LogDirs::of(client).contents(node)?.with_context(|| {
        format!("node {node} cannot report what else its directories hold; upgrade it first")
    })
}

fn strays_of(client: &mut Client, node: i32) -> Result<Vec<DirContent>> {
    Ok(contents_of(client, node)?.into_iter().filter(|it| it.kind == ContentKind::Stray).collect())
}

fn key(replica: &LogDirReplica) -> (String, i32) {
    (replica.topic.clone(), replica.partition)
}

fn print_dirs(output: Output, dirs: &[(i32, LogDir)]) -> Result<()> {
    let bytes = |dir: &LogDir| dir.current().map(|replica| replica.bytes).sum::<u64>();
    let incoming = |dir: &LogDir| dir.replicas.len() - dir.current().count();
    if output == Output::Json {
        let entry = |(node, dir): &(i32, LogDir)| {
            json!({
                "node": node, "directory": dir.path, "state": dir.state(),
                "replicas": dir.current().count(), "incoming": incoming(dir), "bytes": bytes(dir),
                "usableBytes": dir.usable_bytes, "totalBytes": dir.total_bytes,
            })
        };
        return json(&dirs.iter().map(entry).collect());
    }
    let row = |(node, dir): &(i32, LogDir)| {
        let mut cells = vec![node.to_string(), dir.path.clone(), dir.state().to_owned()];
        cells.extend([dir.current().count(), incoming(dir)].map(|count| count.to_string()));
        let used = dir.is_online.then(|| bytes(dir));
        cells.extend([used, dir.usable_bytes, dir.total_bytes].map(size_or_dash));
        cells
    };
    let columns = ["node", "directory", "state", "replicas", "incoming", "size", "free", "total"];
    table(&columns, dirs.iter().map(row))
}

fn print_strays(output: Output, strays: &[(i32, DirContent)]) -> Result<()> {
    if output == Output::Json {
        let entry = |(node, it): &(i32, DirContent)| json!({"node": node, "directory": it.dir, "path": it.path, "bytes": it.bytes});
        return json(&strays.iter().map(entry).collect());
    }
    let row = |(node, it): &(i32, DirContent)| {
        vec![node.to_string(), it.path.clone(), size_or_dash(Some(it.bytes))]
    };
    table(&["node", "path", "size"], strays.iter().map(row))
}

fn delete_strays(connect: &Connect, node: i32, paths: &[String]) -> Result<()> {
    let mut client = connect.client()?;
    let mut strays = strays_of(&mut client, node)?;
    let names = |path: &String, stray: &DirContent| Path::new(path) == Path::new(&stray.path);
    if let Some(path) = paths.iter().find(|path| !strays.iter().any(|it| names(path, it))) {
        bail!("{path} is no stray directory of node {node}; `millrace drive strays` lists them");
    }
    strays.retain(|stray| paths.iter().any(|path| names(path, stray)));
    connect.confirm(&format!("delete {} stray directories of node {node}", strays.len()))?;
    for stray in &strays {
        LogDirs::of(&mut client).delete_stray(node, stray)?;
    }
    let sentence = format!("deleted {} stray directories on node {node}", strays.len());
    done(connect.output, &sentence, &json!({"action": "deleted", "node": node, "paths": paths}))
}

fn move_topic(drive: &Drive, topic: &str, partitions: &[i32]) -> Result<()> {
    let mut client = drive.connect.client()?;
    let (target, _) = drive.describe(&mut client)?;
    ensure!(target.is_online, "{} is offline", target.path);
    ensure!(
        !target.is_cordoned,
        "{} is cordoned; `millrace drive uncordon` ends that",
        target.path
    );
    let assigned = client.assignments()?.into_iter();
    let here = assigned.filter(|it| it.topic == topic && it.replicas.contains(&drive.node));
    let here: BTreeSet<i32> = here.map(|it| it.partition).collect();
    ensure!(!here.is_empty(), "node {} has no replica of {topic}", drive.node);
    if let Some(absent) = partitions.iter().find(|index| !here.contains(index)) {
        bail!("node {} has no replica of {topic}-{absent}", drive.node);
    }
    let chosen =
        here.into_iter().filter(|index| partitions.is_empty() || partitions.contains(index));
    let chosen: Vec<_> = chosen.map(|index| (topic.to_owned(), index)).collect();
    let there: BTreeSet<_> = target.current().map(key).collect();
    LogDirs::of(&mut client).start_moves(drive.node, &chosen, &target.path)?;
    wait_for_relocations(&mut client, drive.node, &chosen)?;
    let arrived: BTreeSet<_> = drive.describe(&mut client)?.0.current().map(key).collect();
    if let Some((_, index)) = chosen.iter().find(|it| !arrived.contains(it)) {
        bail!("the move of {topic}-{index} was cancelled; the log of node {} says why", drive.node);
    }
    drive.report("moved", chosen.iter().filter(|it| !there.contains(it)).count())
}

fn empty(drive: &Drive) -> Result<()> {
    let mut client = drive.connect.client()?;
    let (own, others) = drive.describe(&mut client)?;
    ensure!(own.is_online, "{} is offline; replace it, or remove it from log.dirs", own.path);
    plan(&own, &others)?;
    drive.set_cordoned(&mut client, true)?;
    // Described again: replicas may have been placed there until now.
    let (own, others) = drive.describe(&mut client)?;
    for (to, partitions) in plan(&own, &others)? {
        LogDirs::of(&mut client).start_moves(drive.node, &partitions, &to)?;
    }
    let leaving: Vec<_> = own.replicas.iter().map(key).collect();
    wait_for_relocations(&mut client, drive.node, &leaving)?;
    wait_until_released(&mut client, drive)?;
    drive.report("emptied", leaving.len())
}

/// Waits until the node needs nothing in a directory whose replicas have moved. Fails at once if
/// that takes an operator.
fn wait_until_released(client: &mut Client, drive: &Drive) -> Result<()> {
    let (node, began) = (drive.node, Instant::now());
    loop {
        let mut needed = contents_of(client, node)?;
        // Described afterwards: a directory that has failed lists no contents.
        let (own, _) = drive.describe(client)?;
        ensure!(own.is_online, "{} has gone offline", own.path);
        let left = own.replicas.len();
        ensure!(left == 0, "{left} replicas did not move; the log of node {node} says why");
        needed.retain(|content| content.dir == own.path);
        let may_wait = began.elapsed() < RELEASE_TIMEOUT;
        for DirContent { path, kind, .. } in &needed {
            let remedy = match kind {
                ContentKind::SpillLog => {
                    "it is the spill log of an offline replica; bring that replica back"
                }
                ContentKind::Stray if path.ends_with(UNCONFIRMED_SUFFIX) && may_wait => continue,
                ContentKind::Stray => {
                    "its records may exist nowhere else; move it away, or delete it with \
                     `millrace drive delete-stray`"
                }
                _ if may_wait => continue,
                ContentKind::WalCopy => {
                    "no other directory has taken this copy of a WAL; free space"
                }
                _ => {
                    "the node has not released it; bring its replica online, or see the node's log"
                }
            };
            bail!("{} cannot be removed because of {path}: {remedy}, and repeat this", own.path);
        }
        if needed.is_empty() {
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// The partitions for each target. The largest go first, each to the directory with most space.
fn plan(own: &LogDir, others: &[LogDir]) -> Result<BTreeMap<String, Vec<(String, i32)>>> {
    let usable = others.iter().filter(|dir| dir.is_online && !dir.is_cordoned);
    let mut targets: Vec<_> =
        usable.map(|dir| (dir, dir.usable_bytes.unwrap_or(u64::MAX), dir.replicas.len())).collect();
    ensure!(!targets.is_empty(), "the node has no other directory that is online and not cordoned");
    let mut replicas: Vec<_> = own.replicas.iter().collect();
    replicas.sort_by_key(|replica| std::cmp::Reverse(replica.bytes));
    let mut plan = BTreeMap::<_, Vec<_>>::new();
    for replica in replicas {
        // Empty replicas would all go to one directory.
        let space = |free: u64| if replica.bytes == 0 { 0 } else { free };
        let best = targets.iter_mut().max_by_key(|(_, free, count)| (space(*free), !*count));
        let (dir, free, count) = best.context("no directory is left")?;
        let no_space =
            || format!("no directory has space for {}-{}", replica.topic, replica.partition);
        *free = free.checked_sub(replica.bytes).with_context(no_space)?;
        *count += 1;
        plan.entry(dir.path.clone()).or_default().push(key(replica));
    }
    Ok(plan)
}

/// Waits until none of these partitions is being moved on the node.
fn wait_for_relocations(
    client: &mut Client,
    node: i32,
    partitions: &[(String, i32)],
) -> Result<()> {
    let (partitions, mut noted) = (BTreeSet::from_iter(partitions), Instant::now());
    loop {
        let dirs = describe_node(client, node)?;
        let replicas = dirs.iter().flat_map(|dir| &dir.replicas);
        let left = replicas.filter(|it| it.is_future && partitions.contains(&key(it))).count();
        if left == 0 {
            return Ok(());
        }
        if noted.elapsed() >= PROGRESS_INTERVAL {
            noted = Instant::now();
            note(&format!("{left} replicas left; the moves continue if this is interrupted"));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
