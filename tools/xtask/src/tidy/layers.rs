//! Checks the workspace against the layers of ARCHITECTURE.md.
//!
//! A crate may use its own layer and those below it. Tests and tools may use any crate.

use super::run::Findings;
use super::tree::Tree;
use crate::step;
use anyhow::Result;
use cargo_metadata::DependencyKind;

pub struct Layer {
    pub name: &'static str,
    /// Separated by spaces.
    pub crates: &'static str,
    /// Lower layers that this one must not use.
    pub avoids: &'static [&'static str],
}

const fn layer(name: &'static str, crates: &'static str, avoids: &'static [&'static str]) -> Layer {
    Layer { name, crates, avoids }
}

/// Every crate that ships, lowest layer first.
pub const LAYERS: &[Layer] = &[
    layer(
        "formats",
        "encoding limiter protocol record remote_log sasl tls bounded_regex record_filter",
        &[],
    ),
    layer("settings", "security config provisioning", &[]),
    layer("system", "shared_memory runtime host_probe", &[]),
    layer("storage", "local_store remote_store remote_archive", &[]),
    layer("raft", "raft_group", &[]),
    layer(
        "net",
        "transport server rpc http_client client millrace-client millrace-c",
        &["storage", "raft"],
    ),
    layer("state", "metadata partition controller balancer coordinator_core telemetry", &["net"]),
    layer("node", "authentication context", &[]),
    layer("data path", "replica", &[]),
    layer("services", "cluster coordinator_runtime", &[]),
    layer(
        "feature state",
        "group_coordinator transaction_coordinator share_coordinator registry_log schemas",
        &["storage", "raft", "net", "node", "data path", "services"],
    ),
    layer(
        "features",
        "upkeep recovery tiering groups transactions share cluster_link schema_validation",
        &[],
    ),
    layer("requests", "api monitoring", &[]),
    layer(
        "edge",
        "http_server http_gateway registry schema_worker web_console importer cli",
        &["storage", "raft", "data path", "services", "features", "requests"],
    ),
    layer("binary", "millrace commit_id", &[]),
];

fn height(name: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.crates.split(' ').any(|it| it == name))
}

pub fn ships(name: &str) -> bool {
    height(name).is_some()
}

fn may_use(user: &str, used: &str) -> bool {
    match (height(user), height(used)) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(user), Some(used)) => {
            used <= user && !LAYERS[user].avoids.contains(&LAYERS[used].name)
        }
    }
}

pub fn crates_point_down(tree: &Tree) -> Result<Findings> {
    let members = tree.metadata.workspace_packages();
    let is_member = |name: &str| members.iter().any(|it| it.name.as_str() == name);
    let mut findings = Findings::new();
    for package in &members {
        let linked =
            package.dependencies.iter().filter(|it| it.kind != DependencyKind::Development);
        for used in linked.filter(|it| is_member(&it.name) && !may_use(&package.name, &it.name)) {
            findings.push(format!("{} may not use {}; see {}", package.name, used.name, file!()));
        }
    }
    Ok(findings)
}

pub fn folders_show_the_crates(tree: &Tree) -> Result<Findings> {
    let members = tree.metadata.workspace_packages();
    let findings = members.iter().filter_map(|package| {
        let manifest = package.manifest_path.strip_prefix(step::root()).ok()?;
        misplaced(&package.name, manifest.parent()?.as_str())
    });
    Ok(findings.collect())
}

/// A crate lies directly in a top-level folder, so none lies inside another.
fn misplaced(name: &str, folder: &str) -> Option<String> {
    let (top, own) = folder.split_once('/').unwrap_or((folder, folder));
    let is_tool = ["tools", "benches"].contains(&top);
    if own != name {
        Some(format!("{folder}: crate {name} belongs in {top}/{name}"))
    } else if is_tool && ships(name) {
        Some(format!("{folder}: a crate that ships does not belong in {top}"))
    } else {
        (!is_tool && !ships(name)).then(|| format!("crate {name} has no layer in {}", file!()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_uses_its_own_layer_and_the_lower_ones_that_it_does_not_avoid() {
        for (user, used) in [("tiering", "replica"), ("share", "groups"), ("chaos", "client")] {
            assert!(may_use(user, used), "{user} -> {used}");
        }
        for (user, used) in [
            ("replica", "tiering"),
            ("replica", "registry_log"),
            ("coordinator_runtime", "group_coordinator"),
            ("group_coordinator", "replica"),
            ("server", "local_store"),
            ("web_console", "api"),
            ("millrace", "testkit"),
        ] {
            assert!(!may_use(user, used), "{user} -> {used}");
        }
    }

    #[test]
    fn an_avoided_layer_lies_below() {
        for (at, layer) in LAYERS.iter().enumerate() {
            for avoided in layer.avoids {
                assert!(LAYERS[..at].iter().any(|it| it.name == *avoided), "{avoided}");
            }
        }
    }

    #[test]
    fn a_crate_is_named_after_its_folder_and_ships_from_outside_tools() {
        assert_eq!(misplaced("replica", "broker/replica"), None);
        assert_eq!(misplaced("benches", "benches"), None);
        for (name, folder) in [
            ("replica", "broker/replicas"),
            ("registry_log", "broker/registry/registry_log"),
            ("client", "tools/client"),
            ("unlisted", "broker/unlisted"),
        ] {
            assert!(misplaced(name, folder).is_some(), "{folder}");
        }
    }
}
