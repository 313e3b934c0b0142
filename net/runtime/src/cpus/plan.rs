//! Assigns CPUs to every thread of a node. [`CpuPlan::new`] is pure.
//!
//! Invariants:
//! - a set with an isolated CPU has no other CPU, because the kernel would not balance it;
//! - pinned shards share a core only if no equally isolated core is free;
//! - while a CPU is spare, no other thread runs on the CPU of a pinned shard that polls.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::Cpus;
use super::topology::{Cpu, Topology};
use crate::shards::{Options, Pinning};

/// The CPUs of one shard's threads. An empty set leaves the choice to the kernel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardCpus {
    /// The shard's own thread.
    pub shard: Cpus,
    /// The threads that write its WAL.
    pub commit: Cpus,
    /// All other threads that the shard starts.
    pub helpers: Cpus,
    /// The kernel's workers for its io_uring ring.
    pub ring_workers: Cpus,
}

/// The CPUs of all threads of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CpuPlan {
    /// One element for each shard.
    pub shards: Vec<ShardCpus>,
    /// The threads that belong to no shard: the main thread, the log, HTTP and the object store.
    pub side: Cpus,
    /// Whether each shard is bound to one CPU.
    pub is_pinned: bool,
    /// The CPUs of pinned shards that share their core with another shard.
    pub on_shared_cores: Cpus,
}

impl CpuPlan {
    /// The plan for the shard count, the pinning and the polling in `options`.
    pub fn new(Topology(all): &Topology, options: &Options) -> CpuPlan {
        let balanced = ids(all.iter().filter(|cpu| !cpu.is_isolated));
        let has_isolated = balanced.len() < all.len();
        let is_requested = match options.pin {
            Pinning::Never => false,
            Pinning::IfCpusFilled => options.count == all.len(),
            Pinning::Always => options.count <= all.len(),
        };
        let is_pinned = is_requested || has_isolated && options.count > balanced.len();
        let together = |cpus: Cpus| ShardCpus {
            ring_workers: if has_isolated { cpus.clone() } else { Cpus::new() },
            commit: cpus.clone(),
            helpers: cpus.clone(),
            shard: cpus,
        };
        if !is_pinned {
            let shards = vec![together(balanced.clone()); options.count];
            return CpuPlan { shards, side: balanced, is_pinned, on_shared_cores: Cpus::new() };
        }
        let homes = place_shards(all, options.count);
        let mut shards = Vec::from_iter(homes.iter().map(|home| together(ids([home]))));
        let mut spare = SpareCpus::new(all, &homes);
        // A shard that sleeps leaves its own CPU to its helpers, which is the quickest to wake.
        let polls = !options.spin.is_zero();
        if polls && homes.len() < all.len() {
            for (cpus, home) in shards.iter_mut().zip(&homes) {
                cpus.commit = spare.place_commit_thread(home);
            }
            for (cpus, home) in shards.iter_mut().zip(&homes) {
                cpus.helpers = spare.place_threads(Some(home));
                cpus.ring_workers = cpus.helpers.clone();
            }
        }
        let side = if polls || has_isolated { spare.place_threads(None) } else { balanced };
        let shares_core = |cpu: &&Cpu| homes.iter().filter(|it| it.core == cpu.core).count() > 1;
        CpuPlan { shards, side, is_pinned, on_shared_cores: ids(homes.iter().filter(shares_core)) }
    }

    /// The CPU of a shard, if shards are pinned.
    pub fn pinned_cpu(&self, shard: usize) -> Option<usize> {
        self.shards.get(shard).filter(|_| self.is_pinned)?.shard.first().copied()
    }

    /// Moves every thread of this process to the side CPUs, which later threads inherit. The
    /// shards must then be started with this plan in [`Options::cpus`].
    pub fn confine_side_threads(&self) {
        #[cfg(not(simulation))]
        crate::world::affinity::confine_process(&self.side);
    }
}

