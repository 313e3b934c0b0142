//! Lets a fetch session skip the partitions that have not changed, across its requests.
//!
//! Runs on the shard that serves the connection. Commits, deletions and a lost leadership notify
//! the watch. A few other changes notify no fetch, such as a follower leaving the ISR or a consumer
//! changing its rack. So a watch expires, and its successor starts by reading every partition.

use std::time::Duration;

use metadata::PartitionId;
use replica::{Subscription, WatchId};
use runtime::collections::HashMap;
use runtime::time::Instant;
use server::ConnectionId;

use super::long_poll::Plan;

/// The default `fetch.max.wait.ms`, after which a fetch without a session notices such changes.
const LIFETIME: Duration = Duration::from_millis(500);

/// The inputs of a read that are not part of the session. A watch is valid for one value only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadConditions {
    /// Covers topics, their shards and ACLs.
    pub metadata_index: u64,
    /// Covers the principal and the listener.
    pub connection: ConnectionId,
    pub read_committed: bool,
    pub from_any_replica: bool,
}

/// A session's subscription to the partitions that it has read.
pub struct SessionWatch {
    subscription: Subscription,
    conditions: ReadConditions,
    expires: Instant,
    /// The position that each partition had in the session when it was last read.
    positions: HashMap<PartitionId, u32>,
}

impl SessionWatch {
    pub fn new(subscription: Subscription, conditions: ReadConditions) -> SessionWatch {
        let expires = Instant::now() + LIFETIME;
        SessionWatch { subscription, conditions, expires, positions: HashMap::default() }
    }

    /// Whether earlier reads still hold for a read under `conditions` at time `now`.
    pub fn is_valid(&self, conditions: ReadConditions, now: Instant) -> bool {
        self.conditions == conditions && now < self.expires
    }

    /// Prepares for a read of `plan`, whose slots index `positions`.
    pub fn extend_to(&mut self, plan: &Plan, positions: &[u32]) -> WatchId {
        for part in plan.iter().flat_map(|(_, parts)| parts) {
            self.positions.insert(part.partition, positions[part.slot as usize]);
        }
        self.subscription.extend_to(plan.iter().map(|(shard, _)| *shard))
    }

    /// The number of partitions read, including those that the session has since forgotten.
    pub fn partitions(&self) -> usize {
        self.positions.len()
    }

    /// Resolves once [`SessionWatch::take_changes`] has something to return.
    pub async fn changed(&self) {
        self.subscription.changed().await;
    }

    /// The positions of the partitions that have changed since the last call.
    pub fn take_changes(&self) -> impl Iterator<Item = u32> {
        let changed = self.subscription.take_changes().into_iter();
        changed.filter_map(|partition| self.positions.get(&partition).copied())
    }
}

impl std::fmt::Debug for SessionWatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SessionWatch").field("conditions", &self.conditions).finish_non_exhaustive()
    }
}
