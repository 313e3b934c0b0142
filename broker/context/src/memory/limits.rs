//! The limits of each layer that follow from the memory budget.
//!
//! A budget only lowers a default, and never changes a configured value. Every limit has a floor
//! that admits one batch or request, so a node makes progress with any budget.

use config::NodeConfig;
use raft_group::RaftOptions;
use server::{CONNECTION_BYTES, TLS_CONNECTION_BYTES};

use super::budget::MemoryBudget;
use super::share::MemoryShare;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// The floor of the limits on Raft entries. The simulator's entries are small.
const LOG_BYTES_MIN: usize = if cfg!(simulation) { 16 * KIB } else { MIB };
/// The automatic shard count leaves each shard at least this much of the budget.
pub const SHARD_BYTES_MIN: usize = 64 * MIB;
/// With less per shard, the rounding to whole slabs could exceed the budget.
const SLAB_SHARD_BYTES_MIN: usize = 512 * MIB;
/// The memory of a replica that has been written and read, with its metadata.
pub const PARTITION_BYTES: usize = 4 * KIB;
/// The memory of one producer's state in one partition.
pub const PRODUCER_STATE_BYTES: usize = 256;
/// The most memory of one series of client telemetry, with its name and labels.
pub const TELEMETRY_SERIES_BYTES: usize = 2 * KIB;
/// More than the default of `max.connections.per.ip`, so one address cannot take all.
const CONNECTIONS_MIN: usize = 1_100;
/// The most memory that a node shares with local clients: 256 connections of release 0.3.
const SHARED_MEMORY_BYTES_MAX: usize = 256 * 516 * KIB;
/// The most memory of a peer's or an HTTP client's connection before its login.
const HANDSHAKE_BYTES: usize = 256 * KIB;
/// The caches of one kind fill this much on a node, even if no reader misses anything.
const CACHE_BASE_BYTES: usize = 512 * MIB;
/// A shard's part of that is enough for one flush, or for the reads in flight.
const SHARD_CACHE_BASE_BYTES_MIN: usize = 32 * MIB;
/// A batch may expand to this size even if a shard's share of memory is smaller.
const EXPANSION_BYTES_MIN: usize = 32 << 20;

impl MemoryBudget {
    /// Whether the node should give up speed to keep resident memory close to the bytes in use.
    pub fn is_tight(&self) -> bool {
        self.per_shard_bytes() < SLAB_SHARD_BYTES_MIN
    }

    /// The default of `millrace.node.partitions.max`.
    pub fn partitions_max(&self) -> usize {
        (self.bytes(MemoryShare::Partitions) / PARTITION_BYTES).clamp(1, i32::MAX as usize)
    }

    /// Lowers the defaults of `config` to this budget.
    pub fn fit_config(&self, config: &mut NodeConfig) {
        let limits = self.key_limits(config);
        config.lower_defaults(&limits);
    }

