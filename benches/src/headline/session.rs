//! Runs the experiments in rounds that alternate the order of the systems, and keeps to the time
//! budget by leaving out later rounds of an experiment that is late.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use super::contender::Contender;
use super::experiment::{EPOLL, Experiment, GLOMMIO, PLAIN, UNPRIVILEGED, durability_of};
use super::markdown;
use super::results::{Results, Section};
use crate::host::{self, hold_cpu_latency_bound, wait_for_idle_device};
use crate::interleave::print;
use crate::limits::Probes;
use crate::load::Wait;
use crate::sample::Sample;
use crate::scenarios::{Settings, cold_start, run_own};
use crate::systems::{Durability, MillraceOptions, Place, Remote, System};

const ROUNDS: usize = 3;
/// Added to the budget for starting the shared nodes, besides their warm-up.
const START_SECONDS: f64 = 80.0;
/// No experiment begins that could end after this time.
const RUN_SECONDS_MAX: f64 = 19.0 * 60.0;
const IDLE_DEVICE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_WRITES: u32 = 1_000;
/// The disk space of an ingest window, over all replicas.
const INGEST_BYTES_MAX: u64 = 7_000_000_000;
const CLUSTER_NODES: u16 = 3;
/// Three JVMs on one CPU do not finish compiling in any affordable time.
const CLUSTER_WARM_UP_SHARE: f64 = 0.5;
/// A suspended Kafka keeps its ports, so Millrace listens above those of a cluster.
const MILLRACE_PORT_OFFSET: u16 = 10;
/// Unmeasured load before the first latency window, as a share of the warm-up. On one CPU the JVM
/// completes its queue of compilations only under a light load.
const REHEARSAL_SHARE: f64 = 0.25;
/// The further back ends, and Kafka's slow starts, get only this many of the default rounds.
const SHORT_ROUNDS: usize = 2;

/// What the command line asks for.
pub struct Request {
    /// Compare only Millrace's back ends.
    pub backends_only: bool,
    pub systems: Vec<System>,
    pub remotes: Vec<Remote>,
    /// Empty for all.
    pub scenarios: Vec<u8>,
    /// Setting the rounds or the window lifts the time budget.
    pub rounds: Option<usize>,
    pub seconds: Option<f64>,
    pub glommio: Option<PathBuf>,
    pub probes_host: bool,
    pub place: Place,
    pub settings: Settings,
    pub out: PathBuf,
}

