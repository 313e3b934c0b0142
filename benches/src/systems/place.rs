//! Which broker runs, where, and on how many nodes.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, Result};

use super::kafka_threads::KafkaThreads;
use super::millrace::MillraceOptions;
use super::remote::Remote;
use super::system::System;
use super::{kafka, millrace};

#[derive(Clone, Debug)]
pub struct Place {
    pub system: System,
    /// If set, the nodes run elsewhere. Starting, stopping and signalling them does nothing.
    pub remote: Option<Remote>,
    pub dir: PathBuf,
    /// Client address of the first node.
    pub address: SocketAddr,
    pub broker_cpus: String,
    /// Nodes of a system, and replicas of every partition.
    pub nodes: u16,
    pub kafka_threads: KafkaThreads,
    pub millrace: MillraceOptions,
}

impl Place {
    /// Not empty.
    pub fn cpus(&self) -> Result<Vec<usize>> {
        let range = |text: &str| {
            let (span, step) = text.split_once(':').unwrap_or((text, "1"));
            let (first, last) = span.split_once('-').unwrap_or((span, span));
            let [first, last, step] = [first, last, step].map(|it| it.parse::<u16>().ok());
            let all = (first?..=last?).step_by(step.filter(|it| *it > 0 && first <= last)?.into());
            Some(all.map(usize::from))
        };
        let ranges = self.broker_cpus.split(',').map(range).collect::<Option<Vec<_>>>();
        let ranges = ranges.context("--broker-cpus must be a list such as 0,1 or 0-3")?;
        Ok(ranges.into_iter().flatten().collect())
    }

    /// Whether there are more local nodes than CPUs.
    pub fn is_crowded(&self) -> bool {
        self.remote.is_none() && self.cpus().is_ok_and(|cpus| cpus.len() < self.nodes.into())
    }

    pub fn free_bytes(&self) -> Result<u64> {
        Ok(rustix::fs::statvfs(&self.dir).map(|disk| disk.f_bavail * disk.f_frsize)?)
    }

    /// Fetches or locates the system's binaries, before anything is timed.
    pub fn prepare(&self) -> Result<()> {
        self.cpus()?;
        match (self.remote, self.system) {
            (Some(_), _) => Ok(()),
            (None, System::Kafka) => kafka::fetch().map(drop),
            (None, System::Millrace) => millrace::version(&self.millrace.binary).map(drop),
        }
    }

    /// Version and settings, for the report.
    pub fn describe(&self) -> String {
        match (self.remote, self.system) {
            (Some(remote), _) => remote.describe(self.nodes),
            (None, System::Kafka) => kafka::describe(self.nodes.into(), self.kafka_threads),
            (None, System::Millrace) => millrace::describe(self.nodes.into(), &self.millrace),
        }
    }

    /// Takes the last log lines of the nodes that were discarded last.
    pub fn last_log_tail(&self) -> String {
        let tail = std::fs::read_to_string(self.log_tail_file()).unwrap_or_default();
        let _ = std::fs::remove_file(self.log_tail_file());
        tail
    }

    pub(super) fn log_tail_file(&self) -> PathBuf {
        self.dir.join("last.log")
    }
}
