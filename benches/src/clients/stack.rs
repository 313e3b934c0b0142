//! The paths from a producer to a consumer that are compared.

use anyhow::{Result, ensure};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::results::Sample;
use crate::scenarios::NotApplicable;
use crate::stage::Settings;
use crate::systems::{Durability, System};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Stack {
    /// millrace-client on Millrace, through shared memory
    SharedMemory,
    /// millrace-client on Millrace's Unix socket
    Unix,
    /// millrace-client on Millrace, over TCP
    Tcp,
    /// librdkafka on Millrace
    RdkafkaMillrace,
    /// librdkafka on Kafka
    RdkafkaKafka,
    /// Aeron IPC; the subscriber takes a message once the archive has recorded it
    Aeron,
    /// Aeron IPC; the subscriber does not wait for the archive
    AeronLive,
    /// A bare echo on a Unix socket, which polls and syncs as a node does
    Echo,
}

impl Stack {
    pub fn client(self) -> &'static str {
        match self {
            Stack::SharedMemory => "millrace-client, shared memory",
            Stack::Unix => "millrace-client, Unix socket",
            Stack::Tcp => "millrace-client, TCP",
            Stack::RdkafkaMillrace | Stack::RdkafkaKafka => "librdkafka",
            Stack::Aeron => "Aeron, once recorded",
            Stack::AeronLive => "Aeron, not waiting for its archive",
            Stack::Echo => "a bare echo, Unix socket",
        }
    }

    /// `None` for Aeron and the echo.
    pub fn broker(self) -> Option<System> {
        match self {
            Stack::SharedMemory | Stack::Unix | Stack::Tcp | Stack::RdkafkaMillrace => {
                Some(System::Millrace)
            }
            Stack::RdkafkaKafka => Some(System::Kafka),
            Stack::Aeron | Stack::AeronLive | Stack::Echo => None,
        }
    }

    /// The scenario that measures its latency.
    pub fn scenario(self) -> &'static str {
        match self.broker() {
            Some(_) => "client-latency",
            None if self == Stack::Echo => "echo",
            None => "aeron",
        }
    }

    /// Those of `--stack` that a scenario measures.
    pub fn chosen(settings: &Settings, is_measured: impl Fn(Stack) -> bool) -> Result<Vec<Stack>> {
        let chosen: Vec<_> =
            settings.stacks.iter().copied().filter(|it| is_measured(*it)).collect();
        ensure!(!chosen.is_empty(), NotApplicable("--stack or --nodes leaves out its stacks"));
        Ok(chosen)
    }

    pub fn sample(self, durability: Durability, rate: Option<u32>) -> Sample {
        let point = rate.map(|rate| format!("{rate}/s, ")).unwrap_or_default() + self.client();
        let sample = Sample::new(&point, self.broker().unwrap_or(System::Millrace), durability);
        Sample { stack: Some(self), rate, ..sample }
    }

    /// Whether it can run on several nodes.
    pub fn replicates(self) -> bool {
        self == Stack::Tcp || self.uses_rdkafka()
    }

    pub fn uses_rdkafka(self) -> bool {
        matches!(self, Stack::RdkafkaMillrace | Stack::RdkafkaKafka)
    }

    pub fn uses_millrace_client(self) -> bool {
        matches!(self, Stack::SharedMemory | Stack::Unix | Stack::Tcp)
    }
}
