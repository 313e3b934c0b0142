//! One cell of the table: a metric of one system over all rounds.

use std::collections::BTreeMap;

use super::metric::Metric;
use super::run::Section;
use super::sample::Sample;
use super::statistics::{median, range};
use crate::limits::Limit;

/// A published tail percentile has this many samples above it, so a p99 rests on 10,000.
const TAIL_SAMPLES_MIN: f64 = 100.0;
/// The default of `millrace.checkpoint.interval.ms`.
const CHECKPOINT_SECONDS: f64 = 10.0;

pub struct Figure<'a> {
    pub metric: &'static Metric,
    /// A percentile of the merged histograms, or else the median of the rounds.
    pub value: f64,
    /// The lowest and highest value of a single round.
    pub range: (f64, f64),
    /// Never empty.
    pub samples: Vec<&'a Sample>,
}

/// Counts by the upper end of a bucket in nanoseconds.
pub struct Latencies(BTreeMap<u64, u64>);

impl Latencies {
    pub fn merge<'a>(buckets: impl IntoIterator<Item = &'a (u64, u64)>) -> Latencies {
        let mut merged = BTreeMap::new();
        for (bucket, count) in buckets {
            *merged.entry(*bucket).or_default() += count;
        }
        Latencies(merged)
    }

    fn count(&self) -> f64 {
        self.0.values().map(|count| *count as f64).sum()
    }

    /// In microseconds; `None` without any count.
    pub fn at(&self, quantile: f64) -> Option<f64> {
        let rank = quantile * self.count();
        let mut seen = 0;
        let reached = self.0.iter().find(|(_, count)| {
            seen += **count;
            seen as f64 >= rank
        });
        reached.map(|(nanoseconds, _)| *nanoseconds as f64 / 1e3)
    }
}

impl<'a> Figure<'a> {
    /// `None` if no sample has the metric.
    pub fn of(samples: Vec<&'a Sample>, metric: &'static Metric) -> Option<Self> {
        let values: Vec<f64> = samples.iter().map(|sample| sample.get(metric.name)).collect();
        let figure = Figure { metric, value: median(&values)?, range: range(&values)?, samples };
        // A name such as "produce p99, quiet" is not a percentile of the sample's own histogram.
        let own = metric.percentile().filter(|_| metric.name.ends_with(char::is_numeric));
        let merged = own.and_then(|(_, quantile)| figure.latencies().at(quantile));
        Some(Figure { value: merged.unwrap_or(figure.value), ..figure })
    }

    pub fn round(&self, round: usize) -> Option<Self> {
        Figure::of(
            self.samples.iter().copied().filter(|it| it.pair == round).collect(),
            self.metric,
        )
    }

    /// The merged histograms behind a percentile.
    pub fn latencies(&self) -> Latencies {
        let name = self.metric.percentile().map_or("", |(histogram, _)| histogram);
        Latencies::merge(self.samples.iter().filter_map(|it| it.histograms.get(name)).flatten())
    }

    /// Whether any window was overloaded, which would decide the merged tail.
    pub fn is_withheld(&self) -> bool {
        self.samples.iter().any(|sample| sample.withheld.contains(self.metric.name))
    }

    /// Whether it is a tail percentile with too few samples, or with a window between two
    /// checkpoints.
    pub fn is_tentative(&self) -> bool {
        let Some((_, quantile @ 0.9..)) = self.metric.percentile() else { return false };
        self.latencies().count() < (TAIL_SAMPLES_MIN / (1.0 - quantile)).round()
            || self.samples.iter().any(|it| it.window_seconds < CHECKPOINT_SECONDS)
    }

    /// Whether most windows were noisy.
    pub fn is_noisy(&self) -> bool {
        2 * self.samples.iter().filter(|it| it.usage.is_noisy()).count() > self.samples.len()
    }

    pub fn limit(&self, section: &Section) -> Option<Limit> {
        section.host?.limit(
            self.metric.name,
            self.value,
            self.samples[0].durability,
            section.replicas,
        )
    }

