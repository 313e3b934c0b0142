//! The command line of `cargo xtask bench`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{ArgGroup, Parser, ValueEnum};

use crate::clients::Stack;
use crate::driver::Suite;
use crate::load::Wait;
use crate::scenarios::Neighbour;
use crate::stage::Settings;
use crate::systems::{
    Bootstrap, Departure, Durability, KafkaThreads, MillraceOptions, Place, Remote, System,
    default_binary,
};

/// Options whose values a headline run chooses itself.
const FIXED_IN_HEADLINE: [&str; 7] = [
    "against_itself",
    "durability",
    "unprivileged",
    "rate",
    "total_rate",
    "partitions",
    "departure",
];

/// Options that do not apply to a trading run.
const FIXED_IN_TRADING: [&str; 7] =
    ["against_itself", "bootstrap", "departure", "load_nap", "load_wait", "only", "partitions"];

/// A run with shorter windows is a check, which has no minute to wait for nodes to be in use.
const LONG_WINDOW_SECONDS: f64 = 10.0;

#[derive(Clone, Copy, ValueEnum)]
pub enum Side {
    Kafka,
    Millrace,
}

impl Side {
    pub fn system(self) -> System {
        match self {
            Side::Kafka => System::Kafka,
            Side::Millrace => System::Millrace,
        }
    }
}

#[derive(Parser)]
#[command(
    name = "cargo xtask bench",
    about = "Benchmark Millrace against Apache Kafka, or against an earlier build"
)]
#[command(group(ArgGroup::new("mode")
    .args(["headline", "backends", "busy", "trading", "redraw", "hot_path", "agreement", "polls"])))]
