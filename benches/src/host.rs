//! Host resource usage during a run: the broker's CPU, memory and device bytes, and interference
//! from other processes. Everything is read from /proc, so nothing runs inside a broker.

use std::fs::{File, OpenOptions, read_to_string};
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result};
use rustix::process::{Resource, geteuid, getrlimit};
use serde::{Deserialize, Serialize};

use crate::clock::now_ns;

/// Counters at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Snapshot {
    at_ns: u64,
    broker_cpu_s: f64,
    load_cpu_s: f64,
    host_busy_s: f64,
    host_steal_s: f64,
    pressure_us: u64,
    broker_write_bytes: u64,
    device_write_bytes: u64,
    broker_rss_bytes: u64,
    broker_anonymous_bytes: u64,
    broker_switches: u64,
    broker_read_bytes: u64,
    page_faults: u64,
    device_flushes: u64,
    pub system_calls: Option<u64>,
}

/// Resource usage between two snapshots.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    pub seconds: f64,
    pub broker_cpu_s: f64,
    pub load_cpu_s: f64,
    /// CPU-seconds per second used by all other processes.
    pub foreign_cpus: f64,
    pub steal_share: f64,
    /// Share of the time in which some task waited for a CPU.
    pub cpu_pressure: f64,
    /// Bytes that the broker's process caused to be written (/proc/PID/io).
    pub broker_write_bytes: u64,
    /// Bytes written to the device by any process.
    pub device_write_bytes: u64,
    pub rss_bytes: u64,
    /// The growth of the nodes' resident anonymous memory; 0 if it shrank. Page faults do not show
    /// it, because a huge page counts as one.
    pub touched_bytes: u64,
    pub broker_switches: u64,
    /// Bytes that the broker's process caused to be read from the device.
    pub broker_read_bytes: u64,
    pub page_faults: u64,
    /// Flushes of the device's cache, by any process. A drive without a volatile cache gets none.
    pub device_flushes: u64,
    pub system_calls: Option<u64>,
}

impl Usage {
    /// The usage of remote brokers is unknown, and has the default value.
    pub fn is_measured(&self) -> bool {
        self.seconds > 0.0
    }

    /// Whether other processes or the hypervisor took so much CPU that this window is unreliable.
    pub fn is_noisy(&self) -> bool {
        self.foreign_cpus > 0.15 || self.steal_share > 0.02
    }
}

impl Snapshot {
    /// Sums the counters of all nodes of the system.
    pub fn take(brokers: &[u32], data: &Path) -> Snapshot {
        let (host_busy_s, host_steal_s) = host_cpu();
        let fields = device_statistics(data);
        let device = |at: usize| fields.get(at).copied().unwrap_or(0);
        let sum = |of: &dyn Fn(u32) -> u64| brokers.iter().map(|pid| of(*pid)).sum();
        Snapshot {
            at_ns: now_ns(),
            broker_cpu_s: cpu_seconds(brokers),
            load_cpu_s: process_cpu(std::process::id()),
            host_busy_s,
            host_steal_s,
            pressure_us: cpu_pressure_us(),
            broker_write_bytes: sum(&|pid| field(&proc_text(pid, "io"), "write_bytes:")),
            device_write_bytes: device(6) * SECTOR_BYTES,
            device_flushes: device(15),
            broker_rss_bytes: sum(&resident_of),
            broker_anonymous_bytes: anonymous_bytes(brokers),
            broker_switches: sum(&thread_switches),
            broker_read_bytes: sum(&|pid| field(&proc_text(pid, "io"), "read_bytes:")),
            page_faults: sum(&|pid| stat_sum(pid, [7, 9])),
            system_calls: None,
        }
    }

    /// Counts these processes as part of the load.
    pub fn with_load(self, pids: &[u32]) -> Snapshot {
        Snapshot { load_cpu_s: self.load_cpu_s + cpu_seconds(pids), ..self }
    }

    pub fn until(&self, end: &Snapshot) -> Usage {
        let seconds = (end.at_ns - self.at_ns) as f64 / 1e9;
        let broker = end.broker_cpu_s - self.broker_cpu_s;
        let load = end.load_cpu_s - self.load_cpu_s;
        let busy = end.host_busy_s - self.host_busy_s;
        let cpus = host_cpus() as f64;
        Usage {
            seconds,
            broker_cpu_s: broker,
            load_cpu_s: load,
            foreign_cpus: ((busy - broker - load) / seconds).max(0.0),
            steal_share: (end.host_steal_s - self.host_steal_s) / seconds / cpus,
            cpu_pressure: (end.pressure_us - self.pressure_us) as f64 / 1e6 / seconds,
            broker_write_bytes: end.broker_write_bytes - self.broker_write_bytes,
            device_write_bytes: end.device_write_bytes - self.device_write_bytes,
            rss_bytes: end.broker_rss_bytes,
            touched_bytes: end.broker_anonymous_bytes.saturating_sub(self.broker_anonymous_bytes),
            broker_switches: end.broker_switches.saturating_sub(self.broker_switches),
            broker_read_bytes: end.broker_read_bytes.saturating_sub(self.broker_read_bytes),
            page_faults: end.page_faults.saturating_sub(self.page_faults),
            device_flushes: end.device_flushes - self.device_flushes,
            system_calls: end.system_calls.zip(self.system_calls).map(|(end, start)| end - start),
        }
    }
}

