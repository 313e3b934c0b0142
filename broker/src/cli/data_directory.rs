//! Selects the configured directory that holds this node's data.
//!
//! A node uses one directory of `log.dirs`. Starting in an empty one while its data lies elsewhere
//! would silently begin a second cluster, so the choice follows the data and not the order of the
//! list, and a start next to the node's own data is rejected.
#![allow(clippy::disallowed_methods, reason = "runs in the main thread, before the shards start")]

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
    let mut dirs = vec![config.data_dir.clone()];
    if config.values.set_value("log.dirs").is_some() {
        dirs.extend(listed("log.dirs").map(PathBuf::from));
    } else {
        dirs.extend(listed("log.dir").map(PathBuf::from));
    }
    if let Some(used) = dirs.iter().find(|dir| holds_node(dir)) {
        config.data_dir = used.clone();
        return Ok(());
    }
    let mut nearby: Vec<PathBuf> = Vec::new();
    if config.values.set_value("log.dir").is_some() {
        nearby.extend(listed("log.dir").map(PathBuf::from));
    }
    for dir in &dirs {
        nearby.extend(dir.parent().map(Path::to_owned));
        nearby.extend(fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()));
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

/// A warning for each listed directory that holds a node and is not in use.
pub(super) fn unused_data_warnings(config: &NodeConfig) -> Vec<String> {
    let used = &config.data_dir;
    let listed = config.values.list("log.dirs").into_iter().map(PathBuf::from);
    let unused = listed.filter(|dir| dir != used && holds_node(dir));
    let warning = |dir: PathBuf| {
        format!(
            "{} also holds a node's data, which is not served; this node uses {}, and uses the \
             other one if log.dirs names it first",
            dir.display(),
            used.display()
        )
    };
    unused.map(warning).collect()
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
