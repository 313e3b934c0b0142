//! The tests of one run that could not run on this host, which libtest reports as passed.
//!
//! They record themselves in a file; `tools/testkit/src/skip.rs` is the other side.

use crate::tally::Tally;
use anyhow::{Context, Result};
use std::fs;
use std::process::Command;
use tempfile::NamedTempFile;

/// testkit's constant. Depending on that crate would build it before every task.
const FILE_VARIABLE: &str = "MILLRACE_TEST_SKIP_FILE";

#[derive(Debug, PartialEq, Eq)]
pub struct Skip {
    pub test: String,
    pub reason: String,
}

pub struct Skips {
    file: NamedTempFile,
}

impl Skips {
    pub fn new() -> Result<Skips> {
        Ok(Skips { file: NamedTempFile::new().context("cannot create a temporary file")? })
    }

    /// Makes the command's tests record their skips here.
    pub fn attach<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command.env(FILE_VARIABLE, self.file.path())
    }

    /// Runs a libtest command and returns its counts, with skipped tests apart from passed ones.
    pub fn run(command: &mut Command) -> Result<Tally> {
        let (skips, mut tally) = (Skips::new()?, Tally::default());
        // A test records its skip before libtest prints its result.
        tally.run_rewriting(skips.attach(command), |line| Ok(correct(line, &skips.list()?)))?;
        for skip in skips.list()? {
            println!("skipped test {}: {}", skip.test, skip.reason);
            tally.passed = tally.passed.saturating_sub(1);
            tally.skipped += 1;
        }
        Ok(tally)
    }

    pub fn list(&self) -> Result<Vec<Skip>> {
        Ok(parse(&fs::read_to_string(&self.file)?))
    }
}

fn parse(text: &str) -> Vec<Skip> {
    let lines = text.lines().filter_map(|line| line.split_once('\t'));
    lines.map(|(test, reason)| Skip { test: test.into(), reason: reason.into() }).collect()
}

/// The replacement for a line of libtest that calls a skipped test "ok".
fn correct(line: &str, skips: &[Skip]) -> Option<String> {
    let test = line.strip_prefix("test ")?.strip_suffix(" ... ok")?;
    let skip = skips.iter().find(|skip| skip.test == test)?;
    Some(format!("test {test} ... skipped, {}", skip.reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skipped_test_is_not_shown_as_ok() {
        let skips = parse("disk::full\tno mounts\n");
        let corrected = correct("test disk::full ... ok", &skips);
        assert_eq!(corrected.unwrap(), "test disk::full ... skipped, no mounts");
        for line in ["test disk::full_too ... ok", "test disk::full ... FAILED"] {
            assert_eq!(correct(line, &skips), None, "{line}");
        }
    }

    #[test]
    fn a_skipped_test_is_not_counted_as_passed() {
        let script = "printf 'a\\tno mounts\\n' >> \"$MILLRACE_TEST_SKIP_FILE\"
            echo 'test result: ok. 3 passed; 0 failed; 0 ignored'";
        let tally = Skips::run(Command::new("sh").args(["-c", script])).unwrap();
        assert_eq!(tally, Tally { passed: 2, failed: 0, skipped: 1 });
    }
}
