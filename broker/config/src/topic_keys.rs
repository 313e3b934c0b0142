//! The 33 topic keys of Kafka 4.3.1 (class `LogConfig`), its one internal key, those that
//! 4.4 adds, our own `millrace.durability` and Confluent's keys for schema validation; with the
//! broker key that each inherits from.

use crate::broker_keys::reasons::ONE_LEVEL;
use crate::key::{Key, boolean, double, int, list, long, string};
use crate::key_format::KeyFormat::{V1, V2, V4, V5, V9, V11, V14};
use crate::schema_validation::STRATEGIES;
use crate::validator::Validator::{
    AtLeast, Between, BetweenDouble, EachOneOf, GzipLevel, OneOf, ThrottledReplicas,
};

const UPLOAD_LAG: &str = "A segment is uploaded as soon as it is closed.";
const BY_MAJORITY: &str =
    "Leaders are elected by a majority, and only a replica with all committed records can win.";
const FLUSH: &str = "Syncing is controlled by millrace.durability.";

#[rustfmt::skip]
const KEYS: &[Key] = &[
    int("segment.bytes", V1).default("1073741824").valid(AtLeast(1_048_576))
        .applied("Size at which the active segment is rolled."),
    long("segment.ms", V1).default("604800000").valid(AtLeast(1))
        .applied("Age at which the active segment is rolled even if it is not full."),
    long("segment.jitter.ms", V1).default("0").valid(AtLeast(0))
        .no_effect("One task per shard rolls segments sequentially, so there is no burst to spread out."),
    int("segment.index.bytes", V1).default("10485760").valid(AtLeast(4))
        .applied("Maximum size of an index file; a full index rolls the segment."),
    long("flush.messages", V1).default("9223372036854775807").valid(AtLeast(1))
        .no_effect(FLUSH),
    long("flush.ms", V1).default("9223372036854775807").valid(AtLeast(0))
        .no_effect(FLUSH),
    long("retention.bytes", V1).default("-1")
        .applied("Size per partition above which the oldest segments are deleted; -1 for no limit."),
    long("retention.ms", V1).default("604800000").valid(AtLeast(-1))
        .applied("Age at which closed segments are deleted; -1 for never."),
    int("max.message.bytes", V1).default("1048588").valid(AtLeast(0))
        .applied("Largest record batch that is accepted, as compressed by the client."),
    int("index.interval.bytes", V1).default("4096").valid(AtLeast(0))
        .applied("Bytes of log between index entries."),
    long("delete.retention.ms", V1).default("86400000").valid(AtLeast(0))
        .applied("How long tombstones are retained after their first compaction."),
    long("min.compaction.lag.ms", V1).default("0").valid(AtLeast(0))
        .applied("Records younger than this are not compacted."),
    long("max.compaction.lag.ms", V1).default("9223372036854775807").valid(AtLeast(1))
        .applied("Records older than this are compacted whatever the dirty ratio."),
    long("file.delete.delay.ms", V1).default("60000").valid(AtLeast(0))
        .applied("Time between taking a segment out of the log and deleting its files."),
    double("min.cleanable.dirty.ratio", V1).default("0.5").valid(BetweenDouble(0.0, 1.0))
        .applied("Minimum ratio of dirty bytes at which a log is compacted."),
    list("cleanup.policy", V1).default("delete").valid(EachOneOf(&["compact", "delete"]))
        .applied("What happens to old data: delete, compact, both, or neither if the list is empty."),
    boolean("unclean.leader.election.enable", V1).default("false")
        .no_effect(BY_MAJORITY),
    int("min.insync.replicas", V1).default("1").valid(AtLeast(1))
        .applied("Replicas that must have an acks=all batch before it is acknowledged."),
    string("compression.type", V1).default("producer").valid(OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]))
        .applied("Codec of stored batches; producer keeps what the client sent."),
    int("compression.gzip.level", V1).default("-1").valid(GzipLevel)
        .applied("Level used when the node itself compresses with gzip."),
    int("compression.lz4.level", V1).default("9").valid(Between(1, 17))
        .no_effect(ONE_LEVEL),
    int("compression.zstd.level", V1).default("3").valid(Between(-131_072, 22))
        .applied("Level used when the node itself compresses with zstd."),
    boolean("preallocate", V1).default("false")
        .no_effect("Segments are written in large pieces from the WAL and need no preallocation."),
    string("message.timestamp.type", V1).default("CreateTime").valid(OneOf(&["CreateTime", "LogAppendTime"]))
        .applied("Whether stored timestamps are the producer's create time or the log append time."),
    long("message.timestamp.before.max.ms", V1).default("9223372036854775807").valid(AtLeast(0))
        .applied("Records whose timestamp is further in the past than this on arrival are rejected."),
    long("message.timestamp.after.max.ms", V1).default("3600000").valid(AtLeast(0))
        .applied("Records whose timestamp is further in the future than this on arrival are rejected."),
    list("leader.replication.throttled.replicas", V1).default("").valid(ThrottledReplicas)
        .applied("Replicas (partition:node) whose outbound reassignment traffic is throttled."),
    list("follower.replication.throttled.replicas", V1).default("").valid(ThrottledReplicas)
        .applied("Replicas (partition:node) whose inbound reassignment traffic is throttled."),
    boolean("remote.storage.enable", V1).default("false").true_needs(V5)
        .applied("Whether closed segments are uploaded to the object store, so that they can be deleted locally."),
    long("local.retention.ms", V1).default("-2").valid(AtLeast(-2))
        .applied("Age at which uploaded records are deleted locally; -1 for never, -2 for retention.ms."),
    long("local.retention.bytes", V1).default("-2").valid(AtLeast(-2))
        .applied("Local size per partition above which uploaded records are deleted locally; -1 for no limit, -2 for retention.bytes."),
    boolean("remote.log.copy.disable", V1).default("false")
        .applied("Stops uploads; the remote segments stay readable until they expire."),
    boolean("remote.log.delete.on.disable", V1).default("false")
        .applied("Allows turning remote.storage.enable off, which deletes the remote segments."),
    long("millrace.backup.interval.ms", V9).default("-1").valid(AtLeast(-1)).internal()
        .applied("Age at which records are uploaded to the object store for millrace restore, even from the open segment; -1 for no backup. A tiered topic defaults to 3600000, and with -1 uploads only closed segments."),
    int("internal.segment.bytes", V1).internal()
        .applied("Segment size below the smallest segment.bytes, for tests."),
    boolean("errors.deadletterqueue.group.enable", V2).default("false").since_kafka_4_4()
        .applied("Allows share groups to write dead letters to the topic."),
    int("max.decompressed.message.bytes", V2).default("2147483639").valid(Between(1, 2_147_483_639)).since_kafka_4_4()
        .applied("A compressed batch is rejected if one of its records decompresses to more than this."),
    long("remote.copy.lag.bytes", V2).default("-1").valid(AtLeast(-1)).since_kafka_4_4()
        .no_effect(UPLOAD_LAG),
    long("remote.copy.lag.ms", V2).default("0").valid(AtLeast(-1)).since_kafka_4_4()
        .no_effect(UPLOAD_LAG),
    string("millrace.durability", V1).default("disk").valid(OneOf(&["disk", "memory"]))
        .applied("disk acknowledges what is synced; memory acknowledges what is in the page cache and syncs milliseconds later."),
    // Described only where they are set, so that other topics look as they do in Kafka.
    string("millrace.class", V11).default("standard").valid(OneOf(&["standard", "latency"])).internal()
        .applied("latency replicates the topic apart from standard topics, so that their large batches do not delay its records."),
    string("millrace.conditional.append", V14).default("off").valid(OneOf(&["off", "allowed", "required"])).internal()
        .applied("Whether a producer may, or must, name the offset at which its batch is appended."),
    list("millrace.leader.racks", V9).default("").internal()
        .applied("The racks that lead the topic's partitions, in order of preference; empty for no preference."),
    boolean("confluent.key.schema.validation", V4).default("false").internal()
        .applied("Rejects records whose key does not start with the id of a schema that is registered for the topic."),
    boolean("confluent.value.schema.validation", V4).default("false").internal()
        .applied("Rejects records whose value does not start with the id of a schema that is registered for the topic."),
    string("confluent.key.subject.name.strategy", V4).default(STRATEGIES[0]).valid(OneOf(&STRATEGIES)).internal()
        .applied("The subjects under which the schema id of a validated key must be registered."),
    string("confluent.value.subject.name.strategy", V4).default(STRATEGIES[0]).valid(OneOf(&STRATEGIES)).internal()
        .applied("The subjects under which the schema id of a validated value must be registered."),
];

