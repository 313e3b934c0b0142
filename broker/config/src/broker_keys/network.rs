//! Listeners, sockets, request limits and thread pools.
//! Names, types, defaults and validators are those of Kafka 4.3.1 (class `KafkaConfig`).

use super::reasons::{LINKS, PURGATORY, REQUEST_BUDGET, THREADS};
use crate::key::{Key, int, list, long, string};
use crate::key_format::KeyFormat::V1;
use crate::validator::Validator::{AtLeast, HostCounts};

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    int("num.io.threads", V1).default("8").valid(AtLeast(1)).high().dynamic()
        .no_effect(THREADS),
    int("background.threads", V1).default("10").valid(AtLeast(1)).high().dynamic()
        .no_effect(THREADS),
    int("request.timeout.ms", V1).default("30000").high()
        .no_effect(LINKS),
    long("socket.connection.setup.timeout.ms", V1).default("10000")
        .no_effect(LINKS),
    long("socket.connection.setup.timeout.max.ms", V1).default("30000")
        .no_effect(LINKS),
    int("max.incremental.fetch.session.cache.slots", V1).default("1000").valid(AtLeast(0))
        .applied("Maximum fetch sessions that a node caches, with at most 500,000 partitions per shard; when the cache is full, fetches are served without a session."),
    int("fetch.max.bytes", V1).default("57671680").valid(AtLeast(1_024))
        .applied("Upper bound of one fetch response, whatever the client asks for."),
    int("max.request.partition.size.limit", V1).default("2000").valid(AtLeast(1))
        .applied("Maximum partitions in one page of DescribeTopicPartitions."),
    list("listeners", V1).default("PLAINTEXT://:9092").high()
        .applied("Addresses to listen on, as NAME://host:port, or NAME:///path for a Unix socket; an empty host means every interface. Read only at startup."),
    list("advertised.listeners", V1).high()
        .applied("Addresses advertised to clients, by listener name; defaults to listeners."),
    string("listener.security.protocol.map", V1).default("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT").low()
        .applied("The security protocol of each listener name: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. Read only at startup."),
    int("socket.send.buffer.bytes", V1).default("102400").high()
        .applied("SO_SNDBUF of client sockets. If unset or -1, the operating system tunes it automatically, and a Unix socket gets 2 MiB."),
    int("socket.receive.buffer.bytes", V1).default("102400").high()
        .applied("SO_RCVBUF of client sockets. If unset or -1, the operating system tunes it automatically."),
    int("socket.request.max.bytes", V1).default("104857600").valid(AtLeast(1)).high()
        .applied("Largest request frame; a larger one closes the connection."),
    int("socket.listen.backlog.size", V1).default("50").valid(AtLeast(1))
        .applied("Length of the queue of connections not yet accepted, per listener and shard; 1024 when unset."),
    int("max.connections.per.ip", V1).default("1000").valid(AtLeast(0)).dynamic()
        .applied("Maximum concurrent connections from one address. The default applies only while the node is nearly full."),
    string("max.connections.per.ip.overrides", V1).default("").valid(HostCounts).dynamic()
        .applied("Limits for single addresses or host names, as host:count pairs."),
    int("max.connections", V1).default("10000").valid(AtLeast(0)).dynamic()
        .applied("Maximum concurrent connections per node. Unlike Kafka, Millrace has a limit by default."),
    int("max.connection.creation.rate", V1).default("500").valid(AtLeast(0)).dynamic()
        .applied("Maximum new connections per second and shard. Unlike Kafka, Millrace has a limit by default."),
    long("connections.max.idle.ms", V1).default("600000")
        .applied("Connections that are idle for this long are closed. Also caps the wait of a Fetch request."),
    int("queued.max.requests", V1).default("500").valid(AtLeast(1)).high()
        .no_effect(THREADS),
    long("queued.max.request.bytes", V1).default("-1")
        .no_effect(REQUEST_BUDGET),
    int("num.network.threads", V1).default("3").valid(AtLeast(1)).high().dynamic()
        .no_effect(THREADS),
    int("fetch.purgatory.purge.interval.requests", V1).default("1000")
        .no_effect(PURGATORY),
    int("producer.purgatory.purge.interval.requests", V1).default("1000")
        .no_effect(PURGATORY),
    int("delete.records.purgatory.purge.interval.requests", V1).default("1")
        .no_effect(PURGATORY),
];
