//! Lets a fetch wait for its partitions, and skip those that have not changed since an earlier one.
//!
//! Runs on the shard that serves the connection. Commits, deletions and a lost leadership notify
//! the watch, and its [`ReadConditions`] cover what a read takes from the metadata and the request.
//! A watch also expires, after which every partition is read again. That tells followers that they
//! still have a reader, and bounds the delay of a change that notifies no fetch.

use std::rc::Rc;
use std::time::Duration;

use metadata::PartitionId;
use replica::{Subscription, SubscriptionHandle};
use runtime::collections::HashMap;
use runtime::shards::ShardId;
use runtime::time::Instant;
use security::Identity;
use server::ConnectionId;

use super::long_poll::Plan;

/// The default `fetch.max.wait.ms`.
const LIFETIME: Duration = Duration::from_millis(500);

/// The inputs of a read besides its partitions. A watch is valid for one value only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadConditions {
    /// Covers topics, their shards, leaders, in-sync replicas and ACLs.
    pub image_version: u64,
    /// Covers the listener and the client's address.
    pub connection: ConnectionId,
    /// Re-authentication may change its roles.
    pub identity: Rc<Identity>,
    /// A hash, because a rack may have 32 KiB.
    pub rack_hash: u64,
    pub read_committed: bool,
    pub from_any_replica: bool,
}

/// A subscription to the partitions that a session or a connection has read.
pub struct SessionWatch {
    subscription: Subscription,
    conditions: ReadConditions,
    expires: Instant,
    /// The position and the shard that each partition had when it was last read.
    places: HashMap<PartitionId, (u32, ShardId)>,
}

impl SessionWatch {
    pub fn new(subscription: Subscription, conditions: ReadConditions) -> SessionWatch {
        let expires = Instant::now() + LIFETIME;
        SessionWatch { subscription, conditions, expires, places: HashMap::default() }
    }

    /// Whether earlier reads still hold for a read under `conditions` at time `now`.
    pub fn is_valid(&self, conditions: &ReadConditions, now: Instant) -> bool {
        self.conditions == *conditions && now < self.expires
    }

    /// Starts a new lifetime, in which no earlier read holds. Keeping the subscription saves a
    /// message to each shard.
    pub fn renew(&mut self, conditions: ReadConditions) {
        self.conditions = conditions;
        self.expires = Instant::now() + LIFETIME;
    }

    /// Prepares for a read of `plan`, whose slots index `positions`.
    pub fn extend_to(&mut self, plan: &Plan, positions: &[u32]) -> SubscriptionHandle {
        for (shard, parts) in plan {
            for part in parts {
                self.places.insert(part.partition, (positions[part.slot as usize], *shard));
            }
        }
        self.subscription.extend_to(plan.iter().map(|(shard, _)| *shard))
    }

    /// The number of partitions read, including those that the client has since forgotten.
    pub fn partitions(&self) -> usize {
        self.places.len()
    }

    /// The number of shards that hold a part of the watch.
    pub fn shards(&self) -> usize {
        self.subscription.shards()
    }

    /// Resolves once [`SessionWatch::take_changes`] has something to return.
    pub async fn changed(&self) {
        self.subscription.changed().await;
    }

    /// The positions of the partitions that have changed since the last call.
    pub fn take_changes(&self) -> impl Iterator<Item = u32> {
        let changed = self.subscription.take_changes().into_iter();
        changed.filter_map(|partition| Some(self.places.get(&partition)?.0))
    }

    /// The positions of all partitions on the shards whose notifications are still on their way.
    pub fn possible_changes(&self) -> Vec<u32> {
        let shards: Vec<ShardId> = self.subscription.notifying_shards().collect();
        if shards.is_empty() {
            return Vec::new();
        }

        let places = self.places.values().filter(|(_, shard)| shards.binary_search(shard).is_ok());
        places.map(|(position, _)| *position).collect()
    }
}

impl std::fmt::Debug for SessionWatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SessionWatch").field("conditions", &self.conditions).finish_non_exhaustive()
    }
}
