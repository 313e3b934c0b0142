//! Named selections of scenarios, with the durations that suit them.

use anyhow::{Context, Result};

use crate::scenarios::{SCENARIOS, Scenario};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suite {
    /// Every scenario that has no flag of its own.
    General,
    Headline,
    /// Most headline rows, and those of new clusters, on two builds of Millrace.
    Against,
    Backends,
    Busy,
    Trading,
    /// A scenario that prints its own lines.
    Single(&'static str),
}

/// The rows on which back ends differ.
pub const BACKEND_ROWS: [&str; 4] = ["latency", "unbatched", "ingest", "backlog"];
/// Their setup does not fit the time of a comparison of builds.
const SLOW_ROWS: [&str; 2] = ["java-producer", "deletion"];
/// A comparison of builds has time only for the rows that come close to these: `batches-16k` and
/// `ingest`, the first read of `backlog`, and the new clusters.
const SIMILAR_ROWS: [&str; 4] = ["batches-128k", "late-consumer", "new-node", "new-node-16k"];
/// They guard against regressions, and are not part of the published comparison.
const NEW_CLUSTER_ROWS: [&str; 3] = ["new-cluster", "new-cluster-ingest", "new-cluster-tls"];
const SINGLES: [&str; 3] = ["hot-path", "agreement", "polls"];

impl Suite {
    pub fn contains(self, scenario: &Scenario) -> bool {
        let is_trading = (80..=84).contains(&scenario.number);
        let has_headline = !scenario.headline.is_empty();

        match self {
            Suite::General => !is_trading && !SINGLES.contains(&scenario.name),
            Suite::Headline => has_headline && !NEW_CLUSTER_ROWS.contains(&scenario.name),
            Suite::Against => {
                has_headline
                    && !SLOW_ROWS.contains(&scenario.name)
                    && !SIMILAR_ROWS.contains(&scenario.name)
            }
            Suite::Backends => BACKEND_ROWS.contains(&scenario.name),
            Suite::Busy => scenario.name == "busy",
            Suite::Trading => is_trading,
            Suite::Single(name) => scenario.name == name,
        }
    }

    /// Whether a scenario measures only its headline point, and reports only its headline metrics.
    pub fn is_headline(self) -> bool {
        matches!(self, Suite::Headline | Suite::Against | Suite::Backends)
    }

    /// The name of the report's files.
    pub fn name(self) -> &'static str {
        match self {
            Suite::General | Suite::Busy => "report",
            Suite::Headline => "headline",
            Suite::Against => "against",
            Suite::Backends => "backends",
            Suite::Trading => "trading",
            Suite::Single(name) => name,
        }
    }

    /// The rounds, and the seconds of a window. Except in a comparison of builds, they give every
    /// p99 of a steady load enough samples to be published.
    pub fn durations(self) -> (usize, f64) {
        match self {
            Suite::General => (8, 15.0),
            Suite::Headline | Suite::Backends | Suite::Trading => (3, 11.0),
            Suite::Against => (2, 3.0),
            Suite::Busy => (2, 21.0),
            Suite::Single(_) => (1, 15.0),
        }
    }

    /// The scenarios that `--scenario` names, or else the suite's, in the order of the table.
    pub fn select(self, wanted: &[String]) -> Result<Vec<&'static Scenario>> {
        let mut names = Vec::new();
        for word in wanted {
            let mut found = SCENARIOS.iter().filter(|it| it.is_called(word));
            let first = found.next().with_context(|| {
                format!("unknown scenario {word:?}; `cargo xtask bench --list` names them")
            })?;
            // In a suite, a number also stands for the scenarios that share it.
            let others = found.filter(|it| self != Suite::General && self.contains(it));
            names.extend(others.chain([first]).map(|it| it.name));
        }
        let is_chosen = |it: &&Scenario| match wanted.is_empty() {
            true => self.contains(it),
            false => names.contains(&it.name),
        };
        Ok(SCENARIOS.iter().filter(is_chosen).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(suite: Suite, word: &str) -> Vec<&'static str> {
        suite.select(&[word.to_owned()]).unwrap().iter().map(|it| it.name).collect()
    }

    #[test]
    fn every_released_number_selects_one_scenario() {
        let numbers = "1 2 3 4 5 6 9 10 12 13 14 15 17 18 20 21 22 23 24 25 30 31 32 33 35 36 38 39 \
            40 41 42 43 44 50 51 52 53 55 56 57 60 61 62 65 66 70 71 72 75 77 78 79 80 81 82 83";
        for number in numbers.split(' ') {
            assert_eq!(names(Suite::General, number).len(), 1, "{number}");
        }
    }

    #[test]
    fn new_clusters_are_compared_between_builds_and_not_published() {
        for name in NEW_CLUSTER_ROWS {
            let scenario = Suite::General.select(&[name.to_owned()]).unwrap()[0];

            assert!(Suite::Against.contains(scenario), "{name}");
            assert!(!Suite::Headline.contains(scenario), "{name}");
        }
    }

    #[test]
    fn a_comparison_of_builds_runs_an_omitted_row_only_if_it_is_named() {
        let defaults = Suite::Against.select(&[]).unwrap();

        for name in SLOW_ROWS.into_iter().chain(SIMILAR_ROWS) {
            assert!(defaults.iter().all(|it| it.name != name), "{name}");
            assert_eq!(names(Suite::Against, name), [name]);
        }
    }

    #[test]
    fn a_number_selects_all_of_its_rows_in_a_suite_and_a_name_only_one() {
        assert_eq!(names(Suite::General, "4"), ["ingest"]);
        assert_eq!(names(Suite::Headline, "4"), ["ingest", "replicated"]);
        assert_eq!(names(Suite::Headline, "ingest"), ["ingest"]);
        assert_eq!(names(Suite::Trading, "80"), ["client-latency", "aeron", "echo"]);
    }
}
