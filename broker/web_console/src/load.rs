//! The recent load of the cluster, for the overview's charts.
//!
//! A thread samples all nodes from the start, so that a first visit shows the recent past. It
//! samples more often while a user has the overview open.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use context::node_stats::{NodeLoad, Query, ShardLoad};
use http_server::Broker;
use metadata::NodeId;
use serde::Serialize;

const WATCHED_INTERVAL: Duration = Duration::from_secs(2);
const UNWATCHED_INTERVAL: Duration = Duration::from_secs(10);
/// A visitor starts a sample at once, but a point covers at least this time.
const INTERVAL_MIN: Duration = Duration::from_millis(200);
/// How long the first request of a visit waits for its sample.
const FIRST_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long the overview counts as open after a request.
const WATCHED_MAX: Duration = Duration::from_secs(30);
const HISTORY_MS_MAX: i64 = 600_000;
/// Bounds the history even if the wall clock is set back.
const POINTS_MAX: usize = 400;

/// The rates of the whole cluster during one interval.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Point {
    time: i64,
    bytes_in: f64,
    bytes_out: f64,
    requests: f64,
    produce_p50_us: Option<u64>,
    produce_p99_us: Option<u64>,
}

/// The rates of one shard during the last interval.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardRates {
    /// From 0 to 1.
    busy: f64,
    bytes_in: f64,
    bytes_out: f64,
    requests: f64,
    partitions: u64,
}

/// The points so far, and the last state of each node that responded.
#[derive(Clone, Default)]
pub struct Recent {
    pub points: VecDeque<Point>,
    pub nodes: BTreeMap<NodeId, NodeLoad>,
    pub shards: BTreeMap<NodeId, Vec<ShardRates>>,
}

impl Recent {
    /// Adds the point between the last sample and this one.
    fn add(&mut self, nodes: BTreeMap<NodeId, NodeLoad>, elapsed: Duration, time: i64) {
        let (mut point, mut latencies) = (Point { time, ..Point::default() }, BTreeMap::new());
        self.shards.clear();
        for (id, now) in &nodes {
            let before = self.nodes.get(id).unwrap_or(now);
            let pairs = now.shards.iter().zip(&before.shards);
            let shards: Vec<_> = pairs.map(|(now, before)| rates(now, before, elapsed)).collect();
            for shard in &shards {
                point.bytes_in += shard.bytes_in;
                point.bytes_out += shard.bytes_out;
                point.requests += shard.requests;
            }
            self.shards.insert(*id, shards);
            let earlier: BTreeMap<u64, u64> = before.produce_latency.iter().copied().collect();
            for (us, count) in &now.produce_latency {
                let added = count.saturating_sub(earlier.get(us).copied().unwrap_or(0));
                *latencies.entry(*us).or_insert(0) += added;
            }
        }
        point.produce_p50_us = percentile(&latencies, 50);
        point.produce_p99_us = percentile(&latencies, 99);
        self.points.retain(|it| time - it.time < HISTORY_MS_MAX);
        if self.points.len() == POINTS_MAX {
            self.points.pop_front();
        }
        self.points.push_back(point);
        self.nodes = nodes;
    }
}

/// A counter that a restart has reset gives a rate of zero.
fn rates(now: &ShardLoad, before: &ShardLoad, elapsed: Duration) -> ShardRates {
    let rate = |of: fn(&ShardLoad) -> u64| {
        of(now).saturating_sub(of(before)) as f64 / elapsed.as_secs_f64()
    };
    ShardRates {
        busy: (rate(|it| it.busy_us) / 1e6).min(1.0),
        bytes_in: rate(|it| it.produce_bytes).round(),
        bytes_out: rate(|it| it.fetch_bytes).round(),
        requests: rate(|it| it.requests).round(),
        partitions: now.partitions,
    }
}

fn percentile(counts: &BTreeMap<u64, u64>, percent: u64) -> Option<u64> {
    let rank = (counts.values().sum::<u64>() * percent).div_ceil(100);
    let mut seen = 0;
    let reaches_rank = |(_, count): &(&u64, &u64)| {
        seen += **count;
        rank > 0 && seen >= rank
    };
    counts.iter().find(reaches_rank).map(|(us, _)| *us)
}

pub struct LoadHistory {
    broker: Broker,
    state: Mutex<State>,
    /// Notified when a visit begins, and after each sample.
    changed: Condvar,
}

