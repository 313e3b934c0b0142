//! Puts the two metrics pages together.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use config::MetricsConfig;
use context::snapshot::{ShardStats, Snapshot};
use context::{MetricsPage, NodeContext};
use runtime::time::wall_clock_ms;

use super::exposition::{Exposition, label};
use super::jmx_names::{self, LatencyWindow};
use super::selection::Selection;
use super::{by_name, by_shard, health, kafka_exporter_names, memory, process, totals};
use crate::readiness;
use crate::replica_health::ReplicaHealth;

/// If a shard is stalled for longer, a page has the previous topics and groups. The metrics that
/// show the stall must arrive within Prometheus's default timeout of 10 s.
const COLLECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// The metrics of one node.
pub(crate) struct MetricsPages {
    node: Arc<NodeContext>,
    native: NativePage,
    window: RefCell<LatencyWindow>,
}

impl MetricsPages {
    pub(crate) fn new(node: Arc<NodeContext>) -> MetricsPages {
        MetricsPages { node, native: NativePage::starting_now(), window: RefCell::default() }
    }

    /// The page with Millrace's names.
    pub(crate) async fn native(&self) -> String {
        // Read first, or the queue depths would show the collection.
        let shards = self.node.metrics.shard_stats();
        self.native.render_with(&self.node, &shards, &*self.snapshot().await)
    }

    /// The page with the names of the JMX exporter and kafka_exporter.
    pub(crate) async fn kafka(&self) -> String {
        let (node, mut page) = (&self.node, Exposition::default());
        jmx_names::write_requests(&mut page, node, &mut self.window.borrow_mut());
        let snapshot = self.snapshot().await;
        let limits = MetricsConfig { has_partitions: true, ..limits(node) };
        let selection = Selection::of(&snapshot, limits, "consumergroup");
        jmx_names::write_topics(&mut page, node, &selection);
        kafka_exporter_names::write_groups(&mut page, &selection);
        if let Some(image) = node.metrics.image() {
            let health = ReplicaHealth::of(&image);
            let is_controller = health.metadata_leader > 0;
            let partitions =
                kafka_exporter_names::partitions(&image, &selection, is_controller, limits);
            kafka_exporter_names::write_cluster(&mut page, &image, is_controller, limits);
            kafka_exporter_names::write_partitions(&mut page, &image, &partitions);
            jmx_names::write_partitions(&mut page, &image, &partitions);
            jmx_names::write_health(&mut page, node, &image, &health);
        }
        process::write(&mut page, self.native.started_ms);
        page.0 + "# EOF\n"
    }

    async fn snapshot(&self) -> Arc<Snapshot> {
        let collected =
            tokio::time::timeout(COLLECTION_TIMEOUT, self.node.metrics.snapshot()).await;
        collected.unwrap_or_else(|_| self.node.metrics.latest_snapshot())
    }
}

/// The page with Millrace's names, which the Kafka port serves too.
#[derive(Debug)]
pub struct NativePage {
    started_ms: i64,
}

impl NativePage {
    /// The page of a process that starts now.
    pub fn starting_now() -> NativePage {
        NativePage { started_ms: wall_clock_ms() }
    }

    fn render_with(
        &self,
        node: &NodeContext,
        shards: &[ShardStats],
        snapshot: &Snapshot,
    ) -> String {
        let mut page = Exposition::default();
        by_shard::write_shards(&mut page, shards);
        by_name::write(&mut page, snapshot, &Selection::of(snapshot, limits(node), "group"));
        super::by_link::write(&mut page, &snapshot.links);
        by_shard::write_apis(&mut page, &node.metrics.api_stats());
        by_shard::write_followers(&mut page, &node.metrics);
        by_shard::write_wal_routes(&mut page, &node.metrics);
        write_identity(&mut page, node);
        health::write(&mut page, node);
        memory::write(&mut page, node);
        super::drives::write(&mut page);
        process::write(&mut page, self.started_ms);
        node.metrics.client_series.render(wall_clock_ms(), &mut page.0);
        let is_ready = readiness::reasons(node.accepts_http(), &node.metrics).is_empty();
        page.0 + &totals::render(&node.metrics, is_ready, &node.authentication().expiries())
    }
}

impl MetricsPage for NativePage {
    fn render(&self, node: &NodeContext) -> String {
        self.render_with(node, &node.metrics.shard_stats(), &node.metrics.latest_snapshot())
    }
}

fn limits(node: &NodeContext) -> MetricsConfig {
    match node.metrics.image() {
        Some(image) => MetricsConfig::of(image.defaults()),
        None => MetricsConfig::of(&node.config.values),
    }
}

fn write_identity(page: &mut Exposition, node: &NodeContext) {
    let mut info = |name, help, labels: Option<[String; 2]>| {
        let rows = Vec::from_iter(labels.map(|labels| (labels.join(","), ())));
        page.gauge(name, help, &rows, |()| Some(1));
    };
    let build = node.setup.build;
    let build = build.map(|(version, commit)| [label("version", version), label("commit", commit)]);
    info("millrace_build_info", "1, labelled with the version and commit of the binary", build);
    let ids = node.metrics.image().map(|image| {
        [label("node", &image.node.0.to_string()), label("cluster_id", &image.cluster_id)]
    });
    info("millrace_node_info", "1, labelled with the ids of the node and its cluster", ids);
}
