//! The limits on client connections that follow from a node's settings and budgets.

use config::NodeConfig;
use server::ConnectionRules;

use crate::{MemoryBudget, NodeSetup};

/// A configured limit applies as it is. The defaults give way to what the node has room for.
pub fn connection_rules(
    config: &NodeConfig,
    memory: &MemoryBudget,
    setup: &NodeSetup,
) -> ConnectionRules {
    let (limits, is_set) = (&config.limits, |key| config.values.set_value(key).is_some());
    ConnectionRules {
        per_node_max: limits.connections_max,
        descriptors_max: setup.descriptors.unwrap_or_default().connections,
        bytes_max: match is_set("max.connections") {
            true => usize::MAX,
            false => memory.connection_bytes_max(config),
        },
        per_address_max: match is_set("max.connections.per.ip") {
            true => limits.connections_per_ip_max,
            false => usize::MAX,
        },
        crowded_per_address_max: limits.connections_per_ip_max,
        overrides: FromIterator::from_iter(limits.address_overrides()),
    }
}
