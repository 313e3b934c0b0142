//! The configuration a node is started with: typed, complete, validated.
//!
//! Read once at start-up and shared read-only by all shards. What may change while the node runs
//! is derived again from [`NodeConfig::values`] after a dynamic layer changed
//! ([`NodeConfig::with_values`]).

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::access::AccessConfig;
use crate::broker_keys::broker_key;
use crate::broker_values::BrokerValues;
use crate::connection_overrides::{ConnectionOverrides, IP_OVERRIDES};
use crate::drives_config::DrivesConfig;
use crate::error::ConfigError;
use crate::listeners::{self, Listener};
use crate::loader::Loader;
use crate::quorum::{self, Quorum};
use crate::socket_listeners::{self, SocketListener};
use crate::topic_config::Durability;
use crate::transaction_config::TransactionConfig;
use crate::warning::Warning;
use crate::{tuning, working_range};

/// Real-time scheduling of the shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Realtime {
    Never,
    IfGranted,
    /// 1 to 99.
    Priority(u8),
}

/// The limit on the wake-up latency of the host's CPUs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CpuLatency {
    OfHost,
    /// Zero latency while there are synced writes, if the host allows it.
    WhileWriting,
    AtMost(Duration),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalBackend {
    IoUring,
    CommitThread,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    Json,
}

/// Network limits; each is enabled by default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    pub frame_bytes_max: usize,
    pub frame_timeout: Duration,
    pub idle_timeout: Duration,
    pub backlog: i32,
    pub connections_max: usize,
    pub connections_per_ip_max: usize,
    pub connections_per_ip_overrides: ConnectionOverrides,
    /// New connections per second and shard.
    pub connection_rate_max: u32,
    pub connection_requests_max: usize,
    pub connection_unsent_bytes_max: usize,
    /// Per shard.
    pub request_memory_bytes: usize,
    pub request_partitions_max: usize,
    pub fetch_bytes_max: usize,
    /// Per node.
    pub fetch_sessions_max: usize,
    /// One page of DescribeTopicPartitions.
    pub topic_partitions_page_max: usize,
    /// `None` leaves the socket's buffer to the system.
    pub send_buffer_bytes: Option<usize>,
    pub receive_buffer_bytes: Option<usize>,
    /// Per shard.
    pub producer_ids_max: usize,
    /// How long after its last batch a producer's state is safe from eviction.
    pub producer_retry_window: Duration,
}

