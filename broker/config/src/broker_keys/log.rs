//! The partition log: segments, retention, flushing, cleaning and timestamps.
//! Names, types, defaults and validators are those of Kafka 4.3.1 (class `KafkaConfig`).

use super::reasons::{
    CLEANER, FAILOVER_AT_ONCE, FLUSH, JITTER, ONE_LEVEL, PACED, PREALLOCATE, THREADS,
};
use crate::key::{Key, boolean, double, int, list, long, string};
use crate::key_format::KeyFormat::V1;
use crate::validator::Validator::{AtLeast, Between, BetweenDouble, EachOneOf, GzipLevel, OneOf};

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    int("message.max.bytes", V1).default("1048588").valid(AtLeast(0)).high().dynamic()
        .applied("Largest record batch that is accepted, as compressed by the client."),
    string("compression.type", V1).default("producer").valid(OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])).high().dynamic()
        .applied("Codec of stored batches; producer keeps what the client sent."),
    int("compression.gzip.level", V1).default("-1").valid(GzipLevel).dynamic()
        .applied("Level used when the node itself compresses with gzip."),
    int("compression.lz4.level", V1).default("9").valid(Between(1, 17)).dynamic()
        .no_effect(ONE_LEVEL),
    int("compression.zstd.level", V1).default("3").valid(Between(-131_072, 22)).dynamic()
        .applied("Level used when the node itself compresses with zstd."),
    int("log.cleaner.threads", V1).default("1").valid(AtLeast(0)).dynamic()
        .no_effect(THREADS),
    double("log.cleaner.io.max.bytes.per.second", V1).default("1.7976931348623157E308").dynamic()
        .no_effect(CLEANER),
    long("log.cleaner.dedupe.buffer.size", V1).default("134217728").dynamic()
        .applied("Memory of the node for the keys of running compactions, 24 bytes each; at most 4% of millrace.memory.bytes. If unset, each compaction may take the default, within that 4%. It is allocated only while needed. A log with more keys is compacted in several passes."),
    int("log.cleaner.io.buffer.size", V1).default("524288").valid(AtLeast(0)).dynamic()
        .no_effect(CLEANER),
    double("log.cleaner.io.buffer.load.factor", V1).default("0.9").dynamic()
        .no_effect(CLEANER),
    long("log.cleaner.backoff.ms", V1).default("15000").valid(AtLeast(0)).dynamic()
        .applied("How long the cleaner sleeps when there are no logs to compact."),
    double("log.cleaner.min.cleanable.ratio", V1).default("0.5").valid(BetweenDouble(0.0, 1.0)).dynamic()
        .applied("Minimum ratio of dirty bytes at which a log is compacted."),
    boolean("log.cleaner.enable", V1).default("true")
        .applied("Whether compaction runs."),
    long("log.cleaner.delete.retention.ms", V1).default("86400000").valid(AtLeast(0)).dynamic()
        .applied("How long tombstones are retained after their first compaction."),
    long("log.cleaner.min.compaction.lag.ms", V1).default("0").valid(AtLeast(0)).dynamic()
        .applied("Records younger than this are not compacted."),
    long("log.cleaner.max.compaction.lag.ms", V1).default("9223372036854775807").valid(AtLeast(1)).dynamic()
        .applied("Records older than this are compacted whatever the dirty ratio."),
    list("log.dir", V1).default("/tmp/kafka-logs").high()
        .applied("Directory for data, used when log.dirs is unset."),
    list("log.dirs", V1).high()
        .applied("Data directories, one for each drive, in any order. WALs and partitions are spread over them."),
    list("cordoned.log.dirs", V1).default("").dynamic()
        .applied("Directories of log.dirs that get no new partitions while another one can take them; * for all."),
    int("log.segment.bytes", V1).default("1073741824").valid(AtLeast(1_048_576)).high().dynamic()
        .applied("Size at which the active segment is rolled."),
    long("log.roll.ms", V1).high().dynamic()
        .applied("Age at which the active segment is rolled even if it is not full; takes precedence over log.roll.hours."),
    int("log.roll.hours", V1).default("168").valid(AtLeast(1)).high()
        .applied("Age at which the active segment is rolled even if it is not full."),
    long("log.roll.jitter.ms", V1).high().dynamic()
        .no_effect(JITTER),
    int("log.roll.jitter.hours", V1).default("0").valid(AtLeast(0)).high()
        .no_effect(JITTER),
    long("log.retention.ms", V1).high().dynamic()
        .applied("Age at which closed segments are deleted, -1 for never; takes precedence over log.retention.minutes and log.retention.hours."),
    int("log.retention.minutes", V1).high()
        .applied("Age at which closed segments are deleted; takes precedence over log.retention.hours."),
    int("log.retention.hours", V1).default("168").high()
        .applied("Age at which closed segments are deleted."),
    long("log.retention.bytes", V1).default("-1").high().dynamic()
        .applied("Size per partition above which the oldest segments are deleted, -1 for no limit."),
    long("log.retention.check.interval.ms", V1).default("300000").valid(AtLeast(1))
        .applied("Interval between checks for segments to delete."),
    list("log.cleanup.policy", V1).default("delete").valid(EachOneOf(&["compact", "delete"])).dynamic()
        .applied("What happens to old data: delete it, compact it by key, or both."),
    int("log.index.size.max.bytes", V1).default("10485760").valid(AtLeast(4)).dynamic()
        .applied("Maximum size of an index file; a full index rolls the segment."),
    int("log.index.interval.bytes", V1).default("4096").valid(AtLeast(0)).dynamic()
        .applied("Bytes of log between index entries."),
    long("log.flush.interval.messages", V1).default("9223372036854775807").valid(AtLeast(1)).high().dynamic()
        .no_effect(FLUSH),
    long("log.segment.delete.delay.ms", V1).default("60000").valid(AtLeast(0)).high().dynamic()
        .applied("Time between taking a segment out of the log and deleting its files."),
    long("log.flush.scheduler.interval.ms", V1).default("9223372036854775807").high()
        .no_effect(FLUSH),
    long("log.flush.interval.ms", V1).high().dynamic()
        .no_effect(FLUSH),
    int("log.flush.offset.checkpoint.interval.ms", V1).default("60000").valid(AtLeast(0)).high()
        .no_effect(FLUSH),
    int("log.flush.start.offset.checkpoint.interval.ms", V1).default("60000").valid(AtLeast(0)).high()
        .no_effect(FLUSH),
    boolean("log.preallocate", V1).default("false").dynamic()
        .no_effect(PREALLOCATE),
    int("num.recovery.threads.per.data.dir", V1).default("2").valid(AtLeast(1)).high().dynamic()
        .no_effect(THREADS),
    string("log.message.timestamp.type", V1).default("CreateTime").valid(OneOf(&["CreateTime", "LogAppendTime"])).dynamic()
        .applied("Whether stored timestamps are the producer's create time or the log append time."),
    long("log.message.timestamp.before.max.ms", V1).default("9223372036854775807").valid(AtLeast(0)).dynamic()
        .applied("Records whose timestamp is further in the past than this on arrival are rejected."),
    long("log.message.timestamp.after.max.ms", V1).default("3600000").valid(AtLeast(0)).dynamic()
        .applied("Records whose timestamp is further in the future than this on arrival are rejected."),
    long("log.dir.failure.timeout.ms", V1).default("30000").valid(AtLeast(1)).low()
        .no_effect(FAILOVER_AT_ONCE),
    long("log.initial.task.delay.ms", V1).default("30000").valid(AtLeast(0)).low().internal()
        .no_effect(PACED),
];
