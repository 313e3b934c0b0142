//! One measured point: a scenario at one setting, on one system, with one durability.

use std::collections::{BTreeMap, BTreeSet};

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use super::figure::{Latencies, rounded};
use super::metric::{METRICS, Metric};
use crate::clients::Stack;
use crate::host::Usage;
use crate::load::Recorder;
use crate::systems::{Durability, System};

/// A broker that uses this share of its CPUs has no time to work off a queue.
const SATURATED_SHARE: f64 = 0.9;
/// A median above this is the length of a standing queue.
const QUEUEING_US: f64 = 100_000.0;

/// Identifies a point across rounds.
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
    #[serde(default)]
    pub side: usize,
    /// The round.
    pub pair: usize,
    pub metrics: BTreeMap<String, f64>,
    /// Raw histograms: (upper end of the bucket in ns, count).
    pub histograms: BTreeMap<String, Vec<(u64, u64)>>,
    /// The time that the histograms cover.
    #[serde(default)]
    pub window_seconds: f64,
    pub usage: Usage,
    /// Rejected requests by Kafka error code.
    pub errors: BTreeMap<i16, u64>,
    /// The metrics that only show an overload, and are therefore not published.
    #[serde(default)]
    pub withheld: BTreeSet<String>,
    /// The client and its records per second, in the trading scenarios.
    pub stack: Option<Stack>,
    pub rate: Option<u32>,
}

impl Sample {
    /// The driver sets the scenario, the side and the round.
    pub fn new(point: &str, system: System, durability: Durability) -> Sample {
        Sample {
            id: PointId { scenario: 0, point: point.to_owned() },
            system,
            durability,
            variant: String::new(),
            side: 0,
            pair: 0,
            metrics: BTreeMap::new(),
            histograms: BTreeMap::new(),
            window_seconds: 0.0,
            usage: Usage::default(),
            errors: BTreeMap::new(),
            withheld: BTreeSet::new(),
            stack: None,
            rate: None,
        }
    }

    pub fn set(&mut self, metric: &str, value: f64) {
        debug_assert!(METRICS.iter().any(|it| it.name == metric), "{metric} is not in the table");
        if value.is_finite() {
            self.metrics.insert(metric.to_owned(), value);
        }
    }

    /// NaN if it was not measured, which [`Sample::set`] ignores.
    pub fn get(&self, metric: &str) -> f64 {
        self.metrics.get(metric).copied().unwrap_or(f64::NAN)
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
        if usage.is_measured() {
            self.set("device reads per byte", usage.broker_read_bytes as f64 / (gigabytes * 1e9));
        }
        self.take_usage(recorder, usage, gigabytes);
    }

    fn take_usage(&mut self, recorder: &Recorder, usage: Usage, gigabytes: f64) {
        if usage.is_measured() {
            self.set("CPU per GB", usage.broker_cpu_s / gigabytes);
            self.set_counts(usage, gigabytes * 1e9);
            self.set("broker CPU", 100.0 * usage.broker_cpu_s / usage.seconds);
            self.set("resident", usage.rss_bytes as f64 / (1 << 20) as f64);
        }
        (self.usage, self.window_seconds) = (usage, recorder.window.seconds());
        self.errors.extend(&recorder.errors);
    }

    /// The work for each MiB of `bytes` that was written or read, and the memory for all of them.
    pub fn set_counts(&mut self, usage: Usage, bytes: f64) {
        let per_mib = |count: u64| count as f64 * f64::from(1 << 20) / bytes;
        self.set("syncs per MiB", per_mib(usage.device_flushes));
        self.set("system calls per MiB", usage.system_calls.map_or(f64::NAN, per_mib));
        self.set("page faults per MiB", per_mib(usage.page_faults));
        self.set_touched_memory(usage.touched_bytes);
    }

    /// Divides the device bytes of all nodes by the number of replicas.
    pub fn set_device_bytes_per_replica(&mut self, replicas: u16) {
        let all_replicas = self.get("device bytes per byte");
        self.set("device bytes per byte and replica", all_replicas / f64::from(replicas));
    }