impl Limits {
    /// The entries of `max.connections.per.ip.overrides` that need no name resolution.
    pub fn address_overrides(&self) -> impl Iterator<Item = (IpAddr, usize)> + '_ {
        let addresses = self.connections_per_ip_overrides.addresses.iter();
        addresses.map(|(address, count)| (*address, *count))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct NodeConfig {
    pub node_id: i32,
    /// False for `process.roles=controller`: the node is only a metadata voter and has no
    /// `listeners`.
    pub is_broker: bool,
    pub rack: Option<String>,
    /// Consumers are sent to a replica in their rack (`replica.selector.class`).
    pub rack_aware_reads: bool,
    /// The client listeners on TCP.
    pub listeners: Vec<Listener>,
    pub socket_listeners: Vec<SocketListener>,
    /// Connections move to the shard that owns most of their traffic.
    pub moves_connections: bool,
    /// The metadata voters and this node's peer addresses.
    pub quorum: Quorum,
    /// Whether a new format version may be finalized without a request.
    pub auto_finalize_format: bool,
    pub heartbeat_interval: Duration,
    /// A node that sends no heartbeat for longer is fenced.
    pub session_timeout: Duration,
    /// A replica that hears from no leader for between this and twice this begins an election.
    pub election_timeout: Duration,
    /// A replica that has not caught up with the committed records for longer is out of sync.
    pub replica_lag_max: Duration,
    /// Producers wait while an in-sync replica lags by more committed bytes of a Raft group.
    pub replica_lag_bytes_max: usize,
    /// Whether leadership returns to preferred leaders automatically.
    pub prefer_leaders: bool,
    /// The first directory that holds this node, or else the first.
    pub data_dir: PathBuf,
    pub drives: DrivesConfig,
    /// 0: one per core that the process may use.
    pub shards: usize,
    /// Unset: only if the shards fill the allowed CPU set.
    pub pin_shards: Option<bool>,
    /// `auto`, `io_uring` or `epoll`.
    pub io_backend: String,
    /// `millrace.tuning=latency`. The fields that it changes already have their values.
    pub is_tuned_for_latency: bool,
    pub spin: Duration,
    /// TCP connections with clients and peers get the options for low latency.
    pub low_latency_sockets: bool,
    pub cpu_latency: CpuLatency,
    pub realtime: Realtime,
    /// The default for topics that do not set their own.
    pub durability: Durability,
    pub wal_backend: WalBackend,
    pub wal_file_bytes: u64,
    /// The size from which batches bypass the WAL; `None` if none do.
    pub extent_bytes_min: Option<usize>,
    /// The memory budget; `None` derives it from the cgroup's limit or the RAM.
    pub memory_bytes: Option<u64>,
    /// Free blocks that each shard keeps for its next allocations.
    pub allocator_cache_bytes: usize,
    /// Partition replicas per node; `None` derives the limit from the memory budget.
    pub node_partitions_max: Option<usize>,
    /// Per shard.
    pub tail_cache_bytes: usize,
    pub checkpoint_interval: Duration,
    /// The number of changed logs at which a checkpoint syncs the whole file system.
    pub checkpoint_syncfs_partitions_min: usize,
    /// The most logs per shard that a shutdown closes as Kafka does.
    pub stop_close_partitions_max: usize,
    /// `None` derives the reserve from the volume size and the number of shards.
    pub disk_reserve_bytes: Option<u64>,
    pub retention_check_interval: Duration,
    /// Per node; 0 disables the scrubber.
    pub scrub_bytes_per_second: u64,
    pub scrub_interval: Duration,
    pub cleaner_enabled: bool,
    pub cleaner_backoff: Duration,
    pub cleaner_buffer_bytes: usize,
    /// Throttled reassignment rates in bytes per second: outbound, then inbound.
    pub leader_copy_rate: u64,
    pub follower_copy_rate: u64,
    pub metrics_listen: Option<String>,
    pub log_format: LogFormat,
    pub log_level: String,
    pub stop_timeout: Duration,
    pub auto_create_topics: bool,
    pub delete_topics: bool,
    pub num_partitions: i32,
    pub default_replication_factor: i16,
    pub producer_id_expiration: Duration,
    pub verifies_transactions: bool,
    pub group_min_session_timeout_ms: i32,
    pub group_max_session_timeout_ms: i32,
    pub group_initial_rebalance_delay_ms: i32,
    pub group_size_max: usize,
    /// `group.coordinator.rebalance.protocols`
    pub group_protocols: Vec<String>,
    pub offsets_topic_partitions: i32,
    pub offsets_topic_replication_factor: i16,
    pub offsets_topic_segment_bytes: i32,
    pub offset_metadata_bytes_max: usize,
    pub offsets_retention: Duration,
    pub offsets_retention_check_interval: Duration,
    /// An offset commit that is not durable by then fails; it may still become durable later.
    pub offsets_commit_timeout: Duration,
    pub remote: crate::RemoteConfig,
    pub transactions: TransactionConfig,
    pub limits: Limits,
    pub access: AccessConfig,
    /// The text of every key, for `DescribeConfigs` and for resolving topics.
    pub values: BrokerValues,
}

impl NodeConfig {
    /// Reads a `server.properties` with the default [`Loader`].
    pub fn from_properties(text: &str) -> Result<(NodeConfig, Vec<Warning>), ConfigError> {
        Loader::default().load(text)
    }

