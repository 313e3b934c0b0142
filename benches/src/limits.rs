//! The host's own speed, measured while no broker runs, and the limit that it sets for a metric.

use anyhow::Result;
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use crate::statistics::median;
use crate::systems::{Durability, Place};
use crate::{device, loopback};

/// The measurements of the disk and the loopback interface so far.
pub struct Probes {
    synced_writes: Histogram<u64>,
    write_rates: Vec<f64>,
    round_trips: Histogram<u64>,
    loopback_rates: Vec<f64>,
}

/// Percentiles and medians of [`Probes`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct HostSpeed {
    pub synced_write_p50_us: f64,
    pub synced_write_p99_us: f64,
    pub sequential_write_mb_s: f64,
    pub round_trip_us: f64,
    pub loopback_mb_s: f64,
}

/// The best value that the host allows for a metric.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Limit {
    pub what: String,
    /// In the metric's unit.
    pub value: f64,
    /// How close a result is: 100 at the limit, 50 at half its rate or twice its latency.
    pub share_percent: f64,
}

impl Probes {
    pub fn new() -> Result<Probes> {
        let (synced_writes, round_trips) = (Histogram::new(3)?, Histogram::new(3)?);
        Ok(Probes { synced_writes, write_rates: vec![], round_trips, loopback_rates: vec![] })
    }

    /// Adds `count` synced writes, half as many round trips, and one measurement of each rate.
    pub fn measure(&mut self, place: &Place, count: u32) -> Result<()> {
        let cpu = place.first_broker_cpu()?;
        self.round_trips.add(loopback::round_trips(cpu, count / 2)?)?;
        self.loopback_rates.push(loopback::bandwidth(cpu)?);
        self.synced_writes.add(device::synced_writes(&place.dir, count)?)?;
        self.write_rates.push(device::large_writes(&place.dir)?);
        Ok(())
    }

    /// `None` before the first measurement.
    pub fn speed(&self) -> Option<HostSpeed> {
        Some(HostSpeed {
            synced_write_p50_us: self.synced_writes.value_at_quantile(0.5) as f64,
            synced_write_p99_us: self.synced_writes.value_at_quantile(0.99) as f64,
            sequential_write_mb_s: median(&self.write_rates)?,
            round_trip_us: self.round_trips.value_at_quantile(0.5) as f64,
            loopback_mb_s: median(&self.loopback_rates)?,
        })
    }

    /// Lines for the head of a report.
    pub fn facts(&self) -> Vec<(String, String)> {
        let Some(HostSpeed { round_trip_us, loopback_mb_s, .. }) = self.speed() else {
            return vec![];
        };
        let loopback = format!(
            "a round trip takes p50 {round_trip_us} us; one connection carries \
             {loopback_mb_s:.0} MB/s"
        );
        vec![
            ("device alone".to_owned(), device::describe(&self.synced_writes, &self.write_rates)),
            ("loopback alone".to_owned(), loopback),
        ]
    }
}

impl HostSpeed {
    /// The limit of `metric`, if the disk or the loopback interface sets one. All `replicas` share
    /// the disk.
    pub fn limit(
        &self,
        metric: &str,
        measured: f64,
        durability: Durability,
        replicas: u16,
    ) -> Option<Limit> {
        let latency = |what: &str, value: f64| (what.to_owned(), value, value / measured);
        let rate = |what: &str, value: f64| (what.to_owned(), value, measured / value);
        let percentile = metric.strip_prefix("produce ").or(metric.strip_prefix("end-to-end "));
        let disk_mb_s = self.sequential_write_mb_s / f64::from(replicas);
        let (what, value, share) = match (percentile.unwrap_or(metric), durability) {
            ("p50" | "p99", Durability::Memory) => latency("round trip", self.round_trip_us),
            ("p50", Durability::Synced) => {
                latency("synced write + round trip", self.synced_write_p50_us + self.round_trip_us)
            }
            ("p99", Durability::Synced) => latency(
                "synced write p99 + round trip",
                self.synced_write_p99_us + self.round_trip_us,
            ),
            ("MB/s in", _) if self.loopback_mb_s < disk_mb_s => {
                rate("loopback", self.loopback_mb_s)
            }
            ("MB/s in", _) if replicas == 1 => rate("sequential write", disk_mb_s),
            ("MB/s in", _) => rate(&format!("sequential write / {replicas}"), disk_mb_s),
            ("MB/s out", _) => rate("loopback", self.loopback_mb_s),
            _ => return None,
        };
        share.is_finite().then_some(Limit { what, value, share_percent: 100.0 * share })
    }
}

#[cfg(test)]
pub const EXAMPLE_HOST: HostSpeed = HostSpeed {
    synced_write_p50_us: 130.0,
    synced_write_p99_us: 380.0,
    sequential_write_mb_s: 1_500.0,
    round_trip_us: 20.0,
    loopback_mb_s: 4_000.0,
};

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(metric: &str, measured: f64, durability: Durability, nodes: u16) -> Option<[f64; 2]> {
        let found = EXAMPLE_HOST.limit(metric, measured, durability, nodes)?;
        Some([found.value, found.share_percent])
    }

    #[test]
    fn only_synced_latency_includes_the_disk() {
        assert_eq!(limit("produce p50", 300.0, Durability::Synced, 1), Some([150.0, 50.0]));
        assert_eq!(limit("end-to-end p99", 800.0, Durability::Synced, 1), Some([400.0, 50.0]));
        assert_eq!(limit("produce p50", 80.0, Durability::Memory, 1), Some([20.0, 25.0]));
        assert_eq!(limit("lookup p50", 80.0, Durability::Memory, 1), None);
    }

    #[test]
    fn replicas_share_the_disk_but_reads_do_not() {
        assert_eq!(limit("MB/s in", 250.0, Durability::Synced, 3), Some([500.0, 50.0]));
        assert_eq!(limit("MB/s out", 1_000.0, Durability::Synced, 3), Some([4_000.0, 25.0]));
    }
}
