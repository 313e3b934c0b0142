//! Links: mirrors topics of another Kafka-protocol cluster at the same offsets.
//!
//! - `source`: a Kafka client on a shard, with TLS and SASL;
//! - `mirroring`: the leader of each mirror partition fetches from the source and appends;
//! - `sync`: one node creates topics and syncs partition counts, configs, group offsets and access rules;
//! - `reversal`: makes the old site of a promoted link a mirror of the new one;
//! - `admin.rs`, `promotion.rs`, `status.rs`: the operations of `millrace link`.
//!
//! A link stores no position. Each partition continues at the end of its own log, after comparing
//! its last batch with the source's, so a restart or failover on either side needs no recovery.
#![forbid(unsafe_code)]

mod admin;
mod error;
mod mirroring;
mod patterns;
mod progress;
mod promotion;
mod reversal;
mod settings;
mod shard;
mod source;
mod status;
mod sync;

pub use admin::{Definition, copies_quotas, define, delete};
pub use error::LinkError;
pub use promotion::{Promotion, prepare_promotion};
pub use reversal::{
    Report, Reversal, ReversalRequest, describe_batches, describe_promotions, prepare_reversal,
};
pub use shard::{CreateTopics, LinkShard};
pub use status::{LinkStatus, PartitionStatus, TopicStatus, status};
