//! Millrace's own keys. Sizes are bytes, times carry their unit in the name.

use super::reasons::LOGIN;
use crate::key::{Key, boolean, int, long, string};
use crate::validator::Validator::{AtLeast, Between, OneOf};

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    int("millrace.shards").default("0").valid(Between(0, 1024)).high()
        .applied("Shards of this node, each a thread on a core of its own; 0 takes every core the process may use."),
    boolean("millrace.shards.pin")
        .applied("Whether each shard is pinned to one CPU; unset: only if there are as many shards as CPUs that the process may use."),
    string("millrace.io.backend").default("auto").valid(OneOf(&["auto", "io_uring", "epoll"]))
        .applied("How shards perform I/O: io_uring, or epoll with blocking I/O threads, with the same guarantees; auto uses io_uring where the host allows it and epoll, with a warning, elsewhere."),
    int("millrace.shards.spin.us").default("0").valid(Between(0, 1_000_000))
        .applied("How long an idle shard polls before it sleeps. It takes the whole core, so it is worth setting on dedicated ones only."),
    int("millrace.shards.realtime.priority").default("-1").valid(Between(-1, 99))
        .applied("Priority of the shards in the system's real-time class (SCHED_FIFO), so that nothing else delays their waking up; one that runs 2 ms without a sleep is in the ordinary class until its next sleep. -1 takes priority 1 if the host grants it, and leaves it to shards that use no more than a quarter of their CPU; 0 leaves them in the ordinary class."),
    int("millrace.cpu.latency.us").default("-1").valid(Between(-2, 1_000_000))
        .applied("How long CPUs of this host may take to wake up while the node runs (the kernel's PM QoS, /dev/cpu_dma_latency): 0 keeps idle CPUs polling, which shortens every synced write and costs power on the whole host. -1 does so only while at least 20 synced writes come in a second, and only if this user may write to the device; -2 leaves it to the host."),
    boolean("millrace.quorum.standalone").default("false")
        .applied("With an empty directory and controller.quorum.bootstrap.servers: begin a new cluster with this node as its only voter, as kafka-storage format --standalone does."),
    boolean("millrace.quorum.found.with.majority").default("false")
        .applied("With an empty directory: begin a new cluster with a majority of controller.quorum.voters instead of waiting for all of them. Safe only if the missing voters have never run."),
    boolean("millrace.format.auto.finalize").default("true")
        .applied("Whether a new format version is finalized as soon as every node supports it. False on any node keeps the current version, and with it the option to roll back, until kafka-features upgrades millrace.format.version."),
    string("millrace.peer.listener")
        .applied("Address (host:port) where this node listens for other nodes of its cluster; unset: the controller listener, or the port of the first listener plus 1000."),
    string("millrace.durability").default("disk").valid(OneOf(&["disk", "memory"])).high().dynamic()
        .applied("Durability of topics that do not set their own: disk acknowledges what is synced; memory acknowledges what is in the page cache, as Kafka does, and syncs milliseconds later."),
    string("millrace.wal.backend").default("commit_thread").valid(OneOf(&["commit_thread", "io_uring"]))
        .applied("Who writes the WAL: a thread per shard that blocks (or the shard itself while it has nothing else to do and the disk is fast), or the shard's io_uring, whose synced writes wait for a worker of the kernel on the core that the disk interrupts."),
    long("millrace.wal.file.bytes").default("134217728").valid(Between(1 << 20, 1 << 34))
        .applied("Largest size of a WAL file; if unset, a 64th of the data volume per shard where that is less, and at least 2 MiB. The first has 4 MiB, each new one twice as much as the one before. Files are zeroed once, then written in place and recycled. A batch fits into a file of the size set here, and has 32 MiB at most, whatever max.message.bytes says."),
    long("millrace.tail.cache.bytes").default("134217728").valid(AtLeast(1 << 20))
        .applied("Recent batches that each shard keeps in memory for readers and for destaging."),
    long("millrace.replica.lag.max.bytes").default("16777216").valid(Between(1 << 10, 1 << 32))
        .applied("Committed bytes of one Raft group that an in-sync replica may lack before producers wait for it. A replica that stalls or is much slower than the others leaves the ISR instead."),
    long("millrace.checkpoint.interval.ms").default("10000").valid(AtLeast(100))
        .applied("How often each shard syncs its segments and lets WAL files go."),
    int("millrace.checkpoint.syncfs.partitions").default("256").valid(AtLeast(1))
        .applied("Changed partitions of a shard from which on a checkpoint or a stop syncs the file system of the data directory once instead of each file. It then waits for what other programs write there, too; where it is shared with such, a large number keeps to single syncs."),
    long("millrace.disk.reserve.bytes").default("-1").valid(AtLeast(-1)).high()
        .applied("Free space below which produce requests get a retriable error while everything else goes on; -1: an eighth of the data volume up to 256 MiB, or one WAL file for each shard if that is more."),
    long("millrace.scrub.bytes.per.second").default("8388608").valid(AtLeast(0))
        .applied("Rate at which this node reads its segments in the background to find corruption, shared equally by its shards; 0 disables the scrubber."),
    long("millrace.scrub.interval.ms").default("3600000").valid(AtLeast(100))
        .applied("Minimum time from the start of one scrubber pass to the start of the next. The first pass starts 10 seconds after the node at the latest."),
    string("millrace.metrics.listen").high()
        .applied("Address (host:port) of the HTTP port for Prometheus metrics and health; unset for none."),
    string("millrace.log.format").default("text").valid(OneOf(&["text", "json"])).low()
        .applied("Form of the node's own log."),
    string("millrace.log.level").default("info").low()
        .applied("What the node logs, as a tracing filter: info, or warn,broker=debug."),
    int("millrace.login.timeout.ms").default("10000").valid(AtLeast(1))
        .no_effect(LOGIN),
    int("millrace.login.frame.max.bytes").default("65536").valid(AtLeast(1024))
        .no_effect(LOGIN),
    int("millrace.frame.timeout.ms").default("30000").valid(AtLeast(1))
        .applied("A frame that has begun must be complete within this time."),
    int("millrace.connection.requests.max").default("64").valid(AtLeast(1))
        .applied("Requests of one connection that are worked on at once; more are not read yet."),
    long("millrace.connection.unsent.bytes").default("16777216").valid(AtLeast(65_536))
        .applied("Answers that one connection may leave unread before its requests are no longer read."),
    long("millrace.request.memory.bytes").default("268435456").valid(AtLeast(1 << 20)).high()
        .applied("Memory per shard for requests in flight; above it sockets are not read."),
    int("millrace.request.partitions.max").default("200000").valid(AtLeast(1))
        .applied("Partitions that one Produce or Fetch request may name; one that names more closes its connection. Far above what clients need: a consumer names everything it reads from a node in its first request."),
    int("millrace.producer.ids.max").default("250000").valid(AtLeast(1))
        .applied("Idempotent producer states that a shard keeps, one per producer and partition. Near the bound the longest idle are evicted, but none within millrace.producer.retry.window.ms; if none is that idle, new producers get a retriable error."),
    long("millrace.producer.retry.window.ms").default("600000").valid(AtLeast(1))
        .applied("How long after its last batch a producer's state is safe from eviction. Keep it above the delivery.timeout.ms of all clients."),
    int("millrace.stop.timeout.ms").default("10000").valid(AtLeast(0))
        .applied("How long a stop waits for requests that were accepted."),
];
