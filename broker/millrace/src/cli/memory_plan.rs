//! The memory budget before the shards start: the shard count that it allows, and its description
//! for the log and for `millrace check`.

use context::NodeContext;
use context::memory::{HostMemory, MemoryBudget, SHARD_BYTES_MIN};

use super::check::{Finding, advice, good};

const SUBJECT: &str = "memory budget";

/// The number of shards on `cpus` cores, if `millrace.shards` is 0.
pub(super) fn automatic_shards(cpus: usize, budget_bytes: u64) -> usize {
    let affordable = usize::try_from(budget_bytes).unwrap_or(usize::MAX) / SHARD_BYTES_MIN;
    cpus.min(affordable).max(1)
}

/// Logs a warning for each setting with which the node may exceed its budget or the host's limit.
pub(super) fn log_warnings(context: &NodeContext, host: HostMemory) {
    context.memory.warnings(&context.config).iter().for_each(|text| tracing::warn!("{text}"));
    let (budget, limit) = (context.memory.total_bytes() as u64, host.limit_bytes());
    if budget > limit / 5 * 4 {
        tracing::warn!(
            "millrace.memory.bytes={budget} is more than 80% of the {} MiB that the process can \
             get, so the kernel may kill the node; lower or unset it",
            limit >> 20
        );
    }
}

/// The budget of a node without `millrace.memory.bytes` on this host.
pub(super) fn host_finding() -> Finding {
    let budget = MemoryBudget::of_host(HostMemory::detect());
    let text = describe(&budget, budget.partitions_max());
    match budget.total_bytes() < SHARD_BYTES_MIN {
        true => advice(SUBJECT, format!("{text}; allow the process at least 128 MiB")),
        false => good(SUBJECT, text),
    }
}

/// The budget of a configured node.
pub(super) fn node_finding(context: &NodeContext) -> Finding {
    let partitions = context.config.node_partitions_max.unwrap_or_default();
    good(SUBJECT, describe(&context.memory, partitions))
}

fn describe(budget: &MemoryBudget, partitions_max: usize) -> String {
    let (mib, source) = (budget.total_bytes() >> 20, budget.source());
    format!("{mib} MiB ({source}), for up to {partitions_max} partition replicas")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_budget_lowers_the_automatic_shard_count() {
        let shards = [1 << 20, 256 << 20, 64 << 30].map(|budget| automatic_shards(32, budget));
        assert_eq!(shards, [1, 4, 32]);
    }
}
