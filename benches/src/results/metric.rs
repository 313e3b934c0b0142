//! Names, units and better-direction of the metrics.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Better {
    Lower,
    Higher,
    /// It describes the run, so a change is no loss.
    Neither,
}

pub struct Metric {
    pub name: &'static str,
    pub unit: &'static str,
    pub better: Better,
    /// Added to both builds' values before they are compared, so that a change near zero is no
    /// loss.
    pub negligible: f64,
}

impl Metric {
    /// Whether it counts work or memory, which the speed of the host hardly changes.
    pub fn is_count(&self) -> bool {
        self.negligible > EPSILON
    }

    /// The histogram and the quantile of a percentile.
    pub fn percentile(&self) -> Option<(&'static str, f64)> {
        let (histogram, rest) = self.name.split(',').next()?.rsplit_once(" p")?;
        Some((histogram, rest.split(' ').next()?.parse::<f64>().ok()? / 100.0))
    }
}

const EPSILON: f64 = 1e-9;

const fn lower(name: &'static str, unit: &'static str) -> Metric {
    Metric { name, unit, better: Better::Lower, negligible: EPSILON }
}

const fn higher(name: &'static str, unit: &'static str) -> Metric {
    Metric { better: Better::Higher, ..lower(name, unit) }
}

const fn neither(name: &'static str, unit: &'static str) -> Metric {
    Metric { better: Better::Neither, ..lower(name, unit) }
}

const fn count(name: &'static str, negligible: f64) -> Metric {
    Metric { negligible, ..lower(name, "") }
}

/// A loss exceeds 3% of the baseline and the negligible amount together, so at least 8 MiB. Heaps
/// and caches grow in steps of a few MiB.
const fn memory(name: &'static str) -> Metric {
    Metric { unit: "MiB", ..count(name, 256.0) }
}

/// All metrics in table order. A sample may have any subset.
pub const METRICS: &[Metric] = &[
    lower("produce p50", "us"),
    lower("produce p99", "us"),
    lower("produce p99.9", "us"),
    lower("produce p50, searching", "us"),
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
    neither("end-to-end p50 over quiet", ""),
    neither("end-to-end p99 over quiet", ""),
    neither("records measured", ""),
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
    neither("records per request", ""),
    lower("CPU per request", "us"),
    lower("CPU per record", "us"),
    lower("CPU per record and viewer", "us"),
    lower("CPU per GB", "s"),
    neither("broker CPU", "%"),
    lower("CPU, shards", "%"),
    lower("CPU, busiest shard", "%"),
    lower("CPU, HTTP threads", "%"),
    lower("CPU, busiest HTTP thread", "%"),
    lower("CPU, HTTP workers", "%"),
    lower("CPU, busiest HTTP worker", "%"),
    neither("client CPU", "%"),
    count("device bytes per byte", 0.2),
    count("device bytes per byte and replica", 0.2),
    count("device reads per byte", 0.2),
    count("syncs per MiB", 1.0),
    count("system calls per MiB", 1.0),
    count("page faults per MiB", 5.0),
    count("system calls per record", 0.1),
    count("context switches per record", 0.1),
    count("WAL syncs per record", 0.01),
    count("device KiB per record", 0.2),
    memory("memory touched"),
    memory("memory touched, first read"),
    memory("memory touched, cold"),
    higher("smallest replica", "%"),
    higher("removed of the topic", "%"),
    lower("resident", "MiB"),
    lower("resident, peak", "MiB"),
    lower("resident per partition", "B"),
    lower("resident per segment", "B"),
    lower("CPU per segment", "us"),
    higher("MB uploaded", "MB"),
    neither("MB/s of the store", "MB/s"),
    higher("of the store's rate", "%"),
    higher("partitions created", ""),
    lower("small request, longest", "ms"),
    lower("broker CPU time", "s"),
    neither("load turn, longest", "ms"),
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
    neither("connections moved", ""),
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
    neither("MB missed", "MB"),
    neither("MB/s, MirrorMaker", "MB/s"),
    neither("CPU per GB, MirrorMaker", "s"),
    higher("link over MirrorMaker", ""),
    lower("produce p50, quiet", "us"),
    lower("produce p99, quiet", "us"),
    neither("produce p99 over quiet", ""),
    higher("handshakes/s", "1/s"),
    neither("CPU over no authorizer", "%"),
    neither("gaps between polls", "%"),
    lower("writes resume", "ms"),
    lower("elections", ""),
    lower("write, longest", "ms"),
    lower("poll p50", "us"),
    lower("poll p99", "us"),
    lower("poll p99.9", "us"),
    lower("allocations per request", ""),
    neither("MB/s, Kafka's tool", "MB/s"),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenarios::SCENARIOS;

    #[test]
    fn scenario_names_are_unique_and_every_headline_metric_exists() {
        for it in SCENARIOS {
            assert_eq!(
                SCENARIOS.iter().filter(|other| other.name == it.name).count(),
                1,
                "{}",
                it.name
            );
            for name in it.headline {
                assert!(METRICS.iter().any(|metric| metric.name == *name), "{name}");
            }
        }
    }
}
