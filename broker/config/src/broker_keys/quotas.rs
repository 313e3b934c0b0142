//! Keys that Kafka accepts only dynamically or for quota entities; the latter have no effect in a
//! Kafka properties file either. Listed so that every Kafka key is known (classes `DynamicConfig`,
//! `QuotaConfig`).

use super::reasons::QUOTAS;
use crate::key::{Key, double, int, long};
use crate::key_format::KeyFormat::V1;
use crate::validator::Validator::AtLeast;

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    long("leader.replication.throttled.rate", V1).default("9223372036854775807").valid(AtLeast(0)).dynamic().internal()
        .applied("Maximum bytes per second that this node sends to reassign the replicas listed in leader.replication.throttled.replicas."),
    long("follower.replication.throttled.rate", V1).default("9223372036854775807").valid(AtLeast(0)).dynamic().internal()
        .applied("Maximum bytes per second that this node receives to reassign the replicas listed in follower.replication.throttled.replicas."),
    long("replica.alter.log.dirs.io.max.bytes.per.second", V1).default("9223372036854775807").valid(AtLeast(0)).dynamic().internal()
        .applied("Maximum bytes per second that this node copies between its directories."),
    long("producer_byte_rate", V1).default("9223372036854775807").internal()
        .no_effect(QUOTAS),
    long("consumer_byte_rate", V1).default("9223372036854775807").internal()
        .no_effect(QUOTAS),
    double("request_percentage", V1).default("2.147483647E9").internal()
        .no_effect(QUOTAS),
    double("controller_mutation_rate", V1).default("2.147483647E9").internal()
        .no_effect(QUOTAS),
    int("connection_creation_rate", V1).default("2147483647").valid(AtLeast(0)).internal()
        .no_effect(QUOTAS),
];
