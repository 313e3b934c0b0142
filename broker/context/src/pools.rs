//! The pools that the clients of a node share, and the warning that a pool is nearly full.
//!
//! Shared by all shards, so that the size of a pool does not depend on where its state lands. Few
//! nodes have much of every kind of state, so the pools' limits add up to more than the memory that
//! they share. Limits that always fit were rejected, because each would hold less than Kafka does.

use config::{NodeConfig, ShareNodeConfig, TelemetryConfig};
use limiter::Pool;

use crate::memory::TELEMETRY_SERIES_BYTES;
use crate::{MemoryBudget, MemoryShare, Problems};

const MIB: usize = 1 << 20;
const WARNING_PERCENT: usize = 80;
/// The kind of the warnings about pools. Each has its own holder and remedy.
pub const WARNING_KIND: &str = "pool-nearly-full";
/// The kind of the warning about a limit that is rejecting or delaying clients.
pub const LIMIT_REACHED_KIND: &str = "limit-reached";
/// The memory of a partition in a fetch session, with its subscription.
pub const SESSION_PARTITION_BYTES: usize = 256;
/// Maximum partitions in the fetch sessions of a shard; a small memory budget lowers it.
pub const SESSION_PARTITIONS_MAX: usize = 500_000;
/// The memory of a share partition with few records in flight, and of its entry in a session.
const SHARE_PARTITION_BYTES: usize = 1 << 10;
const SHARE_SESSION_PARTITION_BYTES: usize = 40;
const TELEMETRY_INSTANCES_MAX: usize = 16_384;
/// The pools together may take this fraction of the budget.
const JOINT_DIVISOR: usize = 3;
/// Covers the floors of their own limits.
const JOINT_BYTES_MIN: usize = 16 * MIB;

/// The pools of a node.
#[derive(Debug)]
pub struct Pools {
    /// The memory of groups and their offsets.
    pub groups: Pool,
    /// The memory of the members of all groups.
    pub group_members: Pool,
    /// The memory of transactional ids.
    pub transactional_ids: Pool,
    /// The memory of the partition lists of open transactions.
    pub open_transactions: Pool,
    /// The fetch sessions that are too recent to be evicted.
    pub fetch_sessions: Pool,
    /// The partitions in those sessions.
    pub fetch_session_partitions: Pool,
    /// The share sessions.
    pub share_sessions: Pool,
    /// The partitions in those sessions.
    pub share_session_partitions: Pool,
    /// The share partitions that this node leads.
    pub share_partitions: Pool,
    /// The series of client telemetry.
    pub telemetry_series: Pool,
    /// The client instances that have requested their subscription.
    pub telemetry_instances: Pool,
}

impl Pools {
    pub(crate) fn new(config: &NodeConfig, memory: &MemoryBudget, shards: usize) -> Pools {
        let part = |divisor: usize| Pool::of_bytes((memory.total_bytes() / divisor).max(MIB));
        let items =
            |bytes, shard_max| Pool::of_items(shards * memory.client_items_max(bytes, shard_max));
        Pools {
            groups: part(5),
            group_members: part(16),
            transactional_ids: part(8),
            open_transactions: part(25),
            fetch_sessions: Pool::of_items(config.limits.fetch_sessions_max),
            fetch_session_partitions: items(SESSION_PARTITION_BYTES, SESSION_PARTITIONS_MAX),
            share_sessions: Pool::of_items(ShareNodeConfig::of(&config.values).sessions_max),
            share_session_partitions: items(SHARE_SESSION_PARTITION_BYTES, 1_000_000),
            share_partitions: items(SHARE_PARTITION_BYTES, 100_000),
            telemetry_series: Pool::of_items(TelemetryConfig::of(&config.values).series_max),
            telemetry_instances: Pool::of_items(TELEMETRY_INSTANCES_MAX),
        }
    }

    /// Adjusts the limits to what the pools hold now, so that together they fit their memory.
    pub fn share_memory(&self, memory: &MemoryBudget) {
        let bytes_max = (memory.total_bytes() / JOINT_DIVISOR).max(JOINT_BYTES_MIN);
        Pool::share_memory(&self.with_item_bytes(memory), bytes_max);
    }

