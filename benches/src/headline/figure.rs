//! One cell of the table: a metric of one system over all rounds.

use std::collections::{BTreeMap, BTreeSet};

use super::results::Section;
use crate::limits::Limit;
use crate::metric::{is_better, metric};
use crate::sample::Sample;
use crate::statistics::median;
use crate::systems::{Durability, System};

pub struct Figure<'a> {
    pub metric: &'static str,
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

    /// In microseconds; `None` without any count.
    pub fn at(&self, quantile: f64) -> Option<f64> {
        let rank = quantile * self.0.values().sum::<u64>() as f64;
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
    pub fn of(samples: impl Iterator<Item = &'a Sample>, metric: &'static str) -> Option<Self> {
        let samples: Vec<_> = samples.filter(|it| it.metrics.contains_key(metric)).collect();
        let values: Vec<f64> = samples.iter().map(|sample| sample.metrics[metric]).collect();
        let widen = |(low, high): (f64, f64), value: &f64| (low.min(*value), high.max(*value));
        let range = values.iter().fold((f64::MAX, f64::MIN), widen);
        let mut figure = Figure { metric, value: median(&values)?, range, samples };
        let merged = match metric.rsplit_once(' ') {
            Some((_, "p50")) => figure.latencies().at(0.5),
            Some((_, "p99")) => figure.latencies().at(0.99),
            _ => None,
        };
        figure.value = merged.unwrap_or(figure.value);
        Some(figure)
    }

    pub fn of_millrace(
        section: &'a Section,
        durability: Durability,
        variant: &str,
        metric: &'static str,
    ) -> Option<Self> {
        let samples = section.samples_of(System::Millrace, durability);
        Figure::of(samples.filter(|sample| sample.variant == variant), metric)
    }

    /// Kafka's figure with each size of its thread pools, the best first. A size that was not
    /// repeated comes last, because one window has no range.
    pub fn of_kafka(
        section: &'a Section,
        durability: Durability,
        metric: &'static str,
    ) -> Vec<Self> {
        let mut figures = Figure::by_variant(section.samples_of(System::Kafka, durability), metric);
        figures.sort_by_key(|figure| figure.samples.len() == 1);
        figures
    }

    /// The figure of each variant, the best first.
    pub fn by_variant(
        samples: impl Iterator<Item = &'a Sample> + Clone,
        metric: &'static str,
    ) -> Vec<Self> {
        let variants: BTreeSet<&str> = samples.clone().map(|it| it.variant.as_str()).collect();
        let of =
            |variant: &str| Figure::of(samples.clone().filter(|it| it.variant == variant), metric);
        let mut figures: Vec<Self> = variants.into_iter().filter_map(of).collect();
        figures.sort_by(|a, b| {
            is_better(metric, b.value, a.value).cmp(&is_better(metric, a.value, b.value))
        });
        figures
    }

    pub fn variant(&self) -> &str {
        &self.samples[0].variant
    }

    /// The merged histograms behind a latency metric.
    pub fn latencies(&self) -> Latencies {
        let name = self.metric.rsplit_once(' ').map_or(self.metric, |(name, _)| name);
        Latencies::merge(self.samples.iter().filter_map(|it| it.histograms.get(name)).flatten())
    }

    /// Whether most windows were.
    pub fn is_noisy(&self) -> bool {
        2 * self.samples.iter().filter(|it| it.usage.is_noisy()).count() > self.samples.len()
    }

    pub fn limit(&self, section: &Section) -> Option<Limit> {
        section.host?.limit(self.metric, self.value, self.samples[0].durability, section.replicas)
    }

    /// Formats a value of this metric, in the unit that suits the figure.
    pub fn with_unit(&self, value: f64) -> String {
        let (divisor, unit) = self.unit(value);
        format!("{}{unit}", rounded(value / divisor))
    }

    /// The value, and its range if the rounds differ.
    pub fn text(&self) -> String {
        let (divisor, _) = self.unit(self.value);
        let (low, high) = (rounded(self.range.0 / divisor), rounded(self.range.1 / divisor));
        let range = if low == high { String::new() } else { format!(" ({low}–{high})") };
        let noisy = if self.is_noisy() { " †" } else { "" };
        format!("{}{range}{noisy}", self.with_unit(self.value))
    }

    fn unit(&self, value: f64) -> (f64, &'static str) {
        match (metric(self.metric).map_or("", |it| it.unit), value >= 1e3) {
            ("us", false) => (1.0, " µs"),
            ("us", true) => (1e3, " ms"),
            ("ms", false) => (1.0, " ms"),
            ("ms", true) => (1e3, " s"),
            ("s", _) => (1.0, " s"),
            ("MB/s", _) => (1.0, " MB/s"),
            ("1/s", _) => (1.0, "/s"),
            ("%", _) => (1.0, "%"),
            _ => (1.0, ""),
        }
    }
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

    #[test]
    fn a_percentile_comes_from_the_merged_histograms_and_its_range_from_the_rounds() {
        let round = |p99: f64, buckets: &[(u64, u64)]| {
            let mut sample = Sample::new(1, "1000/s", System::Millrace, Durability::Synced);
            sample.set("produce p99", p99);
            sample.histograms.insert("produce".to_owned(), buckets.to_vec());
            sample
        };
        let calm = round(200.0, &[(200_000, 100)]);
        let rounds = [calm.clone(), calm, round(5_000.0, &[(200_000, 90), (5_000_000, 10)])];
        let figure = Figure::of(rounds.iter(), "produce p99").unwrap();
        assert_eq!(figure.text(), "5.00 ms (0.20–5.00)");
    }

    #[test]
    fn numbers_keep_three_digits() {
        let texts = [0.0, 0.0123, 0.5, 12.34, 999.7, 128_456.0, 1_234_567.0].map(rounded);
        assert_eq!(texts, ["0", "0.012", "0.50", "12.3", "1,000", "128,000", "1,230,000"]);
    }
}
