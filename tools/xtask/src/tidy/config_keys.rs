//! Checks that each config key in a document exists.
//!
//! The keys come from the generated reference, which the broker's tests keep equal to the `config`
//! crate. A dotted lower-case name counts as a key if it fills a code span or precedes a `=`. Names
//! of that form that belong to something else, such as a client, are listed in a file.

use super::markdown::Page;
use super::run::Findings;
use super::tree::Tree;
use anyhow::Result;
use std::collections::BTreeSet;

const REFERENCE: &str = "docs/reference/configuration-keys.md";
const OTHER_NAMES: &str = "tools/xtask/other_names.txt";
/// Names the keys of earlier releases too.
const CHANGELOG: &str = "CHANGELOG.md";
/// A name with one of these endings is a file or a host.
const ENDINGS: [&str; 21] = [
    "com",
    "crt",
    "html",
    "js",
    "json",
    "local",
    "log",
    "md",
    "p12",
    "pem",
    "properties",
    "proto",
    "py",
    "rs",
    "service",
    "sh",
    "svg",
    "toml",
    "txt",
    "yaml",
    "yml",
];

/// Keys and other names. One that ends with `*` stands for all that begin like it.
struct Known<'a>(BTreeSet<&'a str>);

pub fn keys_exist(tree: &Tree) -> Result<Findings> {
    let (reference, other_names) = (tree.text(REFERENCE)?, tree.text(OTHER_NAMES)?);
    let known = Known::parse(&reference, &other_names);
    let mut findings = Findings::new();
    for document in tree.documents() {
        let document = document?;
        if document.path == CHANGELOG {
            continue;
        }
        for (line, name) in known.unknown_in(&Page::parse_hand_written(&document.text)) {
            let place = format!("{}:{line}", document.path);
            findings.push(format!("{place}: {name} is no config key; fix it or see {OTHER_NAMES}"));
        }
    }
    Ok(findings)
}

impl<'a> Known<'a> {
    fn parse(reference: &'a str, other_names: &'a str) -> Self {
        let cells = reference.lines().filter_map(|row| row.strip_prefix('|')?.split('|').next());
        let keys = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
        let others = other_names.lines().filter(|line| !line.starts_with('#'));
        Self(keys.chain(others.flat_map(str::split_whitespace)).collect())
    }

    fn unknown_in<'p>(&self, page: &'p Page) -> Vec<(usize, &'p str)> {
        let mut names: Vec<_> = page.spans.iter().map(|it| (it.line, it.text.as_str())).collect();
        for code in page.block_lines.iter().chain(&page.spans) {
            let words = code.text.split([' ', ',', '\'', '"']);
            names.extend(words.filter_map(|word| Some((code.line, word.split_once('=')?.0))));
        }
        names.retain(|(_, name)| looks_like_a_key(name) && !self.contains(name));
        names
    }

    fn contains(&self, name: &str) -> bool {
        if let Some(rest) = name.strip_prefix("listener.name.") {
            // The listener's name comes first, and may be followed by a SASL mechanism.
            let mut keys = rest.match_indices('.').take(2).map(|(at, _)| &rest[at + 1..]);
            return keys.any(|key| self.contains(key));
        }
        let stem = name.trim_end_matches('*');
        if name.ends_with(['.', '*']) && self.0.iter().any(|known| known.starts_with(stem)) {
            return true;
        }
        let mut prefixes = self.0.iter().filter_map(|known| known.strip_suffix('*'));
        self.0.contains(name) || prefixes.any(|prefix| name.starts_with(prefix))
    }
}

fn looks_like_a_key(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-".contains(c);
    name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.trim_end_matches('*').chars().all(is_allowed)
        && name.rsplit_once('.').is_some_and(|(_, ending)| !ENDINGS.contains(&ending))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unknown(document: &str) -> Vec<String> {
        let reference = "| `log.dirs` | `a.default` |\n| `ssl.key`, `sasl.jaas.config` | why |\n";
        let known = Known::parse(reference, "# a.comment\nlinger.ms  confluent.*\n");
        let page = Page::parse(document);
        known.unknown_in(&page).into_iter().map(|(_, name)| name.to_owned()).collect()
    }

    #[test]
    fn keys_prefixes_listed_names_and_files_pass() {
        let document = "`log.dirs` `log.*` `ssl.` `linger.ms=5` `confluent.a` `confluent.b.` \
                        `a.md` `a/b.c` `0.5`\n\n    \
                        listener.name.sasl_ssl.plain.sasl.jaas.config=a.b\n    \
                        listener.name.http.ssl.key=c\n    consumer.close()\n";
        assert_eq!(unknown(document), Findings::new());
    }

    #[test]
    fn unknown_keys_are_found_in_spans_files_and_command_lines() {
        for (document, name) in [
            ("`log.dir`", "log.dir"),
            ("`a.default`", "a.default"),
            ("`a.comment=1`", "a.comment"),
            ("`logs.*`", "logs.*"),
            ("    listener.name.http.ssl.keys=a", "listener.name.http.ssl.keys"),
            ("    millrace dev --set log.dirs=a,log.dirz=b", "log.dirz"),
        ] {
            assert_eq!(unknown(document), [name], "{document}");
        }
    }
}
