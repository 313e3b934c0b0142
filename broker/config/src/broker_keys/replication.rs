//! Replication between brokers, leader balance and shutdown.
//! Names, types, defaults and validators are those of Kafka 4.3.1 (class `KafkaConfig`).

use super::reasons::{
    BY_MAJORITY, COMMIT_INDEX, CONTROLLED_SHUTDOWN, LINKS, NO_WINDOWS, PREFERRED_LEADER,
    PUSH_REPLICATION, THREADS,
};
use crate::key::{Key, boolean, int, long, string};
use crate::key_format::KeyFormat::V1;
use crate::validator::Validator::AtLeast;

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    int("num.replica.alter.log.dirs.threads", V1).high()
        .no_effect(THREADS),
    boolean("controlled.shutdown.enable", V1).default("true")
        .no_effect(CONTROLLED_SHUTDOWN),
    long("replica.lag.time.max.ms", V1).default("30000").high()
        .applied("A replica that has not caught up with the committed records for this long is out of sync."),
    int("replica.socket.timeout.ms", V1).default("30000").high()
        .no_effect(LINKS),
    int("replica.socket.receive.buffer.bytes", V1).default("65536").high()
        .no_effect(LINKS),
    int("replica.fetch.max.bytes", V1).default("1048576").valid(AtLeast(0))
        .no_effect(PUSH_REPLICATION),
    int("replica.fetch.wait.max.ms", V1).default("500").high()
        .no_effect(PUSH_REPLICATION),
    int("replica.fetch.backoff.ms", V1).default("1000").valid(AtLeast(0))
        .no_effect(PUSH_REPLICATION),
    int("replica.fetch.min.bytes", V1).default("1").high()
        .no_effect(PUSH_REPLICATION),
    int("replica.fetch.response.max.bytes", V1).default("10485760").valid(AtLeast(0))
        .no_effect(PUSH_REPLICATION),
    int("num.replica.fetchers", V1).default("1").valid(AtLeast(1)).high().dynamic()
        .no_effect(THREADS),
    long("replica.high.watermark.checkpoint.interval.ms", V1).default("5000").high()
        .no_effect(COMMIT_INDEX),
    boolean("auto.leader.rebalance.enable", V1).default("true").high()
        .applied("Whether a preferred leader regains leadership a few seconds after it is back in sync."),
    long("leader.imbalance.check.interval.seconds", V1).default("300").valid(AtLeast(1)).high()
        .no_effect(PREFERRED_LEADER),
    long("unclean.leader.election.interval.ms", V1).default("300000").valid(AtLeast(1)).internal()
        .no_effect(BY_MAJORITY),
    boolean("unclean.leader.election.enable", V1).default("false").high().dynamic()
        .no_effect(BY_MAJORITY),
    string("inter.broker.listener.name", V1)
        .applied("The listener whose security settings apply between nodes, if they are stronger than those of the controller listener."),
    string("replica.selector.class", V1)
        .applied("With org.apache.kafka.common.replica.RackAwareReplicaSelector, consumers that set client.rack read from a replica in that rack. Custom Java classes cannot be loaded."),
    int("min.insync.replicas", V1).default("1").valid(AtLeast(1)).high().dynamic()
        .applied("Replicas that must have an acks=all batch before it is acknowledged."),
    int("replication.quota.window.num", V1).default("11").valid(AtLeast(1)).low()
        .no_effect(NO_WINDOWS),
    int("replication.quota.window.size.seconds", V1).default("1").valid(AtLeast(1)).low()
        .no_effect(NO_WINDOWS),
];
