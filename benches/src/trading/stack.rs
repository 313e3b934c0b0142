//! The paths from a producer to a consumer that are compared.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::systems::System;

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
    pub fn name(self) -> &'static str {
        match self {
            Stack::SharedMemory => "millrace-client, shared memory",
            Stack::Unix => "millrace-client, Unix socket",
            Stack::Tcp => "millrace-client, TCP",
            Stack::RdkafkaMillrace => "librdkafka on Millrace",
            Stack::RdkafkaKafka => "librdkafka on Kafka",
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

    pub fn is_aeron(self) -> bool {
        matches!(self, Stack::Aeron | Stack::AeronLive)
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
