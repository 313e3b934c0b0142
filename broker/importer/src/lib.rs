//! Loads topics and group offsets into a Millrace cluster, keeping every record's offset.
//!
//! A [`Source`] lists and reads what is to be loaded; [`KafkaSource`] is the data directories of a
//! stopped Kafka cluster. An [`Import`] creates the topics read-only, copies them, commits the
//! group offsets and promotes the topics. All its progress is in the cluster, so it resumes from
//! any machine.

// The importer runs outside shards and the simulator, so it may use plain I/O, threads and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]
#![forbid(unsafe_code)]

mod error;
mod import;
mod kafka;
mod retry;
mod source;
mod transfer;

pub use client::CopiedOffset;
pub use error::{ImportError, listed};
pub use import::{Import, Options, PlannedTopic, Progress, TopicStatus};
pub use kafka::{KafkaOptions, KafkaSource};
pub use source::{BatchReader, Inventory, Remark, Source, SourcePartition, SourceTopic};
