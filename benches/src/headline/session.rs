//! Runs the experiments in rounds that alternate the order of the systems.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::budget::Budget;
use super::contender::Contender;
use super::experiment::{Experiment, PLAIN, UNPRIVILEGED, default_durability};
use super::plan::Window;
use super::request::Request;
use super::results::{Results, Section};
use super::{markdown, table};
use crate::host::{hold_cpu_latency_bound, wait_for_idle_device};
use crate::interleave::print;
use crate::limits::Probes;
use crate::sample::Sample;
use crate::scenarios::{Settings, cold_start, run_own};
use crate::systems::{Durability, Place, System};

const IDLE_DEVICE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_WRITES: u32 = 1_000;
const CLUSTER_NODES: u16 = 3;

struct Session<'a> {
    request: &'a Request,
    began: Instant,
    budget: Option<Budget>,
    results: Results,
    /// Measured on the cluster of the replicated ingest, to save a start of three JVMs.
    kafka_failover: Option<Result<Sample>>,
    has_failover: bool,
}

/// # Errors
/// After writing all other rows, if any step failed.
pub fn run(request: &Request) -> Result<()> {
    let experiments = request.experiments()?;
    let results = Results::new(request.conditions(), request.backends_only, request.settings.quick);
    // An unwritable report must not be noticed after the first measurement.
    results.write(&request.out)?;
    let has_failover = experiments.contains(&Experiment::Failover);
    let mut session = Session {
        request,
        began: Instant::now(),
        budget: request.budget(&experiments),
        results,
        kafka_failover: None,
        has_failover,
    };
    let mut shared = request.contenders(request.place.nodes);
    for contender in &mut shared {
        contender.has_tls = experiments.contains(&Experiment::Tls);
    }
    println!("{}", table::HEADER);
    for experiment in experiments {
        if !experiment.is_shared() {
            shared.iter_mut().for_each(Contender::discard);
        }
        let section = session.run(experiment, &mut shared)?;
        print!("{}", table::rows(&section));
        session.results.sections.push(section);
        session.results.sections.sort_by_key(|section| section.experiment);
        session.results.seconds = session.began.elapsed().as_secs_f64();
        session.results.write(&request.out)?;
    }
    shared.iter_mut().for_each(Contender::discard);
    let results = session.results;
    println!("\n{}\nreport: {}", markdown::page(&results), results.page(&request.out).display());
    match results.sections.iter().map(|section| section.failures.len()).sum::<usize>() {
        0 => Ok(()),
        count => bail!("{count} step(s) failed; the report has all other figures"),
    }
}

