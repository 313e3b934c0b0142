//! How a node's CPU time is spread over its threads.

use std::collections::BTreeMap;
use std::fs::{read_dir, read_to_string};

use anyhow::{Context, Result};

use crate::clock::now_ns;
use crate::host;
use crate::host::Snapshot;
use crate::results::Sample;
use crate::stage::Stage;

/// The metric for all threads of a kind, that for the busiest one, and their name without a number.
const KINDS: [(&str, &str, &str); 3] = [
    ("CPU, shards", "CPU, busiest shard", "shard-"),
    ("CPU, HTTP threads", "CPU, busiest HTTP thread", "http"),
    ("CPU, HTTP workers", "CPU, busiest HTTP worker", "http-worker"),
];

/// The counters of a single node at one moment.
pub struct ThreadTimes {
    at_ns: u64,
    process: Snapshot,
    /// The nanoseconds on a CPU, by name and id.
    threads: BTreeMap<(String, String), u64>,
}

impl ThreadTimes {
    pub fn take(stage: &Stage<'_>) -> Result<ThreadTimes> {
        let (pids, mut threads) = (stage.cluster.pids(), BTreeMap::new());
        for task in read_dir(format!("/proc/{}/task", pids[0]))?.flatten() {
            let text = |name: &str| read_to_string(task.path().join(name));
            // A worker may have ended meanwhile.
            let (Ok(name), Ok(times)) = (text("comm"), text("schedstat")) else { continue };
            let name = name.trim().trim_end_matches(|it: char| it.is_ascii_digit()).to_owned();
            let time_ns = times.split(' ').next().context("schedstat is empty")?.parse()?;
            threads.insert((name, task.file_name().to_string_lossy().into_owned()), time_ns);
        }
        let process = Snapshot::take(&pids, &stage.place.dir);
        Ok(ThreadTimes { at_ns: now_ns(), process, threads })
    }

    /// Sets the CPU since `self`, in percent of one core, and the peak of the node's memory.
    pub fn report(&self, stage: &Stage<'_>, sample: &mut Sample) -> Result<()> {
        let end = ThreadTimes::take(stage)?;
        let percent = |time_ns: u64| 100.0 * time_ns as f64 / (end.at_ns - self.at_ns) as f64;
        for (all, busiest, name) in KINDS {
            let threads = end.threads.iter().filter(|(key, _)| key.0 == name);
            let spent = threads.map(|(key, time)| time - self.threads.get(key).unwrap_or(&0));
            sample.set(all, percent(spent.clone().sum()));
            sample.set(busiest, percent(spent.max().unwrap_or(0)));
        }
        sample.usage = self.process.until(&end.process);
        sample.set("broker CPU", 100.0 * sample.usage.broker_cpu_s / sample.usage.seconds);
        sample.set("resident, peak", host::peak_mib(&stage.cluster.pids()));
        Ok(())
    }
}
