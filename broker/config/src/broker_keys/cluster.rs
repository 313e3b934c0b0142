//! Identity, roles, metadata quorum, topic creation and feature switches.
//! Names, types, defaults and validators are those of Kafka 4.3.1 (class `KafkaConfig`).

use super::reasons::{JOINING, LINKS, METADATA_GROUP, OPEN_WHEN_READY, POLICY, UNSTABLE};
use crate::key::{Key, boolean, class, int, list, long, string};
use crate::key_format::KeyFormat::V1;
use crate::validator::Validator::{AtLeast, EachOneOf};

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    int("broker.id", V1).default("-1").high()
        .applied("Older name of node.id; if both are set they must agree."),
    list("config.providers", V1).default("").low().dynamic()
        .applied("Aliases of the config providers (env, file, directory) that resolve placeholders in server.properties."),
    list("early.start.listeners", V1).high()
        .no_effect(OPEN_WHEN_READY),
    string("broker.rack", V1)
        .applied("Rack of this node, reported in metadata and used when replicas are placed."),
    boolean("delete.topic.enable", V1).default("true").high()
        .applied("Whether topics may be deleted; otherwise DeleteTopics returns TOPIC_DELETION_DISABLED."),
    boolean("unstable.api.versions.enable", V1).default("false").high().internal()
        .no_effect(UNSTABLE),
    boolean("unstable.feature.versions.enable", V1).default("false").high().internal()
        .no_effect(UNSTABLE),
    list("process.roles", V1).required().valid(EachOneOf(&["broker", "controller"])).high()
        .applied("Roles of this process. A dedicated controller is a metadata voter that serves no clients and hosts no replicas."),
    int("node.id", V1).required().valid(AtLeast(0)).high()
        .applied("Identity of this node in the cluster; clients see it as the broker id."),
    int("initial.broker.registration.timeout.ms", V1).default("60000")
        .no_effect(JOINING),
    int("broker.heartbeat.interval.ms", V1).default("2000")
        .applied("Maximum time between a node's heartbeats to the leader of the metadata group; Millrace sends one at least every 500 ms."),
    int("broker.session.timeout.ms", V1).default("9000")
        .applied("A node that sends no heartbeat for this long is fenced: it is hidden from clients and leads no new partition."),
    list("controller.listener.names", V1).required().high()
        .applied("Listeners that Kafka reserves for controllers. The first one carries the traffic between nodes; a node configured without voters or bootstrap servers opens no socket for them."),
    long("controller.performance.sample.period.ms", V1).default("60000").valid(AtLeast(100)).internal()
        .no_effect(METADATA_GROUP),
    long("controller.performance.always.log.threshold.ms", V1).default("2000").valid(AtLeast(0)).internal()
        .no_effect(METADATA_GROUP),
    long("server.max.startup.time.ms", V1).default("9223372036854775807").valid(AtLeast(0)).internal()
        .no_effect(JOINING),
    long("metadata.log.max.record.bytes.between.snapshots", V1).default("20971520").valid(AtLeast(1)).high()
        .no_effect(METADATA_GROUP),
    long("metadata.log.max.snapshot.interval.ms", V1).default("3600000").valid(AtLeast(0)).high()
        .no_effect(METADATA_GROUP),
    string("metadata.log.dir", V1).high()
        .no_effect(METADATA_GROUP),
    int("metadata.log.segment.bytes", V1).default("1073741824").valid(AtLeast(8_388_608)).high()
        .no_effect(METADATA_GROUP),
    long("metadata.log.segment.ms", V1).default("604800000").high()
        .no_effect(METADATA_GROUP),
    long("metadata.max.retention.bytes", V1).default("104857600").high()
        .no_effect(METADATA_GROUP),
    long("metadata.max.retention.ms", V1).default("604800000").high()
        .no_effect(METADATA_GROUP),
    int("metadata.max.idle.interval.ms", V1).default("500").valid(AtLeast(0)).low()
        .no_effect(METADATA_GROUP),
    int("internal.metadata.log.segment.bytes", V1).low().internal()
        .no_effect(METADATA_GROUP),
    int("internal.metadata.max.batch.size.in.bytes", V1).default("8388608").low().internal()
        .no_effect(METADATA_GROUP),
    long("internal.metadata.delete.delay.millis", V1).default("60000").low().internal()
        .no_effect(METADATA_GROUP),
    int("controller.socket.timeout.ms", V1).default("30000")
        .no_effect(LINKS),
    int("default.replication.factor", V1).default("1")
        .applied("Replication factor of topics that are created without one."),
    int("num.partitions", V1).default("1").valid(AtLeast(1))
        .applied("Partition count of topics that are created without one."),
    boolean("auto.create.topics.enable", V1).default("true").high()
        .applied("Whether a Metadata request for an unknown topic may create it."),
    class("create.topic.policy.class.name", V1).low()
        .rejected(POLICY),
    class("alter.config.policy.class.name", V1).low()
        .rejected(POLICY),
    list("controller.quorum.voters", V1).default("").high()
        .applied("The first metadata voters, as id@host:port pairs; must be the same on every node of a new cluster. Afterwards nodes use it to find the cluster, and it needs no edit when voters change. If unset, or if it lists only this node, the node forms a single-node cluster."),
    list("controller.quorum.bootstrap.servers", V1).default("").high()
        .applied("Peer addresses of nodes in the cluster, as host:port pairs. A node with an empty data directory uses them to find and join the cluster; a node that lists only itself bootstraps a new cluster that others can join."),
    int("controller.quorum.election.timeout.ms", V1).default("1000").valid(AtLeast(0)).high()
        .no_effect(METADATA_GROUP),
    int("controller.quorum.fetch.timeout.ms", V1).default("2000").valid(AtLeast(0)).high()
        .no_effect(METADATA_GROUP),
    int("controller.quorum.election.backoff.max.ms", V1).default("1000").valid(AtLeast(0)).high()
        .no_effect(METADATA_GROUP),
    int("controller.quorum.append.linger.ms", V1).default("25").valid(AtLeast(0))
        .no_effect(METADATA_GROUP),
    int("controller.quorum.request.timeout.ms", V1).default("2000").valid(AtLeast(0))
        .no_effect(METADATA_GROUP),
    int("controller.quorum.retry.backoff.ms", V1).default("20").valid(AtLeast(0)).low()
        .no_effect(METADATA_GROUP),
    boolean("controller.quorum.auto.join.enable", V1).default("false").low()
        .applied("Whether a node with the controller role that joined through controller.quorum.bootstrap.servers adds itself to the metadata voters."),
    int("controller.quorum.fetch.snapshot.max.bytes", V1).default("1048576").valid(AtLeast(1)).low()
        .no_effect(METADATA_GROUP),
    int("controller.quorum.fetch.max.bytes", V1).default("1048576").valid(AtLeast(1)).low()
        .no_effect(METADATA_GROUP),
    int("controller.quota.window.num", V1).default("11").valid(AtLeast(1)).low()
        .applied("Number of windows for which an idle client can save up its controller_mutation_rate."),
    int("controller.quota.window.size.seconds", V1).default("1").valid(AtLeast(1)).low()
        .applied("Length of a window of controller.quota.window.num."),
];
