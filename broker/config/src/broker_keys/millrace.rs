//! Millrace's own keys. Sizes are bytes, times carry their unit in the name.

use crate::key::{Key, boolean, int, list, long, password, string};
use crate::key_format::KeyFormat::{V1, V5, V7};
use crate::validator::Validator::{AtLeast, Between, OneOf};

/// The simulator's workloads are too small to reach the limits of a real budget.
const MEMORY_BYTES_MIN: i64 = if cfg!(simulation) { 1 << 20 } else { 64 << 20 };

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    int("millrace.shards", V1).default("0").valid(Between(0, 1024)).high()
        .applied("Number of shards, each a thread on its own core; 0 uses every core available to the process, but at most one per 64 MiB of the memory budget."),
    boolean("millrace.shards.pin", V1)
        .applied("Whether each shard is pinned to one CPU; unset: only if there are as many shards as CPUs that the process may use. Shards that need isolated CPUs are always pinned."),
    string("millrace.io.backend", V1).default("auto").valid(OneOf(&["auto", "io_uring", "epoll"]))
        .applied("How shards perform I/O: io_uring, or epoll with blocking I/O threads, with the same guarantees; auto uses io_uring where the host allows it and epoll, with a warning, elsewhere."),
    string("millrace.tuning", V1).default("default").valid(OneOf(&["default", "latency"])).high()
        .applied("With latency, the defaults are millrace.shards.spin.us=1000000, millrace.socket.low.latency=true and millrace.election.timeout.ms=100. Each shard then occupies a whole core."),
    int("millrace.election.timeout.ms", V1).default("500").valid(Between(100, 500))
        .applied("A replica that hears nothing from its leader for between this time and twice this time begins an election. A pause of the leader's node for that long causes one too. With a value below 250, replicas fall back to about the default while peers stall for longer and then resume. Use the same value on all nodes."),
    boolean("millrace.socket.low.latency", V1).default("false")
        .applied("Whether TCP connections with clients and other nodes get interactive priority in the host's send queues (SO_PRIORITY), and retransmit without exponential backoff while few segments are in flight (TCP_THIN_LINEAR_TIMEOUTS)."),
    int("millrace.shards.spin.us", V1).default("0").valid(Between(0, 1_000_000))
        .applied("How long an idle shard polls before it sleeps. Polling occupies the whole core, so set it only on dedicated cores."),
    int("millrace.shards.realtime.priority", V1).default("-1").valid(Between(-1, 99))
        .applied("Real-time (SCHED_FIFO) priority of the shards, so that other processes do not delay their wake-ups. A shard that runs for 2 ms without sleeping drops to normal scheduling until its next sleep. -1 uses priority 1 if the host allows it, and only for shards that use at most a quarter of their CPU; 0 disables real-time scheduling."),
    int("millrace.cpu.latency.us", V1).default("-1").valid(Between(-2, 1_000_000))
        .applied("Maximum wake-up latency of the host's CPUs while the node runs (the kernel's PM QoS, /dev/cpu_dma_latency). 0 keeps idle CPUs polling, which speeds up every synced write but costs power on the whole host. -1 does so only while there are at least 20 synced writes per second, and only if the device is writable; -2 keeps the host's setting."),
    boolean("millrace.quorum.standalone", V1).default("false")
        .applied("With an empty data directory and controller.quorum.bootstrap.servers: bootstrap a new cluster with this node as its only voter, as kafka-storage format --standalone does."),
    boolean("millrace.quorum.found.with.majority", V1).default("false")
        .applied("With an empty data directory: bootstrap a new cluster with a majority of controller.quorum.voters instead of waiting for all of them. Safe only if the missing voters have never run."),
    boolean("millrace.format.auto.finalize", V1).default("true")
        .applied("Whether a new format version is finalized as soon as every node supports it. False on any node keeps the current version, and with it the option to roll back, until kafka-features upgrades millrace.format.version."),
    string("millrace.peer.listener", V1)
        .applied("Address (host:port) where this node listens for other nodes of its cluster; unset: the controller listener, or the port of the first listener plus 1000."),
    string("millrace.durability", V1).default("disk").valid(OneOf(&["disk", "memory"])).high().dynamic()
        .applied("Durability of topics that do not set their own: disk acknowledges what is synced; memory acknowledges what is in the page cache, as Kafka does, and syncs milliseconds later."),
    string("millrace.wal.backend", V1).default("commit_thread").valid(OneOf(&["commit_thread", "io_uring"]))
        .applied("How the WAL is written. commit_thread uses a blocking thread per shard (or the shard itself while it is idle and the disk is fast); io_uring uses the shard's ring, whose synced writes wait for a kernel worker on the core that handles the disk's interrupts."),
    int("millrace.wal.copies", V1).default("2").valid(Between(1, 8))
        .applied("On how many directories of log.dirs each shard writes its WAL. With 1, the node stops when a drive that holds a WAL fails."),
    boolean("millrace.log.dirs.discard.lost", V5).default("false").dynamic()
        .applied("Whether a partition whose only records were on a replaced or removed drive continues at its end offset without them, instead of staying offline."),
    list("millrace.protected.topics", V7).default("").dynamic()
        .applied("Topics that cannot be deleted or trimmed, in addition to _schemas and the internal topics. A name that ends with * is a prefix, and !NAME lifts the protection of one topic."),
    long("millrace.wal.file.bytes", V1).default("134217728").valid(Between(1 << 20, 1 << 34))
        .applied("Maximum size of a WAL file; if unset, 1/64 of the data volume per shard where that is smaller, but at least 2 MiB. The first file is 4 MiB, and later ones grow with the load. Files are written in place and recycled. A batch must fit into a file of this size and is limited to 32 MiB, regardless of message.max.bytes."),
    // The full batches of a client with a limit of 256 KiB end a little below that limit.
    int("millrace.extent.min.bytes", V1).default("114688").valid(Between(0, 1 << 25))
        .applied("Size from which the pending batches of a partition are written only once, to their segment, with a reference in the WAL; 0 writes every batch to the WAL first. Does not apply to partitions with two replicas, or to replicated topics of the latency class."),
    long("millrace.memory.bytes", V1).valid(AtLeast(MEMORY_BYTES_MIN)).high()
        .applied("Memory budget of the node, for caches, requests, responses and partitions; clients are slowed down to stay within it. Unset: 70% of the cgroup's memory limit, or half of the RAM where there is none."),
    int("millrace.node.partitions.max", V5).valid(AtLeast(1)).dynamic().advanced()
        .applied("Maximum partition replicas on a node; requests that would add more fail with POLICY_VIOLATION. Unset: one per 25 KiB of the memory budget."),
    long("millrace.tail.cache.bytes", V1).default("134217728").valid(AtLeast(1 << 20)).advanced()
        .applied("Bytes of batches that may wait in each shard's memory for their flush to segments. A small memory budget lowers the default. If set, the shard keeps half as many flushed bytes for consumers; otherwise those grow up to the cache's share of the budget as consumers miss them."),
    int("millrace.allocator.cache.bytes", V1).default("4194304").valid(Between(0, 1 << 26)).advanced()
        .applied("Bytes of small freed memory blocks that each shard keeps for reuse. 0 turns this cache off, as heap profilers need. With a memory budget below 512 MiB per shard, the default is 0."),
    long("millrace.replica.lag.max.bytes", V1).default("16777216").valid(Between(1 << 10, 1 << 32)).advanced()
        .applied("Committed bytes of one Raft group by which an in-sync replica may lag before producers wait for it. A replica that stalls or is much slower than the others leaves the ISR instead."),
    long("millrace.checkpoint.interval.ms", V1).default("10000").valid(AtLeast(100))
        .applied("How often each shard syncs its segments and releases WAL files."),
    int("millrace.checkpoint.syncfs.partitions", V1).default("256").valid(AtLeast(1))
        .applied("Number of changed partitions on a shard at which a checkpoint or shutdown syncs the data directory's whole file system once instead of each file. That also waits for other programs' writes, so on a shared file system set a large value to keep per-file syncs."),
    int("millrace.stop.close.partitions.max", V1).default("500").valid(AtLeast(0))
        .applied("Most partitions per shard for which a clean stop writes the files that let Kafka start on the directory without log recovery. With more partitions in use, the stop skips these files, and Kafka recovers the segments as after a crash. Millrace itself never needs them."),
    long("millrace.disk.reserve.bytes", V1).default("-1").valid(AtLeast(-1)).high()
        .applied("Free space below which produce requests get a retriable error while all other requests are still served; -1: an eighth of the data volume up to 256 MiB, or one WAL file per shard if that is more."),
    long("millrace.scrub.bytes.per.second", V1).default("8388608").valid(AtLeast(0))
        .applied("Rate at which this node reads its segments in the background to find corruption, shared equally by its shards; 0 disables the scrubber."),
    long("millrace.scrub.interval.ms", V1).default("3600000").valid(AtLeast(100))
        .applied("Minimum time from the start of one scrubber pass to the start of the next. The first pass starts 10 seconds after the node at the latest."),
    string("millrace.metrics.listen", V1).high()
        .applied("Address (host:port) of the HTTP port for Prometheus metrics and health; unset for none."),
    int("millrace.metrics.topics.max", V1).default("10000").valid(AtLeast(0)).dynamic()
        .applied("Maximum topics, besides the internal ones, that have series on a node's metrics port. Above it, those with the most traffic are kept."),
    int("millrace.metrics.groups.max", V1).default("10000").valid(AtLeast(0)).dynamic()
        .applied("Maximum groups that have series on a node's metrics port. Above it, those with the most lag are kept."),
    int("millrace.metrics.series.max", V1).default("50000").valid(AtLeast(0)).dynamic()
        .applied("Maximum series of each metric that is labelled with a partition, or with both a group and a topic."),
    boolean("millrace.metrics.partitions.enable", V1).default("false").dynamic()
        .applied("Whether /metrics has sizes, offsets and lag for each partition."),
    string("millrace.log.format", V1).default("text").valid(OneOf(&["text", "json"])).low()
        .applied("Format of the node's log output."),
    string("millrace.log.level", V1).default("info").low()
        .applied("Log level as a tracing filter, such as info or warn,broker=debug."),
    int("millrace.login.timeout.ms", V1).default("10000").valid(AtLeast(1))
        .applied("Maximum time from accepting a connection to the end of its TLS handshake and SASL login."),
    int("millrace.login.frame.max.bytes", V1).default("65536").valid(AtLeast(1024))
        .applied("Maximum size of a request before the SASL handshake."),
    string("millrace.jaas.file", V1)
        .applied("A JAAS file with a KafkaServer context; unset: the file that -Djava.security.auth.login.config names in KAFKA_OPTS."),
    string("millrace.oauth.groups.claim.name", V1)
        .applied("The claim of an OAuth token that lists the roles of its subject, such as groups or realm_access.roles; unset for none."),
    boolean("millrace.peer.security.optional", V1).default("false")
        .applied("Whether this node also connects to and accepts nodes that do not use TLS or SCRAM. Set it only while a running cluster turns them on or off."),
    boolean("millrace.http.tls", V1).default("false")
        .applied("Whether the HTTP port uses TLS, with the listener.name.http.ssl.* keys or else the ssl.* keys. If set, it also decides for the schema registry, the console and the HTTP gateway, which otherwise follow their listener."),
    password("millrace.http.users", V1)
        .applied("name:password pairs, separated by commas. If set, every HTTP route except /health and /ready requires Basic authentication."),
    int("millrace.frame.timeout.ms", V1).default("30000").valid(AtLeast(1))
        .applied("Maximum time that a partly received request may make no progress; an eighth of it while other requests wait for memory."),
    int("millrace.connection.requests.max", V1).default("64").valid(AtLeast(1))
        .applied("Maximum requests in flight per connection; further requests are not read until one completes."),
    boolean("millrace.connection.move.enable", V1).default("true")
        .applied("Whether a client connection moves to the shard that owns most of the partitions that it writes and reads, which saves each request a hop between cores. Clients do not notice a move."),
    list("millrace.shard.direct.listeners", V1).default("")
        .applied("Names of the listeners on which each shard is advertised as a broker of its own, so that clients connect to the core that owns a partition. Shard N listens on the listener's port plus N, and has the broker id node.id plus N times 1,000,000."),
    string("millrace.socket.access", V1).default("owner").valid(OneOf(&["owner", "group", "everyone"]))
        .applied("Who may connect to the Unix sockets in listeners: the node's user, also the group of the socket file, or every user of the host."),
    long("millrace.connection.unsent.bytes", V1).default("16777216").valid(AtLeast(65_536)).advanced()
        .applied("Maximum unsent response bytes per connection; above it the connection's requests are not read."),
    long("millrace.request.memory.bytes", V1).default("268435456").valid(AtLeast(1 << 20)).high().advanced()
        .applied("Memory per shard for requests in flight; above it sockets are not read. A small memory budget lowers the default."),
    int("millrace.request.partitions.max", V1).default("200000").valid(AtLeast(1)).advanced()
        .applied("Maximum partitions in one Produce or Fetch request; a request with more closes its connection. The default is far above what clients need, although a consumer's first request lists every partition that it reads from a node."),
    int("millrace.producer.ids.max", V1).default("250000").valid(AtLeast(1)).advanced()
        .applied("Idempotent producer states that a shard keeps, one per producer and partition. Near the bound the longest idle are evicted, but none within millrace.producer.retry.window.ms; if none is that idle, new producers get a retriable error. The epochs of idle transactional producers take the room that is left, and at least a quarter of this number."),
    long("millrace.producer.retry.window.ms", V1).default("600000").valid(AtLeast(1))
        .applied("How long after its last batch a producer's state is safe from eviction. Keep it above the delivery.timeout.ms of all clients."),
    int("millrace.telemetry.series.max", V1).default("10000").valid(AtLeast(0)).advanced()
        .applied("Maximum series of client telemetry that a node exports on its metrics port."),
    int("millrace.stop.timeout.ms", V1).default("10000").valid(AtLeast(0))
        .applied("How long a shutdown waits for accepted requests to complete."),
];
