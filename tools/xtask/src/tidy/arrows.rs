//! Checks `cargo metadata` against the allowed crate dependencies, as drawn in ARCHITECTURE.md.
//!
//! Only normal dependencies are restricted; tests may use any crate as a dev-dependency.

use super::run::Findings;
use super::tree::Tree;
use crate::step;
use anyhow::{Context, Result};
use cargo_metadata::{DependencyKind, Metadata, Package, PackageId};
use std::collections::{BTreeMap, BTreeSet};

/// Each crate and the workspace crates that it may use. Omissions are deliberate: `server` knows no
/// partitions, `storage` neither topics nor Raft, and `raft_group` and `protocol` no sockets.
const ALLOWED_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("runtime", &[]),
    ("protocol", &[]),
    ("record", &[]),
    ("config", &["security"]),
    ("security", &[]),
    // Only with `--cfg mutants`.
    ("coordinator_core", &["runtime"]),
    ("coordinator", &["coordinator_core"]),
    ("transaction_coordinator", &["coordinator_core"]),
    ("share_coordinator", &["coordinator_core"]),
    ("bounded_regex", &[]),
    ("telemetry", &["record", "bounded_regex"]),
    (
        "share",
        &[
            "share_coordinator",
            "coordinator_runtime",
            "coordinator_core",
            "coordinator",
            "cluster",
            "replica",
            "context",
            "metadata",
            "config",
            "record",
            "runtime",
        ],
    ),
    (
        "cluster_link",
        &[
            "coordinator_runtime",
            "coordinator",
            "cluster",
            "replica",
            "context",
            "metadata",
            "config",
            "record",
            "rpc",
            "transport",
            "tls",
            "sasl",
            "protocol",
            "runtime",
        ],
    ),
    (
        "monitoring",
        &[
            "cluster_link",
            "share_coordinator",
            "coordinator_runtime",
            "coordinator",
            "cluster",
            "replica",
            "context",
            "metadata",
            "config",
            "storage",
            "record",
            "rpc",
            "runtime",
        ],
    ),
    ("balancer", &[]),
    ("checker", &[]),
    ("schemas", &[]),
    ("schema_worker", &["schemas"]),
    ("registry_log", &["record"]),
    (
        "registry",
        &[
            "client",
            "http_server",
            "metadata",
            "protocol",
            "registry_log",
            "schema_worker",
            "schemas",
            "security",
        ],
    ),
    ("xtask", &[]),
    ("tls", &[]),
    ("sasl", &[]),
    ("transport", &["runtime"]),
    ("http_client", &[]),
    ("server", &["protocol", "sasl", "transport", "runtime"]),
    ("rpc", &["sasl", "transport", "runtime"]),
    ("authentication", &["config", "http_client", "server", "rpc", "sasl", "tls"]),
    ("storage", &["record", "runtime"]),
    ("remote_log", &["record"]),
    ("remote_store", &["remote_log"]),
    // `runtime` only for its mutants.
    ("remote_archive", &["remote_log", "record", "runtime"]),
    (
        "remote_catalog",
        &[
            "coordinator_runtime",
            "coordinator",
            "cluster",
            "replica",
            "context",
            "metadata",
            "config",
            "remote_log",
            "record",
            "runtime",
        ],
    ),
    ("raft_group", &["storage", "record", "runtime"]),
    ("client", &["http_client", "security", "protocol", "record", "sasl", "tls"]),
    (
        "importer",
        &[
            "client",
            "config",
            "coordinator",
            "coordinator_core",
            "transaction_coordinator",
            "record",
        ],
    ),
    ("cli", &["importer", "registry_log", "schemas", "security", "client", "config"]),
    ("testkit", &[]),
    ("compat", &["client", "testkit", "tls"]),
    (
        "fuzz",
        &[
            "protocol",
            "record",
            "rpc",
            "sasl",
            "tls",
            "schemas",
            "registry",
            "web_console",
            "http_server",
            "context",
            "metadata",
            "config",
        ],
    ),
    ("chaos", &["checker", "client", "compat", "testkit"]),
    ("upgrade", &["client", "protocol", "record", "testkit"]),
    ("metadata", &["security", "config", "raft_group", "runtime"]),
    (
        "context",
        &[
            "remote_log",
            "security",
            "authentication",
            "telemetry",
            "metadata",
            "config",
            "raft_group",
            "storage",
            "server",
            "runtime",
        ],
    ),
    (
        "replica",
        &[
            "remote_log",
            "registry_log",
            "context",
            "metadata",
            "config",
            "raft_group",
            "storage",
            "record",
            "rpc",
            "runtime",
        ],
    ),
    (
        "cluster",
        &[
            "balancer",
            "remote_log",
            "registry_log",
            "replica",
            "context",
            "metadata",
            "config",
            "raft_group",
            "storage",
            "record",
            "rpc",
            "server",
            "runtime",
        ],
    ),
    (
        "coordinator_runtime",
        &[
            "share_coordinator",
            "coordinator_core",
            "transaction_coordinator",
            "coordinator",
            "cluster",
            "replica",
            "context",
            "metadata",
            "config",
            "storage",
            "record",
            "rpc",
            "server",
            "runtime",
        ],
    ),
    (
        "api",
        &[
            "cluster_link",
            "remote_catalog",
            "share",
            "share_coordinator",
            "telemetry",
            "bounded_regex",
            "security",
            "coordinator_core",
            "transaction_coordinator",
            "coordinator_runtime",
            "coordinator",
            "cluster",
            "replica",
            "context",
            "metadata",
            "config",
            "record",
            "rpc",
            "server",
            "protocol",
            "runtime",
        ],
    ),
    (
        "http_server",
        &[
            "authentication",
            "client",
            "config",
            "context",
            "metadata",
            "runtime",
            "security",
            "transport",
        ],
    ),
    // `cli` has the plans that drain a node and balance a cluster.
    (
        "web_console",
        &[
            "bounded_regex",
            "http_server",
            "registry",
            "registry_log",
            "cli",
            "client",
            "config",
            "context",
            "metadata",
            "security",
            "sasl",
            "runtime",
        ],
    ),
    // The binary carries the command-line client; the library does not call it.
    (
        "millrace",
        &[
            "importer",
            "remote_archive",
            "remote_catalog",
            "remote_log",
            "remote_store",
            "registry",
            "schema_worker",
            "security",
            "http_server",
            "api",
            "monitoring",
            "coordinator_runtime",
            "cluster",
            "replica",
            "context",
            "metadata",
            "config",
            "raft_group",
            "storage",
            "server",
            "runtime",
            "cli",
            "client",
            "web_console",
            "authentication",
        ],
    ),
    (
        "simulator",
        &[
            "remote_archive",
            "remote_log",
            "registry_log",
            "security",
            "runtime",
            "protocol",
            "server",
            "rpc",
            "record",
            "storage",
            "raft_group",
            "config",
            "millrace",
            "checker",
        ],
    ),
    (
        "benches",
        &[
            "remote_log",
            "remote_store",
            "runtime",
            "protocol",
            "server",
            "record",
            "storage",
            "raft_group",
            "millrace",
            "client",
            "testkit",
            "tls",
        ],
    ),
];

