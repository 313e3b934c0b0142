//! A Rust file with over 500 lines of code has more than one job. Blank lines and comments do not
//! count, so that the limit is no reason to remove them.
//!
//! Exceptions are listed with their length in `tools/xtask/long_files.txt`. The list only shrinks:
//! a listed file may not grow, and must be removed from the list once it is short enough.

use super::run::Findings;
use super::tree::Tree;
use anyhow::{Context, Result};
use std::collections::BTreeMap;

const LINES_MAX: usize = 500;
const LIST: &str = "tools/xtask/long_files.txt";

pub fn files_stay_short(tree: &Tree) -> Result<Findings> {
    let list = tree.text(LIST)?;
    let mut allowed = parse(&list)?;
    let mut findings = Findings::new();
    for source in tree.sources() {
        let source = source?;
        let lines = count_code_lines(&source.text);
        match allowed.remove(source.path) {
            None if lines > LINES_MAX => {
                findings.push(format!(
                    "{}: {lines} lines of code; split files longer than {LINES_MAX}",
                    source.path
                ));
            }
            Some(limit) if lines > limit => {
                findings.push(format!(
                    "{}: grew from {limit} to {lines} lines of code; {LIST} only shrinks",
                    source.path
                ));
            }
            Some(_) if lines <= LINES_MAX => {
                findings.push(format!("{}: within the limit; remove it from {LIST}", source.path));
            }
            _ => {}
        }
    }
    findings.extend(allowed.into_keys().map(|path| format!("{LIST}: {path} does not exist")));
    Ok(findings)
}

/// Counts the lines of Rust source that have more than white space and comments.
///
/// Only comments that precede a line's code are recognized. A `/*` after code is usually part of a
/// string, such as a glob, and would hide the rest of the file.
fn count_code_lines(text: &str) -> usize {
    let mut count = 0;
    let mut comment_depth = 0;

    for line in text.lines() {
        let mut rest = line.trim_start();

        while !rest.is_empty() {
            if let Some(after) = rest.strip_prefix("/*") {
                comment_depth += 1;
                rest = after;
            } else if comment_depth == 0 {
                break;
            } else if let Some(after) = rest.strip_prefix("*/") {
                comment_depth -= 1;
                rest = after.trim_start();
            } else {
                rest = &rest[rest.ceil_char_boundary(1)..];
            }
        }

        if !rest.is_empty() && !rest.starts_with("//") {
            count += 1;
        }
    }

    count
}

/// Lines `path length`; `#` begins a comment.
fn parse(list: &str) -> Result<BTreeMap<&str, usize>> {
    let lines = list.lines().filter(|line| !line.starts_with('#') && !line.trim().is_empty());
    lines
        .map(|line| {
            let (path, limit) =
                line.split_once(' ').with_context(|| format!("{LIST}: `{line}`"))?;
            Ok((path, limit.trim().parse().with_context(|| format!("{LIST}: `{line}`"))?))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{count_code_lines, parse};

    #[test]
    fn blank_lines_and_comments_do_not_count_as_code() {
        for (text, lines) in [
            ("//! A module.\n\n/// A function.\nfn f() {\n  \t\n    // A step.\n}\n", 2),
            ("/* 5 µs\n /* nested */\n still a comment\n*/ // and another\nf();\n", 1),
            ("f(); // A reason.\n/* A reason. */ g();\n*count += 1;\n#[test]\n", 4),
            ("let glob = \"src/*\";\n// src/*\nlet url = \"http://host\";\n", 2),
        ] {
            assert_eq!(count_code_lines(text), lines, "{text}");
        }
    }

    #[test]
    fn a_list_has_paths_with_lengths_and_comments() {
        let list = parse("# why\nbroker/src/a.rs 612\n\n").unwrap();
        assert_eq!(list.into_iter().collect::<Vec<_>>(), [("broker/src/a.rs", 612)]);
        assert!(parse("broker/src/a.rs").is_err());
    }
}
