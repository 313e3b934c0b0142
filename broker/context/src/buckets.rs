//! Latency histograms with fixed bounds, which cost their shard two counter increments.

use std::time::Duration;

use crate::Counter;

const BUCKETS: usize = HistogramBuckets::BOUNDS_US.len() + 1;

/// A histogram with a single writer, its shard.
#[derive(Debug, Default)]
pub struct HistogramCounters {
    counts: [Counter; BUCKETS],
    sum_us: Counter,
}

impl HistogramCounters {
    /// Adds one observation; only the owning shard calls it.
    pub fn record(&self, took: Duration) {
        let us = took.as_micros() as u64;
        self.counts[HistogramBuckets::index_of(us)].add(1);
        self.sum_us.add(us);
    }

    /// The observations so far.
    pub fn get(&self) -> HistogramBuckets {
        HistogramBuckets {
            counts: self.counts.each_ref().map(Counter::get),
            sum_us: self.sum_us.get(),
        }
    }
}

/// The observations of a histogram.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistogramBuckets {
    /// The observations between the previous bound and each bound, then those above all bounds.
    pub counts: [u64; BUCKETS],
    /// The sum of all observations.
    pub sum_us: u64,
}

impl HistogramBuckets {
    /// Upper bounds, in microseconds; from below a synced write on a fast disk to a long poll.
    pub const BOUNDS_US: [u64; 18] = [
        50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000, 500_000,
        1_000_000, 2_000_000, 5_000_000, 10_000_000, 30_000_000,
    ];

    /// The bucket that holds an observation.
    pub fn index_of(us: u64) -> usize {
        Self::BOUNDS_US.partition_point(|bound| *bound < us)
    }

    /// The number of observations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The observations of both histograms.
    pub fn merged(&self, other: &HistogramBuckets) -> HistogramBuckets {
        self.combine(other, u64::wrapping_add)
    }

    /// The observations made after `older` was read.
    pub fn since(&self, older: &HistogramBuckets) -> HistogramBuckets {
        self.combine(older, u64::saturating_sub)
    }

    /// Estimates a quantile by interpolating within its bucket, as Prometheus does. `None` without
    /// observations.
    pub fn quantile(&self, quantile: f64) -> Option<Duration> {
        let mut rank = quantile * self.count() as f64;
        let mut lower_us = 0;
        for (count, upper_us) in self.counts.into_iter().zip(Self::BOUNDS_US) {
            if count > 0 && rank <= count as f64 {
                let within_us = (upper_us - lower_us) as f64 * rank / count as f64;
                return Some(Duration::from_micros(lower_us + within_us as u64));
            }
            (rank, lower_us) = (rank - count as f64, upper_us);
        }
        (self.count() > 0).then(|| Duration::from_micros(lower_us))
    }

    fn combine(&self, other: &HistogramBuckets, op: fn(u64, u64) -> u64) -> HistogramBuckets {
        let counts = std::array::from_fn(|at| op(self.counts[at], other.counts[at]));
        HistogramBuckets { counts, sum_us: op(self.sum_us, other.sum_us) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_of_a_window_ignore_earlier_observations() {
        let counters = HistogramCounters::default();
        counters.record(Duration::from_secs(100));
        let older = counters.get();
        assert_eq!(older.quantile(0.5), Some(Duration::from_secs(30)));
        assert_eq!(older.since(&older).quantile(0.5), None);
        [50, 150, 160, 200].into_iter().for_each(|us| counters.record(Duration::from_micros(us)));
        let window = counters.get().since(&older);
        assert_eq!((window.count(), window.sum_us), (4, 560));
        assert_eq!(window.quantile(0.25), Some(Duration::from_micros(50)));
        assert_eq!(window.quantile(0.5), Some(Duration::from_micros(133)));
    }
}