pub struct Args {
    /// List the scenarios instead of running any
    #[arg(long, exclusive = true)]
    pub list: bool,
    /// Compare headline rows and new clusters with another build, and fail if this one is worse
    #[arg(long, value_name = "BINARY|RELEASE")]
    #[arg(conflicts_with_all = ["mode", "only", "against_itself", "bootstrap"])]
    #[arg(conflicts_with_all = ["kafka_threads", "glommio_bin"])]
    pub against: Option<PathBuf>,
    /// A setting of Millrace; unlike those of MILLRACE_SET, the build of --against does not get it
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting, conflicts_with = "bootstrap")]
    set: Vec<String>,
    /// Measure the published figures, and draw their plots
    #[arg(long, conflicts_with_all = FIXED_IN_HEADLINE)]
    pub headline: bool,
    /// Compare Millrace's io_uring, epoll and glommio back ends instead
    #[arg(long, conflicts_with_all = FIXED_IN_HEADLINE, conflicts_with_all = ["only", "bootstrap"])]
    pub backends: bool,
    /// Measure small records beside each kind of neighbour; see --nodes
    #[arg(long, conflicts_with_all = ["scenario", "bootstrap", "rate", "total_rate", "partitions"])]
    #[arg(conflicts_with = "load_wait")]
    pub busy: bool,
    /// The neighbours of --busy; all by default
    #[arg(long, value_delimiter = ',', requires = "busy")]
    neighbour: Vec<Neighbour>,
    /// With --busy and several nodes, do not give the small records millrace.class=latency
    #[arg(long, requires = "busy")]
    standard_class: bool,
    /// Measure millrace-client beside librdkafka and Aeron instead
    #[arg(long, conflicts_with_all = FIXED_IN_TRADING)]
    pub trading: bool,
    /// Measure the CPU time of each poll of millrace-client instead
    #[arg(long, conflicts_with_all = FIXED_IN_TRADING)]
    #[arg(conflicts_with_all = ["scenario", "blocks", "seconds", "rate", "quick", "durability"])]
    #[arg(conflicts_with = "nodes")]
    pub polls: bool,
    /// The stacks of --trading; all by default
    #[arg(long, value_delimiter = ',', requires = "trading")]
    stack: Vec<Stack>,
    /// Seconds of load in the scenario `elections` (default: 600)
    #[arg(long, value_parser = seconds, requires = "trading")]
    pub steady_seconds: Option<f64>,
    /// Write the tables and plots of an earlier run from its JSON instead
    #[arg(long, value_name = "JSON")]
    pub redraw: Option<PathBuf>,
    /// Measure running brokers instead of starting any; give one node of each system
    #[arg(long, value_name = "[kafka=|millrace=]HOST:PORT", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["hot_path", "agreement", "kafka_threads", "unprivileged", "glommio_bin"])]
    pub bootstrap: Vec<Bootstrap>,
    /// The glommio build, for --headline and --backends; by default MILLRACE_GLOMMIO_BIN
    #[arg(long, value_name = "PATH")]
    pub glommio_bin: Option<PathBuf>,
    /// Run Millrace without real-time scheduling and without the CPU latency bound
    #[arg(long)]
    pub unprivileged: bool,
    /// Scenarios to run, by name or number; see --list
    #[arg(long, value_delimiter = ',')]
    pub scenario: Vec<String>,
    /// Run one short round: a quick check, not a measurement
    #[arg(long)]
    pub quick: bool,
    /// Rounds, in each of which every side has one turn on new nodes
    #[arg(long)]
    pub blocks: Option<usize>,
    /// Records per second of the latency and cost scenarios; megabytes of `link` and `import`
    #[arg(long, value_delimiter = ',')]
    rate: Vec<u32>,
    /// Records per second in `many-producers`, `deletion` and `elections`, at least 500
    #[arg(long, value_parser = clap::value_parser!(u32).range(500..))]
    total_rate: Option<u32>,
    /// The sizes of a scenario that scales: its partitions, topics, keys, clients or shards
    #[arg(long, value_delimiter = ',')]
    partitions: Vec<i32>,
    /// How leaders fail in the scenario `failover`
    #[arg(long, value_delimiter = ',', default_value = "kill,stop,pause")]
    departure: Vec<Departure>,
    /// Seconds per measured point; from 10 on, `new-cluster*` also measure their nodes in use
    #[arg(long, value_parser = seconds)]
    pub seconds: Option<f64>,
    /// Seconds of load on a fresh JVM before its first point
    #[arg(long, value_parser = seconds)]
    warm_up: Option<f64>,
    /// Megabytes of a backlog, at least 64; `deletion` deletes twice as many
    #[arg(long, value_parser = clap::value_parser!(u64).range(64..=1_000_000))]
    backlog_mb: Option<u64>,
    /// Do not wait for the host to settle before nodes start, or before a latency is measured
    #[arg(long)]
    no_idle_wait: bool,
    /// Do not measure the disk and the loopback interface before a round
    #[arg(long)]
    pub no_probes: bool,
    /// Only this system
    #[arg(long)]
    pub only: Option<Side>,
    /// Compare this system with itself, to find the noise below which no difference may be claimed
    #[arg(long)]
    pub against_itself: Option<Side>,
    /// The sizes of Kafka's thread pools (default: fitted)
    #[arg(long)]
    kafka_threads: Option<KafkaThreads>,
    /// Durabilities to run (default: both; with --against, synced)
    #[arg(long, value_delimiter = ',')]
    durability: Vec<Durability>,
    /// Count system calls and CPU per request instead
    #[arg(long)]
    pub hot_path: bool,
    /// Compare the load generator with kafka-producer-perf-test instead
    #[arg(long)]
    pub agreement: bool,
    /// Where brokers keep their data
    #[arg(long)]
    pub data: Option<PathBuf>,
    /// Where the report goes
    #[arg(long, default_value = "target/bench")]
    pub out: PathBuf,
    /// Nodes of each system, and replicas of every partition; with --bootstrap, only the replicas
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=5))]
    pub nodes: u16,
    #[arg(long, default_value = "0")]
    pub broker_cpus: String,
    #[arg(long, default_value_t = 1)]
    pub load_cpu: usize,
    /// Microseconds that the load generator sleeps per iteration instead of polling (counted as
    /// latency); for hosts that suspend a machine whose CPUs are all busy
    #[arg(long, default_value_t = 0)]
    pub load_nap: u64,
    /// How a paced load waits; by default it sleeps in the headline rows and --busy, and else spins
    #[arg(long)]
    load_wait: Option<Wait>,
    #[arg(long, default_value_t = 19092, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    pub port: u16,
}