    /// Derives the typed fields. Errors if keys contradict each other or one is missing.
    pub fn with_values(mut values: BrokerValues) -> Result<NodeConfig, ConfigError> {
        let node_id = node_id(&mut values)?;
        let is_broker = quorum::is_broker(&values);
        let is_tuned_for_latency = tuning::apply(&mut values);
        let v = Reader(&values);
        let limits = limits(&v);
        let socket_listeners = socket_listeners::resolve(&values)?;
        let listeners = listeners::resolve(&values)?;
        let config = NodeConfig {
            node_id,
            is_broker,
            rack: values.text("broker.rack").filter(|rack| !rack.is_empty()),
            rack_aware_reads: selects_by_rack(&values)?,
            quorum: quorum::resolve(&values, node_id, &listeners)?,
            auto_finalize_format: values.boolean("millrace.format.auto.finalize"),
            heartbeat_interval: v.millis("broker.heartbeat.interval.ms"),
            session_timeout: v.millis("broker.session.timeout.ms"),
            election_timeout: v.millis("millrace.election.timeout.ms"),
            replica_lag_max: v.millis("replica.lag.time.max.ms"),
            replica_lag_bytes_max: v.size("millrace.replica.lag.max.bytes"),
            prefer_leaders: values.prefers_leaders(),
            listeners,
            socket_listeners,
            moves_connections: values.boolean("millrace.connection.move.enable"),
            data_dir: data_dir(&values)?,
            drives: DrivesConfig::of(&values),
            // The metadata group, which is all that a dedicated controller hosts, uses one shard.
            shards: v.size("millrace.shards").max(usize::from(!is_broker)),
            pin_shards: values
                .get("millrace.shards.pin")
                .map(|_| values.boolean("millrace.shards.pin")),
            io_backend: values.text("millrace.io.backend").unwrap_or_default(),
            is_tuned_for_latency,
            spin: Duration::from_micros(v.number("millrace.shards.spin.us")),
            low_latency_sockets: values.boolean("millrace.socket.low.latency"),
            cpu_latency: match v.integer("millrace.cpu.latency.us") {
                -1 => CpuLatency::WhileWriting,
                us => u64::try_from(us)
                    .map_or(CpuLatency::OfHost, |us| CpuLatency::AtMost(Duration::from_micros(us))),
            },
            realtime: match v.integer("millrace.shards.realtime.priority") {
                -1 => Realtime::IfGranted,
                0 => Realtime::Never,
                priority => Realtime::Priority(priority as u8),
            },
            durability: match values.get("millrace.durability") {
                Some("memory") => Durability::Memory,
                _ => Durability::Disk,
            },
            wal_backend: match values.text("millrace.wal.backend").as_deref() {
                Some("io_uring") => WalBackend::IoUring,
                _ => WalBackend::CommitThread,
            },
            wal_file_bytes: v.number("millrace.wal.file.bytes"),
            memory_bytes: values.integer("millrace.memory.bytes").map(|bytes| bytes as u64),
            allocator_cache_bytes: v.size("millrace.allocator.cache.bytes"),
            node_partitions_max: values.integer("millrace.node.partitions.max").map(|n| n as usize),
            tail_cache_bytes: v.size("millrace.tail.cache.bytes"),
            checkpoint_interval: v.millis("millrace.checkpoint.interval.ms"),
            extent_bytes_min: Some(v.size("millrace.extent.min.bytes")).filter(|bytes| *bytes > 0),
            checkpoint_syncfs_partitions_min: v.size("millrace.checkpoint.syncfs.partitions"),
            stop_close_partitions_max: v.size("millrace.stop.close.partitions.max"),
            disk_reserve_bytes: u64::try_from(v.integer("millrace.disk.reserve.bytes")).ok(),
            retention_check_interval: v.millis("log.retention.check.interval.ms"),
            scrub_bytes_per_second: v.number("millrace.scrub.bytes.per.second"),
            scrub_interval: v.millis("millrace.scrub.interval.ms"),
            cleaner_enabled: values.boolean("log.cleaner.enable"),
            cleaner_buffer_bytes: v.size("log.cleaner.dedupe.buffer.size"),
            cleaner_backoff: v.millis("log.cleaner.backoff.ms"),
            leader_copy_rate: v.number("leader.replication.throttled.rate"),
            follower_copy_rate: v.number("follower.replication.throttled.rate"),
            metrics_listen: values.text("millrace.metrics.listen").filter(|s| !s.is_empty()),
            log_format: match values.text("millrace.log.format").as_deref() {
                Some("json") => LogFormat::Json,
                _ => LogFormat::Text,
            },
            log_level: values.text("millrace.log.level").unwrap_or_default(),
            stop_timeout: v.millis("millrace.stop.timeout.ms"),
            auto_create_topics: values.boolean("auto.create.topics.enable"),
            delete_topics: values.boolean("delete.topic.enable"),
            num_partitions: v.int("num.partitions"),
            default_replication_factor: v.int("default.replication.factor") as i16,
            verifies_transactions: values.boolean("transaction.partition.verification.enable"),
            remote: crate::RemoteConfig::read(&values),
            producer_id_expiration: v.millis("producer.id.expiration.ms"),
            group_min_session_timeout_ms: v.int("group.min.session.timeout.ms"),
            group_max_session_timeout_ms: v.int("group.max.session.timeout.ms"),
            group_initial_rebalance_delay_ms: v.int("group.initial.rebalance.delay.ms"),
            group_size_max: v.size("group.max.size"),
            group_protocols: values.list("group.coordinator.rebalance.protocols"),
            offsets_topic_partitions: v.int("offsets.topic.num.partitions"),
            offsets_topic_replication_factor: v.int("offsets.topic.replication.factor") as i16,
            offsets_topic_segment_bytes: v.int("offsets.topic.segment.bytes"),
            offset_metadata_bytes_max: v.size("offset.metadata.max.bytes"),
            offsets_retention: Duration::from_secs(60 * v.number("offsets.retention.minutes")),
            offsets_retention_check_interval: v.millis("offsets.retention.check.interval.ms"),
            offsets_commit_timeout: v.millis("offsets.commit.timeout.ms"),
            transactions: TransactionConfig::read(|name| v.int(name)),
            limits,
            access: AccessConfig::resolve(&values)?,
            values: values.clone(),
        };
        if config.quorum.is_clustered() {
            socket_listeners::check_reachable(&config.socket_listeners, &config.listeners)?;
        }
        Ok(config)
    }

