//! The object store and the HTTP services together, as a node's start sees them.

use std::path::Path;
use std::sync::Arc;

use config::NodeConfig;
use context::NodeContext;

use super::{object_store, web};

/// The settings with which `millrace dev` turns all of them on, except those that the user has
/// `set`. Without `has_usual_ports`, the system chooses the ports.
pub fn dev_properties(data: &Path, has_usual_ports: bool, set: &[String]) -> String {
    web::dev_properties(has_usual_ports, set) + &object_store::dev_properties(data, set)
}

/// This build serves every kind of topic.
pub fn check_data(_: &NodeConfig) -> Result<(), String> {
    Ok(())
}

/// Starts the threads of the configured services, before the shards start. Returns the object store.
pub fn start(node: &Arc<NodeContext>) -> Result<Option<tiering::StoreClient>, String> {
    let store = object_store::start(node)?;
    web::start(node).map(|()| store)
}
