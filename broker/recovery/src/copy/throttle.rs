//! The replication throttle for reassignments (KIP-73), set by
//! `kafka-reassign-partitions --throttle`, and that of the balancer's reassignments.
//!
//! Lives on: every shard. The rates are those of the node, so the copies that run on any shard share
//! them (`context::CopyBucket`). The last round under the seal and replica catch-up are not
//! throttled.

use std::rc::Rc;

use config::{BalancerConfig, ThrottledReplicas, TopicConfig};
use context::{CopyBucket, Images, ShardContext};
use metadata::{Image, PartitionId};
use replica::ReplicaShard;
use runtime::time::Instant;

/// Which side of a copy this node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// Other nodes copy from this one.
    Leader,
    /// This node copies from another.
    Follower,
}

/// Limits the rate of reassignments.
pub(crate) struct CopyThrottle {
    shard: ShardContext,
    images: Images,
}

impl CopyThrottle {
    pub(crate) fn new(replicas: &ReplicaShard) -> Rc<CopyThrottle> {
        Rc::new(CopyThrottle { shard: replicas.shard.clone(), images: replicas.images.clone() })
    }

    /// Bytes per second for this node, if copies of this partition are throttled here.
    fn copy_rate(&self, id: PartitionId, side: Side) -> Option<f64> {
        let of_balancer =
            balancer_rate(&self.images.current(), id).filter(|_| side == Side::Follower);
        self.configured_rate(id, side).into_iter().chain(of_balancer).reduce(f64::min)
    }

    /// The rate that `kafka-reassign-partitions --throttle` has set.
    fn configured_rate(&self, id: PartitionId, side: Side) -> Option<f64> {
        let settings = self.images.settings();
        let rate = match side {
            Side::Leader => settings.leader_copy_rate,
            Side::Follower => settings.follower_copy_rate,
        };
        let image = self.images.current();
        let config = &image.topic_by_id(id.topic)?.config;
        let replicas: &ThrottledReplicas = match side {
            Side::Leader => &config.leader_throttled,
            Side::Follower => &config.follower_throttled,
        };
        let is_throttled = replicas.contains(id.index, self.shard.node.node_id().0);
        is_throttled.then_some(rate as f64)
    }

    /// The maximum chunk size for this partition; a batch is always copied whole.
    pub(crate) fn chunk_bytes_max(&self, id: PartitionId, side: Side) -> usize {
        self.copy_rate(id, side).map_or(usize::MAX, |rate| (rate as usize).max(1))
    }

    /// The most bytes of this partition to request ahead, which are charged only when they arrive.
    pub(crate) fn ahead_bytes_max(&self, id: PartitionId) -> usize {
        let rate = self.copy_rate(id, Side::Follower);
        rate.map_or(usize::MAX, |rate| (rate * CopyBucket::UNTIL_NEXT_ROUND) as usize)
    }

    /// Whether a chunk of this partition may be copied now.
    pub(crate) fn may_copy(&self, id: PartitionId, side: Side) -> bool {
        let Some(rate) = self.copy_rate(id, side) else {
            return true;
        };
        self.shard.node.copy_buckets[side as usize].has_tokens(rate, Instant::now())
    }

    /// Charges a copied chunk of this partition to the throttle.
    pub(crate) fn charge(&self, id: PartitionId, side: Side, bytes: usize) {
        if self.copy_rate(id, side).is_some() {
            self.shard.node.copy_buckets[side as usize].add(bytes);
            if side == Side::Follower && is_for_balancer(&self.images.current(), id) {
                self.shard.metrics.balancer_copied_bytes.add(bytes as u64);
            }
        }
    }
}

/// The rate of a copy that the balancer began.
fn balancer_rate(image: &Image, id: PartitionId) -> Option<f64> {
    is_for_balancer(image, id).then(|| BalancerConfig::of(image.defaults()).bytes_per_second as f64)
}

fn is_for_balancer(image: &Image, id: PartitionId) -> bool {
    image.reassignment_of(id).is_some_and(|reassignment| image.balancer.owns(reassignment))
}

/// Whether any throttle may apply to a copy of this partition, on either side.
pub(crate) fn may_be_throttled(image: &Image, id: PartitionId) -> bool {
    let has_throttle = |config: &TopicConfig| {
        [&config.leader_throttled, &config.follower_throttled] != [&ThrottledReplicas::None; 2]
    };
    is_for_balancer(image, id)
        || image.topic_by_id(id.topic).is_some_and(|it| has_throttle(&it.config))
}