#[derive(Default)]
struct State {
    recent: Recent,
    is_sampling: bool,
    last_request: Option<Instant>,
    /// A visit has begun, and waits for a current sample.
    is_sample_due: bool,
}

impl State {
    fn is_watched(&self) -> bool {
        self.last_request.is_some_and(|at| at.elapsed() < WATCHED_MAX)
    }
}

impl LoadHistory {
    pub fn new(broker: &Broker) -> Arc<LoadHistory> {
        let (state, changed) = Default::default();
        Arc::new(LoadHistory { broker: broker.clone(), state, changed })
    }

    /// Starts the thread, which runs until the process exits.
    pub fn start_sampling(self: &Arc<Self>) -> std::io::Result<()> {
        let history = Arc::clone(self);
        let thread = std::thread::Builder::new().name("console-load".into());
        thread.spawn(move || history.run_sample_loop())?;
        self.state().is_sampling = true;
        Ok(())
    }

    /// The history up to now.
    pub fn recent(&self) -> Recent {
        let mut state = self.state();
        if state.is_sampling && !state.is_watched() {
            state.is_sample_due = true;
            self.changed.notify_all();
        }
        state.last_request = Some(Instant::now());

        let waited = self.changed.wait_timeout_while(state, FIRST_WAIT_MAX, |it| it.is_sample_due);
        waited.unwrap_or_else(PoisonError::into_inner).0.recent.clone()
    }

    fn run_sample_loop(&self) {
        while !self.broker.node().is_ready() {
            std::thread::sleep(INTERVAL_MIN);
        }
        let mut since = Instant::now();
        let first = self.sample();
        self.state().recent.nodes = first;

        loop {
            self.wait_until_due();
            let now = Instant::now();
            let nodes = self.sample();

            let mut state = self.state();
            state.recent.add(nodes, now - since, runtime::time::wall_clock_ms());
            state.is_sample_due = false;
            since = now;
            self.changed.notify_all();
        }
    }

    fn wait_until_due(&self) {
        std::thread::sleep(INTERVAL_MIN);
        let state = self.state();
        let interval = if state.is_watched() { WATCHED_INTERVAL } else { UNWATCHED_INTERVAL };
        let rest = interval.saturating_sub(INTERVAL_MIN);
        drop(self.changed.wait_timeout_while(state, rest, |it| !it.is_sample_due));
    }

    fn sample(&self) -> BTreeMap<NodeId, NodeLoad> {
        let stats = self.broker.node_stats(&Query::Load).into_iter();
        stats.map(|(id, stats)| (id, stats.load)).collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(produce_bytes: u64, produce_latency: &[(u64, u64)]) -> NodeLoad {
        let shards =
            vec![ShardLoad { produce_bytes, busy_us: produce_bytes, ..Default::default() }];
        NodeLoad { shards, produce_latency: produce_latency.to_vec(), ..Default::default() }
    }

    #[test]
    fn a_point_covers_one_interval_and_ignores_nodes_that_joined_or_restarted() {
        let nodes = [(NodeId(1), load(0, &[(9000, 500)])), (NodeId(2), load(700, &[]))];
        let mut recent = Recent { nodes: nodes.into(), ..Recent::default() };
        let nodes = [
            (NodeId(1), load(1_000_000, &[(100, 98), (800, 2), (9000, 500)])),
            (NodeId(2), load(5, &[])),
            (NodeId(3), load(999, &[(7, 1000)])),
        ];
        recent.add(nodes.into(), Duration::from_secs(2), 1);
        let point = &recent.points[0];
        assert_eq!(point.bytes_in, 500_000.0);
        assert_eq!((point.produce_p50_us, point.produce_p99_us), (Some(100), Some(800)));
        assert_eq!(recent.shards[&NodeId(1)][0].busy, 0.5);
        recent.add(recent.nodes.clone(), Duration::from_secs(2), 2);
        assert_eq!(recent.points[1], Point { time: 2, ..Point::default() });
    }

    #[test]
    fn the_history_covers_ten_minutes_at_any_interval() {
        let mut recent = Recent::default();
        for time in (0..=1_000_000).step_by(10_000) {
            recent.add(BTreeMap::new(), UNWATCHED_INTERVAL, time);
        }
        assert_eq!(recent.points[0].time, 410_000);
    }
}