    fn with_item_bytes(&self, memory: &MemoryBudget) -> Vec<(&Pool, usize)> {
        let mut all = vec![
            (&self.groups, 1),
            (&self.group_members, 1),
            (&self.transactional_ids, 1),
            (&self.open_transactions, 1),
            (&self.fetch_session_partitions, SESSION_PARTITION_BYTES),
            (&self.share_session_partitions, SHARE_SESSION_PARTITION_BYTES),
            (&self.share_partitions, SHARE_PARTITION_BYTES),
        ];
        // A limit that is configured beyond the budget takes nothing from the other pools.
        let series = &self.telemetry_series;
        let fitting = memory.bytes(MemoryShare::ClientState) / 2 / TELEMETRY_SERIES_BYTES;
        if series.limit() + series.ceded() <= fitting {
            all.push((series, TELEMETRY_SERIES_BYTES));
        }
        all
    }

    /// The memory of the state of the group and transaction coordinators.
    pub fn coordinator_bytes(&self) -> usize {
        let all =
            [&self.groups, &self.group_members, &self.transactional_ids, &self.open_transactions];
        all.into_iter().map(Pool::used).sum()
    }
}

/// How full a limit is that clients share, whether or not a [`Pool`] counts it.
#[derive(Clone, Copy, Debug)]
pub struct PoolUsage<'a> {
    /// What the pool holds, as a plural noun.
    pub name: &'a str,
    /// The amount in use.
    pub used: usize,
    /// The limit, in the same unit.
    pub limit: usize,
    /// What an operator can do.
    pub remedy: &'a str,
}

impl PoolUsage<'_> {
    /// Whether health warns.
    pub fn is_nearly_full(&self) -> bool {
        self.percent() >= WARNING_PERCENT
    }

    /// The part of the limit that is in use; 0 for a pool that is switched off.
    pub fn percent(&self) -> usize {
        self.used.saturating_mul(100).checked_div(self.limit).unwrap_or(0)
    }

    /// Describes the largest of some holders, each of which is a `noun`.
    pub fn largest(
        &self,
        noun: &str,
        holders: impl IntoIterator<Item = (impl ToString, usize)>,
    ) -> Option<String> {
        let (name, used) = holders.into_iter().max_by_key(|(_, held)| *held)?;
        Some(format!("{noun} {:?} ({}%)", name.to_string(), PoolUsage { used, ..*self }.percent()))
    }

    /// Reports or clears the warning.
    pub fn report(&self, warnings: &Problems, largest_holder: impl FnOnce() -> Option<String>) {
        let message = self.is_nearly_full().then(|| {
            let (name, percent, remedy) = (self.name, self.percent(), self.remedy);
            let holder = largest_holder().map(|it| format!(", and the largest holder is {it}"));
            format!(
                "{name} are at {percent}% of their limit{}; {remedy}",
                holder.unwrap_or_default()
            )
        });
        warnings.set(WARNING_KIND, self.name, message);
    }
}

#[cfg(test)]
mod tests {
    use limiter::Holder;

    use super::*;
    use crate::memory::HostMemory;

    #[test]
    fn each_pool_can_be_filled_alone_and_all_together_take_a_third_of_the_budget() {
        let text = "node.id=1\nlog.dirs=/x\nmillrace.memory.bytes=751619260";
        let mut config = NodeConfig::from_properties(text).unwrap().0;
        let memory = MemoryBudget::new(&config, 2, HostMemory::detect());
        memory.fit_config(&mut config);
        let pools = Pools::new(&config, &memory, 2);
        let mut all = pools.with_item_bytes(&memory);
        for _ in 0..all.len() {
            all.rotate_left(1);
            pools.share_memory(&memory);
            assert!(all.iter().all(|(pool, _)| pool.ceded() == 0));
            let fill = |(pool, _): &(&Pool, usize)| {
                pools.share_memory(&memory);
                assert!(pool.limit() >= (pool.limit() + pool.ceded()) / 4);
                pool.hold(pool.limit(), Holder::default())
            };
            let _held: Vec<_> = all.iter().map(fill).collect();
            let bytes: usize = all.iter().map(|(pool, bytes)| pool.used() * bytes).sum();
            assert_eq!(bytes * 100 / memory.total_bytes(), 33);
        }
    }
}