const RING: [&str; 2] = ["glommio", "io-uring"];
const RING_OWNER: &str = "runtime";

/// Crates with code that runs on a shard.
const SHARD_CRATES: &[&str] = &[
    "remote_log",
    "remote_catalog",
    "registry_log",
    "share",
    "share_coordinator",
    "telemetry",
    "bounded_regex",
    "runtime",
    "protocol",
    "server",
    "rpc",
    "transport",
    "authentication",
    "record",
    "storage",
    "raft_group",
    "config",
    "security",
    "coordinator",
    "coordinator_core",
    "transaction_coordinator",
    "metadata",
    "context",
    "replica",
    "cluster",
    "coordinator_runtime",
    "cluster_link",
    "api",
    "monitoring",
    "millrace",
];
/// The crates that may use another executor: they run on side threads.
const SIDE_THREADS: [&str; 3] = ["http_client", "http_server", "remote_store"];
const OTHER_EXECUTORS: [&str; 3] = ["tokio", "async-std", "smol"];

fn members(metadata: &Metadata) -> Vec<&Package> {
    metadata.workspace_packages()
}

fn normal(package: &Package) -> impl Iterator<Item = &str> {
    let normal = package
        .dependencies
        .iter()
        .filter(|dependency| dependency.kind != DependencyKind::Development);
    normal.map(|dependency| dependency.name.as_str())
}

