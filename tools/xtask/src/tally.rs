//! Counts passed, failed and skipped tests across all commands of a task.
//!
//! Two line formats are recognised: libtest's `test result: ok. 12 passed; 0 failed; ...` and our
//! tools' last line `12 passed, 0 failed`, which ends with `, 3 skipped` if any were. A command
//! that fails without reporting a failure counts as one, so a crash or a compile error never looks
//! like success.

use anyhow::Result;
use std::fmt;
use std::process::Command;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub passed: u64,
    pub failed: u64,
    /// Includes the tests that libtest ignores.
    pub skipped: u64,
}

impl Tally {
    pub fn add(&mut self, other: Tally) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
    }

    pub fn green(&self) -> bool {
        self.failed == 0
    }

    /// Parses the test counts in a line of output.
    pub fn of_line(line: &str) -> Option<Tally> {
        let (counts, not_run): (Vec<&str>, _) = match line.strip_prefix("test result: ") {
            Some(rest) => (rest.split_once(". ")?.1.split("; ").take(3).collect(), " ignored"),
            None => (line.trim().split(", ").collect(), " skipped"),
        };
        let number = |count: &str, word: &str| count.strip_suffix(word)?.parse().ok();
        let (passed, failed, skipped) = match counts[..] {
            [passed, failed] => (passed, failed, 0),
            [passed, failed, skipped] => (passed, failed, number(skipped, not_run)?),
            _ => return None,
        };
        let (passed, failed) = (number(passed, " passed")?, number(failed, " failed")?);
        Some(Tally { passed, failed, skipped })
    }

    /// Runs a command, echoes its output and adds the counts in it.
    pub fn run(&mut self, command: &mut Command) -> Result<bool> {
        self.run_rewriting(command, |_| Ok(None))
    }

    /// Like [`Tally::run`]; `rewrite` may return a replacement for the echo of a line.
    pub fn run_rewriting(
        &mut self,
        command: &mut Command,
        rewrite: impl Fn(&str) -> Result<Option<String>>,
    ) -> Result<bool> {
        let mut seen = Tally::default();
        let green = crate::step::watched(command, |line| {
            println!("{}", rewrite(line)?.as_deref().unwrap_or(line));
            seen.add(Tally::of_line(line).unwrap_or_default());
            Ok(())
        })?;
        if !green && seen.failed == 0 {
            seen.failed = 1;
        }
        self.add(seen);
        Ok(green)
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed", self.passed, self.failed)?;
        if self.skipped > 0 { write!(f, ", {} skipped", self.skipped) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::Tally;

    #[test]
    fn lines_of_libtest_and_of_our_tools_are_counted() {
        let libtest =
            "test result: FAILED. 12 passed; 3 failed; 1 ignored; 0 measured; 0 filtered out";
        assert_eq!(Tally::of_line(libtest), Some(Tally { passed: 12, failed: 3, skipped: 1 }));
        for line in ["7 passed, 0 failed", "3 passed, 1 failed, 2 skipped"] {
            assert_eq!(Tally::of_line(line).unwrap().to_string(), line);
        }
    }

    #[test]
    fn other_lines_are_not_counted() {
        for line in
            ["", "test a ... ok", "12 passed", "3 passed, 1 failed, 2 seeds", "x passed, y failed"]
        {
            assert_eq!(Tally::of_line(line), None, "{line}");
        }
    }
}
