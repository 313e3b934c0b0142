//! Checks the libraries that each crate uses, and where their versions are declared.

use super::layers::ships;
use super::run::Findings;
use super::tree::Tree;
use crate::step;
use anyhow::{Context, Result};
use cargo_metadata::{DependencyKind, Metadata, Package, PackageId};
use std::collections::{BTreeMap, BTreeSet};

const RING: [&str; 2] = ["glommio", "io-uring"];
const RING_OWNER: &str = "runtime";

/// The crates that may use another executor: they run on side threads.
const SIDE_THREADS: [&str; 5] =
    ["http_client", "http_gateway", "http_server", "remote_store", "web_console"];
const OTHER_EXECUTORS: [&str; 3] = ["tokio", "async-std", "smol"];
/// Brings tokio only with its feature of that name, which tests may turn on, but no crate that
/// ships.
const TOKIO_BY_FEATURE: &str = "millrace-client";

fn members(metadata: &Metadata) -> Vec<&Package> {
    metadata.workspace_packages()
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

/// Also checks transitive dependencies: only the side threads' crates may bring another executor.
pub fn no_tokio_in_a_shard(tree: &Tree) -> Result<Findings> {
    let metadata = &tree.metadata;
    let mut findings = Findings::new();
    for package in members(metadata).iter().filter(|package| ships(&package.name)) {
        let asks_for_tokio = package.dependencies.iter().any(|used| {
            used.name == TOKIO_BY_FEATURE
                && used.kind != DependencyKind::Development
                && used.features.iter().any(|feature| feature == "tokio")
        });
        if asks_for_tokio {
            findings.push(format!("{} turns on tokio in {TOKIO_BY_FEATURE}", package.name));
        }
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
        let is_by_feature = metadata[id].name.as_str() == TOKIO_BY_FEATURE;
        let linked = linked.filter(|dep| !(is_by_feature && dep.name == "tokio"));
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

/// `tools/unify` alone turns on every feature that the whole workspace does.
pub fn debug_builds_share_features(_: &Tree) -> Result<Findings> {
    let variants = |selection: &str| -> Result<BTreeSet<String>> {
        let mut tree = step::cargo();
        tree.args(["tree", "--prefix=none", "--format={p} with [{f}]", selection]);
        let text = step::output(&mut tree)?;
        let lines = text.lines().map(|line| line.trim_end_matches(" (*)"));
        Ok(lines.filter(|line| !line.is_empty() && !line.ends_with("[]")).map(Into::into).collect())
    };
    let (all, unified) = (variants("--workspace")?, variants(step::UNIFY)?);
    let finding =
        |variant| format!("tools/unify/Cargo.toml lacks a dependency that uses {variant}");
    Ok(all.difference(&unified).map(finding).collect())
}
