//! Tiered storage. Except for the `millrace.` keys, names, types, defaults and validators are those
//! of Kafka 4.3.1 (class `KafkaConfig`).

use super::reasons::TIERED;
use crate::key::{Key, boolean, double, int, long, password, string};
use crate::validator::Validator::{AtLeast, Between, BetweenDouble, NonEmpty};

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    boolean("remote.log.storage.system.enable").default("false")
        .applied("Whether topics may use tiered storage, in the object store at millrace.remote.url."),
    string("remote.log.storage.manager.impl.prefix").default("rsm.config.").valid(NonEmpty)
        .no_effect(TIERED),
    string("remote.log.metadata.manager.impl.prefix").default("rlmm.config.").valid(NonEmpty)
        .no_effect(TIERED),
    string("remote.log.storage.manager.class.name").valid(NonEmpty)
        .no_effect(TIERED),
    string("remote.log.storage.manager.class.path")
        .no_effect(TIERED),
    string("remote.log.metadata.manager.class.name").default("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager").valid(NonEmpty)
        .no_effect(TIERED),
    string("remote.log.metadata.manager.class.path")
        .no_effect(TIERED),
    string("remote.log.metadata.manager.listener.name").valid(NonEmpty)
        .no_effect(TIERED),
    int("remote.log.metadata.custom.metadata.max.bytes").default("128").valid(AtLeast(0)).low()
        .no_effect(TIERED),
    long("remote.log.index.file.cache.total.size.bytes").default("1073741824").valid(AtLeast(1)).low().dynamic()
        .no_effect(TIERED),
    long("remote.log.index.file.cache.ttl.ms").default("900000").valid(AtLeast(-1)).low().internal()
        .no_effect(TIERED),
    int("remote.log.manager.thread.pool.size").default("2").valid(AtLeast(1))
        .no_effect(TIERED),
    int("remote.log.manager.copier.thread.pool.size").default("10").valid(AtLeast(1)).dynamic()
        .no_effect(TIERED),
    int("remote.log.manager.expiration.thread.pool.size").default("10").valid(AtLeast(1)).dynamic()
        .no_effect(TIERED),
    int("remote.log.manager.follower.thread.pool.size").default("2").valid(AtLeast(1)).dynamic()
        .no_effect(TIERED),
    long("remote.log.manager.task.interval.ms").default("30000").valid(AtLeast(1)).low()
        .applied("How often the object store is checked for leftovers of deleted topics. Also an upper bound for the pause between checks for closed segments, which is at most a second."),
    long("remote.log.manager.task.retry.backoff.ms").default("500").valid(AtLeast(1)).low().internal()
        .no_effect(TIERED),
    long("remote.log.manager.task.retry.backoff.max.ms").default("30000").valid(AtLeast(1)).low().internal()
        .no_effect(TIERED),
    double("remote.log.manager.task.retry.jitter").default("0.2").valid(BetweenDouble(0.0, 0.5)).low().internal()
        .no_effect(TIERED),
    int("remote.log.reader.threads").default("10").valid(AtLeast(1)).dynamic()
        .no_effect(TIERED),
    int("remote.log.reader.max.pending.tasks").default("100").valid(AtLeast(1))
        .no_effect(TIERED),
    long("log.local.retention.ms").default("-2").valid(AtLeast(-2)).dynamic()
        .applied("The local.retention.ms of topics that do not set their own."),
    long("log.local.retention.bytes").default("-2").valid(AtLeast(-2)).dynamic()
        .applied("The local.retention.bytes of topics that do not set their own."),
    long("remote.log.manager.copy.max.bytes.per.second").default("9223372036854775807").valid(AtLeast(1)).dynamic()
        .applied("Maximum rate at which a node uploads segments, shared equally by its shards."),
    int("remote.log.manager.copy.quota.window.num").default("11").valid(AtLeast(1))
        .no_effect(TIERED),
    int("remote.log.manager.copy.quota.window.size.seconds").default("1").valid(AtLeast(1))
        .no_effect(TIERED),
    long("remote.log.manager.fetch.max.bytes.per.second").default("9223372036854775807").valid(AtLeast(1)).dynamic()
        .applied("Maximum rate at which a node reads remote segments, shared equally by its shards."),
    int("remote.log.manager.fetch.quota.window.num").default("11").valid(AtLeast(1))
        .no_effect(TIERED),
    int("remote.log.manager.fetch.quota.window.size.seconds").default("1").valid(AtLeast(1))
        .no_effect(TIERED),
    int("remote.fetch.max.wait.ms").default("500").valid(AtLeast(1)).dynamic()
        .applied("How long a fetch without other records waits for the object store, if that is longer than the wait that the consumer asks for."),
    long("remote.list.offsets.request.timeout.ms").default("30000").valid(AtLeast(1)).dynamic()
        .applied("How long a lookup by timestamp waits for the object store."),
    boolean("follower.fetch.last.tiered.offset.enable").default("false").dynamic()
        .no_effect(TIERED),
    string("millrace.remote.url").high()
        .applied("The object store of tiered storage, the same on all nodes: s3://BUCKET[/PREFIX], gs://BUCKET[/PREFIX], az://CONTAINER[/PREFIX] or file:///DIRECTORY."),
    string("millrace.remote.endpoint")
        .applied("The URL of the store's server; unset: the cloud's own."),
    string("millrace.remote.region")
        .applied("The region of an S3 bucket; unset: AWS_REGION, or us-east-1."),
    password("millrace.remote.access.key")
        .applied("The access key id for S3, or the account name for Azure; unset: from the cloud's environment variables or the host's identity."),
    password("millrace.remote.secret.key")
        .applied("The secret key for S3, the account key for Azure, or the JSON service account key for Google Cloud Storage."),
    password("millrace.remote.options")
        .applied("Further settings of the object_store library, as KEY=VALUE pairs separated by commas, such as aws_server_side_encryption=aws:kms."),
    long("millrace.remote.request.timeout.ms").default("30000").valid(Between(1, 86_400_000))
        .applied("Time limit of one request to the object store, including its retries. An upload consists of requests of about 8 MiB."),
    long("millrace.remote.cache.bytes").default("67108864").valid(AtLeast(1 << 20))
        .applied("Maximum memory per shard for remote segments that are being read; the node's memory budget may allow less."),
    long("millrace.remote.catalog.interval.ms").default("5000").valid(AtLeast(100))
        .applied("How often changed topics, configs, end offsets and group offsets are written to the object store for millrace restore; at most remote.log.manager.task.interval.ms."),
];