/// The CPU of each shard, in ascending order.
fn place_shards(all: &[Cpu], count: usize) -> Vec<Cpu> {
    let (mut usage, mut free) = (Usage::default(), BTreeMap::<usize, isize>::new());
    all.iter().for_each(|cpu| *free.entry(cpu.numa_node).or_default() += 1);
    let mut homes = Vec::from_iter((0..count).map(|_| {
        // The NUMA node with the most free CPUs has room for the shard's helpers.
        let home = usage.take_best(all, |cpu, on_cpu, on_core| {
            (on_cpu, !cpu.is_isolated, on_core, Reverse(free[&cpu.numa_node]))
        });
        *free.entry(home.numa_node).or_default() -= 1;
        home
    }));
    homes.sort_by_key(|cpu| cpu.id);
    homes
}

/// The number of threads that were placed on each CPU and on each core.
#[derive(Default)]
struct Usage {
    cpus: BTreeMap<usize, usize>,
    cores: BTreeMap<usize, usize>,
}

impl Usage {
    /// Takes the first CPU with the lowest `cost`, which gets the usage of the CPU and of its core.
    fn take_best<C: Ord>(&mut self, among: &[Cpu], cost: impl Fn(&Cpu, usize, usize) -> C) -> Cpu {
        let count = |counts: &BTreeMap<_, _>, key| counts.get(&key).copied().unwrap_or(0);
        let cost = |it: &&Cpu| cost(it, count(&self.cpus, it.id), count(&self.cores, it.core));
        let best = *among.iter().min_by_key(cost).expect("shards are pinned only to known CPUs");
        *self.cpus.entry(best.id).or_default() += 1;
        *self.cores.entry(best.core).or_default() += 1;
        best
    }
}

/// The CPUs that the shards leave, or all CPUs if they leave none.
struct SpareCpus {
    cpus: Vec<Cpu>,
    shard_cores: Cpus,
    usage: Usage,
}

impl SpareCpus {
    fn new(all: &[Cpu], homes: &[Cpu]) -> SpareCpus {
        let is_spare = |cpu: &Cpu| homes.len() >= all.len() || !homes.contains(cpu);
        SpareCpus {
            cpus: all.iter().copied().filter(is_spare).collect(),
            shard_cores: homes.iter().map(|cpu| cpu.core).collect(),
            usage: Usage::default(),
        }
    }

    /// A commit thread mostly sleeps, so a CPU of its own matters more than a core without a shard.
    fn place_commit_thread(&mut self, home: &Cpu) -> Cpus {
        let best = self.usage.take_best(&self.cpus, |cpu, on_cpu, on_core| {
            let is_remote = cpu.numa_node != home.numa_node;
            let is_beside_shard = self.shard_cores.contains(&cpu.core);
            (is_remote, on_cpu, is_beside_shard, !cpu.is_isolated, cpu.core != home.core, on_core)
        });
        self.widen(&best, Some(best.numa_node))
    }

    /// Places threads that may compute for long, for the shard on `home` or for the whole node.
    fn place_threads(&mut self, home: Option<&Cpu>) -> Cpus {
        let best = self.usage.take_best(&self.cpus, |cpu, on_cpu, on_core| {
            let is_remote = home.is_some_and(|home| cpu.numa_node != home.numa_node);
            (is_remote, self.shard_cores.contains(&cpu.core), cpu.is_isolated, on_cpu, on_core)
        });
        self.widen(&best, home.map(|_| best.numa_node))
    }

    /// `best`, and the equally suitable CPUs that the kernel balances with it.
    fn widen(&self, best: &Cpu, numa_node: Option<usize>) -> Cpus {
        let is_equal = |cpu: &&Cpu| {
            !cpu.is_isolated
                && numa_node.is_none_or(|node| node == cpu.numa_node)
                && self.shard_cores.contains(&cpu.core) == self.shard_cores.contains(&best.core)
        };
        if best.is_isolated { ids([best]) } else { ids(self.cpus.iter().filter(is_equal)) }
    }
}

fn ids<'a>(cpus: impl IntoIterator<Item = &'a Cpu>) -> Cpus {
    cpus.into_iter().map(|cpu| cpu.id).collect()
}
