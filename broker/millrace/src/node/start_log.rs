//! The log line of a node that has started.

use std::net::SocketAddr;
use std::time::Duration;

use crate::node::shard::Shard;

/// Logs that the node serves, with its ids and addresses.
pub(super) fn log_ready(shard: &Shard, took: Duration) {
    let (node, image) = (&shard.node, shard.image());
    let bound = node.bound.get().into_iter().flatten();
    let sockets = node.config.socket_listeners.iter();
    let sockets = sockets.map(|it| format!("{}://{}", it.name, it.path.display()));
    let bound: Vec<String> =
        bound.map(|(name, address)| format!("{name}://{address}")).chain(sockets).collect();
    let advertised = image.nodes.get(&image.node).into_iter().flat_map(|it| &*it.endpoints);
    let advertised: Vec<String> =
        advertised.map(|(name, _, host, port)| format!("{name}://{host}:{port}")).collect();
    let shown = |address: Option<SocketAddr>| address.map(tracing::field::display);
    tracing::info!(
        cluster_id = &*image.cluster_id,
        directory_id = %shard.replicas.shard.data.identity.directory,
        listeners = bound.join(","),
        advertised = advertised.join(","),
        peer_address = shown(node.setup.addresses.peers.as_ref().map(|it| it.address)),
        metrics_address = shown(node.metrics_address.get().copied()),
        metadata_leader = image.controller.map(|leader| leader.0),
        format_version = %image.format_version(),
        replicas = image.replicas_on(image.node),
        partitions_max = image.partitions_max(image.node),
        memory_budget_bytes = node.memory.total_bytes(),
        memory_budget_from = node.memory.source().to_string(),
        ?took,
        "node started"
    );
}
