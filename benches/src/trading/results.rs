//! Everything that a trading run has measured so far, and the files that present it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::failover::Steady;
use super::{Stack, markdown, plot};
use crate::headline::Latencies;
use crate::systems::Durability;

#[derive(Default, Serialize, Deserialize)]
pub struct Results {
    pub conditions: Vec<(String, String)>,
    pub is_quick: bool,
    /// The windows of scenario 80.
    pub trading_windows: Vec<LatencyWindow>,
    pub throughputs: Vec<Throughput>,
    /// Until writes resumed, for each silent leader.
    pub resumed_ms: Vec<f64>,
    pub steady: Option<Steady>,
    /// The median of each probe of the host.
    pub round_trips_us: Vec<f64>,
    pub synced_writes_us: Vec<f64>,
    pub failures: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    pub stack: Stack,
    pub durability: Durability,
    pub per_second: u32,
}

#[derive(Serialize, Deserialize)]
pub struct LatencyWindow {
    pub point: Point,
    /// One of the settings that a stack is tried with; empty if it has only one.
    pub variant: String,
    /// The upper end of each histogram bucket in nanoseconds, and its count.
    pub buckets: Vec<(u64, u64)>,
    pub is_noisy: bool,
    /// The fraction of the time that passed in long gaps between polls, if that is known.
    pub paused: Option<f64>,
}

#[derive(Serialize, Deserialize)]
pub struct Throughput {
    pub stack: Stack,
    pub durability: Durability,
    pub per_second: f64,
}

/// The windows of one variant of a point.
pub struct Curve<'a> {
    pub variant: &'a str,
    pub windows: Vec<&'a LatencyWindow>,
}

impl Curve<'_> {
    pub fn latencies(&self) -> Latencies {
        Latencies::merge(self.windows.iter().flat_map(|window| &window.buckets))
    }

    /// In microseconds.
    pub fn at(&self, quantile: f64) -> f64 {
        self.latencies().at(quantile).unwrap_or(f64::NAN)
    }
}

impl Results {
    pub fn rates(&self) -> BTreeSet<u32> {
        self.trading_windows.iter().map(|window| window.point.per_second).collect()
    }

    /// The variant with the lowest median.
    pub fn best(&self, point: Point) -> Option<Curve<'_>> {
        let mut variants: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for window in self.trading_windows.iter().filter(|window| window.point == point) {
            variants.entry(&window.variant).or_default().push(window);
        }
        let curves = variants.into_iter().map(|(variant, windows)| Curve { variant, windows });
        curves.min_by(|a, b| a.at(0.5).total_cmp(&b.at(0.5)))
    }

    /// Records the failure of a step, so that it loses only its own figures.
    pub fn check<T>(&mut self, step: &str, result: Result<T>) -> Option<T> {
        let fail = |error: anyhow::Error| {
            eprintln!("FAILED: {step}: {error:#}");
            self.failures.push(format!("{step} failed: {error:#}").replace('\n', " "));
        };
        result.map_err(fail).ok()
    }

    pub fn write(&self, dir: &Path) -> Result<()> {
        std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let (json, page) = (serde_json::to_string(self)?, markdown::page(self));
        let files = [("json", Some(json)), ("md", Some(page)), ("svg", plot::draw(self))];
        for (extension, text) in files.into_iter().filter_map(|(it, text)| Some((it, text?))) {
            let path = dir.join("trading").with_extension(extension);
            let written = std::fs::write(&path, text);
            written.with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(())
    }
}

/// Whether `json` is from a trading run.
pub fn is_results_file(json: &Path) -> bool {
    std::fs::read_to_string(json).is_ok_and(|text| text.contains("\"trading_windows\""))
}

/// Writes the tables and the plot of an earlier run to `dir`.
pub fn redraw(json: &Path, dir: &Path) -> Result<()> {
    let read = || -> Result<Results> { Ok(serde_json::from_slice(&std::fs::read(json)?)?) };
    let results = read().with_context(|| format!("cannot read the results {}", json.display()))?;
    println!("{}", markdown::page(&results));
    results.write(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_variant_of_each_stack_is_tabled_and_plotted_again_from_the_raw_results() {
        let window = |stack, variant: &str, latency_ns| LatencyWindow {
            point: Point { stack, durability: Durability::Memory, per_second: 1_000 },
            variant: variant.to_owned(),
            buckets: vec![(latency_ns, 98), (3 * latency_ns, 2)],
            is_noisy: false,
            paused: (stack == Stack::Unix).then_some(0.02),
        };
        let trading_windows = vec![
            window(Stack::Unix, "", 20_000),
            window(Stack::Unix, "", 30_000),
            window(Stack::RdkafkaKafka, "blocking", 900_000),
            window(Stack::RdkafkaKafka, "polling", 600_000),
        ];
        let results = Results { trading_windows, round_trips_us: vec![10.0], ..Results::default() };
        let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        results.write(first.path()).unwrap();
        let json = first.path().join("trading.json");
        assert!(is_results_file(&json));
        redraw(&json, second.path()).unwrap();
        let read = |name| std::fs::read_to_string(second.path().join(name)).unwrap();
        let (page, plot) = (read("trading.md"), read("trading.svg"));
        for cells in [
            "Unix socket | 30.0 (20.0–30.0) | 60.0 | 90.0 | 2.00 | 0.050 | 3.00 round trips | 2.0% |",
            "librdkafka on Kafka (polling) | 600 | 1,800 | 1,800 | 3.00 | 1.00 |",
        ] {
            assert!(page.contains(cells), "{page}");
        }
        assert_eq!(plot.matches(">librdkafka on Kafka<").count(), 1, "{plot}");
    }
}
