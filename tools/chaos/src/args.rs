//! The command line of chaos.

use clap::{Parser, ValueEnum};
use std::path::PathBuf;

#[derive(Parser, Debug, Clone)]
#[command(
    name = "cargo xtask chaos",
    about = "Real nodes under real faults, verified by the checker"
)]
pub struct Args {
    /// How long faults are injected, excluding startup, recovery and checking
    #[arg(long, default_value_t = 10.0)]
    pub minutes: f64,
    /// How many nodes, 3 to 5
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(3..=5))]
    pub nodes: u32,
    /// When a record counts as durable; also determines which faults it must survive
    #[arg(long, value_enum, default_value = "disk")]
    pub durability: Durability,
    /// Seed of the fault schedule (default: from the clock)
    #[arg(long)]
    pub seed: Option<u64>,
    /// Only faults whose name contains this (may be repeated); --list names them
    #[arg(long)]
    pub only: Vec<String>,
    /// Seconds from one fault to the next
    #[arg(long, default_value_t = 30)]
    pub slot: u64,
    /// Total records per second of all producers (with --drives, the default is 40)
    #[arg(long, default_value_t = 600, default_value_if("drives", "true", "40"))]
    pub rate: u64,
    /// Partitions of the topic
    #[arg(long, default_value_t = 12)]
    pub partitions: u32,
    /// Size of each node's disk
    #[arg(long, default_value_t = 2048)]
    pub disk_mb: u64,
    /// Shards of each node
    #[arg(long, default_value_t = 2)]
    pub shards: u32,
    /// Add a transactional read-process-write client per library; consumers read committed
    #[arg(long)]
    pub transactions: bool,
    /// Use extents, nodes with two drives and tiered storage; the faults are kills and power cuts
    #[arg(long, conflicts_with = "durability")]
    pub storage_mix: bool,
    /// Write every batch as an extent on all replicas, however small it is
    #[arg(long, conflicts_with = "storage_mix")]
    pub extents: bool,
    /// Give every node two disks, and write large records; the faults are kills and power cuts
    #[arg(long, conflicts_with_all = ["storage_mix", "extents", "durability"])]
    pub drives: bool,
    /// Run without the Java clients
    #[arg(long)]
    pub no_java: bool,
    /// Where the report, the history and the logs of the nodes go (default: target/chaos/SEED)
    #[arg(long)]
    pub out: Option<PathBuf>,
    /// Check the history of an earlier run again and exit
    #[arg(long, value_name = "HISTORY")]
    pub check: Option<PathBuf>,
    /// Show the schedule and exit
    #[arg(long)]
    pub plan: bool,
    /// List the faults and exit
    #[arg(long)]
    pub list: bool,
    /// Internal: the process already runs inside its namespaces
    #[arg(long, hide = true)]
    pub inside: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Durability {
    /// Records are acknowledged once a majority has synced them: all nodes may lose power at once
    Disk,
    /// Records are acknowledged once a majority has them in memory: one node may die at a time
    Memory,
}

impl Durability {
    pub fn name(self) -> &'static str {
        match self {
            Durability::Disk => "disk",
            Durability::Memory => "memory",
        }
    }
}
