//! Turns figures into findings: the measurements, the expectations, and the settings to change.
//!
//! Pure functions of the figures and the configuration. docs/operate/measuring.md states the rules.

use std::path::Path;
use std::time::Duration;

use config::{Durability, NodeConfig, WalBackend};

use super::figures::{DriveFigures, HostFigures, Latency, rate, time};
use crate::cli::check::{Finding, advice, good};
use crate::cli::run_node::escape;

/// A figure must differ from another by this factor to count as more than noise.
const MARGIN: f64 = 1.25;
/// With fewer writes, the p99 is a single outlier.
const SAMPLES_MIN: usize = 100;
const SLOW_SYNC: Duration = Duration::from_millis(2);
/// From this p99 on, a sync is slower than a disk that spins.
const SLOW_SYNC_TAIL: Duration = Duration::from_millis(20);
/// From this share of the time, pauses show in the p99.
const PAUSED_SHARE_MAX: f64 = 0.01;
/// The upper bound of `millrace.election.timeout.ms`.
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_millis(500);

pub(super) fn findings(host: &HostFigures, config: &NodeConfig) -> Vec<Finding> {
    let node = Node { host, config };
    let mut findings = Vec::from_iter(host.drives.iter().flat_map(describe));
    findings.extend(node.combined_rate());
    findings.extend(node.pauses());
    // Conclusions from only some of the drives would mislead.
    let dirs: usize = host.drives.iter().map(|drive| drive.dirs.len()).sum();
    if dirs == config.drives.dirs.len() && (host.drives.len() == 1 || host.combined_mb_s.is_some())
    {
        findings.extend([node.expected_latency(), node.expected_rate()]);
        let rules = [
            Node::wal_backend,
            Node::polling,
            Node::elections,
            Node::slow_syncs,
            Node::slow_drives,
        ];
        let changes = Vec::from_iter(rules.iter().filter_map(|rule| rule(&node)));
        findings.extend(changes.is_empty().then(|| good("settings", "nothing to change")));
        findings.extend(changes.into_iter().map(|text| advice("settings", text)));
    }
    findings
}

fn describe(drive: &DriveFigures) -> [Finding; 5] {
    const SHARED: &str = "these directories share one device, so they share its bandwidth and \
                          fail together; give each directory its own drive";
    let (name, device) = (drive.name(), &drive.device);
    let ring = drive.ring.map_or("not measured without io_uring".into(), |it| it.to_string());
    let reads = drive.read_mb_s.map_or("not measured without direct I/O".into(), rate);
    [
        match drive.dirs.len() {
            1 => good("drive", name),
            _ => advice("drive", format!("{name}: {SHARED}")),
        },
        rated("sync", drive.alone.p99, format!("{device} alone: {}", drive.alone)),
        rated(
            "sync",
            drive.commit_thread.p99,
            format!("{device} through the commit thread: {}", drive.commit_thread),
        ),
        rated(
            "sync",
            drive.ring.unwrap_or_default().p99,
            format!("{device} through the ring: {ring}"),
        ),
        good("bandwidth", format!("{device}: writes {}, reads {reads}", rate(drive.write_mb_s))),
    ]
}

/// A finding about syncs, which is good only if their `p99` is.
fn rated(subject: &'static str, p99: Duration, text: String) -> Finding {
    match p99 < SLOW_SYNC_TAIL {
        true => good(subject, text),
        false => {
            advice(subject, format!("{text}; that p99 is slow: use an idle host or a faster drive"))
        }
    }
}

/// A node with this configuration on this host.
struct Node<'a> {
    host: &'a HostFigures,
    config: &'a NodeConfig,
}

/// A data directory and its drive.
type Directory<'a> = (&'a Path, &'a DriveFigures);

