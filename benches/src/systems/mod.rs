//! The systems under test: how each is fetched, configured, started and stopped.

mod cluster;
mod kafka;
mod kafka_threads;
mod millrace;
mod remote;
mod tls_listener;

pub use cluster::{Cluster, Departure, Place};
pub use kafka::java as kafka_tool;
pub use kafka_threads::KafkaThreads;
pub use millrace::{MillraceOptions, binary as millrace_binary, check_glommio};
pub use remote::{Bootstrap, Remote};
pub use tls_listener::{add_tls_listeners, tls_address};

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use serde::{Deserialize, Serialize};

/// Both systems remove a deleted topic's files within the window of scenario 24, instead of after
/// their default of a minute.
const DELETE_DELAY: &str = "log.segment.delete.delay.ms=500\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum System {
    Kafka,
    Millrace,
}

/// When a record is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// From memory: Kafka's defaults, Millrace's `memory`.
    Memory,
    /// When synced: Kafka's `flush.messages=1`, Millrace's `disk`.
    Synced,
}

impl System {
    pub fn name(self) -> &'static str {
        match self {
            System::Kafka => "kafka",
            System::Millrace => "millrace",
        }
    }

    /// The durability of a topic without configs.
    pub fn default_durability(self) -> Durability {
        match self {
            System::Kafka => Durability::Memory,
            System::Millrace => Durability::Synced,
        }
    }

    /// Topic configs that give this durability.
    pub fn topic_configs(self, durability: Durability) -> Vec<(&'static str, &'static str)> {
        match (self, durability) {
            (System::Kafka, Durability::Memory) => vec![],
            (System::Kafka, Durability::Synced) => vec![("flush.messages", "1")],
            (System::Millrace, Durability::Memory) => vec![("millrace.durability", "memory")],
            (System::Millrace, Durability::Synced) => vec![("millrace.durability", "disk")],
        }
    }

    /// Fetches or locates the system's binaries; called before anything is timed.
    pub fn prepare(self) -> Result<()> {
        match self {
            System::Kafka => kafka::fetch().map(drop),
            System::Millrace => millrace::binary().map(drop),
        }
    }

    /// Version and start-up settings, for the report.
    pub fn describe(self, place: &Place) -> String {
        match self {
            System::Kafka => kafka::describe(place.nodes.into(), place.kafka_threads),
            System::Millrace => millrace::describe(place.nodes.into(), &place.millrace),
        }
    }
}

/// Where downloads are kept between runs.
pub fn cache_dir() -> PathBuf {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let home = || Path::new(&std::env::var_os("HOME").unwrap_or_default()).join(".cache");
    cache.unwrap_or_else(home).join("millrace-benches")
}

/// A command prefix that pins the child to `cpus` and kills it if this process exits first. The
/// tools exec their argument, so the process id is the broker's.
pub fn pinned(cpus: &str, is_unprivileged: bool) -> Command {
    const DROPPED: &str = "-sys_nice,-sys_resource,-sys_admin,-ipc_lock";
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]);
    if is_unprivileged {
        command.arg(format!("--inh-caps={DROPPED}"));
        if rustix::process::geteuid().is_root() {
            command.arg(format!("--bounding-set={DROPPED}"));
        }
        command.args(["prlimit", "--rtprio=0", "--nice=0"]);
    }
    command.args(["taskset", "-c", cpus]);
    command
}
