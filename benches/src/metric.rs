//! Names, units and better-direction of the metrics.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Better {
    Lower,
    Higher,
}

pub struct Metric {
    pub name: &'static str,
    pub unit: &'static str,
    pub better: Better,
}

const fn lower(name: &'static str, unit: &'static str) -> Metric {
    Metric { name, unit, better: Better::Lower }
}

const fn higher(name: &'static str, unit: &'static str) -> Metric {
    Metric { name, unit, better: Better::Higher }
}

/// All metrics in table order. A sample may have any subset.
pub const METRICS: &[Metric] = &[
    lower("produce p50", "us"),
    lower("produce p99", "us"),
    lower("produce p99.9", "us"),
    lower("produce p99, searching", "us"),
    higher("MB/s searched", "MB/s"),
    lower("produce p50, beside Kafka", "us"),
    lower("produce p99, beside Kafka", "us"),
    lower("produce p50, beside HTTP", "us"),
    lower("produce p99, beside HTTP", "us"),
    higher("records/s over HTTP", "1/s"),
    lower("end-to-end p50", "us"),
    lower("end-to-end p99", "us"),
    lower("end-to-end p99.9", "us"),
    lower("end-to-end p50 over quiet", ""),
    lower("end-to-end p99 over quiet", ""),
    higher("records measured", ""),
    higher("neighbour's MB/s", "MB/s"),
    higher("neighbour's MB/s, alone", "MB/s"),
    higher("of its rate alone", "%"),
    lower("commit p50", "us"),
    lower("commit p99", "us"),
    lower("commit p99.9", "us"),
    lower("visible p50", "us"),
    lower("visible p99", "us"),
    lower("visible p99.9", "us"),
    higher("transactions/s", "1/s"),
    lower("CPU per transaction", "us"),
    lower("stable after", "ms"),
    lower("shard held, longest", "ms"),
    higher("records/s", "1/s"),
    higher("requests/s", "1/s"),
    lower("requests failed", ""),
    higher("viewers admitted", ""),
    higher("MB/s in", "MB/s"),
    higher("MB/s out", "MB/s"),
    higher("MB/s out, first read", "MB/s"),
    higher("MB/s out, cold", "MB/s"),
    lower("CPU per request", "us"),
    lower("CPU per record and viewer", "us"),
    lower("CPU per GB", "s"),
    lower("broker CPU", "%"),
    lower("CPU, shards", "%"),
    lower("CPU, busiest shard", "%"),
    lower("CPU, HTTP threads", "%"),
    lower("CPU, busiest HTTP thread", "%"),
    lower("CPU, HTTP workers", "%"),
    lower("CPU, busiest HTTP worker", "%"),
    lower("device bytes per byte", ""),
    higher("smallest replica", "%"),
    higher("removed of the topic", "%"),
    lower("resident", "MiB"),
    lower("resident, peak", "MiB"),
    lower("resident per partition", "B"),
    lower("resident per segment", "B"),
    lower("CPU per segment", "us"),
    higher("MB uploaded", "MB"),
    higher("MB/s of the store", "MB/s"),
    higher("of the store's rate", "%"),
    higher("partitions created", ""),
    lower("small request, longest", "ms"),
    lower("broker CPU time", "s"),
    lower("load turn, longest", "ms"),
    lower("create topic", "ms"),
    lower("schemas loaded", "ms"),
    lower("lookup p50", "us"),
    lower("lookup p99", "us"),
    lower("lookup p99.9", "us"),
    lower("CPU per topic creation", "us"),
    lower("CPU per config change", "us"),
    lower("CPU per topic deletion", "us"),
    lower("all moved after", "ms"),
    lower("CPU per partition", "us"),
    lower("written per partition", "B"),
    lower("CPU per checkpoint", "ms"),
    lower("written per checkpoint", "KiB"),
    lower("clean stop", "ms"),
    lower("compacted after", "ms"),
    lower("CPU for compaction", "ms"),
    lower("written by compaction", "MiB"),
    lower("obsolete records left", ""),
    lower("leaders settled", "ms"),
    lower("surviving leaders deposed", ""),
    lower("in maintenance after", "ms"),
    lower("recovered after", "ms"),
    lower("scrape p50", "ms"),
    lower("scrape max", "ms"),
    lower("CPU per scrape", "ms"),
    lower("request max, scraped", "ms"),
    lower("shard stalls", ""),
    lower("cross-shard requests", ""),
    lower("connections moved", ""),
    lower("CPU per request, scraped", "us"),
    lower("ready, empty directory", "ms"),
    lower("first ack, empty directory", "ms"),
    lower("first ack after stop", "ms"),
    lower("first ack after kill -9", "ms"),
    lower("resident, empty node", "MiB"),
    lower("unavailable p50", "ms"),
    lower("unavailable max", "ms"),
    lower("acknowledged and lost", ""),
    lower("in sync again", "ms"),
    higher("MB missed", "MB"),
    higher("MB/s, MirrorMaker", "MB/s"),
    lower("CPU per GB, MirrorMaker", "s"),
    higher("link over MirrorMaker", ""),
    lower("produce p50, quiet", "us"),
    lower("produce p99, quiet", "us"),
    lower("produce p99 over quiet", ""),
    higher("handshakes/s", "1/s"),
    lower("CPU over no authorizer", "%"),
];

pub fn metric(name: &str) -> Option<&'static Metric> {
    METRICS.iter().find(|m| m.name == name)
}

/// Whether `value` of the metric `name` is better than `other`.
pub fn is_better(name: &str, value: f64, other: f64) -> bool {
    match metric(name).map(|metric| metric.better) {
        Some(Better::Higher) => value > other,
        _ => value < other,
    }
}
