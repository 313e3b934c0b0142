//! Selects the checks that are still open, runs them one at a time, and records their results.
//!
//! A result is recorded only if the clone was at the commit, without changes, both before and after
//! the check.

use super::checkout::Checkout;
use super::journal::{Entry, Journal, Outcome};
use super::table;
use crate::{broker, step};
use anyhow::{Context, Result, ensure};
use std::fs::{self, File};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The check that builds the packages. The checks after it test their binary.
const DIST: &str = "dist";

#[derive(clap::Args, Default)]
pub struct Args {
    /// Only print the table
    #[arg(long, exclusive = true)]
    status: bool,
    /// Only this stage or part (may be repeated), after `dist` if it tests that binary
    #[arg(long, value_name = "STAGE[:PART]")]
    only: Vec<String>,
    /// Start no further check after this many minutes
    #[arg(long)]
    minutes: Option<u32>,
}

pub fn run(args: &Args) -> Result<bool> {
    let cache = match std::env::var_os("XDG_CACHE_HOME").filter(|path| !path.is_empty()) {
        Some(path) => std::path::absolute(path)?,
        None => std::env::home_dir().context("set HOME or XDG_CACHE_HOME")?.join(".cache"),
    };
    let release = Release::new(Checkout { root: step::root() }, cache.join("millrace-release"))?;
    let ran = if args.status { release.ensure_unchanged() } else { release.run(args) };

    let journal = release.journal()?;
    if args.status || ran.is_ok() {
        println!("\n{}", table::render(&release.checks, &release.commit, &journal));
    }
    ran?;
    Ok(release.open_checks(&args.only, &journal)?.is_empty())
}

struct Release {
    checkout: Checkout,
    commit: String,
    checks: Vec<String>,
    /// Holds the journal, and a folder of logs and packages for each commit.
    folder: PathBuf,
}

impl Release {
    fn new(checkout: Checkout, folder: PathBuf) -> Result<Release> {
        Ok(Release { commit: checkout.commit()?, checks: checkout.checks()?, checkout, folder })
    }

    fn journal(&self) -> Result<Journal> {
        Journal::read(self.folder.join("results"))
    }

    fn packages(&self) -> PathBuf {
        self.folder.join(&self.commit).join(DIST)
    }

    fn binary(&self) -> PathBuf {
        self.packages().join("millrace")
    }

    fn ensure_unchanged(&self) -> Result<()> {
        self.checkout.ensure_unchanged(&self.commit)
    }

    fn tests_binary(&self, check: &str) -> bool {
        self.checks.iter().skip_while(|it| *it != DIST).skip(1).any(|it| it == check)
    }

    fn has_binary(&self, journal: &Journal) -> bool {
        journal.has_passed(DIST, &self.commit) && self.binary().exists()
    }

    /// The selected checks that have not passed on the commit, and `dist` if they need it.
    fn open_checks(&self, only: &[String], journal: &Journal) -> Result<Vec<&str>> {
        let selects = |name: &str, check: &str| check == name || stage_of(check) == name;
        for name in only {
            let is_known = self.checks.iter().any(|check| selects(name, check));
            ensure!(is_known, "unknown check {name}; the checks are: {}", self.checks.join(" "));
        }

        let is_selected = |check: &str| only.is_empty() || only.iter().any(|it| selects(it, check));
        let is_open = |check: &str| is_selected(check) && !journal.has_passed(check, &self.commit);
        let needs_binary = self.checks.iter().any(|it| is_open(it) && self.tests_binary(it));
        let must_run = |check: &&str| match *check {
            DIST => (needs_binary || is_selected(DIST)) && !self.has_binary(journal),
            _ => is_open(check),
        };
        Ok(self.checks.iter().map(String::as_str).filter(must_run).collect())
    }

    fn run(&self, args: &Args) -> Result<()> {
        self.ensure_unchanged()?;
        fs::create_dir_all(self.folder.join(&self.commit))?;
        let lock = File::create(self.folder.join("lock"))?;
        lock.try_lock().context("another `cargo xtask release` is running; try --status")?;

        let ran = self.run_open_checks(args);
        lock.unlock()?;
        ran
    }

    /// Continues after a failure, so that one run finds all of them.
    fn run_open_checks(&self, args: &Args) -> Result<()> {
        let began = Instant::now();
        let time_max = args.minutes.map(|minutes| Duration::from_mins(minutes.into()));
        let mut journal = self.journal()?;
        for check in self.open_checks(&args.only, &journal)? {
            if self.tests_binary(check) && !self.has_binary(&journal) {
                break;
            }
            let entry = self.run_check(check, journal.runs(check, &self.commit).len() + 1)?;
            self.ensure_unchanged()
                .with_context(|| format!("the run of {check} does not count"))?;
            journal.append(entry)?;
            if time_max.is_some_and(|max| began.elapsed() >= max) {
                break;
            }
        }
        Ok(())
    }

    fn run_check(&self, check: &str, run_number: usize) -> Result<Entry> {
        let (packages, binary) = (self.packages(), self.binary());
        let variable = match check {
            DIST => Some(("DIST_OUT", packages.as_path())),
            _ if self.tests_binary(check) => Some((broker::BINARY_VARIABLE, binary.as_path())),
            _ => None,
        };
        let log = self.folder.join(&self.commit).join(format!("{check}.{run_number}.log"));

        let began = Instant::now();
        let report = self.checkout.run(check, variable, &log)?;
        let outcome = match report.has_succeeded {
            true if report.is_skipped => Outcome::Skipped,
            true if report.tally.passed > 0 => Outcome::Passed,
            _ => Outcome::Failed,
        };
        Ok(Entry {
            check: check.to_owned(),
            commit: self.commit.clone(),
            outcome,
            tests_passed: report.tally.passed,
            seconds: began.elapsed().as_secs(),
            omissions: report.omissions,
            log,
        })
    }
}

fn stage_of(check: &str) -> &str {
    check.split_once(':').map_or(check, |(stage, _)| stage)
}

#[cfg(test)]
mod tests;
