//! Decides which windows a contender measures in each round. It does no I/O.

use std::ops::Range;

use super::budget;
use super::experiment::{Experiment, PAIRS, PLAIN, default_durability};
use super::figure::Figure;
use super::results::Section;
use crate::systems::{Durability, KafkaThreads, System};

const MILLRACE_STARTS: usize = 3;

/// A system and its variant.
pub type Entrant = (System, &'static str);

/// The conditions of one sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    pub durability: Durability,
    /// `None` leaves the thread pools as they are.
    pub threads: Option<KafkaThreads>,
}

#[derive(Clone, Copy)]
pub struct Plan {
    /// If set, every variant and every size of Kafka's thread pools gets this many rounds.
    pub rounds: Option<usize>,
    pub is_quick: bool,
    pub backends_only: bool,
}

impl Plan {
    pub fn rounds(self, experiment: Experiment) -> usize {
        match self.rounds {
            _ if experiment == Experiment::Failover => 1,
            Some(rounds) => rounds,
            None if self.is_quick => 1,
            None => budget::rounds(experiment),
        }
    }

    /// Whether the side variants and Kafka's worse thread pools get only the first round.
    fn is_trimmed(self) -> bool {
        self.rounds.is_none() && !self.backends_only
    }

    /// The rounds that an entrant measures in its turn of `round`; empty if it has no turn.
    pub fn turn(
        self,
        experiment: Experiment,
        (system, variant): Entrant,
        round: usize,
    ) -> Range<usize> {
        let rounds = self.rounds(experiment);
        let count = match (experiment, system, round) {
            _ if !experiment.includes(variant) => 0,
            (_, _, 1..) if variant != PLAIN && self.is_trimmed() => 0,
            // A cluster cannot be parked, and takes longer to warm up than to measure. Kafka's runs
            // all its rounds at once, between two of Millrace's.
            (Experiment::Replicated, System::Kafka, 0) => rounds,
            (Experiment::Replicated | Experiment::Shards, System::Kafka, _) => 0,
            (Experiment::Replicated, System::Millrace, 1) if self.is_trimmed() => rounds - 1,
            (Experiment::Replicated, System::Millrace, 2..) if self.is_trimmed() => 0,
            // These starts take milliseconds, so they do not depend on the time that is left.
            (Experiment::StartUp, System::Millrace, 0) => self.rounds.unwrap_or(MILLRACE_STARTS),
            (Experiment::StartUp, System::Millrace, _) => 0,
            _ => 1,
        };
        round..round + count
    }

    /// The windows of one round, given the section's samples so far. They are grouped by thread
    /// pools, which take time to resize, and the order of the durabilities alternates.
    pub fn windows(
        self,
        section: &Section,
        (system, variant): Entrant,
        pools: &[Option<KafkaThreads>],
        round: usize,
    ) -> Vec<Window> {
        let mut durabilities = PAIRS.map(|(durability, _)| durability).to_vec();
        if section.experiment.is_measured_once() || variant != PLAIN || self.backends_only {
            durabilities = vec![default_durability(system)];
        }
        if round % 2 == 1 {
            durabilities.reverse();
        }
        let mut pools = pools.to_vec();
        if section.experiment == Experiment::Replicated && round == 0 {
            // Three JVMs are still compiling, so the first windows are the slowest. They go to the
            // default pools, which suit a shared CPU less.
            pools.sort_by_key(|threads| *threads != Some(KafkaThreads::Default));
        }
        let with =
            |threads| durabilities.iter().map(move |&durability| Window { durability, threads });
        let all = pools.into_iter().flat_map(with);
        // With one durability there is time for both sizes in every round.
        let drops_losers = self.is_trimmed() && durabilities.len() > 1;
        all.filter(|window| !(drops_losers && has_lost(section, *window))).collect()
    }
}

