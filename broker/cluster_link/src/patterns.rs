//! Lists of names and patterns that select topics or groups.
//!
//! Entries are separated by commas. `*` stands for any text, and an entry that begins with `!`
//! excludes. Regular expressions were rejected because their dot would surprise in topic names.

use std::collections::BTreeSet;

/// Each wildcard entry is tried on every topic or group of the source.
const WILDCARDS_MAX: usize = 100;

/// A parsed list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Patterns {
    included: Entries,
    excluded: Entries,
}

#[derive(Clone, Debug, Default)]
struct Entries {
    names: BTreeSet<String>,
    wildcards: Vec<String>,
}

impl Entries {
    fn matches(&self, name: &str) -> bool {
        self.names.contains(name) || self.wildcards.iter().any(|it| wildcard_matches(it, name))
    }
}

impl Patterns {
    pub(crate) fn parse(list: &str) -> Result<Patterns, String> {
        let mut patterns = Patterns::default();
        for entry in list.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            let (entries, entry) = match entry.strip_prefix('!') {
                Some(entry) => (&mut patterns.excluded, entry),
                None => (&mut patterns.included, entry),
            };
            match entry.contains('*') {
                true => entries.wildcards.push(entry.to_owned()),
                false => drop(entries.names.insert(entry.to_owned())),
            }
        }
        match patterns.included.wildcards.len() + patterns.excluded.wildcards.len() {
            0..=WILDCARDS_MAX => Ok(patterns),
            _ => Err(format!("at most {WILDCARDS_MAX} entries may contain *")),
        }
    }

    pub(crate) fn include(&mut self, name: &str) {
        self.included.names.insert(name.to_owned());
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        self.included.matches(name) && !self.excluded.matches(name)
    }

    /// The names that are selected without a wildcard.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.included.names.iter().map(String::as_str).filter(|name| !self.excluded.matches(name))
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.included.names.contains(name)
    }

    pub(crate) fn has_wildcards(&self) -> bool {
        !self.included.wildcards.is_empty()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.included.names.is_empty() && !self.has_wildcards()
    }
}

fn wildcard_matches(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let (first, last) = (parts.next().unwrap_or(""), parts.next_back().unwrap_or(""));
    let middle = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    let skip = |middle| parts.try_fold(middle, |rest: &str, part| Some(rest.split_once(part)?.1));
    middle.and_then(skip).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_matches_if_an_entry_includes_it_and_none_excludes_it() {
        let patterns = Patterns::parse("orders, pay.*.eu*x, ab*ba, !pay.test*").unwrap();
        for name in ["orders", "pay.a.eux", "pay..eu-x", "abba"] {
            assert!(patterns.matches(name), "{name}");
        }
        for name in ["orders2", "payXa.eux", "pay.test.eux", "aba", ""] {
            assert!(!patterns.matches(name), "{name}");
        }
        assert_eq!(patterns.names().collect::<Vec<_>>(), ["orders"]);
        assert!(Patterns::parse("!a").unwrap().is_empty());
        assert!(Patterns::parse(&"a*,".repeat(WILDCARDS_MAX + 1)).is_err());
    }
}
