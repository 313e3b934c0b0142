//! The memory budget, the use of its shares, and the partition limit that follows from it.

use context::{MemoryShare, NodeContext};

use super::exposition::{Exposition, label};

pub(super) fn write(page: &mut Exposition, node: &NodeContext) {
    let memory = &node.memory;
    let help = "The node's memory budget, millrace.memory.bytes";
    page.single("millrace_memory_budget_bytes", help, Some(memory.total_bytes()));
    let shares = MemoryShare::ALL.map(|share| (label("share", share.name()), share));
    let help = "Size of each share of the memory budget";
    page.gauge("millrace_memory_share_bytes", help, &shares, |share| Some(memory.bytes(*share)));
    let used = |share: &MemoryShare| Some(memory.used_bytes(*share, &node.metrics));
    page.gauge("millrace_memory_used_bytes", "Memory that each share uses", &shares, used);
    let limit = node.metrics.image().map(|image| image.partitions_max(image.node));
    let help = "Limit on the node's partition replicas, millrace.node.partitions.max";
    page.single("millrace_partitions_max", help, limit);
}