struct Session<'a> {
    request: &'a Request,
    began: Instant,
    /// Seconds after `began` at which the current experiment should end.
    deadline: f64,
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
    let deadline = START_SECONDS + request.settings.warm_up;
    let has_failover = experiments.contains(&Experiment::Failover);
    let mut session = Session {
        request,
        began: Instant::now(),
        deadline,
        results,
        kafka_failover: None,
        has_failover,
    };
    let mut shared = request.contenders(request.place.nodes);
    println!("{}", markdown::HEADER);
    for experiment in experiments {
        if !experiment.is_shared() {
            shared.iter_mut().for_each(Contender::discard);
        }
        let section = session.run(experiment, &mut shared)?;
        print!("{}", markdown::rows(&section));
        session.results.sections.push(section);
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

impl Request {
    fn experiments(&self) -> Result<Vec<Experiment>> {
        let mut all = Experiment::ALL.to_vec();
        all.retain(|it| self.remotes.is_empty() || it.is_shared());
        all.retain(|it| !self.backends_only || it.compares_backends());
        all.retain(|it| *it != Experiment::Shards || self.systems.contains(&System::Millrace));
        let mut known: Vec<u8> = all.iter().map(|it| it.scenario()).collect();
        known.sort_unstable();
        known.dedup();
        for number in &self.scenarios {
            ensure!(known.contains(number), "scenario {number} is not among this run's: {known:?}");
        }
        all.retain(|it| self.scenarios.is_empty() || self.scenarios.contains(&it.scenario()));
        Ok(all)
    }

    fn conditions(&self) -> Vec<(String, String)> {
        let place = &self.place;
        if !self.remotes.is_empty() {
            let describe = |it: &Remote| (it.system.name().to_owned(), it.describe(place.nodes));
            return self.remotes.iter().map(describe).collect();
        }
        let systems = self.systems.iter().map(|it| (it.name().to_owned(), it.describe(place)));
        let cpus = ("broker CPUs".to_owned(), place.broker_cpus.clone());
        let wait = if self.settings.wait == Wait::Sleep { "sleeps" } else { "spins" };
        let load = ("paced load".to_owned(), format!("{wait} between sends and responses"));
        host::facts(&place.dir)
            .into_iter()
            .chain([host::tuning(), cpus, load])
            .chain(systems)
            .collect()
    }

    fn contenders(&self, nodes: u16) -> Vec<Contender> {
        let place = Place { nodes, ..self.place.clone() };
        if !self.remotes.is_empty() {
            return self.remotes.iter().map(|it| Contender::remote(*it, place.clone())).collect();
        }
        let address =
            SocketAddr::new(place.address.ip(), place.address.port() + MILLRACE_PORT_OFFSET);
        let millrace = |variant, millrace| {
            Contender::local(
                System::Millrace,
                variant,
                Place { address, millrace, ..place.clone() },
            )
        };
        let plain = MillraceOptions::default;
        let mut all =
            vec![millrace(PLAIN, plain()), Contender::local(System::Kafka, PLAIN, place.clone())];
        if !self.backends_only {
            all.push(millrace(UNPRIVILEGED, MillraceOptions { is_unprivileged: true, ..plain() }));
        }
        all.push(millrace(EPOLL, MillraceOptions { uses_epoll: true, ..plain() }));
        if self.glommio.is_some() {
            all.push(millrace(
                GLOMMIO,
                MillraceOptions { binary: self.glommio.clone(), ..plain() },
            ));
        }
        all.retain(|contender| self.systems.contains(&contender.system));
        all
    }

    fn settings_of(&self, experiment: Experiment, replicas: u16) -> Settings {
        let Settings { quick, warm_up, .. } = self.settings;
        let seconds = if quick { 1.0 } else { experiment.window_seconds() };
        let warm_up = match experiment {
            Experiment::Replicated => warm_up * CLUSTER_WARM_UP_SHARE,
            // Kafka's failover waits for a session timeout, however fast its code is.
            Experiment::Failover => 0.0,
            _ => warm_up,
        };
        Settings {
            seconds: self.seconds.unwrap_or(seconds),
            warm_up,
            // The queues of three nodes on one CPU take longer to fill.
            lead_in: self.settings.lead_in * if replicas > 1 { 2.0 } else { 1.0 },
            ingest_bytes_max: match self.remotes.is_empty() {
                true => INGEST_BYTES_MAX / u64::from(replicas),
                false => u64::MAX,
            },
            // Without a disk write, the load's own wake-up would be most of the latency.
            wait: if experiment == Experiment::Shards { Wait::Spin } else { self.settings.wait },
            waits_for_device: false,
            ..self.settings.clone()
        }
    }
}

impl Session<'_> {
    fn rounds(&self) -> usize {
        self.request.rounds.unwrap_or(if self.request.settings.quick { 1 } else { ROUNDS })
    }

    /// Whether work of `seconds` would end after `deadline`.
    fn is_late(&self, seconds: f64, deadline: f64) -> bool {
        let Request { rounds, seconds: window, remotes, .. } = self.request;
        let has_budget = rounds.is_none() && window.is_none() && remotes.is_empty();
        has_budget && self.began.elapsed().as_secs_f64() + seconds > deadline
    }

    fn run(&mut self, experiment: Experiment, shared: &mut [Contender]) -> Result<Section> {
        let (request, budget) = (self.request, experiment.budget_seconds());
        let is_cluster = matches!(experiment, Experiment::Replicated | Experiment::Failover);
        let replicas = if is_cluster { CLUSTER_NODES } else { request.place.nodes };
        let mut section = Section::new(experiment, replicas);
        if self.is_late(budget, RUN_SECONDS_MAX) {
            section.fail("the run", "no time was left");
            return Ok(section);
        }
        self.deadline += budget;
        let settings = request.settings_of(experiment, replicas);
        let mut own = request.contenders(replicas);
        own.retain(|contender| contender.variant == PLAIN);
        let contenders = if experiment.is_shared() { shared } else { &mut own[..] };
        let mut contenders: Vec<_> =
            contenders.iter_mut().filter(|it| experiment.includes(it.variant)).collect();
        let mut probes = Probes::new()?;
        let rounds = if experiment == Experiment::Failover { 1 } else { self.rounds() };
        for round in 0..rounds {
            // Two rounds give a range, so the second has more tolerance than the third.
            let tolerance = if round == 1 { budget / 2.0 } else { 0.0 };
            if round > 0 && self.is_late(budget / 8.0, self.deadline + tolerance) {
                section.notes.push(format!("only {round} of {rounds} rounds fitted the time"));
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
        for contender in contenders.into_iter().filter(|contender| contender.has_backlog()) {
            let removed = contender.wake(&settings).and_then(|()| contender.park(false));
            section.check(contender, removed);
        }
        section.host = probes.speed();
        Ok(section)
    }

    /// Measures the host before an experiment, and before each round of those that the disk's
    /// changing bandwidth limits.
    fn probe(&self, experiment: Experiment, round: usize, probes: &mut Probes) -> Result<()> {
        let is_due = match experiment {
            Experiment::Ingest | Experiment::Replicated | Experiment::Latency => true,
            Experiment::Backlog | Experiment::Deletion | Experiment::Shards => round == 0,
            Experiment::Unbatched | Experiment::StartUp | Experiment::Failover => false,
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
        let (experiment, is_kafka) = (section.experiment, contender.system == System::Kafka);
        let is_other_backend = [EPOLL, GLOMMIO].contains(&contender.variant);
        let is_short =
            round >= SHORT_ROUNDS && self.request.rounds.is_none() && !self.request.backends_only;
        let rounds = match experiment {
            // A cluster cannot be parked, so Kafka's runs all its rounds in its first turn.
            Experiment::Replicated if is_kafka && round == 0 => 0..self.rounds(),
            Experiment::Replicated if is_kafka => return,
            Experiment::Shards if is_kafka => return,
            Experiment::StartUp if is_kafka && is_short => return,
            _ if is_other_backend && is_short => return,
            _ => round..round + 1,
        };
        let (seconds, title) = (self.began.elapsed().as_secs(), section.title());
        let name = Section::name_of(contender);
        eprintln!("[{}:{:02}] {title}, round {}: {name}", seconds / 60, seconds % 60, round + 1);
        let is_tuned = self.request.remotes.is_empty() && contender.variant != UNPRIVILEGED;
        let _bound = is_tuned.then(hold_cpu_latency_bound);
        self.wait_for_device();
        if let Some(samples) = self.run_on_new_nodes(experiment, contender, round, settings) {
            let samples = section.check(contender, samples).into_iter().flatten();
            return samples.for_each(|sample| add(section, sample, round));
        }
        let woken = contender.wake(settings);
        if section.check(contender, woken).is_none() {
            return;
        }
        if is_kafka && experiment == Experiment::Latency && round == 0 {
            let light =
                Settings { seconds: settings.warm_up * REHEARSAL_SHARE, ..settings.clone() };
            let rehearsed = contender.measure(experiment, None, &light);
            section.check(contender, rehearsed);
        }
        for round in rounds {
            for threads in contender.thread_choices() {
                let sample = contender.measure(experiment, threads, settings);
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
        let parked = contender.park(experiment == Experiment::Backlog);
        section.check(contender, parked);
    }

    /// Runs an experiment that starts and stops nodes itself; `None` for the others.
    fn run_on_new_nodes(
        &mut self,
        experiment: Experiment,
        contender: &mut Contender,
        round: usize,
        settings: &Settings,
    ) -> Option<Result<Vec<Sample>>> {
        let (system, place) = (contender.system, contender.place.clone());
        let sample = match experiment {
            Experiment::Shards => {
                let scenario = experiment.scenario();
                return Some(run_own(scenario, system, &[Durability::Memory], &place, settings));
            }
            Experiment::StartUp => {
                let choices = contender.thread_choices();
                let threads = choices[round % choices.len()];
                let place =
                    Place { kafka_threads: threads.unwrap_or(place.kafka_threads), ..place };
                let variant = threads.map_or(PLAIN, |threads| threads.name()).to_owned();
                let sample = cold_start::first_ack(system, durability_of(system), &place);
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
            _ => return None,
        };
        Some(sample.map(|sample| vec![sample]))
    }
}

fn add(section: &mut Section, sample: Sample, round: usize) {
    print(&sample);
    section.samples.push(Sample { pair: round, ..sample });
}