/// User and system time of all nodes together.
pub fn cpu_seconds(pids: &[u32]) -> f64 {
    pids.iter().map(|pid| process_cpu(*pid)).sum()
}

/// Resident memory of all nodes together.
pub fn resident_bytes(pids: &[u32]) -> u64 {
    pids.iter().map(|pid| resident_of(*pid)).sum()
}

/// Resident memory of all nodes together, without mapped files such as the program itself.
pub fn anonymous_bytes(pids: &[u32]) -> u64 {
    pids.iter().map(|pid| 1024 * field(&proc_text(*pid, "status"), "RssAnon:")).sum()
}

/// The resident memory of the largest node.
pub fn resident_mib(pids: &[u32]) -> f64 {
    largest_mib(pids, "VmRSS:")
}

/// The most that any node has had resident.
pub fn peak_mib(pids: &[u32]) -> f64 {
    largest_mib(pids, "VmHWM:")
}

fn largest_mib(pids: &[u32], name: &str) -> f64 {
    pids.iter().map(|pid| field(&proc_text(*pid, "status"), name)).max().unwrap_or(0) as f64
        / 1024.0
}

fn resident_of(pid: u32) -> u64 {
    1024 * field(&proc_text(pid, "status"), "VmRSS:")
}

/// Waits up to `limit` for the device to go idle. I/O left over from builds, other systems and
/// deleted directories (a file system issues discards for freed blocks much later) would slow the
/// next node's first syncs.
pub fn wait_for_idle_device(data: &Path, limit: std::time::Duration) {
    const CALM: std::time::Duration = std::time::Duration::from_millis(500);
    rustix::fs::sync();
    let (start, mut calm_since) = (std::time::Instant::now(), std::time::Instant::now());
    let mut before = device_operations(data);
    while start.elapsed() < limit && calm_since.elapsed() < CALM {
        std::thread::sleep(std::time::Duration::from_millis(50));
        let now = device_operations(data);
        if now != before {
            (calm_since, before) = (std::time::Instant::now(), now);
        }
    }
}

/// The pages of all files that have not reached their device.
pub fn dirty_bytes() -> u64 {
    let text = read_to_string("/proc/meminfo").unwrap_or_default();
    1024 * (field(&text, "Dirty:") + field(&text, "Writeback:"))
}

/// Pins the calling thread, and with it the threads and processes that it starts.
pub fn pin_to(cpu: usize) -> Result<()> {
    host_probe::pin_to(&[cpu]).with_context(|| format!("pinning to CPU {cpu}"))
}

/// Keeps the CPUs out of deep idle states while the file is open, if the host allows it. A
/// privileged Millrace node does this itself, so Kafka would otherwise pay for slower wake-ups.
pub fn hold_cpu_latency_bound() -> Option<File> {
    let mut device = OpenOptions::new().write(true).open("/dev/cpu_dma_latency").ok()?;
    device.write_all(&0i32.to_ne_bytes()).ok().map(|()| device)
}

/// The tuning that the host allows, for the report.
pub fn tuning() -> (String, String) {
    let bound = match hold_cpu_latency_bound() {
        Some(_) => "CPU latency bound of 0 us for both systems, but not for unprivileged Millrace",
        None => "CPU latency bound not permitted",
    };
    let is_allowed = geteuid().is_root() || getrlimit(Resource::Rtprio).current != Some(0);
    let realtime = if is_allowed { "permitted" } else { "not permitted" };
    ("host tuning".to_owned(), format!("{bound}; real-time scheduling {realtime}"))
}

/// Facts of the machine for the report.
pub fn facts(data: &Path) -> Vec<(String, String)> {
    let line = |path: &str| read_to_string(path).unwrap_or_default().trim().to_owned();
    let cpu_info = line("/proc/cpuinfo");
    let model = cpu_info.lines().find_map(|l| l.strip_prefix("model name")?.split_once(": "));
    let memory = field(&line("/proc/meminfo"), "MemTotal:") / 1024;
    let cpus = host_cpus();
    let (device, kind) = mount_of(data);
    vec![
        ("kernel".to_owned(), line("/proc/sys/kernel/osrelease")),
        ("cpu".to_owned(), format!("{cpus} x {}", model.map_or("unknown", |(_, m)| m))),
        ("memory".to_owned(), format!("{memory} MiB")),
        ("data directory".to_owned(), format!("{device}, {kind}")),
        (
            "write cache".to_owned(),
            line(&format!("/sys/block/{}/queue/write_cache", disk(&device))),
        ),
    ]
}

