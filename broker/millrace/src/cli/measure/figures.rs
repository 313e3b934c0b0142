//! The results of the probes, and their units in the report.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use host_probe::Pauses;

#[derive(Clone, Debug, Default)]
pub(super) struct HostFigures {
    pub drives: Vec<DriveFigures>,
    /// The write rate of all drives at once, if there are several.
    pub combined_mb_s: Option<f64>,
    /// The pauses of each shard's CPU, with its number if shards are pinned.
    pub cpus: Vec<(Option<usize>, Pauses)>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct DriveFigures {
    pub device: String,
    /// The data directories on this device.
    pub dirs: Vec<PathBuf>,
    /// Synced writes by a plain system call, without a shard.
    pub alone: Latency,
    pub commit_thread: Latency,
    /// `None` without io_uring.
    pub ring: Option<Latency>,
    pub write_mb_s: f64,
    /// `None` without direct I/O, where reads would measure the page cache.
    pub read_mb_s: Option<f64>,
}

impl DriveFigures {
    /// The latency on each measured path.
    pub fn syncs(&self) -> impl Iterator<Item = Latency> {
        [self.alone, self.commit_thread].into_iter().chain(self.ring)
    }

    pub fn name(&self) -> String {
        let dirs = Vec::from_iter(self.dirs.iter().map(|dir| dir.to_string_lossy()));
        format!("{} ({})", dirs.join(", "), self.device)
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Latency {
    pub p50: Duration,
    pub p99: Duration,
    pub longest: Duration,
    pub samples: usize,
}

impl Latency {
    /// Percentiles by nearest rank; zero without samples.
    pub fn of(mut samples: Vec<Duration>) -> Latency {
        samples.sort_unstable();
        let at = |percent: usize| {
            samples[..(samples.len() * percent).div_ceil(100)].last().copied().unwrap_or_default()
        };
        Latency { p50: at(50), p99: at(99), longest: at(100), samples: samples.len() }
    }
}

impl fmt::Display for Latency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [p50, p99, longest] = [self.p50, self.p99, self.longest].map(time);
        write!(f, "p50 {p50}, p99 {p99}, longest {longest} of {} writes", self.samples)
    }
}

pub(super) fn time(duration: Duration) -> String {
    match duration.as_micros() {
        us @ ..1_000 => format!("{us} µs"),
        us => format!("{:.1} ms", us as f64 / 1e3),
    }
}

pub(super) fn rate(mb_s: f64) -> String {
    format!("{mb_s:.*} MB/s", usize::from(mb_s < 10.0))
}
