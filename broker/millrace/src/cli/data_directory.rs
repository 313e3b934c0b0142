//! Selects the configured directory that holds this node's data.
//!
//! A node that adds directories has its data in one of them. Starting in an empty one instead
//! would silently begin a second cluster, so the choice follows the data and not the order of the
//! list, and a start next to the node's own data is rejected.
#![allow(clippy::disallowed_methods, reason = "runs in the main thread, before the shards start")]

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use config::NodeConfig;

/// Points `config.data_dir` at the listed directory that holds a node, if there is one.
///
/// # Errors
/// One sentence if no listed directory holds a node and a neighbouring one holds this node.
pub(super) fn select(config: &mut NodeConfig) -> Result<(), String> {
    let listed = |name| config.values.list(name).into_iter().filter(|dir| !dir.is_empty());
    let dirs = config.drives.dirs.clone();
    // A drive that has failed comes last: the node may be able to start without it.
    let intact = dirs.iter().find(|dir| is_of_node(dir, config.node_id));
    if let Some(used) = intact.or_else(|| dirs.iter().find(|dir| holds_node(dir))) {
        config.data_dir = used.clone();
        return Ok(());
    }
    let mut nearby: Vec<PathBuf> = Vec::new();
    if config.values.set_value("log.dir").is_some() {
        nearby.extend(listed("log.dir").map(PathBuf::from));
    }
    for dir in &dirs {
        nearby.extend(dir.parent().map(Path::to_owned));
        let below = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
        nearby.extend(below.collect::<BTreeSet<_>>());
    }
    match nearby.iter().find(|dir| is_of_node(dir, config.node_id)) {
        None => Ok(()),
        Some(found) => Err(format!(
            "the data of node {} is in {found}, and it would start empty in {}; set \
             log.dirs={found}, or move that data away to start empty",
            config.node_id,
            config.data_dir.display(),
            found = found.display(),
        )),
    }
}

/// An unreadable directory counts, so that startup fails on it instead of skipping it.
fn holds_node(dir: &Path) -> bool {
    let exists = |name| match fs::metadata(dir.join(name)) {
        Ok(_) => true,
        Err(error) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
    };
    // Kafka's format tool writes `meta.properties` into every directory of the list.
    exists("meta.properties") && exists(".millrace")
}

fn is_of_node(dir: &Path, node_id: i32) -> bool {
    let identity = fs::read_to_string(dir.join("meta.properties")).unwrap_or_default();
    identity.lines().any(|line| line == format!("node.id={node_id}")) && holds_node(dir)
}