    /// Formats a value of this metric, in the unit that suits the figure.
    pub fn with_unit(&self, value: f64) -> String {
        let (divisor, unit) = self.unit(value);
        format!("{}{unit}", rounded(value / divisor))
    }

    /// The value, and its range if the rounds differ.
    pub fn text(&self) -> String {
        let (divisor, _) = self.unit(self.value);
        let range = range_text((self.range.0 / divisor, self.range.1 / divisor));
        let tentative = if self.is_tentative() { " ‡" } else { "" };
        let noisy = if self.is_noisy() { " †" } else { "" };
        format!("{}{range}{noisy}{tentative}", self.with_unit(self.value))
    }

    fn unit(&self, value: f64) -> (f64, &'static str) {
        match (self.metric.unit, value >= 1e3) {
            ("us", false) => (1.0, " µs"),
            ("us", true) => (1e3, " ms"),
            ("ms", false) => (1.0, " ms"),
            ("ms", true) => (1e3, " s"),
            ("s", _) => (1.0, " s"),
            ("MB/s", _) => (1.0, " MB/s"),
            ("MiB", _) => (1.0, " MiB"),
            ("KiB", _) => (1.0, " KiB"),
            ("B", _) => (1.0, " B"),
            ("1/s", _) => (1.0, "/s"),
            ("%", _) => (1.0, "%"),
            _ => (1.0, ""),
        }
    }
}

/// A range to append to a value; empty if the rounds agree.
pub fn range_text((low, high): (f64, f64)) -> String {
    let (low, high) = (rounded(low), rounded(high));
    if low == high { String::new() } else { format!(" ({low}–{high})") }
}

/// About three significant digits, with thousands separated.
pub fn rounded(value: f64) -> String {
    if value >= 999.5 {
        let step = 10f64.powi(value.log10() as i32 - 2);
        let digits = format!("{:.0}", (value / step).round() * step);
        let groups = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy);
        return groups.collect::<Vec<_>>().join(",");
    }
    let decimals = match value {
        _ if value >= 99.95 || value == 0.0 => 0,
        _ if value >= 9.995 => 1,
        _ if value >= 0.1 => 2,
        _ => 3,
    };
    format!("{value:.decimals$}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::metric::METRICS;
    use crate::systems::{Durability, System};

    fn p99(window_seconds: f64, rounds: &[&[(u64, u64)]]) -> String {
        let round = |buckets: &&[(u64, u64)]| {
            let mut sample = Sample::new("1000/s", System::Millrace, Durability::Synced);
            sample.set_buckets("produce", buckets.to_vec());
            Sample { window_seconds, ..sample }
        };
        let metric = METRICS.iter().find(|it| it.name == "produce p99").unwrap();
        Figure::of(Vec::from_iter(rounds.iter().map(round)).iter().collect(), metric)
            .unwrap()
            .text()
    }

    #[test]
    fn a_percentile_comes_from_the_merged_histograms_and_its_range_from_the_rounds() {
        let (calm, stalled) = ([(200_000, 10_000)], [(200_000, 9_000), (5_000_000, 1_000)]);
        assert_eq!(p99(11.0, &[&calm, &calm, &stalled]), "5.00 ms (0.20–5.00)");
    }

    #[test]
    fn a_p99_needs_ten_thousand_samples_in_windows_that_span_a_checkpoint() {
        assert_eq!(p99(10.0, &[&[(200_000, 5_000)], &[(200_000, 5_000)]]), "200 µs");
        assert_eq!(p99(10.0, &[&[(200_000, 9_999)]]), "200 µs ‡");
        assert_eq!(p99(9.0, &[&[(200_000, 50_000)]]), "200 µs ‡");
    }

    #[test]
    fn numbers_keep_three_digits() {
        let texts = [0.0, 0.0123, 0.5, 12.34, 999.7, 128_456.0, 1_234_567.0].map(rounded);
        assert_eq!(texts, ["0", "0.012", "0.50", "12.3", "1,000", "128,000", "1,230,000"]);
    }
}
