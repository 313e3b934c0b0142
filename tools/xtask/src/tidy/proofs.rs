//! Keeps the proofs for deletions unforgeable. The compiler cannot restrict a constructor to a file
//! of another crate, so a proof is any type with one of these traits, and this check does the rest.

use super::run::Findings;
use super::tree::Tree;
use anyhow::Result;

const PAGE: &str = "docs/internals/deletions.md";
const TRAITS: [&str; 3] = ["Proof", "Obsolete", "SpillObsolete"];

/// Each proof can be constructed only in its own file, and has a row on the page of deletions.
pub fn proofs_are_private_and_listed(tree: &Tree) -> Result<Findings> {
    let (page, mut findings) = (tree.text(PAGE)?, Findings::new());
    for source in tree.sources() {
        let source = source?;
        let is_test = ["/tests/", "/tests.rs", "/fixture.rs"].map(|it| source.path.contains(it));
        if !is_test.contains(&true) {
            findings.extend(check(source.path, &source.text, &page));
        }
    }
    Ok(findings)
}

fn check(path: &str, text: &str, page: &str) -> Findings {
    let mut findings = Findings::new();
    for name in text.lines().filter_map(proof_of) {
        let is_sealed = |line: &str| {
            let rest = line.split_once(&format!("struct {name}"));
            matches!(rest, Some(("", ";") | (_, "(());" | "(i64);")))
        };
        if !text.lines().any(is_sealed) {
            findings.push(format!("{path}: `{name}` can be constructed outside this file"));
        }
        if !page.lines().any(|row| row.starts_with(&format!("| `{name}` |")) && row.contains(path))
        {
            findings.push(format!("{path}: {PAGE} has no row for the proof `{name}`"));
        }
    }
    findings
}

/// The type that a line makes a proof.
fn proof_of(line: &str) -> Option<&str> {
    let (header, rest) = line.trim_start().strip_prefix("impl")?.split_once(" for ")?;
    TRAITS.contains(&header.rsplit([' ', ':']).next()?).then(|| rest.split(' ').next())?
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn a_proof_needs_a_private_constructor_and_a_row() {
        let count = |definition: &str, page: &str| {
            check("a.rs", &format!("{definition}\nimpl log::Proof for Gone {{}}"), page).len()
        };
        let row = "| `Gone` | evidence | `a.rs` |";
        assert_eq!(["struct Gone;", "pub struct Gone(());"].map(|it| count(it, row)), [0; 2]);
        let open = ["pub struct Gone;", "pub struct Gone(pub i64);", "enum Gone {}"];
        assert_eq!(open.map(|it| count(it, row)), [1; 3]);
        assert_eq!(count("struct Gone;", "| `Gone` | evidence | `b.rs` |"), 1);
    }
}
