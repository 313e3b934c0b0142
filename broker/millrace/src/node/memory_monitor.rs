//! Returns memory to the system after a burst, and when resident memory reaches the budget.
//!
//! One task, on shard 0. The limits of the layers keep the bytes in use within the budget; this
//! task deals with what they do not count: free slabs, the allocator's free pages, and buffers that
//! are pinned by small slices. It also publishes the use of the shares that have no gauge, and
//! the warnings about shared pools.

use std::rc::Rc;
use std::time::Duration;

use api::PoolMonitor;
use context::memory::{CONNECTION_BYTES, PARTITION_BYTES, PRODUCER_STATE_BYTES};
use context::{LogRateLimiter, MemoryShare, NodeContext, ShardMetrics, Sharded};
use futures_util::future::join_all;
use runtime::fs::{release_all_free_slabs, release_free_slabs_slowly};
use runtime::memory::{resident_bytes, trim_heap};
use runtime::task::Class;
use runtime::time::{Instant, sleep};

use super::shard::Shard;

const BUSY_INTERVAL: Duration = Duration::from_millis(200);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// A lower rate of work is no burst, in bytes per second.
const BURST_RATE_MIN: u64 = 256 << 10;
/// A burst has ended when the rate has stayed below this fraction of its peak for [`QUIET_TIME`].
const QUIET_DIVISOR: u64 = 16;
const QUIET_TIME: Duration = Duration::from_secs(5);
/// The work that a request counts as, beyond its bytes.
const REQUEST_BYTES: u64 = 1 << 10;
/// Near the budget, memory is released again once it has grown by this fraction of the budget.
const GROWTH_DIVISOR: usize = 16;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The shares whose use [`estimate_use`] returns, in its order.
const ESTIMATED: [MemoryShare; 5] = [
    MemoryShare::Wal,
    MemoryShare::Peers,
    MemoryShare::Partitions,
    MemoryShare::ClientState,
    MemoryShare::Connections,
];

/// Finds the ends of bursts in the rate of work.
#[derive(Default)]
struct BurstDetector {
    peak_rate: u64,
    quiet_for: Duration,
}

impl BurstDetector {
    /// Takes the rate of the last `interval`. Returns true once per burst.
    fn has_ended(&mut self, rate: u64, interval: Duration) -> bool {
        self.peak_rate = self.peak_rate.max(rate);
        let is_quiet = self.peak_rate >= BURST_RATE_MIN && rate <= self.peak_rate / QUIET_DIVISOR;
        self.quiet_for = if is_quiet { self.quiet_for + interval } else { Duration::ZERO };
        let has_ended = self.quiet_for >= QUIET_TIME;
        if has_ended {
            *self = BurstDetector::default();
        }
        has_ended
    }
}

/// Starts the monitor, and publishes the partition limit of a cluster node.
pub(super) fn start(shard: &Rc<Shard>) {
    // Simulated nodes without a configured budget have no such tasks, so their seeds replay.
    if cfg!(simulation) && shard.node.config.memory_bytes.is_none() {
        return;
    }
    shard.spawn(Class::Latency, run_memory_loop);
    if shard.node.config.quorum.is_clustered() {
        shard.spawn(Class::Background, |shard| {
            cluster::capacity::publish(
                shard.replicas.images.clone(),
                shard.cluster.metadata_writer.clone(),
            )
        });
    }
}

async fn run_memory_loop(shard: Rc<Shard>) {
    let (node, budget) = (&shard.node, shard.node.memory.total_bytes());
    let mut estimates = ESTIMATED.map(|share| node.memory.reserve(share, 0));
    let (mut bursts, warning) = (BurstDetector::default(), LogRateLimiter::default());
    let (mut work, mut rate, mut checked) = (work_done(node), 0, Instant::now());
    let (mut estimated_at, mut resident_min) = (None, 0);
    let mut pools = PoolMonitor::new(node.clone());
    loop {
        sleep(if rate >= BURST_RATE_MIN { BUSY_INTERVAL } else { IDLE_INTERVAL }).await;
        let (before, interval) = (work, checked.elapsed());
        (work, checked) = (work_done(node), Instant::now());
        rate = (work.abs_diff(before) as f64 / interval.as_secs_f64().max(0.001)) as u64;
        let resident = resident_bytes().unwrap_or(0);
        resident_min = resident.min(resident_min);
        let is_short =
            resident > budget / 10 * 9 && resident > resident_min + budget / GROWTH_DIVISOR;
        if bursts.has_ended(rate, interval) || is_short {
            release(&shard, is_short, rate >= BURST_RATE_MIN).await;
            resident_min = resident_bytes().unwrap_or(0);
            tracing::debug!(is_short, before = resident, after = resident_min, "released memory");
            if resident_min > budget / 4 * 5 && warning.is_due(WARNING_INTERVAL) {
                warn_over_budget(node, resident_min);
            }
            estimated_at = None;
        }
        // An idle node's other shards are not woken.
        if estimated_at.replace(work) != Some(work) || pools.has_warnings() {
            let used = shard.shards().map(|to| shard.on(to, estimate_use));
            let used = join_all(used).await;
            for (at, estimate) in estimates.iter_mut().enumerate() {
                estimate.resize(used.iter().map(|of_shard| of_shard[at]).sum());
            }
        }
        pools.check(shard.api.image()).await;
    }
}