pub fn crates_point_down(tree: &Tree) -> Result<Findings> {
    let members = members(&tree.metadata);
    let ours: BTreeSet<&str> = members.iter().map(|package| package.name.as_str()).collect();
    let table: BTreeMap<&str, &[&str]> = ALLOWED_DEPENDENCIES.iter().copied().collect();
    let mut findings = Findings::new();
    for package in members {
        let name = package.name.as_str();
        let Some(allowed) = table.get(name) else {
            findings.push(format!("crate {name} has no row in tools/xtask/src/tidy/arrows.rs"));
            continue;
        };
        for used in normal(package).filter(|used| ours.contains(used) && !allowed.contains(used)) {
            findings.push(format!("{name} -> {used} is not an allowed dependency"));
        }
    }
    Ok(findings)
}

pub fn only_runtime_names_the_ring(tree: &Tree) -> Result<Findings> {
    let mut findings = Findings::new();
    for package in
        members(&tree.metadata).iter().filter(|package| package.name.as_str() != RING_OWNER)
    {
        for used in package.dependencies.iter().filter(|used| RING.contains(&used.name.as_str())) {
            findings
                .push(format!("{} depends on {}; only {RING_OWNER} may", package.name, used.name));
        }
    }
    Ok(findings)
}

/// Also checks transitive dependencies: none may pull another executor into a shard crate.
pub fn no_tokio_in_a_shard(tree: &Tree) -> Result<Findings> {
    let metadata = &tree.metadata;
    let mut findings = Findings::new();
    for package in
        members(metadata).iter().filter(|package| SHARD_CRATES.contains(&package.name.as_str()))
    {
        for reached in reachable(metadata, &package.id)? {
            let reached = &metadata[&reached];
            if OTHER_EXECUTORS.contains(&reached.name.as_str()) {
                findings.push(format!("{} brings in {}", package.name, reached.name));
            }
        }
    }
    Ok(findings)
}

/// All packages linked with `from` under the workspace's features, except the side threads' crates.
fn reachable(metadata: &Metadata, from: &PackageId) -> Result<BTreeSet<PackageId>> {
    let nodes = &metadata.resolve.as_ref().context("cargo metadata without a resolution")?.nodes;
    let nodes: BTreeMap<&PackageId, _> = nodes.iter().map(|node| (&node.id, node)).collect();
    let mut seen = BTreeSet::new();
    let mut open = vec![from];
    while let Some(id) = open.pop() {
        if SIDE_THREADS.contains(&metadata[id].name.as_str()) || !seen.insert(id.clone()) {
            continue;
        }
        let node = nodes.get(id).context("a package that is not resolved")?;
        let linked = node
            .deps
            .iter()
            .filter(|dep| dep.dep_kinds.iter().any(|kind| kind.kind == DependencyKind::Normal));
        open.extend(linked.map(|dep| &dep.pkg));
    }
    Ok(seen)
}

/// Versions belong in the root manifest; a crate only says `x.workspace = true`.
pub fn dependencies_are_named_once(tree: &Tree) -> Result<Findings> {
    let mut findings = Findings::new();
    for package in members(&tree.metadata) {
        let manifest =
            package.manifest_path.strip_prefix(step::root()).unwrap_or(&package.manifest_path);
        let text = tree.text(manifest.as_str())?;
        let mut inside = false;
        for (number, line) in text.lines().enumerate() {
            if line.starts_with('[') {
                inside = line.contains("dependencies");
            } else if inside
                && line.contains('=')
                && !line.contains("workspace = true")
                && !line.contains("path = ")
            {
                findings.push(format!(
                    "{manifest}:{}: {} names its own version",
                    number + 1,
                    line.trim()
                ));
            }
        }
    }
    Ok(findings)
}