/// Whether the other thread pools were better in the first round, by every deciding metric.
fn has_lost(section: &Section, Window { durability, threads }: Window) -> bool {
    let Some(threads) = threads else { return false };
    section.experiment.deciding_metrics().into_iter().all(|metric| {
        let first = section.samples_of(System::Kafka, durability).filter(|it| it.pair == 0);
        Figure::by_variant(first, metric).iter().skip(1).any(|it| it.variant() == threads.name())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::headline::experiment::EPOLL;
    use Durability::{Memory, Synced};

    const KAFKA: Entrant = (System::Kafka, PLAIN);
    const MILLRACE: Entrant = (System::Millrace, PLAIN);
    const DEFAULT: Plan = Plan { rounds: None, is_quick: false, backends_only: false };
    const BACKENDS: Plan = Plan { backends_only: true, ..DEFAULT };

    fn measured_rounds(plan: Plan, experiment: Experiment, entrant: Entrant) -> Vec<usize> {
        (0..plan.rounds(experiment)).flat_map(|it| plan.turn(experiment, entrant, it)).collect()
    }

    fn durabilities(
        plan: Plan,
        experiment: Experiment,
        entrant: Entrant,
        round: usize,
    ) -> Vec<Durability> {
        let windows = plan.windows(&Section::new(experiment, 1), entrant, &[None], round);
        windows.iter().map(|window| window.durability).collect()
    }

    fn third_round_of_kafka(plan: Plan, section: &Section) -> Vec<(&'static str, Durability)> {
        let pools = [Some(KafkaThreads::Fitted), Some(KafkaThreads::Default)];
        let windows = plan.windows(section, KAFKA, &pools, 2);
        windows.iter().map(|it| (it.threads.unwrap().name(), it.durability)).collect()
    }

    #[test]
    fn both_systems_measure_each_round_once_with_the_durabilities_in_alternating_order() {
        for experiment in [Experiment::Tls, Experiment::Replicated] {
            for entrant in [KAFKA, MILLRACE] {
                assert_eq!(measured_rounds(DEFAULT, experiment, entrant), [0, 1, 2]);
                let four = Plan { rounds: Some(4), ..DEFAULT };
                assert_eq!(measured_rounds(four, experiment, entrant), [0, 1, 2, 3]);
                assert_eq!(durabilities(DEFAULT, experiment, entrant, 0), [Memory, Synced]);
                assert_eq!(durabilities(DEFAULT, experiment, entrant, 1), [Synced, Memory]);
            }
        }
    }

    #[test]
    fn reads_and_back_ends_are_measured_with_the_default_durability() {
        assert_eq!(durabilities(DEFAULT, Experiment::Backlog, KAFKA, 0), [Memory]);
        assert_eq!(durabilities(DEFAULT, Experiment::Backlog, MILLRACE, 0), [Synced]);
        assert_eq!(durabilities(BACKENDS, Experiment::Ingest, MILLRACE, 0), [Synced]);
    }

    #[test]
    fn another_back_end_gets_one_round_unless_back_ends_are_the_subject() {
        let epoll = (System::Millrace, EPOLL);
        assert_eq!(measured_rounds(DEFAULT, Experiment::Ingest, epoll), [0]);
        assert_eq!(measured_rounds(BACKENDS, Experiment::Ingest, epoll), [0, 1, 2]);
        assert!(measured_rounds(DEFAULT, Experiment::Tls, epoll).is_empty());
    }

    #[test]
    fn kafka_repeats_the_thread_pools_that_won_any_deciding_metric_of_a_durability() {
        let mut section = Section::new(Experiment::Latency, 1);
        for (threads, durability, p50, p99) in [
            ("fitted", Memory, 190.0, 900.0),
            ("default", Memory, 200.0, 500.0),
            ("fitted", Synced, 500.0, 900.0),
            ("default", Synced, 400.0, 800.0),
        ] {
            let metrics = [("produce p50", p50), ("produce p99", p99)];
            section.add_example((System::Kafka, threads), durability, &metrics);
        }
        let expected = [("fitted", Memory), ("default", Memory), ("default", Synced)];
        assert_eq!(third_round_of_kafka(DEFAULT, &section), expected);
        assert_eq!(third_round_of_kafka(Plan { rounds: Some(3), ..DEFAULT }, &section).len(), 4);
    }

    #[test]
    fn thread_pools_whose_first_window_failed_are_tried_again() {
        let mut section = Section::new(Experiment::Ingest, 1);
        section.add_example((System::Kafka, "fitted"), Memory, &[("MB/s in", 300.0)]);
        assert_eq!(third_round_of_kafka(DEFAULT, &section).len(), 4);
    }
}
