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
        }
    }

    /// `None` for Aeron.
    pub fn broker(self) -> Option<System> {
        match self {
            Stack::SharedMemory | Stack::Unix | Stack::Tcp | Stack::RdkafkaMillrace => {
                Some(System::Millrace)
            }
            Stack::RdkafkaKafka => Some(System::Kafka),
            Stack::Aeron | Stack::AeronLive => None,
        }
    }

    pub fn uses_rdkafka(self) -> bool {
        matches!(self, Stack::RdkafkaMillrace | Stack::RdkafkaKafka)
    }

    pub fn uses_millrace_client(self) -> bool {
        matches!(self, Stack::SharedMemory | Stack::Unix | Stack::Tcp)
    }
}
