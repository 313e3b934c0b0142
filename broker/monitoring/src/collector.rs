//! Collects the topics and groups of all shards whenever a side thread asks for a snapshot.
//!
//! The shards only copy numbers. Summing, sorting and formatting are left to the side thread.

use std::rc::Rc;

use context::Sharded;
use context::snapshot::{Collection, PartitionSample, PartitionStats, ShardSample};
use futures_util::future::join_all;
use runtime::task::yield_if_slice_used;
use runtime::time::{Instant, wall_clock_ms};

use crate::{MonitorShard, group_positions, lag, share_positions};

pub(crate) async fn run_collector_loop(shard: Rc<MonitorShard>) {
    let exchange = &shard.context.node.metrics.snapshots;
    loop {
        exchange.requested().await;
        let (began, taken_at_ms) = (Instant::now(), wall_clock_ms());
        let shards = join_all(shard.shards().map(|to| shard.on(to, sample))).await;
        let image = shard.images.current();
        exchange.publish(Collection { image, shards, taken_at_ms, took: began.elapsed() });
    }
}

async fn sample(shard: Rc<MonitorShard>) -> ShardSample {
    let traffic = shard.traffic.all();
    yield_if_slice_used().await;
    let owned = shard.partitions.owned();
    let mut partitions = Vec::with_capacity(owned.len());
    for partition in owned {
        yield_if_slice_used().await;
        let state = partition.state();
        let stats = PartitionStats {
            index: partition.id.index,
            size_bytes: partition.size_bytes(),
            start_offset: state.earliest_offset(),
            end_offset: state.high_watermark(),
        };
        let topic = partition.id.topic;
        partitions.push(PartitionSample { topic, is_leader: state.leads(), stats });
    }
    let mut groups = group_positions::read(&shard).await;
    share_positions::read(&shard, &mut groups).await;
    let links = shard.router().service::<cluster_link::LinkShard>().stats().await;
    ShardSample { traffic, partitions, links, groups: lag::measure(&shard, groups).await }
}
