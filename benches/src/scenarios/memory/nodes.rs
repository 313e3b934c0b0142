//! Starts the nodes of a memory scenario, and reads their memory.

use anyhow::Result;
use tempfile::TempDir;

use crate::host::resident_bytes;
use crate::scenarios::Settings;
use crate::systems::{Cluster, Place, System};

pub const MIB: f64 = (1 << 20) as f64;

/// Running nodes with `properties`, which `MILLRACE_SET` overrides, and their directory.
pub fn start(place: &Place, properties: &str) -> Result<(Cluster, TempDir)> {
    let dir = tempfile::Builder::new().prefix("memory-").tempdir_in(&place.dir)?;
    let mut cluster = Cluster::format(System::Millrace, dir.path(), place)?;
    for member in cluster.members() {
        let file = std::fs::read_to_string(member.config_file())?;
        member.configure(&format!("{properties}\n{file}"))?;
    }
    cluster.start()?;
    cluster.ready()?;
    Ok((cluster, dir))
}

/// The sizes that `--partitions` gives, else N and 10 N.
pub fn sizes(settings: &Settings, n: i32) -> Vec<i32> {
    match (settings.partitions.is_empty(), settings.quick) {
        (false, _) => settings.partitions.clone(),
        (true, true) => vec![n],
        (true, false) => vec![n, 10 * n],
    }
}

/// The resident memory of the largest node.
pub fn resident_mib(cluster: &Cluster) -> f64 {
    cluster.pids().iter().map(|pid| resident_bytes(&[*pid])).max().unwrap_or(0) as f64 / MIB
}

/// The most that any node has had resident, as the kernel records it.
pub fn peak_mib(cluster: &Cluster) -> f64 {
    let peak_kib = |pid: &u32| -> Option<u64> {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
        line.split_whitespace().next()?.parse().ok()
    };
    cluster.pids().iter().filter_map(peak_kib).max().unwrap_or(0) as f64 / 1024.0
}
