//! The counts and latencies of a run, and how they are printed.

use crate::connect::Output;
use crate::output::{json, size_or_dash, table};
use anyhow::Result;
use hdrhistogram::Histogram;
use serde_json::{Value, json};

/// Larger latencies count as this one.
const LATENCY_NS_MAX: u64 = 3_600_000_000_000;
const QUANTILES: [(&str, f64); 5] =
    [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)];

pub struct Tally {
    pub records: u64,
    bytes: u64,
    /// When the last record was counted, since the start of the run.
    last_ns: u64,
    latencies_ns: Histogram<u64>,
}

impl Tally {
    pub fn new() -> Self {
        let latencies_ns =
            Histogram::new_with_max(LATENCY_NS_MAX, 3).expect("the bounds are valid");
        Self { records: 0, bytes: 0, last_ns: 0, latencies_ns }
    }

    pub fn count(&mut self, now_ns: u64, bytes: usize) {
        self.records += 1;
        self.bytes += bytes as u64;
        self.last_ns = now_ns;
    }

    pub fn time(&mut self, latency_ns: u64) {
        self.latencies_ns.saturating_record(latency_ns.min(LATENCY_NS_MAX));
    }

    pub fn merge(mut self, other: Tally) -> Tally {
        self.records += other.records;
        self.bytes += other.bytes;
        self.last_ns = self.last_ns.max(other.last_ns);
        self.latencies_ns += other.latencies_ns;
        self
    }

    fn per_second(&self, amount: u64) -> f64 {
        if self.last_ns == 0 { 0.0 } else { amount as f64 * 1e9 / self.last_ns as f64 }
    }

    fn latency_ms(&self, quantile: f64) -> Option<f64> {
        let latencies = &self.latencies_ns;
        (!latencies.is_empty()).then(|| latencies.value_at_quantile(quantile) as f64 / 1e6)
    }

    fn as_json(&self) -> Value {
        let latencies = QUANTILES.map(|(name, it)| (name.to_owned(), json!(self.latency_ms(it))));
        json!({
            "records": self.records,
            "bytes": self.bytes,
            "seconds": self.last_ns as f64 / 1e9,
            "records_per_second": self.per_second(self.records),
            "bytes_per_second": self.per_second(self.bytes),
            "latency_ms": Value::Object(latencies.into_iter().collect()),
        })
    }
}

/// Prints one row for each named tally.
pub fn print(tallies: &[(&str, Tally)], output: Output) -> Result<()> {
    if output == Output::Json {
        let fields = tallies.iter().map(|(name, tally)| ((*name).to_owned(), tally.as_json()));
        return json(&Value::Object(fields.collect()));
    }
    let mut columns = vec!["measure", "records", "records/s", "bytes/s"];
    columns.extend(QUANTILES.map(|(name, _)| name));
    let row = |(name, tally): &(&str, Tally)| {
        let mut row = vec![
            (*name).to_owned(),
            tally.records.to_string(),
            format!("{:.0}", tally.per_second(tally.records)),
            size_or_dash(Some(tally.per_second(tally.bytes) as u64)),
        ];
        let shown = |ms: Option<f64>| ms.map_or("-".to_owned(), |ms| format!("{ms:.3} ms"));
        row.extend(QUANTILES.map(|(_, quantile)| shown(tally.latency_ms(quantile))));
        row
    };
    table(&columns, tallies.iter().map(row))
}