/// CPUs of the machine, not only of this pinned process.
fn host_cpus() -> usize {
    let info = read_to_string("/proc/cpuinfo").unwrap_or_default();
    info.lines().filter(|line| line.starts_with("processor")).count().max(1)
}

fn disk(device: &str) -> &str {
    device.trim_start_matches("/dev/").trim_end_matches(|c: char| c.is_ascii_digit())
}

/// Device and file system of the longest mount point above `path`.
fn mount_of(path: &Path) -> (String, String) {
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mounts = read_to_string("/proc/mounts").unwrap_or_default();
    let parse = |line: &str| {
        let mut words = line.split(' ').map(str::to_owned);
        Some((words.next()?, words.next()?, words.next()?))
    };
    let above = mounts.lines().filter_map(parse).filter(|(_, at, _)| path.starts_with(at));
    let found = above.max_by_key(|(_, at, _)| at.len());
    found.map_or(Default::default(), |(device, _, kind)| (device, kind))
}

fn proc_text(pid: u32, name: &str) -> String {
    read_to_string(format!("/proc/{pid}/{name}")).unwrap_or_default()
}

/// The first number after `name` at the start of a line.
fn field(text: &str, name: &str) -> u64 {
    let rest = text.lines().find_map(|line| line.strip_prefix(name));
    rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}

const SECTOR_BYTES: u64 = 512;
const TICKS_PER_SECOND: f64 = 100.0;

/// User and system time of a whole process.
fn process_cpu(pid: u32) -> f64 {
    stat_sum(pid, [11, 12]) as f64 / TICKS_PER_SECOND
}

/// The sum of two fields of /proc/PID/stat, counted from the one after the name.
fn stat_sum(pid: u32, fields: [usize; 2]) -> u64 {
    let text = proc_text(pid, "stat");
    let rest = text.rsplit_once(')').map_or("", |(_, rest)| rest);
    fields.iter().filter_map(|at| rest.split_whitespace().nth(*at)?.parse::<u64>().ok()).sum()
}

fn thread_switches(pid: u32) -> u64 {
    let Ok(tasks) = std::fs::read_dir(format!("/proc/{pid}/task")) else {
        return 0;
    };
    let switches = |entry: std::fs::DirEntry| {
        let status = read_to_string(entry.path().join("status")).unwrap_or_default();
        field(&status, "voluntary_ctxt_switches:") + field(&status, "nonvoluntary_ctxt_switches:")
    };
    tasks.flatten().map(switches).sum()
}

/// Busy and stolen seconds of all CPUs.
fn host_cpu() -> (f64, f64) {
    let text = read_to_string("/proc/stat").unwrap_or_default();
    let first = text.lines().next().unwrap_or_default();
    let ticks: Vec<f64> = first.split_whitespace().skip(1).filter_map(|w| w.parse().ok()).collect();
    let at = |n: usize| ticks.get(n).copied().unwrap_or(0.0) / TICKS_PER_SECOND;
    // user, nice, system, irq, softirq
    (at(0) + at(1) + at(2) + at(5) + at(6), at(7))
}

fn cpu_pressure_us() -> u64 {
    let text = read_to_string("/proc/pressure/cpu").unwrap_or_default();
    let some = text.lines().find(|line| line.starts_with("some")).unwrap_or_default();
    some.split("total=").nth(1).and_then(|n| n.trim().parse().ok()).unwrap_or(0)
}

/// Completed writes, discards and flushes, and the number of operations in flight.
fn device_operations(data: &Path) -> [u64; 4] {
    let fields = device_statistics(data);
    [4, 11, 15, 8].map(|at| fields.get(at).copied().unwrap_or(0))
}

/// The fields after the device's name in /proc/diskstats.
fn device_statistics(data: &Path) -> Vec<u64> {
    let (device, _) = mount_of(data);
    let name = device.trim_start_matches("/dev/").to_owned();
    let text = read_to_string("/proc/diskstats").unwrap_or_default();
    let words = text.lines().map(|l| l.split_whitespace().collect::<Vec<_>>());
    let line = words.into_iter().find(|w| w.get(2).is_some_and(|n| *n == name));
    line.map(|w| w[3..].iter().map(|n| n.parse().unwrap_or(0)).collect()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use super::*;

    #[test]
    fn memory_counts_as_touched_once_it_is_written_and_not_when_it_is_freed() {
        const BYTES: usize = 128 << 20;
        // The other tests of this process allocate too.
        const HALF: u64 = BYTES as u64 / 2;
        let snapshot = || Snapshot::take(&[std::process::id()], Path::new("/"));

        let start = snapshot();
        let mut memory = black_box(vec![0u8; BYTES]);
        assert!(start.until(&snapshot()).touched_bytes < HALF);

        memory.iter_mut().step_by(4096).for_each(|byte| *byte = 1);
        black_box(&memory);
        let written = snapshot();
        assert!(start.until(&written).touched_bytes > HALF);

        drop(memory);
        assert_eq!(written.until(&snapshot()).touched_bytes, 0);
    }
}
