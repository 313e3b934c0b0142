//! Tiered storage. Except for the `millrace.` keys, names, types, defaults and validators are those
//! of Kafka 4.3.1 (class `KafkaConfig`).

use super::reasons::TIERED;
use crate::key::{Key, boolean, double, int, long, password, string};
use crate::key_format::KeyFormat::{V1, V9, V12};
use crate::validator::Validator::{AtLeast, Between, BetweenDouble, NonEmpty};

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    boolean("remote.log.storage.system.enable", V1).default("false")
        .applied("Whether topics may use tiered storage, in the object store at millrace.remote.url."),
    string("remote.log.storage.manager.impl.prefix", V1).default("rsm.config.").valid(NonEmpty)
        .no_effect(TIERED),
    string("remote.log.metadata.manager.impl.prefix", V1).default("rlmm.config.").valid(NonEmpty)
        .no_effect(TIERED),
    string("remote.log.storage.manager.class.name", V1).valid(NonEmpty)
        .no_effect(TIERED),
    string("remote.log.storage.manager.class.path", V1)
        .no_effect(TIERED),
    string("remote.log.metadata.manager.class.name", V1).default("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager").valid(NonEmpty)
        .no_effect(TIERED),
    string("remote.log.metadata.manager.class.path", V1)
        .no_effect(TIERED),
    string("remote.log.metadata.manager.listener.name", V1).valid(NonEmpty)
        .no_effect(TIERED),
    int("remote.log.metadata.custom.metadata.max.bytes", V1).default("128").valid(AtLeast(0)).low()
        .no_effect(TIERED),
    long("remote.log.index.file.cache.total.size.bytes", V1).default("1073741824").valid(AtLeast(1)).low().dynamic()
        .no_effect(TIERED),
    long("remote.log.index.file.cache.ttl.ms", V1).default("900000").valid(AtLeast(-1)).low().internal()
        .no_effect(TIERED),
    int("remote.log.manager.thread.pool.size", V1).default("2").valid(AtLeast(1))
        .no_effect(TIERED),
    int("remote.log.manager.copier.thread.pool.size", V1).default("10").valid(AtLeast(1)).dynamic()
        .no_effect(TIERED),
    int("remote.log.manager.expiration.thread.pool.size", V1).default("10").valid(AtLeast(1)).dynamic()
        .no_effect(TIERED),
    int("remote.log.manager.follower.thread.pool.size", V1).default("2").valid(AtLeast(1)).dynamic()
        .no_effect(TIERED),
    long("remote.log.manager.task.interval.ms", V1).default("30000").valid(AtLeast(1)).low()
        .applied("How often the object store is checked for leftovers of deleted topics. Also an upper bound for the pause between checks for closed segments, which is at most a second."),
    long("remote.log.manager.task.retry.backoff.ms", V1).default("500").valid(AtLeast(1)).low().internal()
        .no_effect(TIERED),
    long("remote.log.manager.task.retry.backoff.max.ms", V1).default("30000").valid(AtLeast(1)).low().internal()
        .no_effect(TIERED),
    double("remote.log.manager.task.retry.jitter", V1).default("0.2").valid(BetweenDouble(0.0, 0.5)).low().internal()
        .no_effect(TIERED),
    int("remote.log.reader.threads", V1).default("10").valid(AtLeast(1)).dynamic()
        .no_effect(TIERED),
    int("remote.log.reader.max.pending.tasks", V1).default("100").valid(AtLeast(1))
        .no_effect(TIERED),
    long("log.local.retention.ms", V1).default("-2").valid(AtLeast(-2)).dynamic()
        .applied("Age at which uploaded records are deleted locally, for topics without local.retention.ms; -1 for never, -2 for their retention.ms."),
    long("log.local.retention.bytes", V1).default("-2").valid(AtLeast(-2)).dynamic()
        .applied("Local size per partition above which uploaded records are deleted locally, for topics without local.retention.bytes; -1 for no limit, -2 for their retention.bytes."),
    long("remote.log.manager.copy.max.bytes.per.second", V1).default("9223372036854775807").valid(AtLeast(1)).dynamic()
        .applied("Maximum rate at which a node uploads segments, shared equally by its shards."),
    int("remote.log.manager.copy.quota.window.num", V1).default("11").valid(AtLeast(1))
        .no_effect(TIERED),
    int("remote.log.manager.copy.quota.window.size.seconds", V1).default("1").valid(AtLeast(1))
        .no_effect(TIERED),
    long("remote.log.manager.fetch.max.bytes.per.second", V1).default("9223372036854775807").valid(AtLeast(1)).dynamic()
        .applied("Maximum rate at which a node reads remote segments, shared equally by its shards."),
    int("remote.log.manager.fetch.quota.window.num", V1).default("11").valid(AtLeast(1))
        .no_effect(TIERED),
    int("remote.log.manager.fetch.quota.window.size.seconds", V1).default("1").valid(AtLeast(1))
        .no_effect(TIERED),
    int("remote.fetch.max.wait.ms", V1).default("500").valid(AtLeast(1)).dynamic()
        .applied("How long a fetch without other records waits for the object store, if that is longer than the wait that the consumer asks for."),
    long("remote.list.offsets.request.timeout.ms", V1).default("30000").valid(AtLeast(1)).dynamic()
        .applied("How long a lookup by timestamp waits for the object store."),
    boolean("follower.fetch.last.tiered.offset.enable", V1).default("false").dynamic()
        .no_effect(TIERED),
    string("millrace.remote.url", V1).high()
        .applied("The object store of tiered storage, the same on all nodes: s3://BUCKET[/PREFIX], gs://BUCKET[/PREFIX], az://CONTAINER[/PREFIX] or file:///DIRECTORY."),
    string("millrace.remote.endpoint", V1)
        .applied("The URL of the store's server; unset: the cloud's own."),
    string("millrace.remote.region", V1)
        .applied("The region of an S3 bucket; unset: AWS_REGION, or us-east-1."),
    password("millrace.remote.access.key", V1)
        .applied("The access key id for S3, or the account name for Azure; unset: from the cloud's environment variables or the host's identity."),
    password("millrace.remote.secret.key", V1)
        .applied("The secret key for S3, the account key for Azure, or the JSON service account key for Google Cloud Storage."),
    password("millrace.remote.options", V1)
        .applied("Further settings of the object_store library, as KEY=VALUE pairs separated by commas, such as aws_server_side_encryption=aws:kms."),
    long("millrace.remote.request.timeout.ms", V1).default("30000").valid(Between(1, 86_400_000))
        .applied("How long a request to the object store may go without progress, including its retries. Uploads are divided into requests that fit this time, and get longer if the smallest does not."),
    long("millrace.remote.cache.bytes", V1).default("67108864").valid(AtLeast(1 << 20)).advanced()
        .applied("Maximum memory per shard for remote segments that are being read. A small memory budget lowers the default."),
    long("millrace.remote.catalog.interval.ms", V1).default("5000").valid(AtLeast(100))
        .applied("How often changed topics, configs, end offsets and group offsets are written to the object store for millrace restore; at most remote.log.manager.task.interval.ms."),
    long("millrace.backup.interval.ms", V9).default("-1").valid(AtLeast(-1)).high().dynamic()
        .applied("Age at which the records of all topics are uploaded for millrace restore, unless a topic sets its own. With -1, tiered topics use one hour and other topics have no backup."),
    long("millrace.backup.deleted.retention.ms", V12).default("86400000").valid(AtLeast(0)).dynamic()
        .applied("How long deleted topics and deleted or compacted records, tiered or backed up, stay in the object store for millrace restore. With 0, a deletion does not upload the last records."),
    password("millrace.backup.secrets.key", V1)
        .applied("64 hexadecimal digits, the same on all nodes. If set, SCRAM credentials and secret configs are encrypted with it and written to the object store for millrace restore."),
];
