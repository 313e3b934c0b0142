//! Lists the tests of a libtest binary, and runs one of them in a process of its own.
//!
//! A process for each test also captures the logs of the nodes that the test starts, and confines
//! a crash to that test.

use super::skips::Skips;
use super::{backends, cpu_time};
use crate::step;
use crate::tally::Tally;
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fmt, fs};

/// Prefixes of the tests of real nodes that keep a core busy for a long time.
const CPU_HEAVY: &[&str] = &[
    "broken_batches::",
    "config_extremes::",
    "durability::",
    "gateway::overload::",
    "largest_requests::",
    "small_volume::",
];

pub struct Binary {
    pub package: String,
    /// The package's folder, which is the working directory of its tests, as under cargo.
    pub folder: PathBuf,
    pub path: PathBuf,
}

pub struct Case<'a> {
    binary: &'a Binary,
    name: String,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    Passed,
    Skipped { reason: String },
    Failed { output: String },
}

impl Binary {
    /// The tests that these arguments of libtest select.
    pub fn list(&self, filters: &[String]) -> Result<Vec<Case<'_>>> {
        let listed = step::output(self.command().args(["--list", "--format=terse"]).args(filters))?;
        let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
        Ok(names.map(|name| Case { binary: self, name: name.to_owned() }).collect())
    }

    fn command(&self) -> Command {
        let mut command = step::command(&self.path);
        command.current_dir(&self.folder).stdin(Stdio::null());
        command
    }
}

impl Case<'_> {
    /// Whether the test spends most of its time waiting for the timers and disks of real nodes.
    pub fn mostly_waits(&self) -> bool {
        self.binary.package == "millrace" && !CPU_HEAVY.iter().any(|it| self.name.starts_with(it))
    }

    pub fn may_depend_on_backend(&self) -> bool {
        backends::may_depend_on_backend(&self.binary.folder, &self.name)
    }

    pub fn binary_bytes(&self) -> u64 {
        self.binary.path.metadata().map_or(0, |it| it.len())
    }

    /// Returns the outcome, and the CPU time of the test and its nodes.
    pub fn run(&self) -> (Outcome, Duration) {
        // libtest would lose what it has captured if the process aborts.
        let outcome =
            outcome_of(self.binary.command().args(["--exact", &self.name, "--nocapture"]));
        outcome.unwrap_or_else(|error| {
            (Outcome::Failed { output: format!("{error:#}") }, Duration::ZERO)
        })
    }
}

impl fmt::Display for Case<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.binary.package, self.name)
    }
}

/// A test passes only if libtest says so: a process that exits early with 0 has not run it whole.
fn outcome_of(command: &mut Command) -> Result<(Outcome, Duration)> {
    // Not a pipe, which would stay open for as long as a leaked child lives.
    let (skips, log) = (Skips::new()?, tempfile::NamedTempFile::new()?);
    command.stdout(log.as_file().try_clone()?).stderr(log.as_file().try_clone()?);
    let child = skips.attach(command).spawn().context("cannot start the test")?;
    let (status, cpu_time) = cpu_time::wait(child)?;
    let output = String::from_utf8_lossy(&fs::read(log.path())?).into_owned();
    let counts = output.lines().rev().find_map(Tally::of_line).filter(|_| status.success());
    let outcome = match counts {
        Some(Tally { passed: 1, failed: 0, skipped: 0 }) => match skips.list()?.pop() {
            Some(skip) => Outcome::Skipped { reason: skip.reason },
            None => Outcome::Passed,
        },
        Some(Tally { passed: 0, failed: 0, skipped: 1 }) => {
            Outcome::Skipped { reason: "ignored".to_owned() }
        }
        _ => Outcome::Failed { output: format!("{output}the test's process ended with {status}") },
    };
    Ok((outcome, cpu_time))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASS: &str = "echo 'test result: ok. 1 passed; 0 failed; 0 ignored'";

    fn outcome(script: &str) -> Outcome {
        outcome_of(step::command("sh").args(["-c", script])).unwrap().0
    }

    #[test]
    fn a_test_passes_only_if_it_ran_to_its_end_and_its_process_succeeded() {
        assert_eq!(outcome(PASS), Outcome::Passed);
        for script in ["exit 0", &PASS.replace('1', "0"), &format!("{PASS}; kill -9 $$")] {
            assert!(matches!(outcome(script), Outcome::Failed { .. }), "{script}");
        }
    }

    #[test]
    fn a_failure_has_the_output_of_the_test_and_its_children_in_order() {
        let output = "one\ntwo\n\u{fffd}\nthe test's process ended with exit status: 3".to_owned();
        let script = r"echo one; sh -c 'echo two >&2'; printf '\377\n'; exit 3";
        assert_eq!(outcome(script), Outcome::Failed { output });
    }

    #[test]
    fn skipped_and_ignored_tests_do_not_pass() {
        let skip = format!(r#"printf 'a\tno mounts\n' >> "$MILLRACE_TEST_SKIP_FILE"; {PASS}"#);
        assert_eq!(outcome(&skip), Outcome::Skipped { reason: "no mounts".to_owned() });
        let ignored = "echo 'test result: ok. 0 passed; 0 failed; 1 ignored'";
        assert_eq!(outcome(ignored), Outcome::Skipped { reason: "ignored".to_owned() });
    }

    #[test]
    fn a_test_of_a_real_binary_is_listed_and_run() {
        let path = std::env::current_exe().unwrap();
        let binary = Binary { package: "xtask".to_owned(), folder: step::root(), path };
        let cases = binary.list(&["skipped_and_ignored_tests".to_owned()]).unwrap();
        assert_eq!(cases.iter().map(|case| case.run().0).collect::<Vec<_>>(), [Outcome::Passed]);
    }
}
