//! Finds dependencies that nothing uses; each costs build time.

use super::run::Findings;
use super::tree::Tree;
use crate::step;
use anyhow::Result;
use std::collections::BTreeSet;

/// A crate's sources name each of its dependencies, and some crate uses each dependency of the root
/// manifest.
pub fn dependencies_are_used(tree: &Tree) -> Result<Findings> {
    let mut findings = Findings::new();
    let mut declared = BTreeSet::new();
    // `unify` has its dependencies only for their features.
    for package in
        tree.metadata.workspace_packages().iter().filter(|it| it.name.as_str() != "unify")
    {
        let manifest = &package.manifest_path;
        let manifest = manifest.strip_prefix(step::root()).unwrap_or(manifest).as_str();
        let folder = manifest.trim_end_matches("Cargo.toml");
        let parts = ["src/", "tests/", "examples/"].map(|part| format!("{folder}{part}"));
        let is_own =
            |path: &&String| path.ends_with(".rs") && parts.iter().any(|it| path.starts_with(it));
        let sources = tree.files.iter().filter(is_own).map(|path| tree.text(path));
        let sources = sources.collect::<Result<String>>()?;
        for dependency in &package.dependencies {
            let name = dependency.rename.as_ref().unwrap_or(&dependency.name);
            declared.insert(name.as_str());
            if !names_crate(&sources, &name.replace('-', "_")) {
                findings.push(format!("{manifest}: {name} is not used"));
            }
        }
    }
    let root = tree.text("Cargo.toml")?;
    let table = root.lines().skip_while(|line| *line != "[workspace.dependencies]").skip(1);
    let entries = table.take_while(|line| !line.starts_with('['));
    let names = entries.filter_map(|line| Some(line.split_once(" = ")?.0));
    for name in names.filter(|name| !name.starts_with('#') && !declared.contains(name)) {
        findings.push(format!("Cargo.toml: no crate uses {name}"));
    }
    Ok(findings)
}

/// Whether a path in `sources` begins with this crate, or the crate is imported whole.
fn names_crate(sources: &str, name: &str) -> bool {
    sources.match_indices(name).any(|(at, _)| {
        let (before, after) = (&sources[..at], &sources[at + name.len()..]);
        let is_word = |c: char| c.is_alphanumeric() || c == '_';
        let continues = before.strip_suffix("::").unwrap_or(before).ends_with(is_word);
        let is_import =
            before.ends_with("use ") && (after.starts_with(';') || after.starts_with(" as "));
        is_import || (after.starts_with("::") && !continues)
    })
}

#[cfg(test)]
mod tests {
    use super::names_crate;

    #[test]
    fn a_crate_is_used_only_where_a_path_begins_with_it() {
        for used in ["use log::Level;", "(::log::info!())", "pub use log;", "use log as l;"] {
            assert!(names_crate(used, "log"), "{used}");
        }
        for unused in ["use crate::log::Log;", "slog::info!()", "let log = 1;"] {
            assert!(!names_crate(unused, "log"), "{unused}");
        }
    }
}
