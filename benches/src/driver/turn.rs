//! One contender's part of a round. Consecutive scenarios share warm nodes where they can.

use std::fs::File;
use std::time::Instant;

use anyhow::{Result, anyhow};

use super::plan::{Contender, Plan};
use super::suite::Suite;
use crate::host;
use crate::results::{Sample, Section};
use crate::scenarios::{NotApplicable, Run, Scenario};
use crate::stage::{Settings, Stage, on_clean_stage, warm_up};
use crate::systems::{Cluster, Place, System};

/// Kafka first runs a load that its warm-up does not cover, for this share of the warm-up.
const REHEARSAL_SHARE: f64 = 0.25;
/// By default, each node of a cluster would claim half of the host's memory.
const CLUSTER_BUDGET: &str = "millrace.memory.bytes=4294967296";

pub struct Turn<'a> {
    plan: &'a Plan,
    contender: &'a Contender,
    began: Instant,
    /// `None` before the first use and after a failure.
    shared: Option<Cluster>,
    /// The I/O back end that Millrace has chosen.
    pub backend: Option<&'static str>,
    _cpu_latency_bound: Option<File>,
}

impl<'a> Turn<'a> {
    pub fn new(plan: &'a Plan, contender: &'a Contender, began: Instant) -> Turn<'a> {
        let place = &contender.place;
        let is_unprivileged = place.system == System::Millrace && place.millrace.is_unprivileged;
        let is_tuned = place.remote.is_none() && !is_unprivileged;
        let _cpu_latency_bound = is_tuned.then(host::hold_cpu_latency_bound).flatten();
        Turn { plan, contender, began, shared: None, backend: None, _cpu_latency_bound }
    }

    /// Adds the samples to `section`, or the reason why there are none.
    pub fn measure(&mut self, scenario: &Scenario, section: &mut Section) {
        let Contender { side, name, variant, place, rows, rounds_max } = self.contender;
        if section.rounds >= *rounds_max || !rows.is_empty() && !rows.contains(&scenario.name) {
            return;
        }
        let (seconds, round) = (self.began.elapsed().as_secs(), section.rounds + 1);
        let time = format!("{}:{:02}", seconds / 60, seconds % 60);
        eprintln!("[{time}] {}, round {round}: {name} {variant}", scenario.name);
        let place = &Place { nodes: section.replicas, ..place.clone() };
        let measured = scenario.applies(place).and_then(|()| self.run(scenario, place));
        let samples = match measured.map_err(anyhow::Error::downcast::<NotApplicable>) {
            Ok(samples) => samples,
            Err(Ok(reason)) => return section.note(format!("not measured on {name}: {reason}")),
            Err(Err(error)) => {
                self.shared = None;
                eprintln!("{}", place.last_log_tail());
                return section.fail(name, &error);
            }
        };
        for mut sample in samples {
            (sample.id.scenario, sample.side, sample.pair) = (scenario.number, *side, round - 1);
            let parts = [sample.variant.as_str(), variant].into_iter().filter(|it| !it.is_empty());
            sample.variant = parts.collect::<Vec<_>>().join(", ");
            eprintln!("    {}", sample.summary(scenario.headline));
            if sample.system == System::Millrace && sample.get("acknowledged and lost") > 0.0 {
                section.fail(name, &anyhow!("it has lost acknowledged records"));
            }
            section.samples.push(sample);
        }
    }

    fn run(&mut self, scenario: &Scenario, place: &Place) -> Result<Vec<Sample>> {
        let mut settings = self.plan.settings.clone();
        let is_headline = self.plan.suite == Suite::Headline;
        if is_headline && scenario.ignores_durability || !self.contender.rows.is_empty() {
            settings.durabilities = vec![place.system.default_durability()];
        }
        let settings = &settings;
        match scenario.run {
            Run::Own(run) => {
                self.discard_nodes(place);
                run(place, settings)
            }
            // A new Kafka broker differs from a used one only by its cold JVM.
            Run::New(run) if place.system == System::Millrace => {
                settings.for_each_durability(|durability| {
                    self.discard_nodes(place);
                    run(&mut Stage::new(&Cluster::plain(place)?, durability, settings)?)
                })
            }
            Run::Shared(run) | Run::New(run) => {
                let cluster = self.warm_nodes(place)?;
                if scenario.needs_rehearsal && place.system == System::Kafka {
                    let seconds = (settings.warm_up * REHEARSAL_SHARE
                        / settings.durabilities.len() as f64)
                        .max(0.1);
                    let settings = Settings {
                        seconds,
                        is_headline: true,
                        measures_nodes_in_use: false,
                        rests: false,
                        ..settings.clone()
                    };
                    settings
                        .for_each_durability(|it| on_clean_stage(cluster, it, &settings, run))?;
                }
                settings.for_each_durability(|it| on_clean_stage(cluster, it, settings, run))
            }
        }
    }

    fn discard_nodes(&mut self, place: &Place) {
        self.shared = None;
        self.plan.settings.wait_for_device(place);
    }

    fn warm_nodes(&mut self, place: &Place) -> Result<&Cluster> {
        if let Some(cluster) = self.shared.take_if(|it| it.place.nodes == place.nodes) {
            return Ok(self.shared.insert(cluster));
        }
        self.discard_nodes(place);
        let has_tls = self.plan.scenarios.iter().any(|it| it.needs_tls);
        let cluster = Cluster::configured(place, |it| {
            if place.system == System::Millrace && place.nodes > 1 {
                it.add_defaults(CLUSTER_BUDGET)?;
            }
            if has_tls { it.add_tls_listeners() } else { Ok(()) }
        })?;
        self.backend = cluster.backend();
        warm_up(&cluster, &self.plan.settings)?;
        Ok(self.shared.insert(cluster))
    }
}
