//! The broker keys that Kafka 4.4.0 adds, with its types, defaults and validators.

use super::reasons::{OFFLOAD, SHARE_BUILT_IN, STREAMS, TIERED};
use crate::key::{Key, boolean, class, int, list, long, string};
use crate::key_format::KeyFormat::V1;
use crate::validator::Validator::{AtLeast, Between};

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    boolean("errors.deadletterqueue.auto.create.topics.enable", V1).default("false").dynamic().since_kafka_4_4()
        .applied("Whether a missing dead-letter topic is created."),
    string("errors.deadletterqueue.topic.name.prefix", V1).default("dlq.").dynamic().since_kafka_4_4()
        .applied("The names of dead-letter topics must begin with this."),
    boolean("group.consumer.assignor.offload.enable", V1).default("true").dynamic().since_kafka_4_4()
        .no_effect(OFFLOAD),
    boolean("group.share.assignor.offload.enable", V1).default("true").dynamic().since_kafka_4_4()
        .no_effect(OFFLOAD),
    string("group.share.dlq.manager.class.name", V1).default("org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager").since_kafka_4_4()
        .no_effect(SHARE_BUILT_IN),
    long("group.streams.acceptable.recovery.lag", V1).default("10000").valid(AtLeast(0)).since_kafka_4_4()
        .no_effect(STREAMS),
    boolean("group.streams.assignor.offload.enable", V1).default("true").dynamic().since_kafka_4_4()
        .no_effect(OFFLOAD),
    list("group.streams.assignors", V1).default("sticky").since_kafka_4_4()
        .no_effect(STREAMS),
    int("group.streams.max.warmup.replicas", V1).default("20").valid(AtLeast(0)).since_kafka_4_4()
        .no_effect(STREAMS),
    int("group.streams.min.task.offset.interval.ms", V1).default("15000").valid(AtLeast(1)).since_kafka_4_4()
        .no_effect(STREAMS),
    int("group.streams.num.warmup.replicas", V1).default("2").valid(AtLeast(0)).since_kafka_4_4()
        .no_effect(STREAMS),
    list("group.streams.rack.aware.assignment.tags", V1).default("").low().since_kafka_4_4()
        .no_effect(STREAMS),
    int("group.streams.task.offset.interval.ms", V1).default("60000").valid(AtLeast(1)).since_kafka_4_4()
        .no_effect(STREAMS),
    class("group.streams.topology.description.plugin.class", V1).since_kafka_4_4()
        .no_effect(STREAMS),
    long("log.remote.copy.lag.bytes", V1).default("-1").valid(AtLeast(-1)).dynamic().since_kafka_4_4()
        .no_effect(TIERED),
    long("log.remote.copy.lag.ms", V1).default("0").valid(AtLeast(-1)).dynamic().since_kafka_4_4()
        .no_effect(TIERED),
    int("max.decompressed.message.bytes", V1).default("2147483639").valid(Between(1, 2_147_483_639)).dynamic().since_kafka_4_4()
        .applied("The default of the topic key of the same name."),
    boolean("sasl.oauthbearer.allow.unverified.audience", V1).default("false").since_kafka_4_4()
        .applied("Whether a token may name any audience while sasl.oauthbearer.expected.audience is empty."),
    boolean("sasl.oauthbearer.allow.unverified.issuer", V1).default("false").since_kafka_4_4()
        .no_effect("the issuer is checked exactly if sasl.oauthbearer.expected.issuer is set"),
];
