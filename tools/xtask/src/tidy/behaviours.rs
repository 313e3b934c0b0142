//! Checks the table in `docs/internals/behaviours.md`: rows are numbered consecutively, each has a
//! state, and implemented behaviours cite tests that exist. Whether a test proves its row is left
//! to review.

use super::run::Findings;
use super::tree::Tree;
use anyhow::Result;

const DOCUMENT: &str = "docs/internals/behaviours.md";
const NOT_BUILT: &str = "not built: ";

pub fn behaviours_are_tested(tree: &Tree) -> Result<Findings> {
    check_table(&tree.text(DOCUMENT)?, |path| match tree.files.iter().any(|file| file == path) {
        true => tree.text(path).map(Some),
        false => Ok(None),
    })
}

/// `source` returns the text of a file in the repository.
fn check_table(
    document: &str,
    source: impl Fn(&str) -> Result<Option<String>>,
) -> Result<Findings> {
    let mut findings = Findings::new();
    let mut last = 0;
    for (place, line) in document.lines().enumerate() {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let &["", number, _, state, tests, ""] = &cells[..] else { continue };
        let Ok(number) = number.parse::<u32>() else { continue };
        let mut find =
            |what: String| findings.push(format!("{DOCUMENT}:{}: {number} {what}", place + 1));
        if number != last + 1 {
            find(format!("does not follow {last}"));
        }
        last = number;
        let is_built = state.starts_with("as Kafka") || state.starts_with("differs: ");
        if !is_built && !state.starts_with(NOT_BUILT) {
            find(format!("has an unknown state: {state}"));
        }
        let named: Vec<&str> = tests.split('`').skip(1).step_by(2).collect();
        if is_built && named.is_empty() {
            find("is built and names no test".to_owned());
        }
        for test in named {
            let found = match test.split_once("::") {
                Some((path, name)) => source(path)?.is_some_and(|text| has_test(&text, name)),
                None => false,
            };
            if !found {
                find(format!("names {test}, which does not exist"));
            }
        }
    }
    if last == 0 {
        findings.push(format!("{DOCUMENT} has no behaviours"));
    }
    Ok(findings)
}

/// A test is a function, or a name in a macro invocation that generates one function per name.
fn has_test(source: &str, name: &str) -> bool {
    source.lines().map(str::trim).any(|line| {
        let function = line.strip_prefix("fn ").and_then(|rest| rest.strip_prefix(name));
        function.is_some_and(|rest| rest.starts_with('('))
            || line.strip_suffix(',').is_some_and(|word| word == name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(document: &str) -> Findings {
        let source = |path: &str| Ok((path == "a.rs").then(|| "#[test]\nfn good() {\n".to_owned()));
        check_table(document, source).expect("nothing to read")
    }

    #[test]
    fn implemented_behaviours_cite_existing_tests_and_are_numbered_consecutively() {
        let good = "| # | b | state | test |\n| 1 | x | as Kafka | `a.rs::good` |\n\
                    | 2 | y | not built: quotas |  |\n| 3 | z | differs: so | `a.rs::good` |\n";
        assert_eq!(found(good), Findings::new());
        for (bad, what) in [
            ("", "has no behaviours"),
            ("| 2 | x | as Kafka | `a.rs::good` |", "does not follow 0"),
            ("| 1 | x | as Kafka |  |", "names no test"),
            ("| 1 | x | fine | `a.rs::good` |", "unknown state"),
            ("| 1 | x | as Kafka | `a.rs::goo` |", "a.rs::goo, which does not exist"),
            ("| 1 | x | as Kafka | `b.rs::good` |", "b.rs::good, which does not exist"),
        ] {
            let findings = found(bad);
            assert!(findings.len() == 1 && findings[0].contains(what), "{bad}: {findings:?}");
        }
    }
}
