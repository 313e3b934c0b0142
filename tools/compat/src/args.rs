//! The command line of compat.

use clap::{Parser, ValueEnum};

#[derive(Parser)]
#[command(name = "cargo xtask compat", about = "Real clients against a fresh node")]
pub struct Args {
    /// Only suites whose name contains this (may be repeated); with --differential, APIs and scripts
    #[arg(long)]
    pub only: Vec<String>,
    /// The broker to test; a fresh one is started for every suite
    #[arg(long, value_enum, default_value = "millrace")]
    pub broker: Broker,
    /// Test a broker that already runs at host:port instead
    #[arg(long)]
    pub bootstrap: Option<String>,
    /// Number of nodes in a fresh cluster; with 3 or more, topics have 3 replicas and leaders are
    /// killed
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub nodes: u8,
    /// Number of shards of each Millrace node, whatever the host's cores (default: one per core)
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub shards: Option<u16>,
    /// Number of suites to run concurrently; they mostly wait for session timeouts
    #[arg(long, default_value_t = 4)]
    pub jobs: usize,
    /// Keep the data and logs of every node
    #[arg(long)]
    pub keep: bool,
    /// Record the results in tools/compat/results and docs/reference/compatibility.md
    #[arg(long)]
    pub update: bool,
    /// Compare responses with Apache Kafka's, request by request, instead of running clients
    #[arg(long)]
    pub differential: bool,
    /// With --differential: the seed of the random requests (default: from the clock)
    #[arg(long)]
    pub seed: Option<u64>,
    /// With --differential: compare what each API allows and denies, with an authorizer on both
    #[arg(long, requires = "differential")]
    pub acls: bool,
    /// List the suites and exit
    #[arg(long)]
    pub list: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Broker {
    Millrace,
    /// Apache Kafka from its jars: the reference
    Kafka,
}

impl Broker {
    pub fn name(self) -> &'static str {
        match self {
            Broker::Millrace => "millrace",
            Broker::Kafka => "kafka",
        }
    }
}
