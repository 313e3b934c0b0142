//! Decides whether a build is worse than its baseline.
//!
//! A row is *suspected* while every round has been worse by more than the spread of the rounds. Its
//! scenario is then repeated, and six such rounds make it a *loss*. A run has over a hundred rows, so
//! fewer rounds would find a loss in most comparisons of a build with itself.

use std::collections::BTreeSet;

use super::comparison::{Comparison, PAIRS, Row};
use super::metric::Better;
use super::run::Results;
use super::statistics::range;

const ROUNDS_OF_A_LOSS: usize = 6;
/// Bounds of the spread. The upper one keeps one far worse round from hiding a loss.
const SPREAD_MIN: f64 = 0.03;
const SPREAD_MAX: f64 = 0.10;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Suspicion {
    rounds: usize,
    /// How many times worse the best round was.
    factor: f64,
}

impl Suspicion {
    pub fn of(comparison: &Comparison<'_>) -> Option<Suspicion> {
        let metric = comparison.left.metric;
        let factor = |round: &Comparison<'_>| {
            let [old, new] = [&round.left, &round.right].map(|it| it.value + metric.negligible);
            match metric.better {
                Better::Lower => Some(new / old),
                Better::Higher => Some(old / new),
                Better::Neither => None,
            }
        };
        let factors = comparison.rounds().iter().map(factor).collect::<Option<Vec<_>>>()?;
        let (factor, worst) = range(&factors)?;
        let spread = (worst - factor).clamp(SPREAD_MIN, SPREAD_MAX);
        (factor > 1.0 + spread).then_some(Suspicion { rounds: factors.len(), factor })
    }

    pub fn is_loss(self) -> bool {
        self.rounds >= ROUNDS_OF_A_LOSS
    }

    pub fn text(self) -> String {
        let word = if self.is_loss() { "LOSS" } else { "suspected" };
        format!("{word}: worse in all {} round(s)", self.rounds)
    }
}

/// The strongest first: by the rounds, and then by the size.
pub fn suspicions(results: &Results) -> Vec<(Row<'_>, Suspicion)> {
    let sections = results.sections.iter().filter(|_| results.compares_builds());
    let mut all = Vec::new();
    for row in sections.flat_map(|section| results.rows(section)) {
        let found = PAIRS.iter().filter_map(|&(it, _)| Suspicion::of(&row.compare(it, it)?));
        all.extend(found.map(|suspicion| (row, suspicion)));
    }
    all.sort_by(|(_, a), (_, b)| b.rounds.cmp(&a.rounds).then(b.factor.total_cmp(&a.factor)));
    all
}

pub fn has_loss(results: &Results) -> bool {
    suspicions(results).iter().any(|(_, suspicion)| suspicion.is_loss())
}

/// Empty once the outcome of the run is decided.
pub fn scenarios_to_repeat(results: &Results) -> Vec<String> {
    let (is_decided, mut seen) = (has_loss(results), BTreeSet::new());
    let sections = suspicions(results).into_iter().map(|(row, _)| row.section);
    let open = sections.filter(|it| !is_decided && it.rounds < ROUNDS_OF_A_LOSS);
    open.map(|it| &it.scenario).filter(|it| seen.insert(*it)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::Suite;

    /// Whether the scenario is repeated, and whether the run has a loss.
    fn outcome(metric: &str, old: f64, new: &[f64]) -> (bool, bool) {
        let rounds: Vec<_> = new.iter().map(|new| [old, *new]).collect();
        let results = Results::example(Suite::Against, metric, &rounds);
        (!scenarios_to_repeat(&results).is_empty(), has_loss(&results))
    }

    #[test]
    fn a_worse_row_is_repeated_until_one_round_clears_it_or_six_confirm_it() {
        assert_eq!(outcome("MB/s in", 100.0, &[70.0, 80.0]), (true, false));
        assert_eq!(outcome("MB/s in", 100.0, &[70.0, 80.0, 95.0]), (false, false));
        assert_eq!(outcome("MB/s in", 100.0, &[70.0, 80.0, 0.0, 75.0, 60.0, 85.0]), (false, true));
        assert_eq!(outcome("CPU per GB", 100.0, &[70.0; 6]), (false, false));
    }

    #[test]
    fn a_steady_count_shows_a_small_loss_unless_it_is_negligible() {
        assert_eq!(outcome("device bytes per byte", 2.0, &[2.1; 6]), (false, true));
        assert_eq!(outcome("device bytes per byte", 2.0, &[2.02; 6]), (false, false));
        assert_eq!(outcome("page faults per MiB", 0.001, &[0.004; 6]), (false, false));
        assert_eq!(outcome("page faults per MiB", 0.0, &[9.0; 6]), (false, true));
    }

    #[test]
    fn being_behind_kafka_fails_no_run() {
        assert!(!has_loss(&Results::example(Suite::Headline, "MB/s in", &[[2.0, 1.0]; 6])));
    }
}
