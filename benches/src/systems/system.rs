//! The two brokers, and how each is given a durability.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// Both systems remove a deleted topic's files at once, instead of after a minute.
pub const DELETE_DELAY: &str = "log.segment.delete.delay.ms=500\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum System {
    Kafka,
    Millrace,
}

/// When a record is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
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

    pub fn title(self) -> &'static str {
        match self {
            System::Kafka => "Kafka",
            System::Millrace => "Millrace",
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
}
