//! Keeps each type in one place: its inherent `impl` blocks are in the folder of the file that
//! defines it, subfolders included. Tests are exempt.
//!
//! The sources are formatted, so indentation delimits the items and no Rust parser is needed.

use super::run::Findings;
use super::tree::Tree;
use anyhow::Result;
use std::collections::BTreeMap;

/// The types and inherent `impl` blocks of one crate.
#[derive(Default)]
struct Items<'a> {
    /// The files that define a type of each name.
    definitions: BTreeMap<String, Vec<&'a str>>,
    blocks: Vec<Block<'a>>,
}

struct Block<'a> {
    path: &'a str,
    line: usize,
    name: String,
}

pub fn types_stay_together(tree: &Tree) -> Result<Findings> {
    let mut crates: BTreeMap<&str, Items<'_>> = BTreeMap::new();
    for source in tree.sources() {
        let source = source?;
        let is_test = source.path.contains("/tests/") || source.path.ends_with("/tests.rs");
        if let Some((krate, _)) = source.path.split_once("/src/").filter(|_| !is_test) {
            crates.entry(krate).or_default().scan(source.path, &source.text);
        }
    }
    Ok(crates.values().flat_map(Items::findings).collect())
}

impl<'a> Items<'a> {
    fn scan(&mut self, path: &'a str, text: &str) {
        let lines = without_tests(text);
        for (at, (number, line)) in lines.iter().enumerate() {
            if let Some(name) = ["struct ", "enum ", "union "].iter().find_map(|it| item(line, it))
            {
                self.definitions.entry(identifier(name).to_owned()).or_default().push(path);
            }
            if !matches!(line.trim_start().get(..5), Some("impl " | "impl<")) {
                continue;
            }
            let block = lines[at..].iter().map(|(_, line)| *line);
            let block: Vec<&str> = block.clone().take(item_length(block)).collect();
            let header = block.iter().position(|line| line.contains('{')).unwrap_or(0);
            if let Some(name) = inherent_type(&block[..=header].join(" ")) {
                self.blocks.push(Block { path, line: number + 1, name });
            }
        }
    }

    fn findings(&self) -> Findings {
        let mut findings = Findings::new();
        for block in &self.blocks {
            // A type that a macro defines is unknown here.
            let Some(files) = self.definitions.get(&block.name) else { continue };
            let Block { path, line, name } = block;
            if !files.iter().any(|file| path.starts_with(folder(file))) {
                let folder = folder(files[0]);
                findings.push(format!("{path}:{line}: `impl {name}` is outside {folder}"));
            }
        }
        findings
    }
}

/// The lines outside `#[cfg(test)]` items, with their indexes.
fn without_tests(text: &str) -> Vec<(usize, &str)> {
    let lines: Vec<&str> = text.lines().collect();
    let (mut kept, mut at) = (Vec::new(), 0);
    while let Some(line) = lines.get(at) {
        if ["#[cfg(test)]", "#[cfg(all(test"].iter().any(|it| line.trim_start().starts_with(it)) {
            at += item_length(lines[at..].iter().copied());
        } else {
            kept.push((at, *line));
            at += 1;
        }
    }
    kept
}

/// The number of lines of the item, field or statement that begins with the first line.
fn item_length<'a>(lines: impl Iterator<Item = &'a str>) -> usize {
    let mut lines = lines.enumerate().peekable();
    let depth = lines.peek().map_or(0, |(_, line)| indent(line));
    let is_last = |line: &str| {
        let is_code = !line.trim().is_empty() && !line.trim_start().starts_with("//");
        is_code && indent(line) <= depth && line.ends_with(['}', ';', ','])
    };
    lines.find(|(_, line)| is_last(line)).map_or(1, |(at, _)| at + 1)
}

/// The type of an `impl` header, unless the block implements a trait.
fn inherent_type(header: &str) -> Option<String> {
    let mut depth = 0;
    let outside_generics = |c: &char| {
        depth += i32::from(*c == '<') - i32::from(*c == '>');
        depth == 0 && *c != '>'
    };
    let header: String = header.replace("->", "").chars().filter(outside_generics).collect();
    let words = header.split_whitespace().skip(1);
    let words: Vec<&str> =
        words.take_while(|word| *word != "where" && !word.starts_with('{')).collect();
    match words[..] {
        [path] => path.rsplit("::").next().map(str::to_owned),
        _ => None,
    }
}

/// What follows `keyword`, if the line declares such an item.
fn item<'a>(line: &'a str, keyword: &str) -> Option<&'a str> {
    let (before, after) = line.split_once(keyword)?;
    let is_qualifier = |word: &str| {
        word.starts_with("pub")
            || word.ends_with(')')
            || ["const", "async", "unsafe"].contains(&word)
    };
    before.split_whitespace().all(is_qualifier).then_some(after)
}

fn identifier(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or(text)
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// A file's folder, with the final slash.
fn folder(path: &str) -> &str {
    &path[..path.rfind('/').map_or(0, |at| at + 1)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(files: &[(&str, &str)]) -> Findings {
        let mut items = Items::default();
        files.iter().for_each(|(path, text)| items.scan(path, text));
        items.findings()
    }

    #[test]
    fn an_inherent_impl_stays_in_the_folder_of_its_type() {
        let home = ("src/log/state.rs", "pub(crate) struct Log<T>(T);");
        let block = "impl<T: Fn() -> u8> crate::Log<T>\nwhere\n    T: Copy,\n{\n}";
        assert_eq!(findings(&[home, ("src/log/read/at.rs", block)]), Findings::new());
        let outside = findings(&[home, ("src/logs/read.rs", block)]);
        assert_eq!(outside, ["src/logs/read.rs:1: `impl Log` is outside src/log/"]);
        for allowed in [
            "impl<T> From<T> for Log<T> {}",
            "#[cfg(test)]\nmod tests {\n    impl Log {}\n}",
            "struct Log;\nimpl Log {}",
        ] {
            assert_eq!(findings(&[home, ("src/read.rs", allowed)]), Findings::new(), "{allowed}");
        }
    }
}
