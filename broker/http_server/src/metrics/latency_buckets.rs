//! Converts a latency distribution to a Prometheus histogram with fixed bounds in seconds.
//!
//! Runs on the side thread that serves `/metrics`.

use std::fmt;

use context::HistogramBuckets;
use hdrhistogram::Histogram;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

/// Observation counts per bucket. They never decrease, as Prometheus requires, because the source
/// histogram is never reset.
#[derive(Debug)]
pub struct LatencyBuckets {
    sum_seconds: f64,
    count: u64,
    /// Each upper bound in seconds, with the observations between the previous bound and it.
    buckets: Vec<(f64, u64)>,
}

impl LatencyBuckets {
    /// Converts a histogram of microseconds. The sum has its precision: two significant digits.
    pub fn of(histogram: &Histogram<u32>) -> LatencyBuckets {
        let bounds =
            HistogramBuckets::BOUNDS_US.iter().map(|us| *us as f64 / 1e6).chain([f64::INFINITY]);
        let mut buckets: Vec<(f64, u64)> = bounds.map(|bound| (bound, 0)).collect();
        let (mut sum_us, mut count) = (0, 0);
        for step in histogram.iter_recorded() {
            let (us, times) = (step.value_iterated_to(), step.count_since_last_iteration());
            buckets[HistogramBuckets::index_of(us)].1 += times;
            sum_us += us * times;
            count += times;
        }
        LatencyBuckets { sum_seconds: sum_us as f64 / 1e6, count, buckets }
    }
}

impl EncodeMetric for LatencyBuckets {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        encoder.encode_histogram::<NoLabelSet>(self.sum_seconds, self.count, &self.buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    fn an_observation_counts_in_the_first_bucket_that_holds_it() {
        let mut histogram = Histogram::<u32>::new_with_bounds(1, 60_000_000, 2).unwrap();
        for us in [1, 50, 60, 59_000_000] {
            histogram.record(us).unwrap();
        }
        let all = LatencyBuckets::of(&histogram);
        let filled: Vec<_> = all.buckets.iter().filter(|(_, count)| *count > 0).copied().collect();
        assert_eq!(filled, [(50e-6, 2), (100e-6, 1), (f64::INFINITY, 1)]);
        assert_eq!(all.count, 4);
        assert!((59.0..60.0).contains(&all.sum_seconds), "{}", all.sum_seconds);
    }

    #[test]
    fn the_last_bucket_is_written_with_an_infinite_bound() {
        let mut histogram = Histogram::<u32>::new_with_bounds(1, 60_000_000, 2).unwrap();
        histogram.record(59_000_000).unwrap();
        let mut registry = Registry::default();
        registry.register("wait", "A wait", LatencyBuckets::of(&histogram));

        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        assert!(text.contains("wait_bucket{le=\"+Inf\"} 1\n"), "{text}");
    }
}
