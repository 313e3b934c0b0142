//! What a command line asks for: the scenarios, and the contenders that run them.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use super::suite::{BACKEND_ROWS, Suite};
use crate::clients::{Stack, rdkafka_version};
use crate::host;
use crate::load::Wait;
use crate::options::{Args, Side};
use crate::results::{Results, Section, Setup};
use crate::scenarios::{AERON_VERSION, Scenario};
use crate::stage::Settings;
use crate::systems::{KafkaThreads, MillraceOptions, Place, Remote, System, check_glommio};

/// The variants of Millrace that get rows of their own.
pub const VARIANTS: [&str; 3] = ["unprivileged", "epoll", "glommio"];

pub struct Plan {
    pub suite: Suite,
    pub scenarios: Vec<&'static Scenario>,
    pub contenders: Vec<Contender>,
    pub rounds: usize,
    pub settings: Settings,
    pub probes_host: bool,
    pub out: PathBuf,
}

/// One configuration of one side of the comparison.
#[derive(Clone)]
pub struct Contender {
    /// A ratio is side 1 over side 0.
    pub side: usize,
    /// The name of the side.
    pub name: &'static str,
    /// Kafka's thread pools, or one of [`VARIANTS`]; otherwise empty.
    pub variant: &'static str,
    pub place: Place,
    /// The scenarios in which it takes part; empty for all.
    pub rows: &'static [&'static str],
    pub rounds_max: usize,
}

impl Plan {
    /// Nodes keep their data below `dir`.
    pub fn new(args: &Args, dir: &Path) -> Result<Plan> {
        let suite = args.suite();
        let is_single = matches!(suite, Suite::Single(_));
        let scenarios = suite.select(if is_single { &[] } else { &args.scenario })?;
        let mut contenders = Vec::new();
        for (side, (name, place)) in sides(args, dir)?.into_iter().enumerate() {
            let plain =
                Contender { side, name, variant: "", place, rows: &[], rounds_max: usize::MAX };
            contenders.extend(variants(args, plain)?);
        }
        let rounds = args.blocks.unwrap_or(if args.quick { 1 } else { suite.durations().0 });
        ensure!(rounds > 0, "--blocks must be positive");

        Ok(Plan {
            suite,
            scenarios,
            contenders,
            rounds,
            settings: args.settings()?,
            probes_host: args.bootstrap.is_empty() && !args.no_probes && !is_single,
            out: args.out.clone(),
        })
    }

    /// The conditions of the run, and an empty section for each scenario.
    pub fn empty_results(&self) -> Results {
        let (place, settings) = (&self.contenders[0].place, &self.settings);
        let mut conditions = Vec::new();
        if place.remote.is_none() {
            conditions.extend(host::facts(&place.dir).into_iter().chain([host::tuning()]));
        }
        let mut sides: Vec<_> = self.contenders.iter().collect();
        sides.dedup_by_key(|it| it.side);
        let setup = Setup {
            systems: sides.iter().map(|it| it.place.describe()).collect(),
            seconds: settings.seconds,
            warm_up: settings.warm_up,
            pairs: self.rounds,
            broker_cpus: place.remote.map_or(place.broker_cpus.clone(), |_| "(remote)".to_owned()),
            load_cpus: match (settings.nap.as_micros(), settings.wait) {
                (0, Wait::Sleep) => format!("{}, sleeping", settings.load_cpu),
                (0, Wait::Spin) => settings.load_cpu.to_string(),
                (nap, _) => format!("{} with sleeps of {nap} us", settings.load_cpu),
            },
            replicas: place.nodes,
        };
        let names = sides.iter().map(|it| it.name.to_lowercase());
        conditions.extend(names.zip(setup.systems.clone()));
        conditions.extend(setup.conditions());
        conditions.extend(rdkafka_version().map(|it| ("librdkafka".to_owned(), it)));
        if self.scenarios.iter().any(|it| it.name == "aeron") {
            conditions.push(("Aeron".to_owned(), AERON_VERSION.to_owned()));
        }
        let section = |it: &&Scenario| Section::new(it.name, it.nodes(place.nodes));
        Results {
            name: self.suite.name().to_owned(),
            sides: sides.iter().map(|it| it.name.to_owned()).collect(),
            conditions,
            setup,
            backends_only: self.suite == Suite::Backends,
            is_quick: settings.quick,
            is_unfinished: true,
            default_backend: "auto".to_owned(),
            sections: self.scenarios.iter().map(section).collect(),
            ..Results::default()
        }
    }
}

fn sides(args: &Args, dir: &Path) -> Result<Vec<(&'static str, Place)>> {
    let remotes = Remote::connect_all(&args.bootstrap, args.nodes)?;
    let place = |system: System| {
        let remote = remotes.iter().copied().find(|remote| remote.system == system);
        let is_named = remote.is_some() || remotes.is_empty();
        ensure!(is_named, "--bootstrap names no cluster of {}", system.name());
        Ok(args.place(system, remote, dir))
    };
    if let Some(binary) = &args.against {
        let mut baseline = place(System::Millrace)?;
        baseline.millrace.binary = std::path::absolute(binary)?;
        baseline.millrace.settings.clear();
        return Ok(vec![("baseline", baseline), ("this build", place(System::Millrace)?)]);
    }
    let lacks_kafka = args.trading && !args.stacks().contains(&Stack::RdkafkaKafka);
    let systems = match (args.only.map(Side::system), args.against_itself.map(Side::system)) {
        (Some(system), _) => vec![system],
        (None, Some(it)) => return Ok(vec![("first", place(it)?), ("second", place(it)?)]),
        _ if args.agreement => vec![System::Kafka],
        _ if args.backends || args.hot_path || args.polls || lacks_kafka => vec![System::Millrace],
        _ if remotes.is_empty() => vec![System::Kafka, System::Millrace],
        _ => remotes.iter().map(|remote| remote.system).collect(),
    };
    systems.into_iter().map(|system| Ok((system.title(), place(system)?))).collect()
}

fn variants(args: &Args, plain: Contender) -> Result<Vec<Contender>> {
    let place = &plain.place;
    if place.remote.is_none() && place.system == System::Kafka {
        let with = |&kafka_threads: &KafkaThreads| {
            let place = Place { kafka_threads, ..place.clone() };
            Contender { variant: kafka_threads.name(), place, ..plain.clone() }
        };
        return Ok(place.kafka_threads.candidates().iter().map(with).collect());
    }
    let mut all = vec![plain.clone()];
    if place.remote.is_some() || !matches!(args.suite(), Suite::Headline | Suite::Backends) {
        return Ok(all);
    }
    let rounds_max = if args.backends { usize::MAX } else { args.blocks.unwrap_or(1) };
    let mut add = |variant, rows: &'static [&str], millrace| {
        let place = Place { millrace, ..place.clone() };
        all.push(Contender { variant, place, rows, rounds_max, ..plain.clone() });
    };
    let ([unprivileged, epoll, glommio], usual) = (VARIANTS, || place.millrace.clone());
    if !args.backends {
        add(unprivileged, &["latency"], MillraceOptions { is_unprivileged: true, ..usual() });
    }
    add(epoll, &BACKEND_ROWS, MillraceOptions { uses_epoll: true, ..usual() });
    let variable = std::env::var_os("MILLRACE_GLOMMIO_BIN").map(PathBuf::from);
    if let Some(binary) = args.glommio_bin.clone().or(variable) {
        check_glommio(&binary)?;
        add(glommio, &BACKEND_ROWS, MillraceOptions { binary, ..usual() });
    }
    Ok(all)
}
