//! What the command line asks of a headline run: its experiments, contenders and settings.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Result, ensure};

use super::budget::Budget;
use super::contender::Contender;
use super::experiment::{EPOLL, Experiment, GLOMMIO, PLAIN, UNPRIVILEGED};
use super::plan::Plan;
use crate::host;
use crate::load::Wait;
use crate::scenarios::Settings;
use crate::systems::{MillraceOptions, Place, Remote, System};

/// The disk space of an ingest window, over all replicas.
const INGEST_BYTES_MAX: u64 = 7_000_000_000;
/// Three JVMs on one CPU do not finish compiling in any affordable time.
const CLUSTER_WARM_UP_SHARE: f64 = 0.5;
/// A suspended Kafka keeps its ports, so Millrace listens above those of a cluster.
const MILLRACE_PORT_OFFSET: u16 = 10;
/// A comparison of back ends has time for longer windows.
const BACKEND_WINDOW_SECONDS_MIN: f64 = 3.0;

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

impl Request {
    pub(super) fn experiments(&self) -> Result<Vec<Experiment>> {
        let mut all = Experiment::ALL.to_vec();
        all.retain(|it| self.remotes.is_empty() || it.runs_remotely());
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

    pub(super) fn plan(&self) -> Plan {
        Plan {
            rounds: self.rounds,
            is_quick: self.settings.quick,
            backends_only: self.backends_only,
        }
    }

    /// `None` if the run may take any time.
    pub(super) fn budget(&self, experiments: &[Experiment]) -> Option<Budget> {
        let is_bounded = self.rounds.is_none() && self.seconds.is_none() && self.remotes.is_empty();
        is_bounded.then(|| Budget::new(experiments, self.settings.warm_up))
    }

    pub(super) fn conditions(&self) -> Vec<(String, String)> {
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

    pub(super) fn contenders(&self, nodes: u16) -> Vec<Contender> {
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

    pub(super) fn settings_of(&self, experiment: Experiment, replicas: u16) -> Settings {
        let Settings { quick, warm_up, .. } = self.settings;
        let seconds = match experiment.window_seconds() {
            _ if quick => 1.0,
            seconds if self.backends_only => seconds.max(BACKEND_WINDOW_SECONDS_MIN),
            seconds => seconds,
        };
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
            lead_in: self.settings.lead_in
                * if replicas > 1 { 2.0 } else { experiment.lead_in_share() },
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
