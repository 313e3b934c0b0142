//! `millrace check`: inspects the host and reports what to change before a broker runs on it.
//!
//! Reads files under /proc and /sys, and starts and stops trial shards. Each finding is one
//! sentence with the remedy, listed under the subject that has to change. The exit code is 1 if the
//! broker cannot start here.
#![allow(
    clippy::disallowed_methods,
    reason = "the check reads the host itself; no shard runs in this process"
)]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use runtime::shards::{
    CpuLatency, EXECUTOR, IS_GLOMMIO, IoBackend, Options, Pinning, Realtime, StartError,
};
use serde_json::{Value, json};

use super::file_access;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// No change is needed.
    Good,
    /// A change would only lower the latency.
    Latency,
    /// The broker works, but with a risk or with less headroom.
    Advice,
    /// The broker cannot start.
    Fatal,
}

impl Level {
    fn name(self) -> &'static str {
        match self {
            Level::Good => "ok",
            Level::Latency => "latency",
            Level::Advice => "advice",
            Level::Fatal => "FATAL",
        }
    }

    /// Scripts know three levels, so the JSON marks advice on latency with a field of its own.
    fn json_name(self) -> &'static str {
        if self == Level::Latency { Level::Advice.name() } else { self.name() }
    }
}

/// The result of one check.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The checked aspect of the host.
    pub subject: &'static str,
    /// The severity.
    pub level: Level,
    /// The observation and, unless the level is good, the remedy.
    pub text: String,
}

impl Finding {
    /// Reads a row of [`to_json`].
    pub(super) fn from_json(row: &Value) -> Option<Finding> {
        let levels = [Level::Good, Level::Advice, Level::Fatal];
        let level = levels.into_iter().find(|level| row["level"] == level.name())?;
        let level = if row["for_latency"] == true { Level::Latency } else { level };
        let subject = row["subject"].as_str()?.to_owned().leak();
        Some(Finding { subject, level, text: row["text"].as_str()?.to_owned() })
    }
}

pub(super) fn good(subject: &'static str, text: impl Into<String>) -> Finding {
    Finding { subject, level: Level::Good, text: text.into() }
}

pub(super) fn advice(subject: &'static str, text: impl Into<String>) -> Finding {
    Finding { subject, level: Level::Advice, text: text.into() }
}

pub(super) fn for_latency(subject: &'static str, text: impl Into<String>) -> Finding {
    Finding { subject, level: Level::Latency, text: text.into() }
}

pub(super) fn fatal(subject: &'static str, text: impl Into<String>) -> Finding {
    Finding { subject, level: Level::Fatal, text: text.into() }
}

/// Checks the host for a broker that keeps its data in `data`.
pub fn inspect(data: &Path) -> Vec<Finding> {
    let trial = Trial::run(data);
    let no_io_uring = start_error(Options { io_backend: IoBackend::IoUring, ..Options::default() });
    let release = read("/proc/sys/kernel/osrelease").unwrap_or_default();
    let mut findings = vec![kernel(&release), executor(&trial), io_uring(no_io_uring.as_ref())];
    findings.extend([open_files(&trial), locked_memory()]);
    let count = std::thread::available_parallelism().map_or(1, usize::from);
    findings.extend([cpus(count), directory(data), free_space(&trial)]);
    findings.extend(storage(&existing_parent(data)));
    findings.push(super::memory_plan::host_finding());
    findings.extend([swappiness(), fresh_memory(), realtime(), cpu_latency()]);
    let one_shard_each = Options { count, pin: Pinning::IfCpusFilled, ..Options::default() };
    findings.extend(super::check_cpus::inspect(&one_shard_each));
    findings.extend(super::check_latency::inspect(Path::new("/"), None));
    findings
}

/// The result of starting one shard.
struct Trial {
    start_error: Option<StartError>,
    /// Bytes free for the data directory.
    available: Option<u64>,
}

impl Trial {
    fn run(data: &Path) -> Trial {
        let seen = Arc::<OnceLock<u64>>::default();
        let (available, at) = (seen.clone(), existing_parent(data));
        let probe = move |_: runtime::shards::Context<()>| {
            let (available, at) = (available.clone(), at.clone());
            async move {
                if let Ok(space) = runtime::fs::disk_space(&at).await {
                    let _ = available.set(space.available);
                }
            }
        };
        let start_error = runtime::shards::run(Default::default(), probe).err();
        Trial { start_error, available: seen.get().copied() }
    }
}