impl Session<'_> {
    fn run(&mut self, experiment: Experiment, shared: &mut [Contender]) -> Result<Section> {
        let (request, plan) = (self.request, self.request.plan());
        let is_cluster = matches!(experiment, Experiment::Replicated | Experiment::Failover);
        let replicas = if is_cluster { CLUSTER_NODES } else { request.place.nodes };
        let mut section = Section::new(experiment, replicas);
        let settings = request.settings_of(experiment, replicas);
        let mut own = request.contenders(replicas);
        own.retain(|contender| contender.variant == PLAIN);
        let contenders = if experiment.is_shared() { shared } else { &mut own[..] };
        let mut contenders: Vec<_> = contenders.iter_mut().collect();
        let mut probes = Probes::new()?;
        let rounds = plan.rounds(experiment);
        for round in 0..rounds {
            if contenders.iter().all(|it| plan.turn(experiment, it.entrant(), round).is_empty()) {
                continue;
            }
            let elapsed = self.began.elapsed().as_secs_f64();
            if self.budget.as_mut().is_some_and(|it| !it.admit(experiment, round, elapsed)) {
                match round {
                    0 => section.fail("the run", "no time was left"),
                    _ => section
                        .notes
                        .push(format!("only {round} of {rounds} rounds fitted the time")),
                }
                break;
            }
            if let Err(error) = self.probe(experiment, round, &mut probes) {
                section.fail("measuring the host", &format!("{error:#}"));
            }
            for contender in &mut contenders {
                self.take_turn(contender, round, &settings, &mut section);
            }
            contenders.reverse();
        }
        section.host = probes.speed();
        Ok(section)
    }

    /// Measures the host before an experiment, and before each round of those that the disk's
    /// changing bandwidth limits.
    fn probe(&self, experiment: Experiment, round: usize, probes: &mut Probes) -> Result<()> {
        let is_due = match experiment {
            Experiment::Ingest | Experiment::Replicated => true,
            Experiment::Latency
            | Experiment::Tls
            | Experiment::Backlog
            | Experiment::Deletion
            | Experiment::Shards => round == 0,
            Experiment::Unbatched
            | Experiment::Transactions
            | Experiment::FanOut
            | Experiment::StartUp
            | Experiment::Failover => false,
        };
        if !is_due || !self.request.probes_host {
            return Ok(());
        }
        let _bound = hold_cpu_latency_bound();
        self.wait_for_device();
        let count = if self.request.settings.quick { PROBE_WRITES / 5 } else { PROBE_WRITES };
        probes.measure(&self.request.place, count)
    }

    fn wait_for_device(&self) {
        if self.request.settings.waits_for_device {
            wait_for_idle_device(&self.request.place.dir, IDLE_DEVICE_TIMEOUT);
        }
    }

    /// Runs one contender's part of a round.
    fn take_turn(
        &mut self,
        contender: &mut Contender,
        round: usize,
        settings: &Settings,
        section: &mut Section,
    ) {
        let experiment = section.experiment;
        let rounds = self.request.plan().turn(experiment, contender.entrant(), round);
        if rounds.is_empty() {
            return;
        }
        let (seconds, title) = (self.began.elapsed().as_secs(), section.title());
        let name = Section::name_of(contender);
        eprintln!("[{}:{:02}] {title}, round {}: {name}", seconds / 60, seconds % 60, round + 1);
        let is_tuned = self.request.remotes.is_empty() && contender.variant != UNPRIVILEGED;
        let _bound = is_tuned.then(hold_cpu_latency_bound);
        if experiment.is_shared() || experiment == Experiment::Replicated {
            return self.run_windows(contender, rounds, settings, section);
        }
        for round in rounds {
            self.wait_for_device();
            let samples = self.run_on_new_nodes(experiment, contender, round, settings);
            for sample in section.check(contender, samples).into_iter().flatten() {
                add(section, sample, round);
            }
        }
    }

    /// Wakes a contender, measures all windows of these rounds, and parks it.
    fn run_windows(
        &mut self,
        contender: &mut Contender,
        rounds: Range<usize>,
        settings: &Settings,
        section: &mut Section,
    ) {
        let (experiment, is_kafka) = (section.experiment, contender.system == System::Kafka);
        self.wait_for_device();
        let woken = contender.wake(settings);
        if section.check(contender, woken).is_none() {
            return;
        }
        let seconds = settings.warm_up * experiment.rehearsal_share();
        let mut is_used = is_kafka && rounds.start == 0 && seconds > 0.0;
        if is_used {
            let window = Window { durability: Durability::Memory, threads: None };
            let rehearsed =
                contender.measure(experiment, window, &Settings { seconds, ..settings.clone() });
            section.check(contender, rehearsed);
        }
        for round in rounds {
            let pools = contender.thread_choices();
            for window in self.request.plan().windows(section, contender.entrant(), &pools, round) {
                if std::mem::replace(&mut is_used, true) && experiment.writes_bulk() {
                    let cleared = contender.clear(settings, || self.wait_for_device());
                    section.check(contender, cleared);
                }
                let sample = contender.measure(experiment, window, settings);
                if let Some(sample) = section.check(contender, sample) {
                    add(section, sample, round);
                }
            }
        }
        if is_kafka && experiment == Experiment::Replicated && self.has_failover {
            eprintln!("    killing leaders for the failover rows");
            self.kafka_failover = Some(contender.fail_over(settings));
        }
        if let Some(backend) = contender.backend().filter(|_| contender.variant == PLAIN) {
            self.results.default_backend = backend.to_owned();
        }
        let parked = contender.park();
        section.check(contender, parked);
    }

    /// Runs an experiment that starts and stops nodes itself.
    fn run_on_new_nodes(
        &mut self,
        experiment: Experiment,
        contender: &mut Contender,
        round: usize,
        settings: &Settings,
    ) -> Result<Vec<Sample>> {
        let (system, place) = (contender.system, contender.place.clone());
        let sample = match experiment {
            Experiment::Shards => {
                let scenario = experiment.scenario();
                return run_own(scenario, system, &[Durability::Memory], &place, settings);
            }
            Experiment::StartUp => {
                let choices = contender.thread_choices();
                let threads = choices[round % choices.len()];
                let place =
                    Place { kafka_threads: threads.unwrap_or(place.kafka_threads), ..place };
                let variant = threads.map_or(PLAIN, |threads| threads.name()).to_owned();
                let sample = cold_start::first_ack(system, default_durability(system), &place);
                sample.map(|sample| Sample { variant, ..sample })
            }
            Experiment::Failover => {
                let earlier = self.kafka_failover.take_if(|_| system == System::Kafka);
                let sample = earlier.unwrap_or_else(|| {
                    contender.wake(settings).and_then(|()| contender.fail_over(settings))
                });
                contender.discard();
                sample
            }
            _ => bail!("{experiment:?} does not start its own nodes"),
        };
        sample.map(|sample| vec![sample])
    }
}

fn add(section: &mut Section, sample: Sample, round: usize) {
    eprint!("    {:?}", sample.durability);
    print(&sample);
    section.samples.push(Sample { pair: round, ..sample });
}
