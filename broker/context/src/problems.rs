//! Conditions of this node that need an operator, for `millrace cluster health` and the console.
//! A node has two such lists: its problems, and its warnings, with which it counts as healthy.
//!
//! Shared by all shards and side threads, and never written on the path of a request. Nothing
//! is stored: after a restart, the part that found a condition reports it again.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

/// Further subjects are not recorded. The kind is reported in any case.
const SUBJECTS_MAX: usize = 1_000;

/// One line of the health report. This type is part of the peer protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// A stable name for scripts, listed in `docs/operate/health.md`.
    pub kind: String,
    /// What is wrong, and what to do.
    pub message: String,
    /// The nodes, partitions or directories concerned.
    pub affected: Vec<String>,
}

/// The message of each subject, by kind.
type Reported = BTreeMap<&'static str, BTreeMap<String, String>>;

/// The current problems of a node.
#[derive(Debug, Default)]
pub struct Problems(Mutex<Reported>);

impl Problems {
    /// Reports a problem with `subject` until it is cleared. A repeated call replaces the message.
    pub fn report(&self, kind: &'static str, subject: &str, message: impl Into<String>) {
        let mut reported = self.lock();
        let subjects = reported.entry(kind).or_default();
        if subjects.len() < SUBJECTS_MAX || subjects.contains_key(subject) {
            subjects.insert(subject.to_owned(), message.into());
        }
    }

    /// Ends a problem, if it was reported.
    pub fn clear(&self, kind: &'static str, subject: &str) {
        if let Some(subjects) = self.lock().get_mut(kind) {
            subjects.remove(subject);
        }
    }

    /// Reports a problem if there is a message, and otherwise clears it.
    pub fn set(&self, kind: &'static str, subject: &str, message: Option<String>) {
        match message {
            Some(message) => self.report(kind, subject, message),
            None => self.clear(kind, subject),
        }
    }

    /// Replaces all subjects of a kind, and their messages.
    pub fn replace(&self, kind: &'static str, all: impl IntoIterator<Item = (String, String)>) {
        let subjects = all.into_iter().take(SUBJECTS_MAX).collect();
        self.lock().insert(kind, subjects);
    }

    /// One problem of each kind, with the message of its first subject.
    pub fn list(&self) -> Vec<Problem> {
        let problem = |(kind, subjects): (&&str, &BTreeMap<String, String>)| {
            let first = subjects.values().next()?;
            let message = match subjects.len() - 1 {
                0 => first.clone(),
                more => format!("{first} (and {more} more)"),
            };
            let affected = subjects.keys().cloned().collect();
            Some(Problem { kind: (*kind).to_owned(), message, affected })
        };
        self.lock().iter().filter_map(problem).collect()
    }

    /// Like [`Problems::list`], but each subject of `kinds` is a problem with its own message.
    pub fn list_with_each_of(&self, kinds: &[&str]) -> Vec<Problem> {
        let mut all = self.list();
        all.retain(|it| !kinds.contains(&it.kind.as_str()));
        for (kind, subjects) in self.lock().iter().filter(|(kind, _)| kinds.contains(kind)) {
            all.extend(subjects.iter().map(|(subject, message)| Problem {
                kind: (*kind).to_owned(),
                message: message.clone(),
                affected: vec![subject.clone()],
            }));
        }
        all
    }

    fn lock(&self) -> MutexGuard<'_, Reported> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_is_listed_once_and_until_its_last_subject_is_cleared() {
        let problems = Problems::default();
        problems.report("lost", "b", "b is lost");
        problems.report("lost", "a", "a is lost");
        let [problem] = &problems.list()[..] else { panic!("one problem") };
        assert_eq!(problem.message, "a is lost (and 1 more)");
        assert_eq!(problem.affected, ["a", "b"]);
        problems.clear("lost", "a");
        assert_eq!(problems.list()[0].message, "b is lost");
        problems.clear("lost", "b");
        assert_eq!(problems.list(), []);
    }
}