/// Starts a shard with these options. Returns the error if that fails.
pub(super) fn start_error(options: Options) -> Option<StartError> {
    runtime::shards::run(options, |_: runtime::shards::Context<()>| async {}).err()
}

fn realtime() -> Finding {
    match start_error(Options { realtime: Realtime::Priority(1), ..Options::default() }) {
        Some(StartError::Realtime { source, .. }) => for_latency(
            "scheduling",
            format!(
                "no real-time priority ({source}), so other programs delay the shards; set \
                 `LimitRTPRIO=1`, as the supplied systemd unit does, or grant CAP_SYS_NICE"
            ),
        ),
        Some(StartError::NotOnGlommio { .. }) => {
            good("scheduling", "glommio's shards run in the ordinary class")
        }
        Some(_) => for_latency("scheduling", "unknown until a shard starts"),
        None => good("scheduling", "shards get real-time priority while they are lightly loaded"),
    }
}

fn cpu_latency() -> Finding {
    let wanted = CpuLatency::AtMost(Duration::ZERO);
    match start_error(Options { cpu_latency: wanted, ..Options::default() }) {
        Some(StartError::CpuLatency { source }) => for_latency(
            "wake-up",
            format!(
                "CPUs halt between synced writes ({source}); give the broker's user write access \
                 to /dev/cpu_dma_latency, as the supplied systemd unit does, and each write is some \
                 tens of microseconds faster"
            ),
        ),
        Some(_) => for_latency("wake-up", "unknown until a shard starts"),
        None => good("wake-up", "CPUs are kept awake while synced writes come in"),
    }
}

pub(super) fn to_json(findings: &[Finding]) -> Value {
    let row = |f: &Finding| {
        let (level, for_latency) = (f.level.json_name(), f.level == Level::Latency);
        json!({"subject": f.subject, "level": level, "for_latency": for_latency, "text": f.text})
    };
    findings.iter().map(row).collect()
}

/// Prints findings as lines or JSON; returns the exit code.
pub fn report(findings: &[Finding], as_json: bool) -> i32 {
    if as_json {
        super::logs::print_result(to_json(findings));
    } else {
        for f in findings {
            super::logs::print_result(format_args!(
                "{:7} {:14} {}",
                f.level.name(),
                f.subject,
                f.text
            ));
        }
    }
    i32::from(findings.iter().any(|f| f.level == Level::Fatal))
}

pub(super) fn read(path: impl AsRef<Path>) -> Option<String> {
    fs::read_to_string(path).ok().map(|s| s.trim().to_owned())
}

fn kernel(release: &str) -> Finding {
    let mut numbers = release.split(['.', '-']).map_while(|n| n.parse::<u32>().ok());
    match (numbers.next(), numbers.next()) {
        (Some(major), Some(minor)) if (major, minor) >= (5, 15) => {
            good("kernel", format!("Linux {release}"))
        }
        (Some(_), Some(_)) => {
            fatal("kernel", format!("Linux {release} is too old; run Linux 5.15 or newer"))
        }
        _ => advice("kernel", format!("the release `{release}` cannot be read")),
    }
}

fn executor(trial: &Trial) -> Finding {
    match &trial.start_error {
        None => good("executor", format!("{EXECUTOR}: a shard starts and stops")),
        // These have findings of their own.
        Some(StartError::NofileTooLow { .. } | StartError::GlommioNeedsIoUring(_)) => {
            advice("executor", format!("{EXECUTOR}: cannot start, for the reason below"))
        }
        Some(error) => fatal("executor", format!("{EXECUTOR}: {error}")),
    }
}

/// `failure` is why a shard that requires io_uring did not start.
fn io_uring(failure: Option<&StartError>) -> Finding {
    match failure {
        None => good("io_uring", "available"),
        Some(StartError::IoUring(reason)) => {
            advice("io_uring", format!("the broker falls back to epoll, because {reason}"))
        }
        Some(error @ StartError::GlommioNeedsIoUring(_)) => fatal("io_uring", error.to_string()),
        Some(_) => advice("io_uring", "unknown until a shard starts"),
    }
}

