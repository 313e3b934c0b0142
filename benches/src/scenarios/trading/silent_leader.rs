//! How soon writes resume after a leader goes silent, with the short election timeout of the
//! latency tuning.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::clients::{Feed, Progress, Stack, TIMEOUT, client_options};
use crate::clock::now_ns;
use crate::results::Sample;
use crate::stage::{Settings, Stage};
use crate::systems::{Cluster, Departure, Durability, Place};
use crate::wire::Admin;

const FAILOVER_RATE: u32 = 1_000;
/// The load before each pause, which also lets the previous leader catch up.
const BEFORE: Duration = Duration::from_secs(1);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let cluster = Cluster::configured(place, Cluster::tune_for_latency)?;
    let topic = Stage::new(&cluster, Durability::Synced, settings)?.topic("silent", 1)?;
    let measure = |_| {
        let mut sample = Stack::Tcp.sample(Durability::Synced, None);
        sample.set("writes resume", silence_leader(&cluster, &topic)?);
        Ok(sample)
    };
    (0..if settings.quick { 2 } else { 20 }).map(measure).collect()
}

/// Pauses the leader of a one-partition topic, and returns the milliseconds until another node has
/// acknowledged a record that was due after that. The consumer then checks every record.
fn silence_leader(cluster: &Cluster, topic: &str) -> Result<f64> {
    wait_until_in_sync(cluster, topic)?;
    let mut feed = Feed::open(client_options(cluster, Stack::Tcp), topic, FAILOVER_RATE)?;
    feed.run_until(now_ns() + BEFORE.as_nanos() as u64, &mut |_| ())?;
    let leader = feed.leader().context("the partition has no leader")?;
    let paused_ns = now_ns();
    cluster.take_down(leader.try_into()?, Departure::Pause)?;
    let resumed_ns = loop {
        let mut is_written = false;
        feed.step(now_ns(), &mut |progress| {
            is_written |=
                matches!(progress, Progress::Acknowledged { due_ns } if due_ns > paused_ns);
        })?;
        // The leader may still respond before the signal reaches it.
        if is_written && feed.leader().is_some_and(|current| current != leader) {
            break now_ns();
        }
        let waited = Duration::from_nanos(now_ns() - paused_ns);
        ensure!(waited < TIMEOUT, "writes have not resumed after {TIMEOUT:?}");
    };
    feed.run_until(resumed_ns, &mut |_| ())?;
    cluster.bring_back(leader.try_into()?, Departure::Pause)?;
    Ok((resumed_ns - paused_ns) as f64 / 1e6)
}

/// Asks every node, because the one that was paused may have old metadata.
fn wait_until_in_sync(cluster: &Cluster, topic: &str) -> Result<()> {
    let deadline_ns = now_ns() + TIMEOUT.as_nanos() as u64;
    loop {
        let mut leaders = Vec::new();
        for member in cluster.members() {
            let placed = Admin::connect(member.address)?.placed(topic)?.pop();
            leaders.push(
                placed.filter(|it| it.in_sync == cluster.members().len()).map(|it| it.leader),
            );
        }
        if leaders.iter().all(|leader| leader.is_some() && *leader == leaders[0]) {
            return Ok(());
        }
        ensure!(now_ns() < deadline_ns, "the replicas are not in sync after {TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}
