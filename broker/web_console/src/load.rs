//! The recent load of the cluster, for the overview's charts.
//!
//! A thread samples all nodes only while a user has had the overview open recently, so an unused
//! console costs nothing.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use context::node_stats::{NodeLoad, Query, ShardLoad};
use http_server::Broker;
use metadata::NodeId;
use serde::Serialize;

const INTERVAL: Duration = Duration::from_secs(2);
/// The first point covers a short time, so that the first request can wait for it.
const FIRST_INTERVAL: Duration = Duration::from_millis(200);
const FIRST_WAIT_MAX: Duration = Duration::from_secs(5);
const POINTS_MAX: usize = 300;
/// How long sampling continues after the last request.
const IDLE_MAX: Duration = Duration::from_secs(600);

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
    sampled: Condvar,
}

#[derive(Default)]
struct State {
    recent: Recent,
    /// Set while the sampling thread runs.
    last_request: Option<Instant>,
}

impl LoadHistory {
    pub fn new(broker: &Broker) -> Arc<LoadHistory> {
        let (state, sampled) = Default::default();
        Arc::new(LoadHistory { broker: broker.clone(), state, sampled })
    }

    /// The history so far. Starts sampling if it has stopped.
    pub fn recent(self: &Arc<Self>) -> Recent {
        let mut state = self.state();
        if state.last_request.replace(Instant::now()).is_none() {
            let (history, thread) = (Arc::clone(self), std::thread::Builder::new());
            if thread.name("console-load".into()).spawn(move || history.run_sample_loop()).is_err()
            {
                state.last_request = None;
            }
        }
        let is_empty = |state: &mut State| state.recent.points.is_empty();
        let waited = self.sampled.wait_timeout_while(state, FIRST_WAIT_MAX, is_empty);
        waited.unwrap_or_else(PoisonError::into_inner).0.recent.clone()
    }

    fn run_sample_loop(&self) {
        let sample = || {
            let stats = self.broker.node_stats(&Query::Load).into_iter();
            stats.map(|(id, stats)| (id, stats.load)).collect()
        };
        let (mut since, mut interval, first) = (Instant::now(), FIRST_INTERVAL, sample());
        self.state().recent.nodes = first;
        loop {
            std::thread::sleep(interval);
            let (now, nodes) = (Instant::now(), sample());
            let mut state = self.state();
            if state.last_request.is_none_or(|at| at.elapsed() > IDLE_MAX) {
                *state = State::default();
                return;
            }
            state.recent.add(nodes, now - since, runtime::time::wall_clock_ms());
            (since, interval) = (now, INTERVAL);
            self.sampled.notify_all();
        }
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
}
