//! Collects a node's statistics for the console of this node or another, and for `millrace top`.
//!
//! Lives on: every shard. The work that grows with the number of topics and groups runs on the
//! shard's compute thread.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Method, PeerCall};
use context::in_process::Error;
use context::node_stats::{
    CoordinatedGroup, GroupLag, LedPartition, LedTopic, NodeLoad, NodeStats, Query, ShardLoad,
};
use context::snapshot::{GroupStats, TopicStats};
use context::{NodeContext, NodeMetrics};
use metadata::NodeId;
use runtime::task::compute;
use runtime::time::timeout;
use serde::{Deserialize, Serialize};

use crate::in_process::peer_of;
use crate::shard::ApiShard;

/// A page shows the other nodes rather than wait longer for one.
const TIMEOUT: Duration = Duration::from_secs(5);
const COLLECTION_TIMEOUT: Duration = Duration::from_secs(4);

/// The statistics of `node`.
pub async fn call(shard: Rc<ApiShard>, node: NodeId, query: Query) -> Result<NodeStats, Error> {
    if node == shard.node.node_id() {
        return Ok(collect(shard.node.clone(), query).await);
    }
    let call = shard.cluster.peers.call(peer_of(&shard, node)?, StatsCall(query), TIMEOUT);
    call.await.ok_or(Error::Unavailable(node))
}

#[derive(Serialize, Deserialize)]
pub(crate) struct StatsCall(Query);

impl PeerCall for StatsCall {
    const METHOD: Method = Method::NodeStats;
    type Response = NodeStats;
}

impl StatsCall {
    pub(crate) async fn serve(self, shard: Rc<ApiShard>) -> NodeStats {
        collect(shard.node.clone(), self.0).await
    }
}

/// The node's page `/metrics`; `None` if its process has no renderer, as when it is embedded.
pub(crate) async fn metrics_text(node: Arc<NodeContext>) -> Option<String> {
    node.metrics_page.get()?;
    renew_snapshot(&node).await;
    compute(move || node.metrics_page.get().map(|page| page.render(&node))).await
}

/// After the timeout the previous snapshot serves.
async fn renew_snapshot(node: &NodeContext) {
    let _ = timeout(COLLECTION_TIMEOUT, node.metrics.snapshots.collected()).await;
}

async fn collect(node: Arc<NodeContext>, query: Query) -> NodeStats {
    if query != Query::Load {
        renew_snapshot(&node).await;
    }
    compute(move || {
        let mut stats = NodeStats::default();
        match query {
            Query::Load => stats.load = load(&node.metrics),
            Query::Partitions(only) => {
                let snapshot = node.metrics.latest_snapshot();
                let wanted = snapshot.topics.iter().filter(|it| is_wanted(&only, &it.name));
                stats.topics = wanted.filter(|it| !it.partitions.is_empty()).map(topic).collect();
            }
            Query::Groups(only) => {
                let snapshot = node.metrics.latest_snapshot();
                let wanted = snapshot.groups.iter().filter(|it| is_wanted(&only, &it.name));
                stats.groups = wanted.map(group).collect();
            }
        }
        stats
    })
    .await
}

fn is_wanted(only: &Option<String>, name: &str) -> bool {
    only.as_ref().is_none_or(|only| only == name)
}

fn topic(stats: &TopicStats) -> LedTopic {
    let partitions = stats.partitions.iter().map(|it| LedPartition {
        index: it.index,
        bytes: it.size_bytes,
        start_offset: it.start_offset,
        end_offset: it.end_offset,
    });
    LedTopic { name: stats.name.to_string(), partitions: partitions.collect() }
}

fn group(stats: &GroupStats) -> CoordinatedGroup {
    let partitions = stats.partitions.iter().map(|it| GroupLag {
        topic: it.topic.to_string(),
        index: it.index,
        records: it.lag.map(|lag| lag.records),
        age_ms: it.lag.and_then(|lag| lag.age_ms),
    });
    CoordinatedGroup {
        id: stats.name.to_string(),
        kind: stats.kind.to_owned(),
        state: stats.state.to_owned(),
        members: stats.members,
        partitions: partitions.collect(),
    }
}

fn load(metrics: &NodeMetrics) -> NodeLoad {
    let mut load = NodeLoad::default();
    let mut latency =
        hdrhistogram::Histogram::new_with_bounds(1, 60_000_000, 2).expect("valid bounds");
    for (shard, stats) in metrics.shards.iter().zip(metrics.shard_stats()) {
        load.shards.push(ShardLoad {
            busy_us: stats.busy.as_micros() as u64,
            requests: shard.requests.get(),
            produce_bytes: shard.produce_bytes.get(),
            fetch_bytes: shard.fetch_bytes.get(),
            partitions: shard.partitions.get(),
        });
        shard.produce_latency.merge_into(&mut latency);
        load.connections += shard.network.get().map_or(0, |network| network.connections.get());
        load.disk_available_bytes = load.disk_available_bytes.max(shard.disk_available_bytes.get());
        load.is_disk_full |= shard.disk_full.get() > 0;
    }
    let buckets =
        latency.iter_recorded().map(|it| (it.value_iterated_to(), it.count_at_value().into()));
    NodeLoad { produce_latency: buckets.collect(), ..load }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_the_call_and_its_response_are_unchanged() {
        let call = StatsCall(Query::Groups(Some("g".to_owned())));
        assert_eq!(postcard::to_vec(&call).unwrap(), b"\x02\x01\x01g");
        let shard =
            ShardLoad { busy_us: 1, requests: 2, produce_bytes: 3, fetch_bytes: 4, partitions: 5 };
        let load = NodeLoad {
            shards: vec![shard],
            produce_latency: vec![(6, 7)],
            connections: 8,
            disk_available_bytes: 9,
            is_disk_full: true,
        };
        let partition = LedPartition { index: 1, bytes: 3, start_offset: 2, end_offset: 3 };
        let topics = vec![LedTopic { name: "t".to_owned(), partitions: vec![partition] }];
        let lag = GroupLag { topic: "t".to_owned(), index: 1, records: Some(3), age_ms: None };
        let [id, kind, state] = ["g", "k", "s"].map(str::to_owned);
        let groups = vec![CoordinatedGroup { id, kind, state, members: 2, partitions: vec![lag] }];
        let expected: [&[u8]; 3] = [
            &[1, 1, 2, 3, 4, 5, 1, 6, 7, 8, 9, 1],
            b"\x01\x01t\x01\x02\x03\x04\x06",
            b"\x01\x01g\x01k\x01s\x02\x01\x01t\x02\x01\x03\0",
        ];
        assert_eq!(
            postcard::to_vec(&NodeStats { load, topics, groups }).unwrap(),
            expected.concat()
        );
    }
}