    fn key_limits(&self, config: &NodeConfig) -> [(&'static str, usize); 12] {
        let share = |share| self.shard_bytes(share);
        let producers = share(MemoryShare::ClientState) / PRODUCER_STATE_BYTES;
        let named_partitions =
            (self.per_shard_bytes() / PARTITION_BYTES).max(self.partitions_max());
        let connections = self.unshared_connection_bytes(config) / CONNECTION_BYTES;
        let series = self.bytes(MemoryShare::ClientState) / 2 / TELEMETRY_SERIES_BYTES;
        [
            // Unflushed batches take up to this much; see `flushed_cache_bytes_max`.
            ("millrace.tail.cache.bytes", (share(MemoryShare::TailCache) / 2).max(MIB)),
            // Complete and partial requests together take up to twice this much.
            ("millrace.request.memory.bytes", (share(MemoryShare::Requests) / 2).max(MIB)),
            // One request per shard may exceed the share.
            ("socket.request.max.bytes", (self.per_shard_bytes() / 4).max(8 * MIB)),
            ("millrace.request.partitions.max", named_partitions.max(20_000)),
            ("millrace.connection.unsent.bytes", (share(MemoryShare::Responses) / 16).max(MIB)),
            ("millrace.replica.lag.max.bytes", (share(MemoryShare::Wal) / 2).max(2 * MIB)),
            ("millrace.producer.ids.max", producers.max(10_000)),
            ("max.connections", connections.max(CONNECTIONS_MIN)),
            ("millrace.node.partitions.max", self.partitions_max()),
            ("millrace.telemetry.series.max", series.max(1_000)),
            // Unless the key is set, uploads take their part of the share first.
            ("millrace.remote.cache.bytes", share(MemoryShare::Remote).max(MIB)),
            ("millrace.allocator.cache.bytes", if self.is_tight() { 0 } else { usize::MAX }),
        ]
    }

    fn unshared_connection_bytes(&self, config: &NodeConfig) -> usize {
        let has_socket = !config.socket_listeners.is_empty();
        let shared = if has_socket { self.shared_memory_bytes_max() } else { 0 };
        self.bytes(MemoryShare::Connections) - shared
    }

    /// The memory of all idle client connections, unless `max.connections` is set.
    pub(crate) fn connection_bytes_max(&self, config: &NodeConfig) -> usize {
        self.unshared_connection_bytes(config).max(CONNECTIONS_MIN * TLS_CONNECTION_BYTES)
    }

    /// Warnings about configured values that let the node exceed the budget.
    pub fn warnings(&self, config: &NodeConfig) -> Vec<String> {
        let budget_mib = self.total_bytes() / MIB;
        let mut warnings = Vec::new();
        let mut protocols =
            config.listeners.iter().filter_map(|it| config.values.security_protocol(&it.name));
        let has_tls = protocols.any(|protocol| protocol.tls);
        for (name, mut fitting) in self.key_limits(config) {
            // A configured limit admits that many connections even if all use TLS.
            if name == "max.connections" && has_tls {
                fitting = self.connection_bytes_max(config) / TLS_CONNECTION_BYTES;
            }
            let configured = config.values.set_value(name).and_then(|it| it.trim().parse().ok());
            if let Some(configured) = configured.filter(|it: &usize| *it > fitting) {
                warnings.push(format!(
                    "{name}={configured} lets the node exceed its memory budget of {budget_mib} \
                     MiB; lower it to {fitting}, or raise millrace.memory.bytes"
                ));
            }
        }
        if self.per_shard_bytes() < SHARD_BYTES_MIN / 2 {
            warnings.push(format!(
                "the memory budget of {budget_mib} MiB leaves each shard less than {} MiB, so the \
                 node may exceed it; lower millrace.shards, or raise millrace.memory.bytes",
                SHARD_BYTES_MIN / 2 / MIB
            ));
        }
        warnings
    }

    /// `options` with queues and windows that fit a shard's part of the WAL share.
    pub fn fit_raft(&self, options: RaftOptions) -> RaftOptions {
        let share = self.shard_bytes(MemoryShare::Wal);
        // Without slabs, a frame above 4 MiB is copied whenever it grows.
        let window = if self.is_tight() { (share / 8).clamp(MIB, 4 * MIB) } else { usize::MAX };
        RaftOptions {
            window_bytes_max: options.window_bytes_max.min(window),
            queued_bytes_max: options.queued_bytes_max.min((share / 4).max(2 * LOG_BYTES_MIN)),
            peer_log_bytes_max: options.peer_log_bytes_max.min(self.retained_log_bytes_max()),
            ..options
        }
    }

    /// The size up to which a shard's cache grows without misses.
    fn cache_base_bytes(&self) -> usize {
        (CACHE_BASE_BYTES / self.shards).max(SHARD_CACHE_BASE_BYTES_MIN)
    }

    /// The size to which a flush shrinks a shard's tail caches, until readers miss what it evicts.
    /// A cache that is touched in advance, or has a configured size, is used in full.
    pub fn flushed_cache_base_bytes(&self, config: &NodeConfig) -> usize {
        let bytes_max = self.flushed_cache_bytes_max(config);
        if has_fixed_tail_cache(config) {
            return bytes_max;
        }

        // The rest is for the batches that arrive before the next flush.
        bytes_max.min(self.cache_base_bytes() / 4 * 3)
    }

    /// The limit on the growth of a shard's flushed tail caches. By default that is the share, less
    /// the room for unflushed batches, which on a follower may exceed their limit. With the latency
    /// tuning the caches stay within the memory that was touched.
    pub fn flushed_cache_bytes_max(&self, config: &NodeConfig) -> usize {
        let half = config.tail_cache_bytes / 2;
        match has_fixed_tail_cache(config) {
            true => half,
            false => self.shard_bytes(MemoryShare::TailCache).saturating_sub(3 * half).max(half),
        }
    }

    /// The size to which a shard's read cache fills without misses: room for the reads in flight.
    pub fn read_cache_base_bytes(&self) -> usize {
        self.read_cache_bytes_min().min(self.cache_base_bytes())
    }

    /// The size to which a shard's read cache may always grow.
    pub fn read_cache_bytes_min(&self) -> usize {
        (self.per_shard_bytes() / if self.is_tight() { 32 } else { 8 }).min(128 * MIB)
    }

    /// The limit on a shard's read cache while the rest of the node has `other_bytes` resident.
    /// The caches take up to a quarter of the budget, out of what is unused below three quarters.
    pub fn read_cache_bytes_max(&self, config: &NodeConfig, other_bytes: usize) -> usize {
        let used_sixteenths = other_bytes.div_ceil(self.total_bytes().div_ceil(16));
        let sixteenths = match config.is_tuned_for_latency || self.is_tight() {
            true => 0,
            false => 12usize.saturating_sub(used_sixteenths).min(4),
        };
        (self.per_shard_bytes() / 16 * sixteenths).max(self.read_cache_bytes_min())
    }

    /// The size of the cache whose memory a shard touches before the node is ready.
    pub fn touched_cache_bytes(&self, config: &NodeConfig) -> usize {
        // Slabs and heap together take three times as much.
        let fitting = config.tail_cache_bytes.min(self.per_shard_bytes() / 6);
        if config.is_tuned_for_latency { fitting } else { 0 }
    }

    /// The largest request that is decoded into structures, which take up to eight times its size.
    pub fn decoded_request_bytes_max(&self) -> usize {
        (self.per_shard_bytes() / 32).max(2 * MIB)
    }

    /// The most array elements in a decoded request. Each may cost a result in the response.
    pub fn request_elements_max(&self) -> usize {
        (self.per_shard_bytes() / (2 * KIB)).max(self.partitions_max()).max(20_000)
    }

    /// The size at which a response that repeats stored state, as DescribeConfigs does, is cut off.
    pub fn listing_bytes_max(&self) -> usize {
        (self.per_shard_bytes() / 8).clamp(8 * MIB, 256 * MIB)
    }

    /// The memory of the cluster's ACLs, roles, SCRAM credentials and quotas.
    pub fn access_state_bytes_max(&self) -> usize {
        (self.total_bytes() / 8).max(8 * MIB)
    }

    /// The memory of the cluster's delegation tokens, of which each node holds one copy.
    pub fn tokens_bytes_max(&self) -> usize {
        (self.bytes(MemoryShare::ClientState) / 2).max(4 * MIB)
    }

    /// The bytes that a shard's client connections may hold before their login.
    pub fn login_bytes_max(&self) -> usize {
        (self.shard_bytes(MemoryShare::Connections) / 2).max(2 * MIB)
    }

    /// How many peers may be in their handshake on a shard, at most `default`.
    pub fn peer_handshakes_max(&self, default: usize) -> usize {
        default.min((self.shard_bytes(MemoryShare::Peers) / HANDSHAKE_BYTES).max(16))
    }

    /// The size to which a batch may expand, at most `default`.
    pub fn decompressed_bytes_max(&self, default: usize) -> usize {
        default.min(self.shard_bytes(MemoryShare::Compression).max(EXPANSION_BYTES_MIN))
    }

    /// How many connections an HTTP port may have, at most `default`.
    pub fn http_connections_max(&self, default: usize) -> usize {
        default.min((self.bytes(MemoryShare::Connections) / HANDSHAKE_BYTES).max(32))
    }

    /// The bytes of request bodies that an HTTP port may hold, at most `default`.
    pub fn http_bodies_bytes_max(&self, default: usize) -> usize {
        default.min(self.bytes(MemoryShare::Requests) / 4)
    }

    /// The bytes of flushed Raft entries that a shard keeps for replicas outside the ISR.
    pub fn retained_log_bytes_max(&self) -> usize {
        (self.shard_bytes(MemoryShare::Wal) / 2).max(LOG_BYTES_MIN)
    }

    /// The bytes that a shard may queue for one peer, at most `default`.
    pub fn peer_queue_bytes_max(&self, default: usize) -> usize {
        default.min(self.shard_bytes(MemoryShare::Peers).max(4 * MIB))
    }

    /// The memory that the node shares with local clients: a quarter of the connections' share.
    pub fn shared_memory_bytes_max(&self) -> usize {
        (self.bytes(MemoryShare::Connections) / 4).min(SHARED_MEMORY_BYTES_MAX)
    }

    /// How many items of `item_bytes` one kind of client state may have on a shard, at most
    /// `default`. Each kind may fill half of the share, since few nodes have much of every kind.
    pub fn client_items_max(&self, item_bytes: usize, default: usize) -> usize {
        default.min((self.shard_bytes(MemoryShare::ClientState) / 2).max(MIB) / item_bytes)
    }
}

fn has_fixed_tail_cache(config: &NodeConfig) -> bool {
    config.is_tuned_for_latency || config.values.set_value("millrace.tail.cache.bytes").is_some()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::memory::HostMemory;

    fn fitted(settings: &str, shards: usize) -> (MemoryBudget, NodeConfig) {
        let text = format!("node.id=1\nlog.dirs=/x\n{settings}");
        let mut config = NodeConfig::from_properties(&text).unwrap().0;
        let host = HostMemory { ram_bytes: 32 << 30, cgroup_bytes: None };
        let budget = MemoryBudget::new(&config, shards, host);
        budget.fit_config(&mut config);
        (budget, config)
    }

    #[test]
    fn a_large_budget_keeps_the_defaults_and_has_room_for_300_000_partitions() {
        let (budget, config) = fitted("", 2);
        assert_eq!(config.tail_cache_bytes, 128 * MIB);
        assert_eq!(config.limits.request_memory_bytes, 256 * MIB);
        assert_eq!(config.limits.connections_max, 10_000);
        assert!(config.node_partitions_max > Some(300_000));
        assert!(!budget.is_tight() && budget.warnings(&config).is_empty());
    }

    #[test]
    fn a_small_budget_lowers_defaults_also_after_a_dynamic_change() {
        let (budget, config) = fitted("millrace.memory.bytes=268435456", 2);
        assert!(budget.is_tight() && budget.warnings(&config).is_empty());
        for config in [NodeConfig::with_values(config.values.clone()).unwrap(), config] {
            assert_eq!(config.tail_cache_bytes / MIB, 8);
            assert_eq!(config.limits.request_memory_bytes / MIB, 5);
            assert_eq!(config.node_partitions_max, Some(10_485));
        }
    }

    #[test]
    fn the_cache_grows_with_the_budget_and_the_flush_backlog_does_not() {
        let sizes_mib = |settings| {
            let (budget, config) = fitted(settings, 2);
            (config.tail_cache_bytes / MIB, budget.flushed_cache_bytes_max(&config) / MIB)
        };
        assert_eq!(sizes_mib("millrace.memory.bytes=268435456"), (8, 4));
        assert_eq!(sizes_mib("millrace.memory.bytes=17179869184"), (128, 954));
        assert_eq!(sizes_mib("millrace.tuning=latency"), (128, 64));
        assert_eq!(sizes_mib("millrace.tail.cache.bytes=4194304"), (4, 2));
    }

    #[test]
    fn without_misses_each_kind_of_cache_takes_at_most_512_mib_of_a_node() {
        let bases_mib = |settings: &str, shards| {
            let (budget, config) =
                fitted(&format!("{settings}\nmillrace.memory.bytes=68719476736"), shards);
            let bases = [budget.flushed_cache_base_bytes(&config), budget.read_cache_base_bytes()];
            bases.map(|bytes| bytes * shards / MIB)
        };
        assert_eq!(bases_mib("", 1), [384, 128]);
        assert_eq!(bases_mib("", 16), [384, 512]);
        assert_eq!(bases_mib("millrace.tuning=latency", 16), [1024, 512]);
        assert_eq!(bases_mib("millrace.tail.cache.bytes=2147483648", 1), [1024, 128]);
    }

    #[test]
    fn the_read_cache_shrinks_as_the_rest_of_the_node_grows() {
        let sizes_mib = |settings| {
            let (budget, config) = fitted(settings, 2);
            [0, 8, 10, 12, 20].map(|gib| budget.read_cache_bytes_max(&config, gib << 30) / MIB)
        };
        assert_eq!(sizes_mib("millrace.memory.bytes=17179869184"), [2048, 2048, 1024, 128, 128]);
        assert_eq!(sizes_mib("millrace.memory.bytes=268435456"), [4; 5]);
        assert_eq!(sizes_mib("millrace.tuning=latency"), [128; 5]);
    }

    #[test]
    fn a_tls_listener_does_not_lower_the_limit_on_connections() {
        let connections_max = |listeners: &str| {
            let text = format!("millrace.memory.bytes=268435456\nlisteners={listeners}");
            fitted(&text, 1).1.limits.connections_max
        };
        assert_eq!(connections_max("PLAINTEXT://:9092"), 5_242);
        assert_eq!(connections_max("PLAINTEXT://:9092,SSL://:9093"), 5_242);
    }

    fn advanced_keys() -> impl Iterator<Item = &'static config::Key> {
        config::broker_keys().filter(|key| key.advanced)
    }

