//! Returns memory to the system near the budget, and after a long time with next to no traffic.
//!
//! One task, on shard 0. The limits of the layers keep the bytes in use within the budget; this
//! task deals with what they do not count: free slabs, the allocator's free pages, and buffers that
//! are pinned by small slices. It also publishes the use of the shares that have no gauge, and
//! the warnings about shared pools.
//!
//! The read caches have no share. They get unused memory, and return it before any other cache does.

use std::rc::Rc;
use std::time::Duration;

use api::PoolMonitor;
use context::memory::{CONNECTION_BYTES, PARTITION_BYTES, PRODUCER_STATE_BYTES};
use context::{LogRateLimiter, MemoryShare, NodeContext, ShardMetrics, Sharded};
use futures_util::future::join_all;
use runtime::memory::{resident_bytes, trim_heap};
use runtime::recorder::Timer;
use runtime::task::Class;
use runtime::time::{Instant, next_round};

use super::shard::Shard;

const BUSY_INTERVAL: Duration = Duration::from_millis(200);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// After this much work between two checks, the next one comes sooner.
const BUSY_BYTES_MIN: u64 = 64 << 10;
/// A node is idle if it does less than [`IDLE_BYTES_MAX`] of work in this time: some twenty small
/// records per second. The simulator's runs are short.
const IDLE_TIME: Duration = Duration::from_secs(if cfg!(simulation) { 5 } else { 600 });
const IDLE_BYTES_MAX: u64 = IDLE_TIME.as_secs() * (50 << 10);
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

/// Finds the times at which a node that had load has become idle.
#[derive(Default)]
struct IdleTimer {
    /// The work that was done when the timer last started.
    work: u64,
    started: Option<Instant>,
}

impl IdleTimer {
    /// Takes the result of [`work_done`]. Returns true once per idle period.
    fn has_expired(&mut self, work: u64, now: Instant) -> bool {
        if work.abs_diff(self.work) >= IDLE_BYTES_MAX {
            *self = IdleTimer { work, started: Some(now) };
        }
        self.started.take_if(|started| now - *started >= IDLE_TIME).is_some()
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
    let (mut idle, warning) = (IdleTimer::default(), LogRateLimiter::default());
    let (mut work, mut is_busy) = (work_done(node), false);
    let (mut estimated_at, mut resident_min) = (None, 0);
    let mut pools = PoolMonitor::new(node.clone());
    let mut read_cache_bytes = node.memory.read_cache_bytes_min();
    fit_read_caches(&shard, &mut read_cache_bytes).await;
    loop {
        next_round(if is_busy { BUSY_INTERVAL } else { IDLE_INTERVAL }).await;
        is_busy = std::mem::replace(&mut work, work_done(node)).abs_diff(work) >= BUSY_BYTES_MIN;
        let resident = fit_read_caches(&shard, &mut read_cache_bytes).await.unwrap_or(0);
        resident_min = resident.min(resident_min);
        let is_short =
            resident > budget / 10 * 9 && resident > resident_min + budget / GROWTH_DIVISOR;
        let is_idle = !node.config.is_tuned_for_latency && idle.has_expired(work, Instant::now());
        if is_idle || is_short {
            release(&shard, is_short).await;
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

/// Updates `bytes_max`, the limit on each shard's read cache. Returns the resident memory afterwards.
async fn fit_read_caches(shard: &Rc<Shard>, bytes_max: &mut usize) -> Option<usize> {
    let (node, resident) = (&shard.node, resident_bytes()?);
    let cached: u64 = node.metrics.shards.iter().map(|it| it.read_cache_bytes.get()).sum();
    let bytes =
        node.memory.read_cache_bytes_max(&node.config, resident.saturating_sub(cached as usize));
    if std::mem::replace(bytes_max, bytes) == bytes {
        return Some(resident);
    }
    let on_shard = move |there: Rc<Shard>| async move {
        let cache = &there.replicas.log_store.read_cache;
        cache.capacity.set_limits(there.node.memory.read_cache_base_bytes(), bytes);
        if cache.bytes() > bytes {
            shrink_read_cache(&there, bytes).await;
            runtime::memory::release(0).await;
        }
    };
    join_all(shard.shards().map(|to| shard.on(to, on_shard))).await;
    resident_bytes()
}

async fn shrink_read_cache(shard: &Shard, bytes_max: usize) {
    let cache = &shard.replicas.log_store.read_cache;
    cache.shrink_to(bytes_max).await;
    shard.metrics.read_cache_bytes.set(cache.bytes() as u64);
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

async fn release(shard: &Rc<Shard>, is_short: bool) {
    shard.metrics.memory_releases.add(1);
    let on_shard = move |there: Rc<Shard>| async move {
        let timer = Timer::background("memory release");
        if let Some(server) = &*there.api.server.borrow() {
            server.release_buffers();
        }
        // Under load the flush task is at work already, and may wait for a slow disk.
        if !is_short {
            there.replicas.flusher.flush_before_release().await;
        }
        there.replicas.log_store.read_cache.capacity.reset();
        shrink_read_cache(&there, 0).await;
        there.replicas.flusher.release_caches().await;
        let shares = [MemoryShare::TailCache, MemoryShare::Wal, MemoryShare::Requests];
        runtime::memory::release(shares.map(|it| there.node.memory.shard_bytes(it)).iter().sum())
            .await;
        timer.stop(0);
    };
    join_all(shard.shards().map(|to| shard.on(to, on_shard))).await;
    // What is left is in small gaps, or belongs to side threads. The budget counts more than latency.
    if resident_bytes() > Some(shard.node.memory.total_bytes()) {
        let timer = Timer::background("heap trim");
        trim_heap().await;
        timer.stop(0);
    }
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

    /// The tenths of the idle time in which memory is released, given the work of each.
    fn releases(loads: &[&[u64]]) -> Vec<u32> {
        let (mut timer, mut work) = (IdleTimer::default(), 0);
        let expired = (0..).zip(loads.concat()).filter(|(at, load)| {
            work += load;
            timer.has_expired(work, Instant::from_nanos(0) + IDLE_TIME / 10 * *at)
        });
        expired.map(|(at, _)| at).collect()
    }

    #[test]
    fn memory_is_released_once_after_a_long_lull_and_never_under_a_light_load() {
        let (burst, light) = (1_000 * IDLE_BYTES_MAX, IDLE_BYTES_MAX / 5);
        assert_eq!(releases(&[&[1; 30]]), [0; 0]);
        assert_eq!(releases(&[&[burst], &[light; 30]]), [0; 0]);
        assert_eq!(releases(&[&[burst], &[0; 9], &[burst], &[1; 30]]), [20]);
    }
}