impl Node<'_> {
    fn combined_rate(&self) -> Option<Finding> {
        let combined = self.host.combined_mb_s?;
        let sum: f64 = self.host.drives.iter().map(|drive| drive.write_mb_s).sum();
        let text = format!("all drives at once: writes {}", rate(combined));
        let remedy = "look for a shared controller, or a limit of the virtual machine";
        Some(match sum > combined * MARGIN {
            true => advice("bandwidth", format!("{text} instead of {}; {remedy}", rate(sum))),
            false => good("bandwidth", text),
        })
    }

    fn pauses(&self) -> Option<Finding> {
        let cpus = &self.host.cpus;
        let (cpu, worst) = cpus.iter().max_by(|a, b| a.1.share().total_cmp(&b.1.share()))?;
        let text = format!(
            "{:.2}% of the time on the worst of {} CPU(s){}, longest {}",
            100.0 * worst.share(),
            cpus.len(),
            cpu.map(|cpu| format!(" (CPU {cpu})")).unwrap_or_default(),
            time(self.longest_pause()),
        );
        let remedy = "give the node CPUs that no other program or virtual machine uses";
        Some(match self.has_quiet_cpus() {
            true => good("pauses", text),
            false => advice("pauses", format!("{text}; {remedy}")),
        })
    }

    fn expected_latency(&self) -> Finding {
        let [p50, p99] = [self.slowest(|it| it.p50), self.slowest(|it| it.p99)].map(time);
        let text = format!(
            "a synced produce takes at least p50 {p50}, p99 {p99} (the slowest drive's sync), plus \
             one network round trip, or two with replicas"
        );
        rated("expect", self.slowest(|it| it.p99), text)
    }

    fn expected_rate(&self) -> Finding {
        let (bandwidth, writes) = (self.bandwidth(&self.used()), 1 + self.wal_copies());
        let small = format!(
            "{} in small batches (written {writes} times)",
            rate(bandwidth / writes as f64)
        );
        let large = match self.config.extent_bytes_min {
            Some(_) => format!("{} in large batches (written once)", rate(bandwidth)),
            None => "the same in large batches".to_owned(),
        };
        good("expect", format!("the drives take up to {small} and {large}, replication included"))
    }

    fn wal_backend(&self) -> Option<String> {
        let wins = |other: Latency, current: Latency| {
            other.samples >= SAMPLES_MIN
                && other.p50.mul_f64(MARGIN) < current.p50
                && other.p99 <= current.p99
        };
        let paths = self.used().into_iter().map(|(_, it)| Some((it.commit_thread, it.ring?)));
        let mut paths = paths.collect::<Option<Vec<_>>>()?.into_iter();
        let text = match self.config.wal_backend {
            WalBackend::CommitThread => paths.all(|(thread, ring)| wins(ring, thread)).then_some(
                "the ring syncs faster; set `millrace.wal.backend=io_uring`, and confirm that under \
                 load, because busy CPUs delay the ring more",
            ),
            // The ring's weakness is its tail, so the p99 alone is a reason to return.
            WalBackend::IoUring => paths
                .any(|(thread, ring)| {
                    wins(thread, ring) || (ring.samples >= SAMPLES_MIN && 2 * thread.p99 < ring.p99)
                })
                .then_some("the commit thread syncs faster; set `millrace.wal.backend=commit_thread`"),
        };
        text.map(str::to_owned)
    }

    fn polling(&self) -> Option<String> {
        let is_pinned = self.host.cpus.iter().all(|(cpu, _)| cpu.is_some());
        let waits = |(_, it): &Directory<'_>| {
            self.commit(it).p50 > it.alone.p50.mul_f64(MARGIN) && self.commit(it).p50 < SLOW_SYNC
        };
        let text = match (self.config.spin.is_zero(), self.has_quiet_cpus()) {
            (false, false) => {
                "polling needs dedicated CPUs; until then set `millrace.shards.spin.us=0`"
            }
            (true, true) if is_pinned && self.used().iter().all(waits) => {
                "wake-ups are a large part of a sync; if each shard may occupy a whole CPU, set \
                 `millrace.shards.spin.us=1000000`"
            }
            _ => return None,
        };
        Some(text.to_owned())
    }

    /// A run of seconds misses the worst stalls, so half of the timeout is already too long.
    fn elections(&self) -> Option<String> {
        let syncs = self.used().into_iter().flat_map(|(_, drive)| drive.syncs());
        let stall = syncs.map(|it| it.longest).fold(self.longest_pause(), Duration::max);
        let remedy = match self.config.election_timeout < ELECTION_TIMEOUT_MAX {
            true => "set `millrace.election.timeout.ms=500` on all nodes",
            false => "the election timeout is at its maximum, so use steadier drives or CPUs",
        };
        (2 * stall >= self.config.election_timeout)
            .then(|| format!("stalls of {} risk needless elections; {remedy}", time(stall)))
    }

    /// A drive is slow only if it is slow on every path.
    fn slow_syncs(&self) -> Option<String> {
        let best = |(_, drive): Directory<'_>| drive.syncs().map(|it| it.p50).min();
        let p50 = self.used().into_iter().filter_map(best).max()?;
        (p50 >= SLOW_SYNC && self.config.durability == Durability::Disk).then(|| {
            format!(
                "a sync takes {}; use drives with power-loss protection, or set \
                 `millrace.durability=memory` on topics that may lose their last records in a power \
                 failure",
                time(p50)
            )
        })
    }

    fn slow_drives(&self) -> Option<String> {
        let used = self.used();
        let fastest = used.iter().map(|(_, drive)| drive.write_mb_s).fold(0.0, f64::max);
        let (slow, rest): (Vec<Directory<'_>>, Vec<_>) =
            used.iter().copied().partition(|(_, drive)| 2.0 * drive.write_mb_s < fastest);
        if self.bandwidth(&rest) <= self.bandwidth(&used) * MARGIN {
            return None;
        }
        let names = Vec::from_iter(slow.iter().map(|(dir, _)| dir.to_string_lossy())).join(", ");
        let mut text = format!("the rate is limited by {names}; use drives of equal speed");
        let cordoned = self.config.drives.cordoned.iter().map(Path::new);
        // Otherwise a WAL copy would stay on a slow drive.
        if rest.iter().filter(|(dir, _)| !self.is_cordoned(dir)).count() >= self.wal_copies() {
            let dirs = Vec::from_iter(cordoned.chain(slow.iter().map(|it| it.0)).map(escape));
            text += &format!(", or set `cordoned.log.dirs={}`", dirs.join(","));
        }
        Some(text)
    }

    /// The directories that get writes. Cordoned directories do if the WAL needs them.
    fn used(&self) -> Vec<Directory<'_>> {
        let drives = self.host.drives.iter();
        let all = drives.flat_map(|drive| drive.dirs.iter().map(move |dir| (dir.as_path(), drive)));
        let open = Vec::from_iter(all.clone().filter(|(dir, _)| !self.is_cordoned(dir)));
        if open.len() >= self.wal_copies() { open } else { all.collect() }
    }

    fn is_cordoned(&self, dir: &Path) -> bool {
        self.config.drives.cordoned.iter().any(|it| it == "*" || Path::new(it) == dir)
    }

    fn wal_copies(&self) -> usize {
        self.config.drives.wal_copies.min(self.config.drives.dirs.len())
    }

    /// The MB/s at which an even load on `dirs` saturates the first drive, or what they share.
    fn bandwidth(&self, dirs: &[Directory<'_>]) -> f64 {
        let limits = dirs.iter().map(|(_, drive)| {
            let on_drive = dirs.iter().filter(|(_, it)| it.device == drive.device).count();
            drive.write_mb_s * dirs.len() as f64 / on_drive as f64
        });
        limits.chain(self.host.combined_mb_s).fold(f64::INFINITY, f64::min)
    }

    /// The latency of the configured path. Without io_uring, a thread writes on either path.
    fn commit(&self, drive: &DriveFigures) -> Latency {
        match self.config.wal_backend {
            WalBackend::CommitThread => drive.commit_thread,
            WalBackend::IoUring => drive.ring.unwrap_or(drive.commit_thread),
        }
    }

    fn slowest(&self, figure: fn(Latency) -> Duration) -> Duration {
        self.used().iter().map(|(_, drive)| figure(self.commit(drive))).max().unwrap_or_default()
    }

    fn longest_pause(&self) -> Duration {
        self.host.cpus.iter().map(|(_, pauses)| pauses.longest).max().unwrap_or_default()
    }

    fn has_quiet_cpus(&self) -> bool {
        self.host.cpus.iter().all(|(_, pauses)| pauses.share() < PAUSED_SHARE_MAX)
    }
}
