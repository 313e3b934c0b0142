//! Decides which rounds fit the time of a run. It has no clock.
//!
//! A round begins only if time remains for all later rounds of a higher priority. A slow host
//! therefore loses repetitions before it loses a row.

use super::experiment::Experiment;

const RUN_SECONDS_MAX: f64 = 19.0 * 60.0;
/// Repetitions leave this much for errors of the estimates.
const MARGIN_SECONDS: f64 = 25.0;
/// Starting the shared nodes, besides Kafka's warm-up.
const START_SECONDS: f64 = 39.0;

/// The most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    /// Gives a row its figures.
    Figure,
    /// Gives the figures a range.
    Range,
    /// Gives them a median that ignores one outlier.
    Median,
    /// Repeats a minor experiment.
    Spare,
}

/// The priority and the estimated seconds of each round, with a disk that writes 400 MB/s.
fn estimates(experiment: Experiment) -> &'static [(Priority, f64)] {
    use Priority::{Figure, Median, Range, Spare};
    match experiment {
        // A cluster measures several rounds in one turn.
        Experiment::Replicated => &[(Figure, 205.0), (Range, 52.0), (Median, 0.0)],
        Experiment::Failover => &[(Figure, 20.0)],
        Experiment::Ingest => &[(Figure, 49.0), (Range, 30.0), (Median, 30.0)],
        Experiment::Backlog => &[(Figure, 37.0), (Range, 25.0), (Median, 25.0)],
        Experiment::Unbatched => &[(Figure, 34.0), (Range, 17.0), (Median, 17.0)],
        Experiment::Deletion => &[(Figure, 74.0), (Spare, 46.0)],
        Experiment::FanOut => &[(Figure, 29.0), (Range, 15.0), (Median, 15.0)],
        Experiment::Latency => &[(Figure, 74.0), (Range, 27.0), (Median, 27.0)],
        Experiment::Transactions => &[(Figure, 40.0), (Range, 15.0), (Median, 15.0)],
        Experiment::Tls => &[(Figure, 52.0), (Range, 20.0), (Median, 20.0)],
        Experiment::StartUp => &[(Figure, 14.0), (Spare, 12.0)],
        Experiment::Shards => &[(Figure, 14.0), (Spare, 10.0)],
    }
}

/// The rounds of an experiment on a host that is fast enough.
pub fn rounds(experiment: Experiment) -> usize {
    estimates(experiment).len()
}

#[derive(Clone, Copy)]
struct Round {
    id: (Experiment, usize),
    priority: Priority,
    seconds: f64,
}

pub struct Budget {
    /// In the order of the run.
    rounds: Vec<Round>,
    /// The sum of the estimates of the rounds so far.
    admitted_seconds: f64,
}

impl Budget {
    pub fn new(experiments: &[Experiment], warm_up_seconds: f64) -> Budget {
        let mut rounds = Vec::new();
        for &experiment in experiments {
            for (round, &(priority, seconds)) in estimates(experiment).iter().enumerate() {
                rounds.push(Round { id: (experiment, round), priority, seconds });
            }
        }
        if let Some(first) = rounds.iter_mut().find(|round| round.id.0.is_shared()) {
            first.seconds += START_SECONDS + warm_up_seconds;
        }
        Budget { rounds, admitted_seconds: 0.0 }
    }

    /// Whether the round may begin after `elapsed` seconds of the run. If so, it counts as run.
    pub fn admit(&mut self, experiment: Experiment, round: usize, elapsed: f64) -> bool {
        let mut remaining = self.rounds.iter().skip_while(|it| it.id != (experiment, round));
        let Some(&Round { priority, seconds, .. }) = remaining.next() else { return false };
        let reserved: f64 =
            remaining.filter(|it| it.priority < priority).map(|it| it.seconds).sum();
        let needed = if priority == Priority::Figure {
            seconds
        } else {
            let slowdown = (elapsed / self.admitted_seconds).max(1.0);
            slowdown * (seconds + reserved) + MARGIN_SECONDS
        };
        let fits = elapsed + needed <= RUN_SECONDS_MAX;
        if fits {
            self.admitted_seconds += seconds;
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The highest priority that a run leaves out if its rounds take these times.
    fn highest_dropped(duration: impl Fn(Round) -> f64) -> Option<Priority> {
        let mut budget = Budget::new(&Experiment::ALL, 60.0);
        let (mut elapsed, mut dropped) = (0.0, Vec::<Round>::new());
        for round in budget.rounds.clone() {
            let has_ended = dropped.iter().any(|it| it.id.0 == round.id.0);
            if !has_ended && budget.admit(round.id.0, round.id.1, elapsed) {
                elapsed += duration(round);
            } else {
                dropped.push(round);
            }
        }
        assert!(elapsed <= RUN_SECONDS_MAX, "{elapsed}");
        dropped.iter().map(|round| round.priority).min()
    }

    #[test]
    fn the_estimates_leave_time_for_three_rounds_of_every_major_experiment() {
        assert_eq!(highest_dropped(|round| round.seconds), Some(Priority::Spare));
        assert_eq!(highest_dropped(|round| round.seconds * 0.9), None);
    }

    #[test]
    fn a_slow_host_loses_third_rounds_then_second_rounds_but_no_row() {
        assert_eq!(highest_dropped(|round| round.seconds * 1.15), Some(Priority::Median));
        assert_eq!(highest_dropped(|round| round.seconds * 1.5), Some(Priority::Range));
    }

    #[test]
    fn no_row_is_lost_if_any_one_experiment_takes_half_as_long_again() {
        for slow in Experiment::ALL {
            let duration = |it: Round| it.seconds * if it.id.0 == slow { 1.5 } else { 1.0 };
            assert_ne!(highest_dropped(duration), Some(Priority::Figure), "{slow:?}");
        }
    }

    #[test]
    fn no_experiment_begins_that_would_end_after_the_limit() {
        let mut budget = Budget::new(&Experiment::ALL, 60.0);
        assert!(!budget.admit(Experiment::Tls, 0, RUN_SECONDS_MAX - 20.0));
        assert!(budget.admit(Experiment::Shards, 0, RUN_SECONDS_MAX - 20.0));
    }
}
