//! The command line of `cargo xtask bench`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Parser, ValueEnum};

use crate::load::Wait;
use crate::scenarios::Settings;
use crate::scenarios::busy::Neighbour;
use crate::systems::{Bootstrap, Departure, Durability, KafkaThreads, System};
use crate::trading::Stack;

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

#[derive(Clone, Copy, ValueEnum)]
enum Level {
    Memory,
    Synced,
}

#[derive(Clone, Copy, ValueEnum)]
enum Leave {
    /// kill -9
    Kill,
    /// SIGTERM: the node may transfer leadership first
    Stop,
    /// SIGSTOP: an unresponsive host
    Pause,
}

impl Leave {
    fn departure(self) -> Departure {
        match self {
            Leave::Kill => Departure::Kill,
            Leave::Stop => Departure::Stop,
            Leave::Pause => Departure::Pause,
        }
    }
}

#[derive(Parser)]
#[command(name = "cargo xtask bench", about = "Benchmark Millrace against Apache Kafka")]
#[command(group(ArgGroup::new("mode")
    .args(["headline", "backends", "busy", "trading", "redraw", "hot_path", "agreement", "polls"])))]
pub struct Args {
    /// Measure the published figures within 19 minutes, and draw their plots
    #[arg(long, conflicts_with_all = FIXED_IN_HEADLINE)]
    pub headline: bool,
    /// Compare Millrace's io_uring, epoll and glommio back ends instead
    #[arg(long, conflicts_with_all = FIXED_IN_HEADLINE, conflicts_with_all = ["only", "bootstrap"])]
    pub backends: bool,
    /// Measure small records beside each kind of neighbour, as scenario 25 does; see --nodes
    #[arg(long, conflicts_with_all = ["scenario", "bootstrap", "rate", "total_rate", "partitions"])]
    #[arg(conflicts_with = "load_wait")]
    pub busy: bool,
    /// The neighbours of --busy; all by default
    #[arg(long, value_delimiter = ',', requires = "busy")]
    neighbour: Vec<Neighbour>,
    /// With --busy and several nodes, do not give the small records millrace.class=latency
    #[arg(long, requires = "busy")]
    standard_class: bool,
    /// Measure millrace-client beside librdkafka and Aeron instead (scenarios 80 to 83)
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
    /// Seconds of load in scenario 83 (default: 600)
    #[arg(long, value_parser = seconds, requires = "trading")]
    pub steady_seconds: Option<f64>,
    /// Write the tables and plots of an earlier headline.json, backends.json or trading.json instead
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
    /// Scenarios to run, by number; all by default
    #[arg(long, value_delimiter = ',')]
    pub scenario: Vec<u8>,
    /// Run one short pair: a quick check, not a measurement
    #[arg(long)]
    pub quick: bool,
    /// Pairs of blocks, one block per side in each; rounds of --headline and --trading
    #[arg(long)]
    pub blocks: Option<usize>,
    /// Rates of scenarios 1, 3 and 80; all by default
    #[arg(long, value_delimiter = ',')]
    rate: Vec<u32>,
    /// Records per second in scenarios 9, 24 and 83, at least 500; for hosts that the defaults saturate
    #[arg(long, value_parser = clap::value_parser!(u32).range(500..))]
    total_rate: Option<u32>,
    /// Partition counts for scenarios 10, 14, 18, 32 and 60 to 62, topic counts for 30, 31 and 35; all by
    /// default
    #[arg(long, value_delimiter = ',')]
    partitions: Vec<i32>,
    /// How leaders fail in scenario 14
    #[arg(long, value_delimiter = ',', default_value = "kill,stop,pause")]
    departure: Vec<Leave>,
    /// Seconds per measured point
    #[arg(long, value_parser = seconds)]
    pub seconds: Option<f64>,
    /// Seconds of load on a fresh JVM before its first point
    #[arg(long, value_parser = seconds)]
    warm_up: Option<f64>,
    /// Megabytes of the backlog in scenarios 23 and 25, at least 64; scenario 24 deletes twice as many
    #[arg(long, value_parser = clap::value_parser!(u64).range(64..=1_000_000))]
    backlog_mb: Option<u64>,
    /// Do not wait for an idle device before a block, or for dirty pages after a point
    #[arg(long)]
    no_idle_wait: bool,
    /// Do not measure the disk and the loopback interface before a block
    #[arg(long)]
    pub no_probes: bool,
    /// Only this system
    #[arg(long)]
    pub only: Option<Side>,
    /// Compare this system with itself, to find the noise below which no difference may be claimed
    #[arg(long)]
    pub against_itself: Option<Side>,
    /// The sizes of Kafka's thread pools
    #[arg(long, default_value = "best")]
    pub kafka_threads: KafkaThreads,
    /// Durabilities to run
    #[arg(long, value_delimiter = ',', default_value = "synced,memory")]
    durability: Vec<Level>,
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
    /// How a paced load waits; by default it sleeps in --headline and --backends, and else spins
    #[arg(long)]
    load_wait: Option<Wait>,
    #[arg(long, default_value_t = 19092, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    pub port: u16,
}

fn seconds(text: &str) -> Result<f64, String> {
    let parsed = text.parse().ok().filter(|seconds| (0.0..=1e6).contains(seconds));
    parsed.ok_or_else(|| "expected 0 to 1000000 seconds".to_owned())
}

impl Args {
    /// Whether this is a run of `--headline` or `--backends`.
    pub fn is_headline(&self) -> bool {
        self.headline || self.backends
    }

    pub fn stacks(&self) -> Vec<Stack> {
        let all = Stack::value_variants().iter().copied();
        let is_default = |stack: &Stack| self.nodes == 1 || stack.replicates();
        all.filter(|it| self.stack.is_empty() && is_default(it) || self.stack.contains(it))
            .collect()
    }

    pub fn durabilities(&self) -> Vec<Durability> {
        let level = |level: &Level| match level {
            Level::Memory => Durability::Memory,
            Level::Synced => Durability::Synced,
        };
        self.durability.iter().map(level).collect()
    }

    pub fn settings(&self) -> Settings {
        let quick = self.quick;
        let (lead_in, warm_up, backlog_mb) = match (self.is_headline() || self.trading, quick) {
            (false, false) => (3.0, 60.0, 1_000),
            (false, true) => (1.0, 10.0, 256),
            (true, false) => (1.0, 60.0, 640),
            (true, true) => (0.3, 1.0, 64),
        };
        let seconds = match (self.trading, quick) {
            (false, false) => 15.0,
            (false, true) | (true, false) => 5.0,
            (true, true) => 0.5,
        };
        Settings {
            seconds: self.seconds.unwrap_or(seconds),
            lead_in,
            warm_up: self.warm_up.unwrap_or(warm_up),
            nap: Duration::from_micros(self.load_nap),
            wait: self.load_wait.unwrap_or(if self.is_headline() || self.busy {
                Wait::Sleep
            } else {
                Wait::Spin
            }),
            rates: self.rate.clone(),
            neighbours: self.neighbour.clone(),
            keeps_standard_class: self.standard_class,
            total_rate: self.total_rate,
            partitions: self.partitions.clone(),
            departures: self.departure.iter().map(|leave| leave.departure()).collect(),
            backlog_bytes: self.backlog_mb.unwrap_or(backlog_mb) * 1_000_000,
            ingest_bytes_max: u64::MAX,
            waits_for_device: !self.no_idle_wait,
            quick,
        }
    }
}