/// Broker key under which a topic key is inherited and shown as a synonym
/// (`ServerTopicConfigSynonyms`, first of each list).
#[rustfmt::skip]
const INHERITED: &[(&str, &str)] = &[
    ("segment.bytes", "log.segment.bytes"),
    ("segment.ms", "log.roll.ms"),
    ("segment.jitter.ms", "log.roll.jitter.ms"),
    ("segment.index.bytes", "log.index.size.max.bytes"),
    ("flush.messages", "log.flush.interval.messages"),
    ("flush.ms", "log.flush.interval.ms"),
    ("retention.bytes", "log.retention.bytes"),
    ("retention.ms", "log.retention.ms"),
    ("max.message.bytes", "message.max.bytes"),
    ("index.interval.bytes", "log.index.interval.bytes"),
    ("delete.retention.ms", "log.cleaner.delete.retention.ms"),
    ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms"),
    ("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
    ("file.delete.delay.ms", "log.segment.delete.delay.ms"),
    ("min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio"),
    ("cleanup.policy", "log.cleanup.policy"),
    ("unclean.leader.election.enable", "unclean.leader.election.enable"),
    ("min.insync.replicas", "min.insync.replicas"),
    ("compression.type", "compression.type"),
    ("compression.gzip.level", "compression.gzip.level"),
    ("compression.lz4.level", "compression.lz4.level"),
    ("compression.zstd.level", "compression.zstd.level"),
    ("preallocate", "log.preallocate"),
    ("message.timestamp.type", "log.message.timestamp.type"),
    ("message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms"),
    ("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms"),
    ("local.retention.ms", "log.local.retention.ms"),
    ("local.retention.bytes", "log.local.retention.bytes"),
    ("millrace.backup.interval.ms", "millrace.backup.interval.ms"),
    ("remote.copy.lag.ms", "log.remote.copy.lag.ms"),
    ("remote.copy.lag.bytes", "log.remote.copy.lag.bytes"),
    ("max.decompressed.message.bytes", "max.decompressed.message.bytes"),
    ("millrace.durability", "millrace.durability"),
    ("millrace.leader.racks", "millrace.leader.racks"),
];

pub fn topic_keys() -> impl Iterator<Item = &'static Key> {
    KEYS.iter()
}

pub fn topic_key(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}

pub(crate) fn broker_key_of_topic(name: &str) -> Option<&'static str> {
    INHERITED.iter().find(|(topic, _)| *topic == name).map(|(_, broker)| *broker)
}
