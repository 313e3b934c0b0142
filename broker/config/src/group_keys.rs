//! The dynamic group keys of Kafka 4.3 and 4.4 (class `GroupConfig`, resource type 32) and the
//! broker key that each inherits from.

use crate::key::{Key, boolean, int, list, long, string};
use crate::key_format::KeyFormat::{V1, V2};
use crate::validator::Validator::{AtLeast, OneOf, ShareOffsetReset};

const OFFLOAD: &str = "Assignments are computed on the shard of the group's coordinator.";
const STREAMS: &str =
    "Streams groups have only the sticky assignor, without warm-up tasks or rack awareness.";

#[rustfmt::skip]
const KEYS: &[Key] = &[
    int("consumer.session.timeout.ms", V1).default("45000").valid(AtLeast(1)).applied("A member of a consumer group is removed after this long without a heartbeat."),
    int("consumer.heartbeat.interval.ms", V1).default("5000").valid(AtLeast(1)).applied("Interval between the heartbeats of a member of a consumer group."),
    int("consumer.assignment.interval.ms", V1).default("1000").valid(AtLeast(0)).applied("Minimum time between two target assignments of a consumer group."),
    int("share.session.timeout.ms", V1).default("45000").valid(AtLeast(1)).applied("A member of a share group is removed after this long without a heartbeat."),
    int("share.heartbeat.interval.ms", V1).default("5000").valid(AtLeast(1)).applied("Interval between the heartbeats of a member of a share group."),
    int("share.record.lock.duration.ms", V1).default("30000").valid(AtLeast(1000)).applied("How long a member of a share group holds the records that it acquires."),
    int("share.delivery.count.limit", V1).default("5").valid(AtLeast(2)).applied("Delivery attempts per record in a share group."),
    int("share.partition.max.record.locks", V1).default("2000").valid(AtLeast(100)).applied("How far a share group's deliveries may run ahead of its oldest unfinished record in a partition."),
    string("share.auto.offset.reset", V1).default("latest").valid(ShareOffsetReset).applied("Where a share group starts in a partition that it has not fetched before."),
    string("share.isolation.level", V1).default("read_uncommitted").valid(OneOf(&["read_committed", "read_uncommitted"])).applied("With read_committed, a share group skips aborted transactions and waits for open ones."),
    boolean("share.renew.acknowledge.enable", V1).default("true").applied("Whether members of a share group may renew their acquisition locks."),
    int("share.assignment.interval.ms", V1).default("1000").valid(AtLeast(0)).applied("Minimum time between two target assignments of a share group."),
    int("streams.session.timeout.ms", V1).default("45000").valid(AtLeast(1)).applied("A member of a streams group is removed after this long without a heartbeat."),
    int("streams.heartbeat.interval.ms", V1).default("5000").valid(AtLeast(1)).applied("Interval between the heartbeats of a member of a streams group."),
    int("streams.num.standby.replicas", V1).default("0").valid(AtLeast(0)).applied("Standby replicas of each stateful task of a streams group."),
    int("streams.initial.rebalance.delay.ms", V1).default("3000").valid(AtLeast(0)).applied("How long the first assignment of an empty streams group waits for more members."),
    int("streams.assignment.interval.ms", V1).default("1000").valid(AtLeast(0)).applied("Minimum time between two target assignments of a streams group."),
    boolean("consumer.assignor.offload.enable", V2).default("true").since_kafka_4_4().no_effect(OFFLOAD),
    boolean("errors.deadletterqueue.copy.record.enable", V2).default("false").since_kafka_4_4().applied("Whether dead letters have the key and value of their records."),
    string("errors.deadletterqueue.topic.name", V2).default("").since_kafka_4_4().applied("The topic for a share group's rejected and exhausted records."),
    boolean("share.assignor.offload.enable", V2).default("true").since_kafka_4_4().no_effect(OFFLOAD),
    long("streams.acceptable.recovery.lag", V2).default("10000").valid(AtLeast(0)).since_kafka_4_4().no_effect(STREAMS),
    string("streams.assignor.name", V2).since_kafka_4_4().no_effect(STREAMS),
    boolean("streams.assignor.offload.enable", V2).default("true").since_kafka_4_4().no_effect(OFFLOAD),
    int("streams.num.warmup.replicas", V2).default("2").valid(AtLeast(0)).since_kafka_4_4().no_effect(STREAMS),
    list("streams.rack.aware.assignment.tags", V2).default("").low().since_kafka_4_4().no_effect(STREAMS),
    int("streams.task.offset.interval.ms", V2).default("60000").valid(AtLeast(1)).since_kafka_4_4().no_effect(STREAMS),
];

#[rustfmt::skip]
const INHERITED: &[(&str, &str)] = &[
    ("consumer.session.timeout.ms", "group.consumer.session.timeout.ms"),
    ("consumer.heartbeat.interval.ms", "group.consumer.heartbeat.interval.ms"),
    ("consumer.assignment.interval.ms", "group.consumer.assignment.interval.ms"),
    ("share.session.timeout.ms", "group.share.session.timeout.ms"),
    ("share.heartbeat.interval.ms", "group.share.heartbeat.interval.ms"),
    ("share.record.lock.duration.ms", "group.share.record.lock.duration.ms"),
    ("share.delivery.count.limit", "group.share.delivery.count.limit"),
    ("share.partition.max.record.locks", "group.share.partition.max.record.locks"),
    ("share.assignment.interval.ms", "group.share.assignment.interval.ms"),
    ("streams.session.timeout.ms", "group.streams.session.timeout.ms"),
    ("streams.heartbeat.interval.ms", "group.streams.heartbeat.interval.ms"),
    ("streams.num.standby.replicas", "group.streams.num.standby.replicas"),
    ("streams.initial.rebalance.delay.ms", "group.streams.initial.rebalance.delay.ms"),
    ("streams.assignment.interval.ms", "group.streams.assignment.interval.ms"),
    ("streams.num.warmup.replicas", "group.streams.num.warmup.replicas"),
    ("streams.task.offset.interval.ms", "group.streams.task.offset.interval.ms"),
];

pub fn group_keys() -> impl Iterator<Item = &'static Key> {
    KEYS.iter()
}

pub fn group_key(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}

pub(crate) fn broker_key_of_group(name: &str) -> Option<&'static str> {
    INHERITED.iter().find(|(group, _)| *group == name).map(|(_, broker)| *broker)
}
