//! Consumer, share and streams groups and their internal topics.
//! Names, types, defaults and validators are those of Kafka 4.3.1 (class `KafkaConfig`).

use super::reasons::{
    COORDINATOR_LOG, OFFSETS_AS_COMMITTED, PURGATORY, SHARE_BUILT_IN, SHARE_MAJORITY,
    SHARE_SNAPSHOTS, THREADS,
};
use crate::key::{Key, int, list, long, short, string};
use crate::key_format::KeyFormat::V1;
use crate::validator::Validator::{AtLeast, Between, EachOneOf, OneOfIgnoringCase};

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    list("group.coordinator.rebalance.protocols", V1).default("classic,consumer,streams").valid(EachOneOf(&["consumer", "classic", "share", "streams"]))
        .applied("The group protocols that the node serves. Share groups are always served."),
    int("group.coordinator.threads", V1).default("4").valid(AtLeast(1)).high()
        .no_effect(THREADS),
    int("group.coordinator.background.threads", V1).default("2").valid(AtLeast(1)).high()
        .no_effect(THREADS),
    int("group.coordinator.append.linger.ms", V1).default("-1").valid(AtLeast(-1))
        .no_effect(COORDINATOR_LOG),
    int("offsets.commit.timeout.ms", V1).default("5000").valid(AtLeast(1)).high()
        .applied("How long an offset commit may wait to become durable before the client gets a retriable error."),
    int("offsets.load.buffer.size", V1).default("5242880").valid(AtLeast(1)).high()
        .no_effect(COORDINATOR_LOG),
    short("offsets.topic.replication.factor", V1).default("3").valid(AtLeast(1)).high()
        .applied("Replicas of __consumer_offsets. With too few nodes it starts with fewer, and is reassigned once enough nodes have joined."),
    int("offsets.topic.num.partitions", V1).default("50").valid(AtLeast(1)).high()
        .applied("Partitions of __consumer_offsets."),
    int("offsets.topic.segment.bytes", V1).default("104857600").valid(AtLeast(1)).high()
        .applied("Segment size of __consumer_offsets."),
    int("offsets.topic.compression.codec", V1).default("0").high()
        .no_effect(OFFSETS_AS_COMMITTED),
    int("group.coordinator.cached.buffer.max.bytes", V1).default("1048588").valid(AtLeast(524_288)).dynamic()
        .no_effect(COORDINATOR_LOG),
    int("offset.metadata.max.bytes", V1).default("4096").high()
        .applied("Maximum size of the metadata string of a committed offset."),
    int("offsets.retention.minutes", V1).default("10080").valid(AtLeast(1)).high()
        .applied("Committed offsets expire this long after their group becomes empty."),
    long("offsets.retention.check.interval.ms", V1).default("600000").valid(AtLeast(1)).high()
        .applied("Interval between checks for expired offsets."),
    int("group.min.session.timeout.ms", V1).default("6000")
        .applied("Shortest session timeout that a member of a classic group may ask for."),
    int("group.max.session.timeout.ms", V1).default("1800000")
        .applied("Longest session timeout that a member of a classic group may ask for."),
    int("group.initial.rebalance.delay.ms", V1).default("3000")
        .applied("How long the first rebalance of an empty classic group waits for more members."),
    int("group.max.size", V1).default("2147483647").valid(AtLeast(1))
        .applied("Maximum number of members in a classic group."),
    int("group.consumer.session.timeout.ms", V1).default("45000").valid(AtLeast(1))
        .applied("A member of a consumer group is removed after this long without a heartbeat."),
    int("group.consumer.min.session.timeout.ms", V1).default("45000").valid(AtLeast(1))
        .applied("Lowest consumer.session.timeout.ms that a group may be given."),
    int("group.consumer.max.session.timeout.ms", V1).default("60000").valid(AtLeast(1))
        .applied("Highest consumer.session.timeout.ms that a group may be given."),
    int("group.consumer.heartbeat.interval.ms", V1).default("5000").valid(AtLeast(1))
        .applied("Interval between the heartbeats of a member of a consumer group."),
    int("group.consumer.min.heartbeat.interval.ms", V1).default("5000").valid(AtLeast(1))
        .applied("Lowest consumer.heartbeat.interval.ms that a group may be given."),
    int("group.consumer.max.heartbeat.interval.ms", V1).default("15000").valid(AtLeast(1))
        .applied("Highest consumer.heartbeat.interval.ms that a group may be given."),
    int("group.consumer.max.size", V1).default("2147483647").valid(AtLeast(1))
        .applied("Maximum number of members in a consumer group."),
    list("group.consumer.assignors", V1).default("uniform,range")
        .applied("The assignors that consumer groups may use, out of uniform and range; the first is the default. Other classes are ignored."),
    string("group.consumer.migration.policy", V1).default("bidirectional").valid(OneOfIgnoringCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"]))
        .applied("Whether a classic group with members may become a consumer group (upgrade) and the reverse (downgrade)."),
    int("group.consumer.assignment.interval.ms", V1).default("1000").valid(AtLeast(0)).dynamic()
        .applied("Minimum time between two target assignments of a consumer group."),
    int("group.consumer.min.assignment.interval.ms", V1).default("0").valid(AtLeast(0))
        .applied("Lowest consumer.assignment.interval.ms that a group may be given."),
    int("group.consumer.max.assignment.interval.ms", V1).default("15000").valid(AtLeast(0))
        .applied("Highest consumer.assignment.interval.ms that a group may be given."),
    int("group.consumer.regex.refresh.interval.ms", V1).default("600000").valid(AtLeast(10_000)).internal()
        .applied("Longest time until a change of ACLs affects a subscription by regular expression."),
    int("group.share.session.timeout.ms", V1).default("45000").valid(AtLeast(1))
        .applied("A member of a share group is removed after this long without a heartbeat."),
    int("group.share.min.session.timeout.ms", V1).default("45000").valid(AtLeast(1))
        .applied("Lowest share.session.timeout.ms that a group may be given."),
    int("group.share.max.session.timeout.ms", V1).default("60000").valid(AtLeast(1))
        .applied("Highest share.session.timeout.ms that a group may be given."),
    int("group.share.heartbeat.interval.ms", V1).default("5000").valid(AtLeast(1))
        .applied("Interval between the heartbeats of a member of a share group."),
    int("group.share.min.heartbeat.interval.ms", V1).default("5000").valid(AtLeast(1))
        .applied("Lowest share.heartbeat.interval.ms that a group may be given."),
    int("group.share.max.heartbeat.interval.ms", V1).default("15000").valid(AtLeast(1))
        .applied("Highest share.heartbeat.interval.ms that a group may be given."),
    int("group.share.max.size", V1).default("200").valid(Between(1, 1_000))
        .applied("Maximum number of members in a share group."),
    list("group.share.assignors", V1).default("simple")
        .no_effect("share groups always use the simple assignor"),
    int("group.share.assignment.interval.ms", V1).default("1000").valid(AtLeast(0)).dynamic()
        .applied("Minimum time between two target assignments of a share group."),
    int("group.share.min.assignment.interval.ms", V1).default("0").valid(AtLeast(0))
        .applied("Lowest share.assignment.interval.ms that a group may be given."),
    int("group.share.max.assignment.interval.ms", V1).default("15000").valid(AtLeast(0))
        .applied("Highest share.assignment.interval.ms that a group may be given."),
    int("group.share.initialize.retry.interval.ms", V1).default("30000").valid(AtLeast(1)).low().internal()
        .no_effect("share state is created by the first fetch, so there is no initialization to retry"),
    int("group.streams.session.timeout.ms", V1).default("45000").valid(AtLeast(1))
        .applied("A member of a streams group is removed after this long without a heartbeat."),
    int("group.streams.min.session.timeout.ms", V1).default("45000").valid(AtLeast(1))
        .applied("Lowest streams.session.timeout.ms that a group may be given."),
    int("group.streams.max.session.timeout.ms", V1).default("60000").valid(AtLeast(1))
        .applied("Highest streams.session.timeout.ms that a group may be given."),
    int("group.streams.heartbeat.interval.ms", V1).default("5000").valid(AtLeast(1))
        .applied("Interval between the heartbeats of a member of a streams group."),
    int("group.streams.min.heartbeat.interval.ms", V1).default("5000").valid(AtLeast(1))
        .applied("Lowest streams.heartbeat.interval.ms that a group may be given."),
    int("group.streams.max.heartbeat.interval.ms", V1).default("15000").valid(AtLeast(1))
        .applied("Highest streams.heartbeat.interval.ms that a group may be given."),
    int("group.streams.max.size", V1).default("2147483647").valid(AtLeast(1))
        .applied("Maximum number of members in a streams group."),
    int("group.streams.num.standby.replicas", V1).default("0").valid(AtLeast(0))
        .applied("Standby replicas of each stateful task of a streams group."),
    int("group.streams.max.standby.replicas", V1).default("2").valid(AtLeast(0))
        .applied("Highest streams.num.standby.replicas that a group may be given."),
    int("group.streams.initial.rebalance.delay.ms", V1).default("3000").valid(AtLeast(0))
        .applied("How long the first assignment of an empty streams group waits for more members."),
    int("group.streams.assignment.interval.ms", V1).default("1000").valid(AtLeast(0)).dynamic()
        .applied("Minimum time between two target assignments of a streams group."),
    int("group.streams.min.assignment.interval.ms", V1).default("0").valid(AtLeast(0))
        .applied("Lowest streams.assignment.interval.ms that a group may be given."),
    int("group.streams.max.assignment.interval.ms", V1).default("15000").valid(AtLeast(0))
        .applied("Highest streams.assignment.interval.ms that a group may be given."),
    int("group.share.delivery.count.limit", V1).default("5").valid(Between(2, 10))
        .applied("Default of the group config share.delivery.count.limit."),
    int("group.share.max.delivery.count.limit", V1).default("10").valid(Between(5, 25))
        .applied("Upper bound of the group config share.delivery.count.limit."),
    int("group.share.min.delivery.count.limit", V1).default("2").valid(Between(2, 5))
        .applied("Lower bound of the group config share.delivery.count.limit."),
    int("group.share.record.lock.duration.ms", V1).default("30000").valid(Between(1_000, 3_600_000))
        .applied("Default of the group config share.record.lock.duration.ms."),
    int("group.share.min.record.lock.duration.ms", V1).default("15000").valid(Between(1_000, 30_000))
        .applied("Lower bound of the group config share.record.lock.duration.ms."),
    int("group.share.max.record.lock.duration.ms", V1).default("60000").valid(Between(30_000, 3_600_000))
        .applied("Upper bound of the group config share.record.lock.duration.ms."),
    int("group.share.partition.max.record.locks", V1).default("2000").valid(Between(100, 10_000))
        .applied("Default of the group config share.partition.max.record.locks."),
    int("group.share.max.partition.max.record.locks", V1).default("4000").valid(Between(2_000, 10_000))
        .applied("Upper bound of the group config share.partition.max.record.locks."),
    int("group.share.min.partition.max.record.locks", V1).default("100").valid(Between(100, 2_000))
        .applied("Lower bound of the group config share.partition.max.record.locks."),
    int("share.fetch.purgatory.purge.interval.requests", V1).default("1000")
        .no_effect(PURGATORY),
    int("group.share.max.share.sessions", V1).default("2000").valid(AtLeast(1))
        .applied("Maximum share sessions per node."),
    string("group.share.persister.class.name", V1).default("org.apache.kafka.server.share.persister.DefaultStatePersister").internal()
        .no_effect(SHARE_BUILT_IN),
    int("share.coordinator.state.topic.num.partitions", V1).default("50").valid(AtLeast(1)).high()
        .applied("Partitions of __share_group_state."),
    short("share.coordinator.state.topic.replication.factor", V1).default("3").valid(AtLeast(1)).high()
        .applied("Replicas of __share_group_state. With too few nodes it starts with fewer, and is reassigned once enough nodes have joined."),
    short("share.coordinator.state.topic.min.isr", V1).default("2").valid(AtLeast(1)).high()
        .no_effect(SHARE_MAJORITY),
    int("share.coordinator.state.topic.segment.bytes", V1).default("104857600").valid(AtLeast(1)).high()
        .applied("Segment size of __share_group_state."),
    int("share.coordinator.threads", V1).default("1").valid(AtLeast(1))
        .no_effect(THREADS),
    int("share.coordinator.snapshot.update.records.per.snapshot", V1).default("500").valid(Between(0, 500))
        .no_effect(SHARE_SNAPSHOTS),
    int("share.coordinator.load.buffer.size", V1).default("5242880").valid(AtLeast(1)).high()
        .no_effect(COORDINATOR_LOG),
    int("share.coordinator.state.topic.compression.codec", V1).default("0").high()
        .no_effect(COORDINATOR_LOG),
    int("share.coordinator.append.linger.ms", V1).default("-1").valid(AtLeast(-1))
        .no_effect(COORDINATOR_LOG),
    int("share.coordinator.write.timeout.ms", V1).default("5000").valid(AtLeast(1)).high()
        .applied("How long an acknowledgement waits to be stored before it fails."),
    int("share.coordinator.state.topic.prune.interval.ms", V1).default("300000").valid(AtLeast(1)).low().internal()
        .no_effect(SHARE_SNAPSHOTS),
    int("share.coordinator.cold.partition.snapshot.interval.ms", V1).default("300000").valid(AtLeast(1)).low().internal()
        .no_effect(SHARE_SNAPSHOTS),
    int("share.coordinator.cached.buffer.max.bytes", V1).default("1048588").valid(AtLeast(524_288)).dynamic()
        .no_effect(COORDINATOR_LOG),
];
