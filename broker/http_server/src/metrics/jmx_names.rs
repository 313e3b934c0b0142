//! Kafka's MBeans under the lower-case names that the JMX exporter's usual rules give them, for
//! `/metrics/kafka`.

use std::time::{Duration, Instant};

use context::snapshot::TopicStats;
use context::{ApiStats, Counter, NodeContext, ShardMetrics};
use metadata::Image;

use super::by_shard;
use super::exposition::{Exposition, Rows, label};
use super::kafka_exporter_names::Reported;
use super::selection::{Replica, Selection};
use crate::replica_health::ReplicaHealth;

const QUANTILES: [(&str, f64); 6] = [
    ("0.50", 0.5),
    ("0.75", 0.75),
    ("0.95", 0.95),
    ("0.98", 0.98),
    ("0.99", 0.99),
    ("0.999", 0.999),
];
/// Quantiles cover at least this long, and at most twice as long or two scrape intervals.
const WINDOW_MIN: Duration = Duration::from_secs(30);
/// Values of Kafka's `BrokerState`.
const STARTING: u8 = 1;
const RUNNING: u8 = 3;

type Field = fn(&ShardMetrics) -> &Counter;

/// Earlier readings of the latency histograms. Kafka's quantiles describe recent requests.
#[derive(Default)]
pub(super) struct LatencyWindow {
    start: Vec<ApiStats>,
    next_start: Option<(Instant, Vec<ApiStats>)>,
}

impl LatencyWindow {
    fn advance(&mut self, apis: &[ApiStats]) {
        if self.next_start.as_ref().is_none_or(|(at, _)| at.elapsed() >= WINDOW_MIN) {
            let previous = self.next_start.replace((Instant::now(), apis.to_vec()));
            self.start = previous.map(|(_, apis)| apis).unwrap_or_default();
        }
    }
}

fn sum(node: &NodeContext, field: Field) -> u64 {
    node.metrics.shards.iter().map(|shard| field(shard).get()).sum()
}

/// As in Kafka, the series without a topic is the total of the broker.
pub(super) fn write_topics(page: &mut Exposition, node: &NodeContext, selection: &Selection<'_>) {
    let mut counter = |name, help, total: u64, value: fn(&TopicStats) -> u64| {
        let topics = selection.topics.iter().map(|(labels, topic)| (labels.clone(), value(topic)));
        let rows: Rows<u64> = [(String::new(), total)].into_iter().chain(topics).collect();
        page.counter(&format!("kafka_server_brokertopicmetrics_{name}"), help, &rows, |it| *it);
    };
    counter("messagesin", "Records appended", sum(node, |it| &it.produce_records), |it| {
        it.records_in
    });
    counter("bytesin", "Bytes appended", sum(node, |it| &it.produce_bytes), |it| it.bytes_in);
    counter("bytesout", "Bytes fetched", sum(node, |it| &it.fetch_bytes), |it| it.bytes_out);
    let mut gauge = |name, help, value: fn(&Replica<'_>) -> i64| {
        page.gauge(&format!("kafka_log_log_{name}"), help, &selection.replicas, |it| {
            Some(value(it))
        });
    };
    gauge("size", "Size of a replica on this node", |it| it.stats.size_bytes as i64);
    gauge("logstartoffset", "Its log start offset", |it| it.stats.start_offset);
    gauge("logendoffset", "Its high watermark", |it| it.stats.end_offset);
}

pub(super) fn write_partitions(page: &mut Exposition, image: &Image, rows: &Rows<Reported<'_>>) {
    let mut gauge = |name, help, value: &dyn Fn(usize, usize, usize) -> usize| {
        page.gauge(&format!("kafka_cluster_partition_{name}"), help, rows, |it| {
            let (in_sync, replicas) = (it.placement.in_sync.len(), it.placement.replicas.len());
            let least = image.topic_by_id(it.placement.id.topic)?.config.min_insync_replicas;
            Some(value(in_sync, replicas, usize::try_from(least).unwrap_or(1).min(replicas)))
        });
    };
    gauge("replicascount", "Replicas", &|_, replicas, _| replicas);
    gauge("insyncreplicascount", "Replicas in the ISR", &|in_sync, _, _| in_sync);
    gauge("underreplicated", "1 if a replica is out of the ISR", &|isr, all, _| (isr < all).into());
    gauge("underminisr", "1 below min.insync.replicas", &|isr, _, least| (isr < least).into());
    gauge("atminisr", "1 at min.insync.replicas", &|isr, _, least| (isr == least).into());
}

