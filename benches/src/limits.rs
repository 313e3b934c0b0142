//! The host's own speed, measured while no broker runs, and the limit that it sets for a metric.

use anyhow::Result;
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use crate::results::median;
use crate::systems::{Durability, Place};
use crate::{device, loopback};

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct HostSpeed {
    pub synced_write_p50_us: f64,
    pub synced_write_p99_us: f64,
    pub sequential_write_mb_s: f64,
    pub round_trip_us: f64,
    pub loopback_mb_s: f64,
    #[serde(default)]
    pub polled_round_trip_us: f64,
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

impl HostSpeed {
    /// The names of [`HostSpeed::values`].
    pub const NAMES: [&str; 6] = [
        "synced 4 KiB write, p50, µs",
        "synced 4 KiB write, p99, µs",
        "sequential write, MB/s",
        "loopback round trip, µs",
        "loopback bandwidth, MB/s",
        "polled round trip on a Unix socket, µs",
    ];

    /// From `count` synced writes, half as many round trips, and one measurement of each rate.
    pub fn measure(place: &Place, count: u32) -> Result<HostSpeed> {
        let (cpu, writes) = (place.cpus()?[0], device::synced_writes(&place.dir, count)?);
        let middle = |of: &Histogram<u64>| of.value_at_quantile(0.5) as f64;
        Ok(HostSpeed {
            synced_write_p50_us: middle(&writes),
            synced_write_p99_us: writes.value_at_quantile(0.99) as f64,
            round_trip_us: middle(&loopback::round_trips(cpu, count / 2)?),
            polled_round_trip_us: middle(&loopback::polled_round_trips(cpu, count / 2)?) / 1e3,
            loopback_mb_s: loopback::bandwidth(cpu)?,
            sequential_write_mb_s: device::large_writes(&place.dir)?,
        })
    }

    pub fn values(&self) -> [f64; 6] {
        [
            self.synced_write_p50_us,
            self.synced_write_p99_us,
            self.sequential_write_mb_s,
            self.round_trip_us,
            self.loopback_mb_s,
            self.polled_round_trip_us,
        ]
    }

    pub fn median(probes: &[HostSpeed]) -> Option<HostSpeed> {
        let of = |at: usize| median(&Vec::from_iter(probes.iter().map(|it| it.values()[at])));
        Some(HostSpeed {
            synced_write_p50_us: of(0)?,
            synced_write_p99_us: of(1)?,
            sequential_write_mb_s: of(2)?,
            round_trip_us: of(3)?,
            loopback_mb_s: of(4)?,
            polled_round_trip_us: of(5)?,
        })
    }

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
const EXAMPLE_HOST: HostSpeed = HostSpeed {
    synced_write_p50_us: 130.0,
    synced_write_p99_us: 380.0,
    sequential_write_mb_s: 1_500.0,
    round_trip_us: 20.0,
    loopback_mb_s: 4_000.0,
    polled_round_trip_us: 10.0,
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