/// A number that changes with the node's work, in bytes or their equivalent.
fn work_done(node: &NodeContext) -> u64 {
    let of_shard = |metrics: &ShardMetrics| {
        let network = metrics.network.get().map_or(0, |it| {
            it.bytes_in.get() + it.bytes_out.get() + it.accepted.get() * CONNECTION_BYTES as u64
        });
        network
            + (metrics.requests.get() + metrics.entries_committed.get()) * REQUEST_BYTES
            + metrics.tail_cache_added_bytes.get()
            + metrics.partitions.get() * PARTITION_BYTES as u64
    };
    node.metrics.shards.iter().map(|metrics| of_shard(metrics)).sum()
}

async fn release(shard: &Rc<Shard>, is_short: bool, has_traffic: bool) {
    shard.metrics.memory_releases.add(1);
    let on_shard = move |there: Rc<Shard>| async move {
        if let Some(server) = &*there.api.server.borrow() {
            server.release_buffers();
        }
        // Under load the flush task is at work already, and may wait for a slow disk.
        if !is_short {
            there.replicas.flusher.flush_after_burst().await;
        }
        there.replicas.flusher.release_caches().await;
        runtime::allocator::release_cache();
        match has_traffic && !is_short {
            true => there.spawn(Class::Background, |_| release_free_slabs_slowly()),
            false => release_all_free_slabs(),
        }
    };
    join_all(shard.shards().map(|to| shard.on(to, on_shard))).await;
    trim_heap().await;
}

async fn estimate_use(shard: Rc<Shard>) -> [usize; ESTIMATED.len()] {
    let (metrics, raft) = (&shard.metrics, shard.replicas.raft.stats());
    shard.api.update_pools();
    // The pools belong to the node, so only one shard counts them.
    let coordinator_bytes =
        if shard.api.id.0 == 0 { shard.node.pools.coordinator_bytes() } else { 0 };
    // Unflushed entries count as tail cache.
    let log_bytes = raft.log_bytes.saturating_sub(metrics.undestaged_bytes.get() as usize);
    let connections = metrics.network.get().map_or(0, |it| it.connections.get());
    [
        log_bytes + raft.window_bytes,
        shard.cluster.peers.queued_bytes(),
        metrics.partitions.get() as usize * PARTITION_BYTES,
        metrics.producer_states.get() as usize * PRODUCER_STATE_BYTES
            + coordinator_bytes
            + shard.api.session_bytes(),
        connections as usize * CONNECTION_BYTES,
    ]
}

fn warn_over_budget(node: &NodeContext, resident_bytes: usize) {
    let used = MemoryShare::ALL.map(|share| {
        format!("{}={}", share.name(), node.memory.used_bytes(share, &node.metrics) >> 20)
    });
    tracing::warn!(
        resident_mib = resident_bytes >> 20,
        budget_mib = node.memory.total_bytes() >> 20,
        used_mib = used.join(","),
        "resident memory exceeds the budget; raise millrace.memory.bytes or move partitions away"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds in which a burst ends, given the rate of each second in MiB.
    fn ends(rates: &[u64]) -> Vec<usize> {
        let mut bursts = BurstDetector::default();
        let ended = rates.iter().map(|rate| bursts.has_ended(rate << 20, Duration::from_secs(1)));
        ended.enumerate().filter(|(_, has_ended)| *has_ended).map(|(at, _)| at).collect()
    }

    #[test]
    fn a_burst_ends_once_and_neither_steady_load_nor_a_short_pause_is_an_end() {
        assert_eq!(ends(&[0; 20]), [0; 0]);
        assert_eq!(ends(&[9; 20]), [0; 0]);
        assert_eq!(ends(&[90, 0, 0, 0, 0, 90, 0, 0]), [0; 0]);
        assert_eq!(ends(&[90, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]), [5]);
        assert_eq!(ends(&[1, 90, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1]), [6]);
    }
}
