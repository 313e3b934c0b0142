//! Checks that every Rust file of a workspace crate is compiled, so that no test is silently
//! skipped.

use super::run::Findings;
use super::tree::Tree;
use crate::{sim, step};
use anyhow::Result;
use std::collections::BTreeMap;
use std::path::Path;

/// The Rust files of one crate by their path from the repository root.
struct Crate<'a> {
    sources: BTreeMap<&'a str, String>,
    /// The root files of its targets.
    roots: Vec<String>,
    /// `cargo xtask test` also runs its tests with `--cfg simulation`.
    is_simulated: bool,
}

pub fn every_file_is_built(tree: &Tree) -> Result<Findings> {
    let relative =
        |path: &Path| path.strip_prefix(step::root()).unwrap_or(path).display().to_string();
    let mut findings = Findings::new();
    for package in tree.metadata.workspace_packages() {
        let manifest = relative(package.manifest_path.as_std_path());
        let folder = manifest.trim_end_matches("Cargo.toml");
        let parts =
            ["src/", "tests/", "examples/", "benches/"].map(|part| format!("{folder}{part}"));
        let is_own =
            |path: &&String| path.ends_with(".rs") && parts.iter().any(|it| path.starts_with(it));
        let sources =
            tree.files.iter().filter(is_own).map(|path| Ok((path.as_str(), tree.text(path)?)));
        findings.extend(check(&Crate {
            sources: sources.collect::<Result<_>>()?,
            roots: package.targets.iter().map(|it| relative(it.src_path.as_std_path())).collect(),
            is_simulated: sim::SIMULATED.contains(&package.name.as_str()),
        }));
    }
    Ok(findings)
}

fn check(krate: &Crate<'_>) -> Findings {
    let mut findings = Findings::new();
    for (path, text) in &krate.sources {
        if !krate.roots.iter().any(|root| root == path) && !is_declared(krate, path) {
            findings.push(format!("{path}: no target and no `mod` line includes it"));
        }
        let gates_tests = |line: &str| path.contains("/tests/") || line.contains("test,");
        let is_gate =
            |line: &&str| line.starts_with('#') && line.contains("cfg(") && gates_tests(line);
        let mut gates = text.lines().map(str::trim).filter(is_gate);
        let needs_simulation =
            |line: &str| line.replace("not(simulation)", "").contains("simulation");
        if !krate.is_simulated && gates.any(needs_simulation) {
            findings.push(format!(
                "{path}: its tests need the simulation; add the crate to sim::SIMULATED"
            ));
        }
    }
    findings
}

/// Whether a `#[path]` attribute names this file, or its parent module has a `mod` line for it.
fn is_declared(krate: &Crate<'_>, path: &str) -> bool {
    let lines = krate.sources.values().flat_map(|text| text.lines());
    let mut named = lines.filter_map(|line| line.split_once("path = \"")?.1.split_once('"'));
    if named.any(|(name, _)| path.ends_with(&format!("/{}", name.trim_start_matches("../")))) {
        return true;
    }
    let module = path.strip_suffix("/mod.rs").or(path.strip_suffix(".rs"));
    let Some((folder, name)) = module.and_then(|module| module.rsplit_once('/')) else {
        return false;
    };
    let declaration = format!("mod {name};");
    let declares = |line: &str| line.ends_with(&declaration) && !line.trim().starts_with("//");
    ["/mod.rs", "/lib.rs", "/main.rs", ".rs"].iter().any(|parent| {
        let text = krate.sources.get(format!("{folder}{parent}").as_str());
        text.is_some_and(|text| text.lines().any(declares))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(main: &str, is_simulated: bool) -> Findings {
        let sources = [("c/tests/main.rs", main.to_owned()), ("c/tests/faults.rs", String::new())];
        check(&Crate {
            sources: sources.into(),
            roots: vec!["c/tests/main.rs".to_owned()],
            is_simulated,
        })
    }

    #[test]
    fn a_test_file_needs_a_mod_line_and_a_build_in_which_its_condition_holds() {
        assert_eq!(findings("mod faults;", false), Findings::new());
        assert_eq!(findings("#[cfg(not(simulation))]\nmod faults;", false), Findings::new());
        assert!(findings("// mod faults;", false)[0].starts_with("c/tests/faults.rs: no target"));
        assert_eq!(findings("#[path = \"faults.rs\"]\nmod other;", false), Findings::new());
        let gated = "#[cfg(simulation)]\nmod faults;";
        assert!(findings(gated, false)[0].contains("SIMULATED"));
        assert_eq!(findings(gated, true), Findings::new());
    }
}
