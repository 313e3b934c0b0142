//! Checks that links lead to files and headings that exist, and that the index lists every page.
//!
//! Other files count too: a comment or an alert rule that names a page below `docs/` is a link.

use super::markdown::Page;
use super::run::Findings;
use super::tree::Tree;
use anyhow::Result;
use std::collections::{BTreeMap, BTreeSet};

/// The navigation of the site is derived from these pages.
pub const INDEXES: [&str; 2] = ["docs/README.md", "docs/internals/README.md"];

/// What a link can lead to.
struct Targets<'a> {
    files: &'a [String],
    pages: BTreeMap<&'a str, Page>,
}

pub fn links_resolve(tree: &Tree) -> Result<Findings> {
    let targets = Targets::read(tree)?;
    let mut findings = targets.broken_links();
    for path in tree.files.iter().filter(|path| !path.ends_with(".md")) {
        // Binary files name no pages, and the tests of these checks name some that do not exist.
        if let (Ok(text), false) = (tree.text(path), path == file!()) {
            findings.extend(targets.broken_mentions(path, &text));
        }
    }
    Ok(findings)
}

pub fn pages_are_indexed(tree: &Tree) -> Result<Findings> {
    Ok(Targets::read(tree)?.unlisted_pages())
}

impl<'a> Targets<'a> {
    fn read(tree: &'a Tree) -> Result<Self> {
        let pages = tree.documents().map(|it| it.map(|it| (it.path, Page::parse(&it.text))));
        Ok(Self { files: &tree.files, pages: pages.collect::<Result<_>>()? })
    }

    fn broken_links(&self) -> Findings {
        let mut findings = Findings::new();
        for (document, page) in &self.pages {
            for link in page.links.iter().filter(|link| !link.text.contains(':')) {
                let problem = self.problem(&resolve(document, &link.text));
                findings.extend(problem.map(|it| format!("{document}:{}: {it}", link.line)));
            }
        }
        findings
    }

    fn broken_mentions(&self, path: &str, text: &str) -> Findings {
        let mut findings = Findings::new();
        for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| line.contains("docs/")) {
            let words = line.split(|c: char| !c.is_alphanumeric() && !"/.-_#".contains(c));
            let words = words.map(|word| word.trim_matches('.').trim_start_matches(['.', '/']));
            for word in words.filter(|word| word.starts_with("docs/") && word.contains(".md")) {
                findings.extend(self.problem(word).map(|it| format!("{path}:{number}: {it}")));
            }
        }
        findings
    }

    /// `target` is a path from the root of the repository, with an optional anchor.
    fn problem(&self, target: &str) -> Option<String> {
        let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
        let folder = format!("{path}/");
        if !self.files.iter().any(|file| file == path || file.starts_with(&folder)) {
            return Some(format!("{path} does not exist"));
        }
        let page = self.pages.get(path).filter(|_| !anchor.is_empty())?;
        (!page.anchors.contains(anchor)).then(|| format!("{path} has no heading #{anchor}"))
    }

    fn unlisted_pages(&self) -> Findings {
        let mut listed = BTreeSet::from([INDEXES[0].to_owned()]);
        for index in INDEXES {
            let links = self.pages.get(index).into_iter().flat_map(|page| &page.links);
            let paths = links.filter_map(|link| link.text.split('#').next());
            listed.extend(paths.map(|path| resolve(index, path)));
        }
        let manual = self.pages.keys().filter(|path| path.starts_with("docs/"));
        let unlisted = manual.filter(|path| !listed.contains(**path));
        unlisted.map(|path| format!("{path}: add it to {}", INDEXES.join(" or "))).collect()
    }
}

/// The target of a link in `document`, from the root of the repository.
pub fn resolve(document: &str, link: &str) -> String {
    if link.starts_with('#') {
        return format!("{document}{link}");
    }
    let mut parts: Vec<&str> = document.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_index<T>(index: &str, check: impl Fn(&Targets<'_>) -> T) -> T {
        let files = ["docs/README.md", "docs/a/b.md", "net/c.rs"].map(str::to_owned);
        let pages = [("docs/README.md", index), ("docs/a/b.md", "# A part\n")];
        check(&Targets { files: &files, pages: pages.map(|(k, v)| (k, Page::parse(v))).into() })
    }

    #[test]
    fn a_link_needs_its_file_and_its_heading() {
        let good = "# Top\n[a](a/b.md#a-part) [b](#top) [c](../net) [d](https://example.com/x)";
        assert_eq!(with_index(good, |it| it.broken_links()), Findings::new());
        for (link, finding) in [
            ("[a](b.md)", "docs/b.md does not exist"),
            ("[a](../../net/c.rs)", "../net/c.rs does not exist"),
            ("[a](a/b.md#part)", "docs/a/b.md has no heading #part"),
            ("[a](#a-part)", "docs/README.md has no heading #a-part"),
        ] {
            let expected = [format!("docs/README.md:1: {finding}")];
            assert_eq!(with_index(link, |it| it.broken_links()), expected);
        }
    }

    #[test]
    fn other_files_name_pages_from_the_root() {
        let text = "see docs/a/b.md#a-part.\n(\"../../docs/b.md\")\nrunbook: docs/a/b.md#x";
        assert_eq!(
            with_index("", |it| it.broken_mentions("f", text)),
            ["f:2: docs/b.md does not exist", "f:3: docs/a/b.md has no heading #x"]
        );
    }

    #[test]
    fn a_page_that_no_index_lists_is_reported() {
        assert_eq!(with_index("[b](a/b.md#a-part)", |it| it.unlisted_pages()), Findings::new());
        assert!(with_index("", |it| it.unlisted_pages())[0].starts_with("docs/a/b.md: add it"));
    }
}