    #[test]
    fn the_advanced_keys_are_the_own_keys_that_the_budget_decides() {
        let (budget, config) = fitted("", 2);
        let decided = budget.key_limits(&config).map(|(name, _)| name);
        let own = decided.into_iter().filter(|name| name.starts_with("millrace."));
        let advanced: BTreeSet<_> = advanced_keys().map(|key| key.name).collect();
        assert_eq!(advanced, own.collect());
    }

    #[test]
    fn every_advanced_default_follows_the_budget() {
        let (large, small) = (fitted("", 2).1, fitted("millrace.memory.bytes=134217728", 2).1);
        for key in advanced_keys() {
            let of = |config: &NodeConfig| config.values.get(key.name).unwrap().parse::<u64>();
            assert!(of(&small).unwrap() < of(&large).unwrap(), "{}", key.name);
            assert!(key.default.is_none() || key.default == large.values.get(key.name));
        }
        assert_eq!((small.allocator_cache_bytes, large.allocator_cache_bytes), (0, 4 * MIB));
        assert_eq!((small.remote.cache_bytes / MIB, large.remote.cache_bytes / MIB), (3, 64));
        assert_eq!(config::TelemetryConfig::of(&small.values).series_max, 2_621);
    }

    #[test]
    fn every_advanced_key_that_is_set_wins_with_a_warning() {
        let set: String = advanced_keys().map(|key| [key.name, "=33554432\n"].concat()).collect();
        let (budget, config) = fitted(&format!("{set}millrace.memory.bytes=134217728"), 2);
        assert!(advanced_keys().all(|key| config.values.get(key.name) == Some("33554432")));
        let typed =
            [config.tail_cache_bytes, config.allocator_cache_bytes, config.remote.cache_bytes];
        assert_eq!(typed, [32 * MIB; 3]);
        assert_eq!(budget.warnings(&config).len(), advanced_keys().count());
    }

    #[test]
    fn a_configured_value_is_used_as_it_is_with_a_warning() {
        let text = "millrace.memory.bytes=268435456\nmillrace.request.memory.bytes=134217728";
        let (budget, config) = fitted(text, 2);
        assert_eq!(config.limits.request_memory_bytes, 128 * MIB);
        let warnings = budget.warnings(&config);
        assert!(matches!(&warnings[..], [only] if only.starts_with("millrace.request.memory")));
    }
}
