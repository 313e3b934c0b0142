//! Reads the data directories of a stopped Apache Kafka cluster in KRaft mode. Every file is opened
//! for reading only.

mod cluster_metadata;
mod coordinators;
mod log_dirs;
mod partition_reader;
mod replica_choice;
mod replica_log;
mod segment_file;
mod source;
#[cfg(test)]
mod tests;
mod topic_configs;

pub use source::{KafkaOptions, KafkaSource};