    /// Lowers the defaults of these keys, which are [`Limits`] or other bounds on memory, to the
    /// given values. A key that is set keeps its value.
    pub fn lower_defaults(&mut self, bounds: &[(&'static str, usize)]) {
        for (name, bound) in bounds {
            let default = broker_key(name).and_then(|key| key.default?.parse::<usize>().ok());
            if default.is_none_or(|default| *bound < default) {
                self.values.derived.insert(name, bound.to_string());
            }
        }
        let v = Reader(&self.values);
        self.limits = limits(&v);
        self.tail_cache_bytes = v.size("millrace.tail.cache.bytes");
        self.allocator_cache_bytes = v.size("millrace.allocator.cache.bytes");
        self.remote.cache_bytes = v.size("millrace.remote.cache.bytes");
        self.replica_lag_bytes_max = v.size("millrace.replica.lag.max.bytes");
        self.node_partitions_max = v.0.integer("millrace.node.partitions.max").map(|n| n as usize);
    }
}

struct Reader<'a>(&'a BrokerValues);

impl Reader<'_> {
    fn integer(&self, name: &str) -> i64 {
        let value = self.0.integer(name);
        let value = value.unwrap_or_else(|| panic!("{name} is a number and has a default"));
        working_range::clamp(name, value)
    }

    /// Negative values, which some of Kafka's validators let through, count as 0.
    fn number(&self, name: &str) -> u64 {
        self.integer(name).max(0) as u64
    }

    fn size(&self, name: &str) -> usize {
        self.number(name) as usize
    }

    /// A key of type INT or SHORT.
    fn int(&self, name: &str) -> i32 {
        self.integer(name) as i32
    }

