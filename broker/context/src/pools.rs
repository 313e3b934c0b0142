//! The pools that the clients of a node share, and the warning that a pool is nearly full.
//!
//! Shared by all shards, so that the size of a pool does not depend on where its state lands. Few
//! nodes have much of every kind of state, so the pools together exceed their share of the budget.

use config::{NodeConfig, ShareNodeConfig, TelemetryConfig};
use limiter::Pool;

use crate::{MemoryBudget, Problems};

const MIB: usize = 1 << 20;
const WARNING_PERCENT: usize = 80;
/// The kind of the warnings about pools. Each has its own holder and remedy.
pub const WARNING_KIND: &str = "pool-nearly-full";
/// The memory of a partition in a fetch session, with its subscription.
pub const SESSION_PARTITION_BYTES: usize = 256;
/// Maximum partitions in the fetch sessions of a shard; a small memory budget lowers it.
pub const SESSION_PARTITIONS_MAX: usize = 500_000;
/// The memory of a share partition with few records in flight, and of its entry in a session.
const SHARE_PARTITION_BYTES: usize = 1 << 10;
const SHARE_SESSION_PARTITION_BYTES: usize = 40;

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
        }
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