/// As in Kafka, the counts for the whole cluster are 0 except on the active controller. Offline
/// partitions are also reported by a node that knows no controller, or a lost majority would hide
/// them.
pub(super) fn write_health(
    page: &mut Exposition,
    node: &NodeContext,
    image: &Image,
    health: &ReplicaHealth,
) {
    let mut gauge = |name, help, value: u64| {
        page.single(&format!("kafka_server_replicamanager_{name}"), help, Some(value));
    };
    gauge("leadercount", "Partitions led here", health.led);
    gauge("partitioncount", "Replicas on this node", sum(node, |it| &it.partitions));
    gauge("underreplicatedpartitions", "Under-replicated partitions", health.under_replicated);
    gauge(
        "underminisrpartitioncount",
        "Partitions below min.insync.replicas",
        health.under_min_in_sync,
    );
    gauge("offlinereplicacount", "Offline replicas", sum(node, |it| &it.replicas_offline));
    page.single(
        "kafka_log_logmanager_offlinelogdirectorycount",
        "Offline log directories",
        Some(sum(node, |it| &it.log_dirs_offline)),
    );
    let (shrinks, expands) = (sum(node, |it| &it.isr_shrinks), sum(node, |it| &it.isr_expands));
    page.single_counter(
        "kafka_server_replicamanager_isrshrinks",
        "ISR shrinks of Raft groups",
        shrinks,
    );
    page.single_counter(
        "kafka_server_replicamanager_isrexpands",
        "ISR expansions of Raft groups",
        expands,
    );
    let state = if node.is_ready() { RUNNING } else { STARTING };
    page.single("kafka_server_kafkaserver_brokerstate", "3 while the node serves", Some(state));

    let mut gauge = |name, help, value: usize| {
        let value = Some(value as u64 * health.metadata_leader);
        page.single(&format!("kafka_controller_kafkacontroller_{name}"), help, value);
    };
    let brokers =
        |fenced| image.nodes.values().filter(|it| it.is_broker && it.fenced == fenced).count();
    let partitions = |only_moved: bool| {
        let groups = image.groups.iter();
        let groups =
            groups.filter(|(_, it)| !only_moved || it.leader != it.voters.first().copied());
        groups.map(|(group, _)| image.partitions().count(*group)).sum()
    };
    gauge("activecontrollercount", "1 on the metadata leader", 1);
    gauge("activebrokercount", "Brokers that are not fenced", brokers(false));
    gauge("fencedbrokercount", "Fenced brokers", brokers(true));
    gauge("globaltopiccount", "Topics", image.topics().count());
    gauge("globalpartitioncount", "Partitions", partitions(false));
    gauge(
        "preferredreplicaimbalancecount",
        "Partitions not led by their first replica",
        partitions(true),
    );
    let offline = health.without_leader * health.metadata_leader.max(health.metadata_unreachable);
    let name = "kafka_controller_kafkacontroller_offlinepartitionscount";
    page.single(name, "Partitions without a leader", Some(offline));
    let name = "kafka_controller_controllerstats_uncleanleaderelections";
    page.single_counter(
        name,
        "Unclean elections, which only an operator begins",
        sum(node, |it| &it.unclean_elections),
    );
}

pub(super) fn write_requests(
    page: &mut Exposition,
    node: &NodeContext,
    window: &mut LatencyWindow,
) {
    let apis = node.metrics.api_stats();
    window.advance(&apis);
    let rows: Rows<_> = apis.iter().map(|api| (label("request", api.name), api)).collect();
    let name = |metric| format!("kafka_network_requestmetrics_{metric}");
    page.counter(&name("requests"), "Requests completed", &rows, |api| api.requests);
    page.counter(&name("errors"), "Responses with an error", &by_shard::errors(&rows), |it| *it);
    let mut quantiles = Rows::new();
    for (at, api) in apis.iter().enumerate() {
        let recent = window.start.get(at).map_or(api.latency, |it| api.latency.since(&it.latency));
        let aliases =
            [api.name].into_iter().chain((api.name == "Fetch").then_some("FetchConsumer"));
        for request in aliases.filter(|_| api.requests > 0) {
            quantiles.extend(QUANTILES.map(|(text, quantile)| {
                (format!("request=\"{request}\",quantile=\"{text}\""), recent.quantile(quantile))
            }));
        }
    }
    let ms = |time: &Option<Duration>| Some(time.unwrap_or_default().as_secs_f64() * 1e3);
    page.gauge(&name("totaltimems"), "Latency of recent requests in milliseconds", &quantiles, ms);

    for (api, lower_case) in [("Produce", "produce"), ("Fetch", "fetch")] {
        let Some(api) = apis.iter().find(|it| it.name == api) else { continue };
        let name = |kind| format!("kafka_server_brokertopicmetrics_{kind}{lower_case}requests");
        page.single_counter(&name("total"), "Requests completed", api.requests);
        let failed: u64 = api.errors.iter().map(|(_, count)| count).sum();
        page.single_counter(&name("failed"), "Responses with an error", failed);
    }
    let queued: u64 = node.metrics.shard_stats().iter().map(|shard| shard.queue_depth).sum();
    let name = "kafka_network_requestchannel_requestqueuesize";
    page.single(name, "Tasks that wait for a shard", Some(queued));
}
