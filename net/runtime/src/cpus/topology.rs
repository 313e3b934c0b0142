//! Reads cores, NUMA nodes and isolation from /sys, before the shards start.
//!
//! Where /sys is hidden, each CPU counts as a core of one NUMA node, and as not isolated.

use std::fs;
use std::path::{Path, PathBuf};

use super::{Cpus, parse_list};

/// One hardware thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cpu {
    pub id: usize,
    /// The first CPU of its core. The kernel's `core_id` repeats in each socket.
    pub core: usize,
    /// The first CPU of its NUMA node.
    pub numa_node: usize,
    /// The kernel's load balancer moves no thread to or from this CPU.
    pub is_isolated: bool,
}

/// The CPUs that a process may use, in ascending order. Empty if they are unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology(pub(super) Vec<Cpu>);

impl Topology {
    /// The CPUs that the calling thread may use. An embedded node leaves them to its program.
    pub fn detect() -> Topology {
        #[cfg(not(simulation))]
        if !crate::embedding::is_embedded() {
            return Topology::read(Path::new("/"), &crate::world::affinity::allowed_cpus());
        }
        Topology::default()
    }

    /// Describes the `allowed` CPUs from the files below `root`.
    pub fn read(root: &Path, allowed: &Cpus) -> Topology {
        let (system, isolated) = (root.join("sys/devices/system"), isolated_cpus(root));
        let nodes = fs::read_dir(system.join("node")).into_iter().flatten().flatten();
        let nodes = Vec::from_iter(nodes.filter_map(|it| read_list(it.path().join("cpulist"))));
        let describe = |&id: &usize| {
            let core = read_list(system.join(format!("cpu/cpu{id}/topology/thread_siblings_list")));
            let node = nodes.iter().find(|cpus| cpus.contains(&id));
            Cpu {
                id,
                core: core.and_then(|cpus| cpus.first().copied()).unwrap_or(id),
                numa_node: node.and_then(|cpus| cpus.first().copied()).unwrap_or(0),
                is_isolated: isolated.as_ref().is_some_and(|cpus| cpus.contains(&id)),
            }
        };
        Topology(allowed.iter().map(describe).collect())
    }
}

/// The CPUs of `isolcpus` and of isolated cpusets, if the files below `root` report them.
pub fn isolated_cpus(root: &Path) -> Option<Cpus> {
    let at_boot = read_list(root.join("sys/devices/system/cpu/isolated"))?;
    Some(&at_boot | &read_list(root.join("sys/fs/cgroup/cpuset.cpus.isolated")).unwrap_or_default())
}

fn read_list(path: PathBuf) -> Option<Cpus> {
    parse_list(&fs::read_to_string(path).ok()?)
}