    fn millis(&self, name: &str) -> Duration {
        Duration::from_millis(self.number(name))
    }
}

fn node_id(values: &mut BrokerValues) -> Result<i32, ConfigError> {
    let set = |values: &BrokerValues, name: &str| {
        values.set_value(name).and_then(|_| values.integer(name)).map(|id| id as i32)
    };
    let (node, broker) = (set(values, "node.id"), set(values, "broker.id"));
    let rejected = |name: &str, value: i32, reason: String| {
        Err(ConfigError::Rejected { name: name.to_owned(), value: value.to_string(), reason })
    };
    let id = match (node, broker) {
        (Some(id), None) => id,
        (None, Some(id)) if id >= 0 => id,
        (None, Some(id)) => {
            return rejected(
                "broker.id",
                id,
                "ids are not generated; for a single node set `broker.id=1`".to_owned(),
            );
        }
        (Some(id), Some(other)) if id == other => id,
        (Some(id), Some(other)) => {
            return rejected(
                "broker.id",
                other,
                format!("conflicts with node.id={id}; remove `broker.id`"),
            );
        }
        (None, None) => {
            return Err(ConfigError::Missing { name: "node.id", example: "1" });
        }
    };
    // As in Kafka, both keys report the id.
    for name in ["node.id", "broker.id"] {
        values.file.entry(name.to_owned()).or_insert_with(|| id.to_string());
    }
    Ok(id)
}

/// Only Kafka's two built-in replica selectors are supported; any other would be Java code.
fn selects_by_rack(values: &BrokerValues) -> Result<bool, ConfigError> {
    const PACKAGE: &str = "org.apache.kafka.common.replica.";
    let class = values.text("replica.selector.class").unwrap_or_default();
    match class.strip_prefix(PACKAGE) {
        Some("RackAwareReplicaSelector") => Ok(true),
        Some("LeaderSelector") => Ok(false),
        None if class.is_empty() => Ok(false),
        _ => Err(ConfigError::Rejected {
            name: "replica.selector.class".to_owned(),
            value: class,
            reason: format!(
                "Millrace does not load Java classes; to let consumers read from their own rack, \
                 set `replica.selector.class={PACKAGE}RackAwareReplicaSelector`"
            ),
        }),
    }
}

fn data_dir(values: &BrokerValues) -> Result<PathBuf, ConfigError> {
    let name = if values.set_value("log.dirs").is_some() { "log.dirs" } else { "log.dir" };
    match values.list(name).into_iter().find(|dir| !dir.is_empty()) {
        Some(first) => Ok(PathBuf::from(first)),
        None => Err(ConfigError::Missing { name: "log.dirs", example: "/var/lib/millrace" }),
    }
}

fn limits(v: &Reader<'_>) -> Limits {
    let buffer = |name: &str| usize::try_from(v.integer(name)).ok().filter(|&size| size > 0);
    let overrides = v.0.get(IP_OVERRIDES).and_then(ConnectionOverrides::parse);
    Limits {
        frame_bytes_max: v.size("socket.request.max.bytes"),
        frame_timeout: v.millis("millrace.frame.timeout.ms"),
        idle_timeout: match v.integer("connections.max.idle.ms") {
            // As in Kafka, a negative value disables the idle timeout.
            ..0 => Duration::MAX,
            _ => v.millis("connections.max.idle.ms"),
        },
        backlog: v.int("socket.listen.backlog.size"),
        connections_max: v.size("max.connections"),
        connections_per_ip_max: v.size("max.connections.per.ip"),
        connections_per_ip_overrides: overrides.unwrap_or_default(),
        connection_rate_max: v.int("max.connection.creation.rate") as u32,
        connection_requests_max: v.size("millrace.connection.requests.max"),
        connection_unsent_bytes_max: v.size("millrace.connection.unsent.bytes"),
        request_memory_bytes: v.size("millrace.request.memory.bytes"),
        request_partitions_max: v.size("millrace.request.partitions.max"),
        fetch_bytes_max: v.size("fetch.max.bytes"),
        fetch_sessions_max: v.size("max.incremental.fetch.session.cache.slots"),
        topic_partitions_page_max: v.size("max.request.partition.size.limit"),
        send_buffer_bytes: buffer("socket.send.buffer.bytes"),
        receive_buffer_bytes: buffer("socket.receive.buffer.bytes"),
        producer_ids_max: v.size("millrace.producer.ids.max"),
        producer_retry_window: v.millis("millrace.producer.retry.window.ms"),
    }
}
