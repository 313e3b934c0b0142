//! Collects the traffic and the size of every partition from the shards of all live brokers.
//!
//! A shard reports what it has counted since the previous call and starts again, so the controller
//! keeps no counters, and a replica that moves or restarts needs no special case.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use balancer::Disk;
use context::{Images, ShardContext};
use futures_util::future::join_all;
use metadata::{METADATA_SHARD, NodeId, PartitionId};
use replica::Partitions;
use rpc::PeerId;
use runtime::shards::ShardId;
use runtime::task::{compute, yield_if_slice_used};
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

use crate::methods::Method;
use crate::peers::{PeerCall, Peers};

const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The weight of the newest window in the moving average of a rate.
const NEWEST_WEIGHT: f64 = 0.5;

/// Asks a shard for its traffic since the previous call.
#[derive(Serialize, Deserialize)]
struct MeasureLoad;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct ShardSample {
    elapsed_ms: u64,
    /// The node's capacity and available bytes; from its metadata shard only.
    disk: Option<(u64, u64)>,
    /// The partitions that have traffic here, or that are led here and have data.
    partitions: Vec<PartitionSample>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct PartitionSample {
    id: PartitionId,
    bytes_in: u64,
    bytes_out: u64,
    /// 0 on a follower.
    size_bytes: u64,
}

impl PeerCall for MeasureLoad {
    const METHOD: Method = Method::MeasureLoad;
    type Response = ShardSample;
}

/// Reports the load of this shard, and collects that of all.
pub(crate) struct LoadMeter {
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    peers: Rc<Peers>,
    /// When this shard last reported its load.
    sampled: Cell<Instant>,
}

impl LoadMeter {
    pub fn new(
        shard: &ShardContext,
        images: &Images,
        partitions: &Partitions,
        peers: &Rc<Peers>,
    ) -> Rc<LoadMeter> {
        let part = Rc::new(LoadMeter {
            shard: shard.clone(),
            images: images.clone(),
            partitions: partitions.clone(),
            peers: peers.clone(),
            sampled: Cell::new(Instant::now()),
        });
        peers.register(&part, async |_: MeasureLoad, it: Rc<Self>| it.sample().await);
        part
    }

    /// Measures the window since the previous call. Rates are averaged with those of `earlier`.
    pub(super) async fn measure(&self, earlier: Option<Measurement>) -> Measurement {
        let image = self.images.current();
        let hosts = image.live_nodes().flat_map(|(node, _)| {
            (0..image.shards_of(*node) as u16).map(|shard| (*node, ShardId(shard)))
        });
        let calls = hosts.map(|(node, to)| async move {
            // The metadata has this node's previous shard count until it registers again.
            if node == self.shard.node.node_id() && to.index() >= self.shard.count {
                return (node, None);
            }
            let to = PeerId { node: node.0, shard: to };
            (node, self.peers.call(to, MeasureLoad, CALL_TIMEOUT).await)
        });
        let samples = join_all(calls).await;
        compute(move || combine(samples, earlier.filter(|earlier| earlier.silent.is_none()))).await
    }

    async fn sample(&self) -> ShardSample {
        let elapsed_ms = self.sampled.replace(Instant::now()).elapsed().as_millis() as u64;
        let mut partitions = Vec::new();
        for partition in self.partitions.owned() {
            let (bytes_in, bytes_out) = partition.load.take();
            let leads = partition.state().leads();
            let size_bytes = if leads { partition.size_bytes() } else { 0 };
            if bytes_in + bytes_out + size_bytes > 0 {
                partitions.push(PartitionSample {
                    id: partition.id,
                    bytes_in,
                    bytes_out,
                    size_bytes,
                });
            }
            yield_if_slice_used().await;
        }
        let disk = match self.shard.id {
            METADATA_SHARD => disk_space(&self.shard).await,
            _ => None,
        };
        ShardSample { elapsed_ms, disk, partitions }
    }
}

/// The sums over the node's working drives.
async fn disk_space(shard: &ShardContext) -> Option<(u64, u64)> {
    let (mut capacity, mut available) = (0, 0);
    for drive in shard.node.drives.online() {
        let space = runtime::fs::disk_space(&drive.path).await.ok()?;
        (capacity, available) = (capacity + space.total, available + space.available);
    }
    (capacity > 0).then_some((capacity, available))
}

/// What one partition costs. Rates are bytes per second.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    pub rate_in: f64,
    pub rate_out: f64,
    pub size_bytes: u64,
}

/// The load of a cluster.
#[derive(Default)]
pub(super) struct Measurement {
    /// Omits partitions without traffic and data.
    pub partitions: BTreeMap<PartitionId, Usage>,
    pub disks: BTreeMap<NodeId, Disk>,
    /// A live node that did not respond, which leaves the measurement incomplete.
    pub silent: Option<NodeId>,
}

fn combine(
    samples: Vec<(NodeId, Option<ShardSample>)>,
    earlier: Option<Measurement>,
) -> Measurement {
    let mut sum = Measurement::default();
    let weight = if earlier.is_some() { NEWEST_WEIGHT } else { 1.0 };
    for (node, sample) in samples {
        let Some(sample) = sample else {
            sum.silent = Some(node);
            continue;
        };
        if let Some((capacity_bytes, available_bytes)) = sample.disk {
            sum.disks.insert(node, Disk { capacity_bytes, available_bytes });
        }
        let per_second = weight * 1e3 / sample.elapsed_ms.max(1) as f64;
        for partition in sample.partitions {
            let usage = sum.partitions.entry(partition.id).or_default();
            usage.rate_in += partition.bytes_in as f64 * per_second;
            usage.rate_out += partition.bytes_out as f64 * per_second;
            usage.size_bytes = usage.size_bytes.max(partition.size_bytes);
        }
    }
    let earlier = earlier.into_iter().flat_map(|earlier| earlier.partitions);
    for (id, old) in earlier.filter(|(_, old)| old.rate_in + old.rate_out >= 1.0) {
        let usage = sum.partitions.entry(id).or_default();
        usage.rate_in += (1.0 - weight) * old.rate_in;
        usage.rate_out += (1.0 - weight) * old.rate_out;
    }
    sum
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;

    use super::*;

    const ID: PartitionId = PartitionId { topic: TopicId([b'T'; 16]), index: 1 };

    fn sample(bytes_in: u64, bytes_out: u64, size_bytes: u64) -> ShardSample {
        let partitions = vec![PartitionSample { id: ID, bytes_in, bytes_out, size_bytes }];
        ShardSample { elapsed_ms: 100, disk: Some((9, 8)), partitions }
    }

    #[test]
    fn the_bytes_of_a_sample_are_unchanged() {
        let golden = b"\x64\x01\x09\x08\x01TTTTTTTTTTTTTTTT\x02\x03\x04\x05";
        assert_eq!(postcard::to_vec(&sample(3, 4, 5)).unwrap(), golden);
    }

    #[test]
    fn rates_add_up_over_replicas_and_are_averaged_over_windows() {
        let (leader, follower) = (Some(sample(40, 10, 7)), Some(sample(0, 30, 0)));
        let first = combine(vec![(NodeId(1), leader), (NodeId(2), follower)], None);
        let second =
            combine(vec![(NodeId(1), Some(sample(0, 0, 6))), (NodeId(2), None)], Some(first));
        let Usage { rate_in, rate_out, size_bytes } = second.partitions[&ID];
        assert_eq!((rate_in, rate_out, size_bytes), (200.0, 200.0, 6));
        assert_eq!(second.silent, Some(NodeId(2)));
    }
}