/// Soft and hard limit of this process.
pub(super) fn limit(name: &str) -> Option<(u64, u64)> {
    let limits = read("/proc/self/limits")?;
    let line = limits.lines().find(|l| l.starts_with(name))?;
    let mut fields = line[name.len()..].split_whitespace().map(|f| match f {
        "unlimited" => u64::MAX,
        n => n.parse().unwrap_or(0),
    });
    Some((fields.next()?, fields.next()?))
}

fn open_files(trial: &Trial) -> Finding {
    if let Some(error @ StartError::NofileTooLow { .. }) = &trial.start_error {
        return fatal("open files", error.to_string());
    }
    match limit("Max open files") {
        Some((_, hard)) if hard >= 65_536 => good("open files", format!("hard limit {hard}")),
        Some((_, hard)) => advice(
            "open files",
            format!(
                "the hard limit is {hard}; for many connections, set `LimitNOFILE=1048576`, as \
                 the supplied systemd unit does"
            ),
        ),
        None => advice("open files", "the limit cannot be read from /proc/self/limits"),
    }
}

/// Only io_uring's rings count as locked memory.
fn locked_memory() -> Finding {
    /// The rings of many shards and nodes, which share one limit per user.
    const ENOUGH: u64 = if IS_GLOMMIO { 64 << 20 } else { 8 << 20 };
    match limit("Max locked memory") {
        Some((_, u64::MAX)) => good("locked memory", "unlimited"),
        Some((_, hard)) if hard >= ENOUGH => good("locked memory", format!("{hard} bytes")),
        Some((_, hard)) => advice(
            "locked memory",
            format!(
                "the hard limit is {hard} bytes, and some kernels count io_uring's rings against \
                 it; set `LimitMEMLOCK=infinity`, as the supplied systemd unit does"
            ),
        ),
        None => advice("locked memory", "the limit cannot be read from /proc/self/limits"),
    }
}

fn cpus(count: usize) -> Finding {
    let governor = read("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor");
    match governor.as_deref() {
        Some("powersave") => for_latency(
            "cpus",
            format!(
                "{count} usable, governor powersave; run `cpupower frequency-set -g performance` \
                 for low latency"
            ),
        ),
        _ => good("cpus", format!("{count} usable, one shard each")),
    }
}

fn swappiness() -> Finding {
    match read("/proc/swaps").map(|s| s.lines().count()) {
        Some(0 | 1) | None => good("swap", "none"),
        Some(_) => advice("swap", "swap is on; run `swapoff -a` or set vm.swappiness=1"),
    }
}

/// A guest that returns free pages to its host stalls whenever it uses one of them again.
fn fresh_memory() -> Finding {
    let devices = fs::read_dir("/sys/bus/virtio/drivers/virtio_balloon").into_iter().flatten();
    let features = devices.flatten().filter_map(|device| read(device.path().join("features")));
    match features.into_iter().any(|bits| reports_free_pages(&bits)) {
        true => for_latency(
            "memory",
            "this virtual machine returns free pages to its host (free page reporting) and stalls \
             when it reuses one, for milliseconds per huge page; disable free page reporting on \
             the host",
        ),
        false => good("memory", "no free page reporting"),
    }
}

/// `VIRTIO_BALLOON_F_REPORTING`, bit 5; the kernel prints bit 0 first.
fn reports_free_pages(features: &str) -> bool {
    features.trim().as_bytes().get(5) == Some(&b'1')
}

/// Checks that this user can write to the directory, or create it, and may use the files in it.
fn directory(data: &Path) -> Finding {
    if let Err(message) = file_access::check(data) {
        return fatal("data", message);
    }
    let at = existing_parent(data);
    match probe_write(&at) {
        Ok(()) => match file_access::warning(data) {
            Some(warning) => advice("data", warning),
            None => good("data", format!("{} can be written to", at.display())),
        },
        Err(e) => fatal(
            "data",
            format!("{}: {e}; let the broker's user write or choose another --data", at.display()),
        ),
    }
}

/// Creates and removes a file in `dir`.
pub(super) fn probe_write(dir: &Path) -> std::io::Result<()> {
    let probe = dir.join(format!(".millrace-check-{}", std::process::id()));
    let written = fs::write(&probe, []);
    let _ = fs::remove_file(&probe);
    written
}

/// Less than this is used up within minutes.
const FREE_BYTES_MIN: u64 = 4 << 30;

