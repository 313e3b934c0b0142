//! Scenarios 82 and 83, the two sides of a short election timeout: how soon writes resume after a
//! leader goes silent, and how many elections take place although no node fails.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::Stack;
use super::feed::{Feed, Progress, TIMEOUT};
use super::nodes::{client_options, metrics_address};
use crate::clock::now_ns;
use crate::host::Snapshot;
use crate::scenarios::{Stage, scrape_metrics};
use crate::systems::{Cluster, Departure};
use crate::wire::Admin;

pub const NODES: u16 = 3;
const FAILOVER_RATE: u32 = 1_000;
/// The load before each pause, which also lets the previous leader catch up.
const BEFORE: Duration = Duration::from_secs(1);
const STEADY_RATE: u32 = 5_000;

/// The result of scenario 83.
#[derive(Serialize, Deserialize)]
pub struct Steady {
    pub seconds: f64,
    pub per_second: u32,
    /// Of all Raft groups, that of the metadata too.
    pub elections: u64,
    /// From a record's due time to its acknowledgement.
    pub longest_write_ms: f64,
    pub is_noisy: bool,
}

/// Pauses the leader of a one-partition topic, and returns the milliseconds until another node has
/// acknowledged a record that was due after that. The consumer then checks every record.
pub fn silence_leader(cluster: &mut Cluster, topic: &str) -> Result<f64> {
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
            leaders.push(placed.filter(|it| it.in_sync == usize::from(NODES)).map(|it| it.leader));
        }
        if leaders.iter().all(|leader| leader.is_some() && *leader == leaders[0]) {
            return Ok(());
        }
        ensure!(now_ns() < deadline_ns, "the replicas are not in sync after {TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Writes to and reads from one partition for each node.
pub fn count_elections(stage: &mut Stage<'_>, seconds: f64) -> Result<Steady> {
    let (topic, cluster) = (stage.topic("steady", NODES.into())?, stage.cluster);
    let per_second = stage.settings.total_rate.unwrap_or(STEADY_RATE);
    let snapshot = || Snapshot::take(&cluster.pids(), &stage.place.dir);
    let (elections_before, before) = (elections(cluster)?, snapshot());
    let mut feed = Feed::open(client_options(cluster, Stack::Tcp), &topic, per_second)?;
    let mut longest_ns = 0;
    feed.run_until(feed.begin_ns() + (seconds * 1e9) as u64, &mut |progress| {
        if let Progress::Acknowledged { due_ns } = progress {
            longest_ns = (now_ns() - due_ns).max(longest_ns);
        }
    })?;
    Ok(Steady {
        seconds,
        per_second,
        is_noisy: before.until(&snapshot()).is_noisy(),
        elections: elections(cluster)? - elections_before,
        longest_write_ms: longest_ns as f64 / 1e6,
    })
}

fn elections(cluster: &Cluster) -> Result<u64> {
    let won = |member| elections_won(&scrape_metrics(metrics_address(member))?);
    cluster.members().iter().map(won).sum()
}

/// A page without the counter is an error, since it would look like a run without elections.
fn elections_won(page: &str) -> Result<u64> {
    const COUNTER: &str = "millrace_elections_total";
    let samples = page.lines().filter(|line| line.split(['{', ' ']).next() == Some(COUNTER));
    let value = |line: &str| line.rsplit(' ').next().unwrap_or_default().parse::<u64>();
    let values = samples.map(value).collect::<Result<Vec<_>, _>>()?;
    ensure!(!values.is_empty(), "the node has no metric {COUNTER}");
    Ok(values.iter().sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_counter_is_not_a_count_of_zero() {
        let other = "millrace_unclean_elections_total 9\n";
        assert_eq!(elections_won(&format!("{other}millrace_elections_total 2\n")).unwrap(), 2);
        assert!(elections_won(other).is_err());
    }
}
