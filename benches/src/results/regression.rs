//! Decides whether a build is worse than its baseline.
//!
//! A row is *suspected* while its rounds are worse by more than their spread. Its scenario is then
//! repeated, and six worse rounds make it a *loss*. A run has over a hundred rows, so fewer rounds
//! would find a loss in most comparisons of a build with itself.

use std::collections::BTreeSet;

use anyhow::anyhow;

use super::comparison::{Comparison, PAIRS, Row};
use super::metric::Better;
use super::run::{Results, Section};

const ROUNDS_OF_A_LOSS: usize = 6;
/// An additional round repeats at most this many scenarios.
const REPEATED_MAX: usize = 4;
/// Bounds of the spread. The upper one keeps one far worse round from hiding a loss.
const SPREAD_MIN: f64 = 0.03;
const SPREAD_MAX: f64 = 0.10;

/// If all other rounds are this many times worse, one round does not clear a row: the baseline may
/// have met a stall of the host.
const CLEAR_FACTOR: f64 = 1.5;
/// Tails vary far more than other figures, so their factors count only to this power.
const TAIL_EXPONENT: f64 = 0.25;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Suspicion {
    /// The rounds that were worse.
    rounds: usize,
    /// How many times worse the best of them was.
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
        let mut factors = comparison.rounds().iter().map(factor).collect::<Option<Vec<_>>>()?;
        if metric.percentile().is_some_and(|(_, quantile)| quantile > 0.5) {
            factors.iter_mut().for_each(|factor| *factor = factor.powf(TAIL_EXPONENT));
        }
        factors.sort_by(f64::total_cmp);
        let spread = (factors.last()? - factors[0]).clamp(SPREAD_MIN, SPREAD_MAX);
        let above = |skipped: usize, bound: f64| {
            let factor = *factors.get(skipped)?;
            (factor > bound).then_some(Suspicion { rounds: factors.len() - skipped, factor })
        };
        above(0, 1.0 + spread).or_else(|| above(1, CLEAR_FACTOR))
    }

    pub fn is_loss(self) -> bool {
        self.rounds >= ROUNDS_OF_A_LOSS
    }

    pub fn text(self) -> String {
        let word = if self.is_loss() { "LOSS" } else { "suspected" };
        format!("{word}: worse in {} round(s)", self.rounds)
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

/// Fails a section in which this build has rejected requests or lacks a figure of the baseline.
/// Neither has a ratio, and a build that does less may even look faster.
pub fn check_completeness(results: &mut Results) {
    let mut faults = Vec::new();
    for section in results.sections.iter().filter(|it| it.failures.is_empty()) {
        let errors =
            |side| section.samples.iter().find(|it| it.side == side && !it.errors.is_empty());
        let is_missing = |row: &Row<'_>| {
            let count = |side, level| row.figure(side, level).map_or(0, |it| it.samples.len());
            PAIRS.iter().any(|&(level, _)| count(1, level) < count(0, level))
        };
        let rejected = errors(1)
            .filter(|_| errors(0).is_none())
            .map(|it| anyhow!("it returned errors (code: count) {:?}", it.errors));
        let missing = results
            .rows(section)
            .into_iter()
            .find(is_missing)
            .map(|row| anyhow!("it has no {}", row.metric.name));
        faults.extend(rejected.or(missing).map(|fault| (section.scenario.clone(), fault)));
    }
    faults
        .iter()
        .for_each(|(scenario, fault)| results.section_mut(scenario).fail("this build", fault));
}

/// Empty once the outcome of the run is decided.
///
/// A slow phase of the host makes all times look worse at once. So only the worst of them are
/// repeated, while a count or a large loss always is.
pub fn scenarios_to_repeat(results: &Results) -> Vec<String> {
    let is_repeated = |section: &Section| section.rounds > results.setup.pairs;
    let is_first_repetition = !results.sections.iter().any(is_repeated);
    let (mut all, mut seen) = (suspicions(results), BTreeSet::new());
    all.retain(|(row, suspicion)| {
        let is_strong = row.metric.is_count() || suspicion.factor > CLEAR_FACTOR;
        (is_first_repetition || is_repeated(row.section) || is_strong)
            && row.section.rounds <= ROUNDS_OF_A_LOSS
            && seen.insert(&row.section.scenario)
    });
    all.truncate(if has_loss(results) { 0 } else { REPEATED_MAX });
    all.iter().map(|(row, _)| row.section.scenario.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::Suite;
    use crate::results::metric::METRICS;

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
    fn a_cache_that_grows_is_a_loss_and_a_few_more_slabs_are_not() {
        assert_eq!(outcome("memory touched, cold", 130.0, &[600.0; 6]), (false, true));
        assert_eq!(outcome("memory touched", 0.0, &[32.0; 6]), (false, true));
        assert_eq!(outcome("memory touched", 0.0, &[6.0; 6]), (false, false));
        assert_eq!(outcome("memory touched", 1_800.0, &[1_840.0; 6]), (false, false));
    }

    #[test]
    fn one_outlier_does_not_hide_a_large_loss_and_a_tail_must_lose_more() {
        assert_eq!(outcome("MB/s in", 100.0, &[120.0, 50.0]), (true, false));
        assert_eq!(outcome("MB/s in", 100.0, &[120.0, 50.0, 99.0]), (false, false));
        assert_eq!(
            outcome("MB/s in", 100.0, &[120.0, 50.0, 50.0, 50.0, 50.0, 50.0, 50.0]),
            (false, true)
        );
        for (new, is_suspected) in [(130.0, false), (160.0, true)] {
            let mut results =
                Results::example(Suite::Against, "produce p99", &[[100.0, new], [100.0, 400.0]]);
            results.sections[0].scenario = "latency".to_owned();
            assert_eq!(suspicions(&results).len(), usize::from(is_suspected));
        }
    }

    #[test]
    fn a_build_that_rejects_records_or_lacks_a_figure_fails() {
        for (new, errors, failures) in
            [(1.0, None, 0), (1.0, Some((10, 5)), 1), (f64::NAN, None, 1)]
        {
            let mut results =
                Results::example(Suite::Against, "MB/s in", &[[1.0, new], [1.0, 1.0]]);
            results.sections[0].samples[1].errors.extend(errors);
            check_completeness(&mut results);
            assert_eq!(results.failures().len(), failures);
        }
    }

    #[test]
    fn once_the_worst_times_are_cleared_only_counts_and_large_losses_are_repeated() {
        for (metric, new, repeated) in
            [("CPU per GB", 12.0, 0), ("CPU per GB", 16.0, 1), ("syncs per MiB", 12.0, 1)]
        {
            let mut results = Results::example(Suite::Against, metric, &[[10.0, new]; 2]);
            (results.setup.pairs, results.section_mut("tls").rounds) = (2, 3);
            assert_eq!(scenarios_to_repeat(&results).len(), repeated, "{metric} {new}");
        }
    }

    #[test]
    fn many_shards_on_one_cpu_are_judged_only_by_counts() {
        for metric in METRICS.iter().filter(|it| it.better == Better::Lower) {
            let mut results = Results::example(Suite::Against, metric.name, &[[1.0, 1e3]; 6]);
            results.sections[0].scenario = "new-cluster-tls".to_owned();

            assert_eq!(has_loss(&results), metric.is_count(), "{}", metric.name);
        }
    }

    #[test]
    fn being_behind_kafka_fails_no_run() {
        assert!(!has_loss(&Results::example(Suite::Headline, "MB/s in", &[[2.0, 1.0]; 6])));
    }
}