    pub fn set_touched_memory(&mut self, bytes: u64) {
        self.set("memory touched", bytes as f64 / f64::from(1 << 20));
    }

    /// Sets the percentiles of a histogram in nanoseconds.
    pub fn latencies(&mut self, what: &str, histogram: &Histogram<u64>) {
        let buckets = histogram.iter_recorded();
        self.set_buckets(
            what,
            buckets.map(|b| (b.value_iterated_to(), b.count_at_value())).collect(),
        );
    }

    /// Adds the produce latencies of another window, with `suffix` after their names.
    pub fn take_latencies(&mut self, other: &Sample, suffix: &str) {
        for name in ["produce p50", "produce p99"] {
            self.set(&format!("{name}{suffix}"), other.get(name));
            self.withheld.extend(other.withheld.get(name).map(|_| format!("{name}{suffix}")));
        }
    }

    /// Compares the produce p99 with that of the same load on a quiet node.
    pub fn compare_with_quiet(&mut self, quiet: &Sample) {
        self.take_latencies(quiet, ", quiet");
        self.set("produce p99 over quiet", self.get("produce p99") / quiet.get("produce p99"));
        self.withheld.extend(quiet.withheld.iter().cloned());
    }

    pub fn set_buckets(&mut self, what: &str, buckets: Vec<(u64, u64)>) {
        let latencies = Latencies::merge(&buckets);
        for (name, quantile) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999)] {
            let Some(value) = latencies.at(quantile) else { return };
            self.set(&format!("{what} {name}"), value);
        }
        self.histograms.insert(what.to_owned(), buckets);
    }

    /// Withholds the latencies if the broker has not sustained the rate. `cpus` is `None` where
    /// busy CPUs are intended: a node polls, or a neighbour takes whatever time is left.
    pub fn check_overload(&mut self, cpus: Option<usize>) {
        let used = self.usage.broker_cpu_s / self.usage.seconds;
        let is_queueing = self.get("produce p50").max(self.get("end-to-end p50")) > QUEUEING_US;
        if is_queueing || cpus.is_some_and(|cpus| used >= SATURATED_SHARE * cpus as f64) {
            self.withhold_latencies();
        }
    }

    pub fn withhold_latencies(&mut self) {
        self.withhold(|metric| metric.percentile().is_some());
    }

    pub fn withhold_rates(&mut self) {
        self.withhold(|metric| metric.unit.ends_with("/s"));
    }

    fn withhold(&mut self, is_withheld: impl Fn(&Metric) -> bool) {
        self.withheld
            .extend(METRICS.iter().filter(|it| is_withheld(it)).map(|it| it.name.to_owned()));
    }

    /// A line of progress with these metrics, or with all.
    pub fn summary(&self, shown: &[&str]) -> String {
        let metrics = self.metrics.iter().filter(|it| shown.is_empty() || shown.contains(&&**it.0));
        let mut parts: Vec<_> =
            metrics.map(|(name, it)| format!("{name} {}", rounded(*it))).collect();
        parts.extend(self.usage.is_noisy().then(|| "noisy".to_owned()));
        parts.extend((!self.errors.is_empty()).then(|| format!("ERRORS {:?}", self.errors)));
        format!("{}, {:?}: {}", self.id.point, self.durability, parts.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saturated_cpu_or_a_standing_queue_withholds_latencies_but_no_cost() {
        for (cpu_s, cpus, p50, is_overloaded) in [
            (8.0, Some(1), 900.0, false),
            (9.5, Some(1), 900.0, true),
            (9.5, Some(2), 900.0, false),
            (9.5, None, 900.0, false),
            (2.0, None, 154_000.0, true),
        ] {
            let mut sample = Sample::new("", System::Kafka, Durability::Synced);
            (sample.usage.seconds, sample.usage.broker_cpu_s) = (10.0, cpu_s);
            sample.set("produce p50", p50);
            sample.check_overload(cpus);
            assert_eq!(
                sample.withheld.contains("end-to-end p99"),
                is_overloaded,
                "{cpu_s} {cpus:?}"
            );
            assert!(!sample.withheld.contains("CPU per GB"));
        }
    }
}
