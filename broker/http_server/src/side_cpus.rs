//! Keeps the threads of the HTTP ports off the CPUs of shards that poll.
//!
//! Such a shard never sleeps, so a thread on its CPU waits for a time slice and then takes one.

use context::NodeContext;
use runtime::shards::Pinning;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// The CPUs that polling shards leave. Empty if there are none, or if no shard polls.
#[derive(Default)]
pub(crate) struct SideCpus(Vec<usize>);

impl SideCpus {
    pub fn of(node: &NodeContext) -> SideCpus {
        // Unless the key is set, shards are pinned only if they leave no CPU.
        let has_polling_cpus = node.config.pin_shards == Some(true) && !node.config.spin.is_zero();
        let Some(set) = sched_getaffinity(None).ok().filter(|_| has_polling_cpus) else {
            return SideCpus::default();
        };
        let allowed: Vec<usize> = (0..CpuSet::MAX_CPU).filter(|cpu| set.is_set(*cpu)).collect();
        SideCpus(Pinning::Always.spare_cpus(node.metrics.shards.len(), &allowed))
    }

    /// The number of threads that can run at once.
    pub fn count(&self) -> usize {
        let all = std::thread::available_parallelism().map_or(1, usize::from);
        if self.0.is_empty() { all } else { self.0.len().min(all) }
    }

    /// Also applies to the workers that this thread starts.
    pub fn confine_thread(&self) {
        let mut set = CpuSet::new();
        self.0.iter().for_each(|cpu| set.set(*cpu));
        if !self.0.is_empty()
            && let Err(error) = sched_setaffinity(None, &set)
        {
            tracing::warn!(%error, "failed to move an HTTP thread off the CPUs of the shards");
        }
    }
}
