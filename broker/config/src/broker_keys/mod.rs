//! Every broker key of Kafka 4.3 and 4.4 and every key of our own, in tables by subject.

mod access;
mod all;
mod balancer;
mod cluster;
mod groups;
mod http;
mod kafka_4_4;
mod log;
mod metrics;
mod millrace;
mod network;
mod quotas;
pub(crate) mod reasons;
mod replication;
mod security;
mod tiered;
mod transactions;

pub use all::{broker_key, broker_keys};
