//! The elections after one of seven nodes dies, with many Raft groups and topics.
//!
//! Every ordered list of three nodes is assigned topics, which makes 210 Raft groups. The first 210
//! topics stand for them. The node that is killed is the controller.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::host::Snapshot;
use crate::results::Sample;
use crate::stage::{Settings, for_each_size};
use crate::systems::{Cluster, Departure, Durability, Place, System};
use crate::wire::{Admin, Leader};

pub const NODES: u16 = 7;
const TOPICS: i32 = 20_000;
const TOPICS_QUICK: i32 = 2_000;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Leaders have settled when they do not change for this long. It exceeds the session timeout, so
/// the fencing of the dead node is included.
const QUIET: Duration = Duration::from_secs(15);
const SETTLE_LIMIT: Duration = Duration::from_secs(180);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    for_each_size(place, settings.sizes(&[TOPICS_QUICK], &[TOPICS]), measure)
}

/// Every ordered list of three different nodes.
fn replica_lists() -> Vec<[i32; 3]> {
    let nodes = || 1..=i32::from(NODES);
    let all = nodes().flat_map(|a| nodes().flat_map(move |b| nodes().map(move |c| [a, b, c])));
    all.filter(|[a, b, c]| a != b && b != c && a != c).collect()
}

fn measure(cluster: &Cluster, topics: usize) -> Result<Sample> {
    let lists = replica_lists();
    let groups = lists.len().min(topics);
    let mut admin = cluster.ready()?;
    admin.create_numbered(&Vec::from_iter(0..topics), |number| lists[number % groups].to_vec())?;
    let connect = |id: u16| Admin::connect(cluster.members()[usize::from(id) - 1].address);
    let mut nodes = (1..=NODES).map(connect).collect::<Result<Vec<_>>>()?;
    let (_, before) = wait_until_settled(&mut nodes, groups, None, Instant::now())?;

    let victim = admin.controller()?;
    let at = usize::try_from(victim - 1).context("there is no controller")?;
    let mut survivors = cluster.pids();
    survivors.remove(at);
    nodes.remove(at);
    let (start, killed) = (Snapshot::take(&survivors, cluster.dir()), Instant::now());
    cluster.take_down(u16::try_from(victim)?, Departure::Kill)?;
    let (settled, after) = wait_until_settled(&mut nodes, groups, Some(victim), killed)?;

    let point = format!("{groups} groups, {topics} topics");
    let mut sample = Sample::new(&point, System::Millrace, Durability::Synced);
    sample.usage = start.until(&Snapshot::take(&survivors, cluster.dir()));
    sample.set("leaders settled", settled.as_secs_f64() * 1e3);
    // A leader that was deposed and elected again has a new epoch.
    let deposed = before.iter().zip(&after).filter(|(old, new)| old.node != victim && old != new);
    sample.set("surviving leaders deposed", deposed.count() as f64);
    sample.set("broker CPU", 100.0 * sample.usage.broker_cpu_s / sample.usage.seconds);
    Ok(sample)
}

/// Waits until all nodes have reported the same live leaders for [`QUIET`]. Returns the time from
/// `since` to the first of those reports, and the leaders.
fn wait_until_settled(
    nodes: &mut [Admin],
    groups: usize,
    dead: Option<i32>,
    since: Instant,
) -> Result<(Duration, Vec<Leader>)> {
    let mut agreed: Option<(Duration, Vec<Leader>)> = None;
    loop {
        let reports = nodes.iter_mut().map(|node| node.leaders_of_numbered(groups));
        let mut reports = reports.collect::<Result<Vec<_>>>()?;
        reports.dedup();
        let is_live = |leader: &Leader| leader.node >= 0 && Some(leader.node) != dead;
        let report = reports.pop().filter(|last| reports.is_empty() && last.iter().all(is_live));
        let now = since.elapsed();
        agreed = match agreed.filter(|(_, leaders)| Some(leaders) == report.as_ref()) {
            Some(settled) if now - settled.0 >= QUIET => return Ok(settled),
            Some(unchanged) => Some(unchanged),
            None => report.map(|leaders| (now, leaders)),
        };
        ensure!(now < SETTLE_LIMIT, "leaders have not settled after {SETTLE_LIMIT:?}");
        sleep(POLL_INTERVAL);
    }
}
