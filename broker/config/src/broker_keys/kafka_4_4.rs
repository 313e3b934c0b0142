//! The broker keys that Kafka 4.4.0 adds, with its types, defaults and validators.

use super::reasons::{DECOMPRESSED, OFFLOAD, SHARE_BUILT_IN, STREAMS, TIERED};
use crate::key::{Key, boolean, class, int, list, long, string};
use crate::validator::Validator::{AtLeast, Between};

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    boolean("errors.deadletterqueue.auto.create.topics.enable").default("false").dynamic().since_kafka_4_4()
        .applied("Whether a missing dead-letter topic is created."),
    string("errors.deadletterqueue.topic.name.prefix").default("dlq.").dynamic().since_kafka_4_4()
        .applied("The names of dead-letter topics must begin with this."),
    boolean("group.consumer.assignor.offload.enable").default("true").dynamic().since_kafka_4_4()
        .no_effect(OFFLOAD),
    boolean("group.share.assignor.offload.enable").default("true").dynamic().since_kafka_4_4()
        .no_effect(OFFLOAD),
    string("group.share.dlq.manager.class.name").default("org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager").since_kafka_4_4()
        .no_effect(SHARE_BUILT_IN),
    long("group.streams.acceptable.recovery.lag").default("10000").valid(AtLeast(0)).since_kafka_4_4()
        .no_effect(STREAMS),
    boolean("group.streams.assignor.offload.enable").default("true").dynamic().since_kafka_4_4()
        .no_effect(OFFLOAD),
    list("group.streams.assignors").default("sticky").since_kafka_4_4()
        .no_effect(STREAMS),
    int("group.streams.max.warmup.replicas").default("20").valid(AtLeast(0)).since_kafka_4_4()
        .no_effect(STREAMS),
    int("group.streams.min.task.offset.interval.ms").default("15000").valid(AtLeast(1)).since_kafka_4_4()
        .no_effect(STREAMS),
    int("group.streams.num.warmup.replicas").default("2").valid(AtLeast(0)).since_kafka_4_4()
        .no_effect(STREAMS),
    list("group.streams.rack.aware.assignment.tags").default("").low().since_kafka_4_4()
        .no_effect(STREAMS),
    int("group.streams.task.offset.interval.ms").default("60000").valid(AtLeast(1)).since_kafka_4_4()
        .no_effect(STREAMS),
    class("group.streams.topology.description.plugin.class").since_kafka_4_4()
        .no_effect(STREAMS),
    long("log.remote.copy.lag.bytes").default("-1").valid(AtLeast(-1)).dynamic().since_kafka_4_4()
        .no_effect(TIERED),
    long("log.remote.copy.lag.ms").default("0").valid(AtLeast(-1)).dynamic().since_kafka_4_4()
        .no_effect(TIERED),
    int("max.decompressed.message.bytes").default("2147483639").valid(Between(1, 2_147_483_639)).dynamic().since_kafka_4_4()
        .no_effect(DECOMPRESSED),
    boolean("sasl.oauthbearer.allow.unverified.audience").default("false").since_kafka_4_4()
        .applied("Whether a token may name any audience while sasl.oauthbearer.expected.audience is empty."),
    boolean("sasl.oauthbearer.allow.unverified.issuer").default("false").since_kafka_4_4()
        .no_effect("the issuer is checked exactly if sasl.oauthbearer.expected.issuer is set"),
];
