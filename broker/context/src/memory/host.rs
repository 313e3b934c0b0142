//! The memory that the host allows the process, and the default budget that follows from it.
//!
//! Read once, before the shards start. Source: the kernel's `cgroup-v2.rst`, `cgroup-v1/memory.rst`
//! and `proc_pid_mountinfo(5)`.

use std::fmt;
use std::path::{Path, PathBuf};

use config::NodeConfig;

/// The default budget in percent of a cgroup's limit. Resident memory may reach 1.25 times the
/// budget, and the cgroup also pays for socket buffers and dirty pages.
const CGROUP_PERCENT: u64 = 70;
/// The default budget in percent of RAM. The rest is page cache for lagging consumers.
const RAM_PERCENT: u64 = 50;
/// The RAM that is assumed where `/proc` is missing, and in the simulator.
const ASSUMED_RAM_BYTES: u64 = 32 << 30;

/// Where the size of the budget comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BudgetSource {
    /// `millrace.memory.bytes`.
    Configured,
    /// The limit of the process's cgroup or of an ancestor.
    Cgroup,
    /// The host's RAM.
    Ram,
}

impl fmt::Display for BudgetSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BudgetSource::Configured => f.write_str("millrace.memory.bytes"),
            BudgetSource::Cgroup => write!(f, "{CGROUP_PERCENT}% of the cgroup limit"),
            BudgetSource::Ram => write!(f, "{RAM_PERCENT}% of RAM"),
        }
    }
}

/// The memory limits of the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostMemory {
    /// Installed memory.
    pub ram_bytes: u64,
    /// The lowest limit of the process's cgroup and its ancestors, if it is below the RAM.
    pub cgroup_bytes: Option<u64>,
}

impl HostMemory {
    /// Reads `/proc` and the cgroup file systems. Blocks.
    #[allow(clippy::disallowed_methods, reason = "runs before the shards start")]
    pub fn detect() -> HostMemory {
        HostMemory::read(|path| match cfg!(simulation) {
            true => None,
            false => std::fs::read_to_string(path).ok(),
        })
    }

    fn read(file: impl Fn(&Path) -> Option<String>) -> HostMemory {
        let text = |path: &str| file(Path::new(path)).unwrap_or_default();
        let ram_bytes = total_bytes(&text("/proc/meminfo")).unwrap_or(ASSUMED_RAM_BYTES);
        let files = limit_files(&text("/proc/self/cgroup"), &text("/proc/self/mountinfo"));
        // "max" does not parse, and version 1 shows a huge number for no limit.
        let limits = files.iter().filter_map(|path| file(path)?.trim().parse::<u64>().ok());
        HostMemory { ram_bytes, cgroup_bytes: limits.filter(|limit| *limit < ram_bytes).min() }
    }

    /// The most memory that the process can get.
    pub fn limit_bytes(&self) -> u64 {
        self.cgroup_bytes.unwrap_or(self.ram_bytes)
    }

    /// The budget of a node without `millrace.memory.bytes`.
    pub fn default_budget(&self) -> (u64, BudgetSource) {
        match self.cgroup_bytes {
            Some(limit) => (limit / 100 * CGROUP_PERCENT, BudgetSource::Cgroup),
            None => (self.ram_bytes / 100 * RAM_PERCENT, BudgetSource::Ram),
        }
    }

    /// The budget of a node with `config` on this host.
    pub fn budget(&self, config: &NodeConfig) -> (u64, BudgetSource) {
        let configured = config.memory_bytes.map(|bytes| (bytes, BudgetSource::Configured));
        configured.unwrap_or_else(|| self.default_budget())
    }
}

fn total_bytes(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// The files that may hold a memory limit of the process's cgroup or of a visible ancestor.
fn limit_files(cgroups: &str, mounts: &str) -> Vec<PathBuf> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let mut files = Vec::new();
    for mount in mounts.lines() {
        let Some((place, kind)) = mount.split_once(" - ") else { continue };
        let place: Vec<&str> = place.split(' ').collect();
        let kind: Vec<&str> = kind.split(' ').collect();
        let [_, _, _, root, point, ..] = place[..] else { continue };
        let (is_unified, names): (bool, &[&str]) = match kind[..] {
            ["cgroup2", ..] => (true, &["memory.max", "memory.high"]),
            ["cgroup", _, options, ..] if has_memory(options) => {
                (false, &["memory.limit_in_bytes"])
            }
            _ => continue,
        };
        let own = cgroups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let matches = if is_unified { controllers.is_empty() } else { has_memory(controllers) };
            matches.then_some(path)
        });
        // A container sees its own cgroup as the root of the mount.
        let below = own.and_then(|own| Path::new(own).strip_prefix(unescape(root)).ok());
        let point = PathBuf::from(unescape(point));
        for level in below.unwrap_or(Path::new("")).ancestors() {
            files.extend(names.iter().map(|name| point.join(level).join(name)));
        }
    }
    files
}

/// Decodes the octal escapes of `mountinfo`. Names of systemd units contain backslashes.
fn unescape(path: &str) -> String {
    path.replace("\\040", " ").replace("\\134", "\\")
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNIFIED: &str = "30 24 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw\n";

    fn host(cgroups: &str, mounts: &str, limits: &[(&str, &str)]) -> HostMemory {
        let proc = [
            ("/proc/meminfo", "MemTotal:        1000000 kB\nMemFree: 1 kB\n"),
            ("/proc/self/cgroup", cgroups),
            ("/proc/self/mountinfo", mounts),
        ];
        HostMemory::read(|path| {
            let found = proc.iter().chain(limits).find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn the_lowest_limit_of_nested_cgroups_applies() {
        let limits = [
            ("/sys/fs/cgroup/a/b/c/memory.max", "max\n"),
            ("/sys/fs/cgroup/a/b/memory.max", "900000\n"),
            ("/sys/fs/cgroup/a/memory.high", "500000\n"),
            ("/sys/fs/cgroup/other/memory.max", "1\n"),
        ];
        let host = host("0::/a/b/c\n", UNIFIED, &limits);
        assert_eq!(host.default_budget(), (350_000, BudgetSource::Cgroup));
    }

    #[test]
    fn a_container_finds_its_limit_at_the_root_of_the_mount() {
        let unified = host("0::/\n", UNIFIED, &[("/sys/fs/cgroup/memory.max", "4096\n")]);
        assert_eq!(unified.cgroup_bytes, Some(4096));
        let mounts = "9 8 0:3 /docker/x /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n";
        let limits = [("/sys/fs/cgroup/memory/memory.limit_in_bytes", "8192\n")];
        assert_eq!(host("4:memory:/docker/x\n0::/\n", mounts, &limits).cgroup_bytes, Some(8192));
    }

    #[test]
    fn without_a_limit_the_budget_is_half_of_the_ram() {
        let mounts = "9 8 0:3 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n";
        let limits = [("/sys/fs/cgroup/memory/a/memory.limit_in_bytes", "9223372036854771712\n")];
        let host = host("4:memory:/a\n", mounts, &limits);
        assert_eq!(host.default_budget(), (512_000_000, BudgetSource::Ram));
    }
}
