//! The result of every check that has run to its end, on any commit: one line of JSON each.
//!
//! Lines are only appended. A line that a crash has cut is ignored, so its check runs again.

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::PathBuf;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Passed,
    Failed,
    /// The host lacks a tool.
    Skipped,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Entry {
    pub check: String,
    pub commit: String,
    pub outcome: Outcome,
    pub tests_passed: u64,
    pub seconds: u64,
    /// What the check has left out, in its own words.
    pub omissions: Vec<String>,
    pub log: PathBuf,
}

pub struct Journal {
    path: PathBuf,
    entries: Vec<Entry>,
}

impl Journal {
    pub fn read(path: PathBuf) -> Result<Journal> {
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read.with_context(|| format!("cannot read {}", path.display()))?,
        };
        let lines = bytes.split(|byte| *byte == b'\n');
        let entries = lines.filter_map(|line| serde_json::from_slice(line).ok()).collect();
        Ok(Journal { path, entries })
    }

    pub fn append(&mut self, entry: Entry) -> Result<()> {
        let mut file = File::options().create(true).append(true).open(&self.path)?;
        // The newline comes first, so that it also ends a line that was cut.
        write!(file, "\n{}", serde_json::to_string(&entry)?)?;
        file.sync_data()?;
        self.entries.push(entry);
        Ok(())
    }

    /// The runs of a check on a commit, oldest first.
    pub fn runs(&self, check: &str, commit: &str) -> Vec<&Entry> {
        self.entries.iter().filter(|it| it.check == check && it.commit == commit).collect()
    }

    /// The last run of a check on any commit.
    pub fn last_run(&self, check: &str) -> Option<&Entry> {
        self.entries.iter().rfind(|it| it.check == check)
    }

    pub fn has_passed(&self, check: &str, commit: &str) -> bool {
        self.runs(check, commit).last().is_some_and(|it| it.outcome == Outcome::Passed)
    }
}