fn seconds(text: &str) -> Result<f64, String> {
    let parsed = text.parse().ok().filter(|seconds| (0.0..=1e6).contains(seconds));
    parsed.ok_or_else(|| "expected 0 to 1000000 seconds".to_owned())
}

fn setting(text: &str) -> Result<String, &'static str> {
    text.contains('=').then(|| text.to_owned()).ok_or("expected KEY=VALUE")
}

impl Args {
    pub fn suite(&self) -> Suite {
        let flags = [
            (self.against.is_some(), Suite::Against),
            (self.headline, Suite::Headline),
            (self.backends, Suite::Backends),
            (self.busy, Suite::Busy),
            (self.trading, Suite::Trading),
            (self.hot_path, Suite::Single("hot-path")),
            (self.agreement, Suite::Single("agreement")),
            (self.polls, Suite::Single("polls")),
        ];
        flags.into_iter().find(|(is_set, _)| *is_set).map_or(Suite::General, |(_, suite)| suite)
    }

    pub fn stacks(&self) -> Vec<Stack> {
        let all = Stack::value_variants().iter().copied();
        let is_default = |stack: &Stack| self.nodes == 1 || stack.replicates();
        all.filter(|it| self.stack.is_empty() && is_default(it) || self.stack.contains(it))
            .collect()
    }

    pub fn place(&self, system: System, remote: Option<Remote>, dir: &Path) -> Place {
        Place {
            system,
            remote,
            dir: dir.to_owned(),
            address: SocketAddr::from(([127, 0, 0, 1], self.port)),
            broker_cpus: self.broker_cpus.clone(),
            nodes: self.nodes,
            kafka_threads: self.kafka_threads.unwrap_or(KafkaThreads::Fitted),
            millrace: MillraceOptions {
                binary: default_binary(),
                settings: self.set.clone(),
                uses_epoll: false,
                is_unprivileged: self.unprivileged,
            },
        }
    }

    pub fn settings(&self) -> Result<Settings> {
        let (suite, quick, stacks) = (self.suite(), self.quick, self.stacks());
        ensure!(!self.rate.contains(&0), "a rate must be positive");
        ensure!(self.seconds != Some(0.0), "--seconds must be positive");
        let can_run = stacks.iter().all(|stack| self.nodes == 1 || stack.replicates());
        ensure!(can_run, "several nodes need the stacks that use TCP");
        let (seconds, lead_in, warm_up, backlog_mb) =
            match (suite.is_headline() || self.trading, quick) {
                (false, false) => (suite.durations().1, 3.0, 60.0, 1_000),
                (false, true) => (5.0, 1.0, 10.0, 256),
                (true, false) => (suite.durations().1, 0.5, 60.0, 640),
                (true, true) => (1.0, 0.3, 1.0, 64),
            };
        let durabilities = match &self.durability[..] {
            [] if matches!(suite, Suite::Against | Suite::Backends) => &[Durability::Synced][..],
            [] => &[Durability::Synced, Durability::Memory],
            given => given,
        };
        let wait = if suite.is_headline() || self.busy { Wait::Sleep } else { Wait::Spin };
        let seconds = self.seconds.unwrap_or(seconds);

        Ok(Settings {
            seconds,
            lead_in,
            warm_up: self.warm_up.unwrap_or(warm_up),
            nap: Duration::from_micros(self.load_nap),
            wait: self.load_wait.unwrap_or(wait),
            durabilities: durabilities.to_vec(),
            steady_seconds: self.steady_seconds.unwrap_or(if quick { 2.0 } else { 600.0 }),
            load_cpu: self.load_cpu,
            stacks,
            rates: self.rate.clone(),
            neighbours: self.neighbour.clone(),
            keeps_standard_class: self.standard_class,
            total_rate: self.total_rate,
            partitions: self.partitions.clone(),
            departures: self.departure.clone(),
            backlog_bytes: self.backlog_mb.unwrap_or(backlog_mb) * 1_000_000,
            counts_system_calls: suite == Suite::Against,
            is_headline: suite.is_headline(),
            measures_nodes_in_use: seconds >= LONG_WINDOW_SECONDS,
            waits_for_device: !self.no_idle_wait,
            rests: !self.no_idle_wait && !quick && suite != Suite::Against,
            quick,
        })
    }
}
