//! One measured point: a scenario at one setting, on one system, with one durability.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use crate::host::Usage;
use crate::load::Recorder;
use crate::systems::{Durability, System};

/// Identifies a point across blocks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PointId {
    pub scenario: u8,
    pub point: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sample {
    pub id: PointId,
    pub system: System,
    pub durability: Durability,
    /// Kafka's thread pools, or how Millrace differs from its defaults; otherwise empty.
    pub variant: String,
    /// Index of the pair of blocks that this sample belongs to.
    pub pair: usize,
    pub metrics: BTreeMap<String, f64>,
    /// Raw histograms: (upper end of the bucket in ns, count).
    pub histograms: BTreeMap<String, Vec<(u64, u64)>>,
    pub usage: Usage,
    /// Rejected requests by Kafka error code.
    pub errors: BTreeMap<i16, u64>,
}

impl Sample {
    pub fn new(scenario: u8, point: &str, system: System, durability: Durability) -> Sample {
        Sample {
            id: PointId { scenario, point: point.to_owned() },
            system,
            durability,
            variant: String::new(),
            pair: 0,
            metrics: BTreeMap::new(),
            histograms: BTreeMap::new(),
            usage: Usage::default(),
            errors: BTreeMap::new(),
        }
    }

    pub fn set(&mut self, metric: &str, value: f64) {
        debug_assert!(crate::metric::metric(metric).is_some(), "{metric} is not in the table");
        if value.is_finite() {
            self.metrics.insert(metric.to_owned(), value);
        }
    }

    /// Sets all metrics that follow directly from a load run.
    pub fn take_load(&mut self, recorder: &Recorder, usage: Usage) {
        self.latencies("produce", &recorder.produce);
        self.latencies("end-to-end", &recorder.end_to_end);
        let seconds = recorder.window.seconds();
        self.set("records/s", recorder.acked_records as f64 / seconds);
        self.set("requests/s", recorder.acked_requests as f64 / seconds);
        self.set("MB/s in", recorder.acked_bytes as f64 / 1e6 / seconds);
        if recorder.consumed_bytes > 0 {
            self.set("MB/s out", recorder.consumed_bytes as f64 / 1e6 / seconds);
        }
        let moved = (recorder.acked_bytes + recorder.consumed_bytes) as f64;
        if usage.is_measured() {
            self.set("CPU per request", usage.broker_cpu_s * 1e6 / recorder.acked_requests as f64);
            let written = usage.broker_write_bytes as f64;
            self.set("device bytes per byte", written / recorder.acked_bytes as f64);
        }
        self.set("load turn, longest", recorder.longest_iteration_ns as f64 / 1e6);
        self.take_usage(recorder, usage, moved / 1e9);
    }

    /// Sets the metrics of a run that only consumes.
    pub fn take_reads(&mut self, recorder: &Recorder, usage: Usage) {
        let gigabytes = recorder.consumed_bytes as f64 / 1e9;
        self.set("MB/s out", gigabytes * 1e3 / recorder.window.seconds());
        self.take_usage(recorder, usage, gigabytes);
    }

    fn take_usage(&mut self, recorder: &Recorder, usage: Usage, gigabytes: f64) {
        if usage.is_measured() {
            self.set("CPU per GB", usage.broker_cpu_s / gigabytes);
            self.set("broker CPU", 100.0 * usage.broker_cpu_s / usage.seconds);
            self.set("resident", usage.rss_bytes as f64 / (1 << 20) as f64);
        }
        self.usage = usage;
        self.errors = recorder.errors.clone();
    }

    /// Quantiles of a histogram in nanoseconds, and its buckets.
    pub fn latencies(&mut self, what: &str, histogram: &Histogram<u64>) {
        if histogram.is_empty() {
            return;
        }
        for (name, quantile) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999)] {
            let value = histogram.value_at_quantile(quantile) as f64 / 1e3;
            self.set(&format!("{what} {name}"), value);
        }
        let buckets = histogram.iter_recorded();
        let pairs = buckets.map(|b| (b.value_iterated_to(), b.count_at_value())).collect();
        self.histograms.insert(what.to_owned(), pairs);
    }
}
