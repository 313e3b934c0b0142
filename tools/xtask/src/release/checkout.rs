//! The git clone under test: its commit, its list of checks, and a run of one of them.

use crate::step;
use crate::tally::Tally;
use anyhow::{Context, Result, ensure};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// With one of these, a stage would test less, or another program than the commit's.
const IGNORED_VARIABLES: &[&str] = &[
    "BACKUP_PARTS",
    "DISKS_PARTS",
    "HOSTS_PARTS",
    "MILLRACE_BIN",
    "MILLRACE_COMMIT",
    "MILLRACE_OLD_BIN",
    "MILLRACE_SET",
    "MILLRACE_TEST_IO_BACKEND",
    "RECOVERY_PARTS",
    "SIM_MINUTES",
    "UPDATE_TRANSCRIPTS",
];

/// Every check starts `.ci/run`, whose default would remove builds that later checks need again.
const CACHE_VARIABLE: &str = "GATE_CACHE_GIB";
const CACHE_GIB: &str = "45";

pub struct Checkout {
    pub root: PathBuf,
}

/// What a run of `.ci/run` has reported.
#[derive(Default)]
pub struct Report {
    pub has_succeeded: bool,
    /// The last totals, which are those of the whole run.
    pub tally: Tally,
    pub is_skipped: bool,
    pub omissions: Vec<String>,
}

impl Checkout {
    pub fn commit(&self) -> Result<String> {
        Ok(step::output(self.command("git").args(["rev-parse", "HEAD"]))?.trim().to_owned())
    }

    /// Untracked files count, because `.ci/run` builds them too.
    pub fn ensure_unchanged(&self, commit: &str) -> Result<()> {
        let head = self.commit()?;
        ensure!(head == commit, "HEAD has moved from {commit} to {head}; run the command again");

        let status = ["--no-optional-locks", "status", "--porcelain", "--untracked-files=normal"];
        let changes = step::output(self.command("git").args(status))?;
        ensure!(
            changes.is_empty(),
            "only a commit can be checked; commit or remove these changes:\n{}",
            changes.trim_end()
        );
        Ok(())
    }

    /// In the order in which they run.
    pub fn checks(&self) -> Result<Vec<String>> {
        let lists = step::output(self.command("bash").args([".ci/run", "--list"]))?;
        let names = lists.lines().find_map(|line| line.strip_prefix("release: "));
        let names = names.context(".ci/run --list names no checks of a release")?;
        Ok(names.split_whitespace().map(str::to_owned).collect())
    }

    /// Prints the check's output, and writes it to `log`.
    pub fn run(&self, check: &str, variable: Option<(&str, &Path)>, log: &Path) -> Result<Report> {
        let mut log =
            File::create(log).with_context(|| format!("cannot create {}", log.display()))?;
        let mut script = self.command("bash");
        script.args(["-c", r#"exec bash .ci/run --only "$0" 2>&1"#, check]).envs(variable);
        if std::env::var_os(CACHE_VARIABLE).is_none() {
            script.env(CACHE_VARIABLE, CACHE_GIB);
        }
        let mut child = script.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let output = child.stdout.take().context("no standard output")?;

        let mut report = Report::default();
        for line in BufReader::new(output).split(b'\n') {
            // Tests of malformed input print bytes that are not UTF-8.
            let line = String::from_utf8_lossy(&line?).into_owned();
            println!("{line}");
            writeln!(log, "{line}")?;
            report.read(line);
        }
        report.has_succeeded = child.wait()?.success();
        Ok(report)
    }

    fn command(&self, program: &str) -> Command {
        let mut command = step::command(program);
        command.current_dir(&self.root);
        for name in IGNORED_VARIABLES {
            command.env_remove(name);
        }
        command
    }
}

impl Report {
    fn read(&mut self, line: String) {
        if let Some(tally) = Tally::of_line(&line) {
            self.tally = tally;
        }
        self.is_skipped |= line.starts_with("skipped stage: ");
        if line.starts_with("skipped ") || line.starts_with("xtask: ") {
            self.omissions.push(line);
        }
    }
}