fn free_space(trial: &Trial) -> Finding {
    match trial.available {
        Some(bytes) if bytes >= FREE_BYTES_MIN => {
            good("free space", format!("{} GiB", bytes >> 30))
        }
        Some(bytes) => advice(
            "free space",
            format!(
                "{} MiB; free some space, produce is rejected below millrace.disk.reserve.bytes",
                bytes >> 20
            ),
        ),
        None => advice("free space", "unknown until a shard starts"),
    }
}

pub(super) fn existing_parent(path: &Path) -> PathBuf {
    let mut at = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    while !at.exists() && at.pop() {}
    at
}

fn storage(dir: &Path) -> Vec<Finding> {
    let mut findings = Vec::new();
    let Some((device, fs_type)) = mount_of(dir) else {
        return vec![advice(
            "storage",
            format!("the file system of {} is not in /proc/self/mountinfo", dir.display()),
        )];
    };
    findings.push(match fs_type.as_str() {
        "xfs" => good("file system", "xfs"),
        "ext4" => for_latency("file system", "ext4 works; xfs has fewer latency outliers"),
        "tmpfs" => advice("file system", "tmpfs loses everything at a power failure; use a disk"),
        other => advice("file system", format!("{other} is not tested; use xfs or ext4")),
    });
    let cache = format!("/sys/dev/block/{device}/queue/write_cache");
    let parent_cache = format!("/sys/dev/block/{device}/../queue/write_cache");
    findings.push(match read(cache).or_else(|| read(parent_cache)).as_deref() {
        Some("write through") => good("disk cache", "write through: a sync costs a plain write"),
        Some("write back") => for_latency(
            "disk cache",
            "write back (volatile): each commit flushes it; drives with power-loss protection \
             commit faster",
        ),
        _ => for_latency("disk cache", "the device does not report whether its cache is volatile"),
    });
    findings
}

/// `major:minor` and type of the file system that holds `dir`.
pub(super) fn mount_of(dir: &Path) -> Option<(String, String)> {
    let mounts = read("/proc/self/mountinfo")?;
    let mut best: Option<(usize, String, String)> = None;
    for line in mounts.lines() {
        let (head, tail) = line.split_once(" - ")?;
        let mut head = head.split(' ').skip(2);
        let (device, _root, point) = (head.next()?, head.next()?, head.next()?);
        let longer = best.as_ref().is_none_or(|b| point.len() >= b.0);
        if dir.starts_with(point) && longer {
            let fs_type = tail.split(' ').next()?.to_owned();
            best = Some((point.len(), device.to_owned(), fs_type));
        }
    }
    best.map(|(_, device, fs_type)| (device, fs_type))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_before_5_15_fails_the_check() {
        let status = |release| report(&[kernel(release)], false);
        assert_eq!(["4.19.0-27", "5.10.0", "5.15.0-91", "6.1"].map(status), [1, 1, 0, 0]);
    }

    #[test]
    fn every_finding_has_a_text_and_only_a_fatal_one_fails_the_check() {
        let findings = inspect(Path::new("/tmp/does/not/exist/yet"));
        assert!(findings.len() >= 10);
        assert!(findings.iter().all(|f| !f.text.is_empty()));
        assert_eq!(report(&[fatal("x", "y")], true), 1);
        assert_eq!(report(&[good("x", "y"), advice("x", "z")], false), 0);
    }

    #[test]
    fn advice_on_latency_has_its_own_label_and_stays_advice_in_json() {
        let rows = to_json(&[for_latency("x", "y"), advice("x", "y")]);
        for (row, label) in rows.as_array().unwrap().iter().zip(["latency", "advice"]) {
            assert_eq!(row["level"], "advice");
            assert_eq!(Finding::from_json(row).unwrap().level.name(), label);
        }
        let tuning =
            inspect(Path::new("/tmp")).into_iter().filter(|f| f.subject == "latency tuning");
        let levels = Vec::from_iter(tuning.map(|f| f.level));
        assert!(!levels.is_empty() && !levels.contains(&Level::Advice), "{levels:?}");
    }

    #[test]
    fn a_balloon_that_reports_free_pages_has_its_sixth_bit_set() {
        assert!(reports_free_pages("01100101000\n"));
        assert!(!reports_free_pages("01100001000\n"));
        assert!(!reports_free_pages(""));
    }
}
