//! The monitoring layer of one shard.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use cluster::{ClusterShard, PeerCall, Peers};
use context::{ImageSubscriber, Images, Router, ShardContext, Sharded};
use groups::GroupShard;
use metadata::{FormatVersion, ImageDelta, METADATA_SHARD, NodeId};
use replica::{Partitions, TrafficCounters};
use rpc::PeerId;
use runtime::load::Load;
use runtime::task::Class;

use crate::partition_ends::PartitionEnds;
use crate::record_time::RecordTimes;
use crate::share_positions::SharePositions;
use crate::{cluster_log, collector, topic_log};

/// A scrape waits this long for a node that has stopped responding and is not fenced yet.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Collects a shard's metrics. On shard 0 it also logs the changes of the metadata.
pub struct MonitorShard {
    pub(crate) context: ShardContext,
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) traffic: Rc<TrafficCounters>,
    pub(crate) peers: Rc<Peers>,
    pub(crate) groups: Rc<GroupShard>,
    pub(crate) record_times: RecordTimes,
    /// Unset during startup, when images replay old changes.
    logs_changes: Cell<bool>,
}

impl MonitorShard {
    /// The layer above `groups`. The caller subscribes it to images.
    pub fn new(cluster: &ClusterShard, groups: &Rc<GroupShard>) -> Rc<MonitorShard> {
        let replicas = &cluster.replicas;
        replicas.shard.metrics.load.get_or_init(Load::current);
        let shard = groups.router().register(MonitorShard {
            context: replicas.shard.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            traffic: replicas.traffic.clone(),
            peers: cluster.peers.clone(),
            groups: groups.clone(),
            record_times: RecordTimes::default(),
            logs_changes: Cell::new(false),
        });
        cluster.peers.register(&shard, PartitionEnds::serve);
        cluster.peers.register(&shard, SharePositions::serve);
        shard
    }

    /// Begins to serve snapshots and to log changes. Called on shard 0 once the node has started.
    pub fn start(self: &Rc<Self>) {
        assert_eq!(self.context.id, METADATA_SHARD, "one shard monitors the node");
        self.logs_changes.set(true);
        self.spawn(Class::Latency, collector::run_collector_loop);
        if self.context.node.config.quorum.is_clustered() {
            self.spawn(Class::Background, cluster_log::run_quorum_check_loop);
        }
    }

    /// Calls a shard of this node or of another. `None` if that node is fenced, may be too old for
    /// the call, or does not respond.
    pub(crate) async fn call<C: PeerCall>(&self, to: PeerId, call: C) -> Option<C::Response> {
        let (image, node) = (self.images.current(), NodeId(to.node));
        let is_callable = image.format_version() >= FormatVersion::V4 && image.is_live(node);
        if node != image.node && !is_callable {
            return None;
        }
        self.peers.call(to, call, CALL_TIMEOUT).await
    }
}

impl Sharded for MonitorShard {
    fn router(&self) -> &Router {
        &self.context.router
    }
}

impl ImageSubscriber for MonitorShard {
    fn image_installed(self: Rc<Self>, delta: &ImageDelta<'_>) {
        if self.logs_changes.get() {
            topic_log::log_changes(delta);
            cluster_log::log_changes(delta);
        }
    }
}
