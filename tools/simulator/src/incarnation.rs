//! Starts one incarnation of a simulated node.

use std::sync::Arc;

use config::NodeConfig;
use millrace::node::{Extras, NodeContext, NodeSetup, shard_main};
use runtime::sim::NodeHandle;
use tiering::StoreClient;

/// Starts `node` with these properties, an object store and a changed setup; returns its context.
pub fn start_with(
    node: &NodeHandle,
    properties: &str,
    shards: usize,
    store: Option<StoreClient>,
    adjust: impl FnOnce(&mut NodeSetup),
) -> Arc<NodeContext> {
    let (config, _) = NodeConfig::from_properties(properties).expect("a valid configuration");
    let mut setup = NodeSetup::load(&config, shards).expect("literal addresses");
    adjust(&mut setup);
    let (context, extras) = (NodeContext::new(config, setup), Extras { store, hook: None });
    let shared = context.clone();
    node.start(shards, move |shard| shard_main(shard, shared.clone(), extras.clone()));
    context
}
