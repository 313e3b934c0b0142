//! Checks file references in documents, and generated documents.

use super::run::Findings;
use super::tree::Tree;
use crate::{proto_doc, step};
use anyhow::Result;

/// Paths in backticks are checked only in tables under a "where to look" heading; elsewhere
/// backticks may contain anything.
pub fn paths_exist(tree: &Tree) -> Result<Findings> {
    let mut findings = Findings::new();
    for document in tree.files.iter().filter(|path| path.ends_with(".md")) {
        let text = tree.text(document)?;
        let folder = document.rsplit_once('/').map_or("", |(folder, _)| folder);
        let mut where_to_look = false;
        for (number, line) in text.lines().enumerate() {
            if line.starts_with('#') {
                where_to_look = line.to_lowercase().contains("where to look");
            }
            let named = match where_to_look && line.starts_with('|') {
                true => quoted_paths(line),
                false => Vec::new(),
            };
            let beside = step::root().join(folder);
            // A path in a table may be relative to the repository root or to the document.
            let named = named.into_iter().filter(|path| !beside.join(path).exists());
            for path in named.filter(|path| !step::root().join(path).exists()) {
                findings.push(format!("{document}:{}: {path} does not exist", number + 1));
            }
        }
    }
    Ok(findings)
}

/// Words in backticks that look like a path: with a slash or a file extension, and without spaces
/// or wildcards.
fn quoted_paths(line: &str) -> Vec<&str> {
    let quoted = line.split('`').skip(1).step_by(2);
    quoted
        .filter(|word| {
            word.contains('/') || [".md", ".rs", ".toml"].iter().any(|end| word.ends_with(end))
        })
        .filter(|word| !word.contains(|c: char| c.is_whitespace() || "*<>{}=:$".contains(c)))
        .collect()
}

pub fn api_matrix_is_current(_tree: &Tree) -> Result<Findings> {
    proto_doc::check()
}

#[cfg(test)]
mod tests {
    use super::quoted_paths;

    #[test]
    fn paths_are_read_from_tables() {
        assert_eq!(
            quoted_paths("| a task | `net/x.rs`, `cargo run`, `README.md` |"),
            ["net/x.rs", "README.md"]
        );
    }
}
