//! State shared by all shards of a node.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use authentication::{NodeAuthentication, SettingError};
use config::NodeConfig;
use metadata::NodeId;
use security::QuotaBuckets;
use server::ConnectionLimits;

use crate::addresses::Addresses;
use crate::data_dir::Identity;
use crate::descriptors::Descriptors;
use crate::drives::Drives;
use crate::log_levels::LogLevels;
use crate::memory::{HostMemory, MemoryBudget};
use crate::metrics::NodeMetrics;
use crate::problems::Problems;
use crate::space_plan::SpacePlan;

/// See [`NodeContext::relay_nodes_min`].
const RELAY_NODES_MIN: usize = 9;
/// See [`NodeContext::replica_absence_ms_max`].
const REPLICA_ABSENCE_MS_MAX: i64 = 7 * 24 * 3_600_000;

/// The node's shared state. Read-only, except for a few flags and values that are set once.
#[derive(Debug)]
pub struct NodeContext {
    /// The configuration at startup.
    pub config: NodeConfig,
    /// The memory budget and its shares.
    pub memory: MemoryBudget,
    /// The directories of `log.dirs`. Valid once shard 0 has opened them.
    pub drives: Drives,
    /// Counters of all shards.
    pub metrics: NodeMetrics,
    /// What `millrace cluster health` reports about this node.
    pub problems: Problems,
    /// The log levels. Set before the shards start, by a process that has a log.
    pub log_levels: OnceLock<&'static LogLevels>,
    /// The version and commit of the binary. Set before the shards start.
    pub build: OnceLock<(&'static str, &'static str)>,
    /// Set when every shard serves, cleared when the node stops.
    pub ready: Arc<AtomicBool>,
    /// The HTTP requests that a shutdown waits for, before it clears `ready`.
    pub http_drain: Arc<crate::HttpDrain>,
    /// The identity in the data directory. Set once shard 0 has opened it.
    pub identity: OnceLock<Identity>,
    /// The id that the nodes of a new cluster agreed on during this run.
    pub cluster_id: OnceLock<String>,
    /// The listener addresses, resolved once before any socket is opened.
    pub addresses: OnceLock<Addresses>,
    /// Name and bound address of each listener, in configuration order. Set once shard 0 listens.
    pub bound: OnceLock<Vec<(String, std::net::SocketAddr)>>,
    /// The bound address of the schema registry, if this node serves it.
    pub registry_address: OnceLock<std::net::SocketAddr>,
    /// The bound address of the metrics port, if this node has one.
    pub metrics_address: OnceLock<std::net::SocketAddr>,
    /// The node is recovering from a lost majority (`broker/millrace/src/node/lost_majority.rs`). Valid once shard 0
    /// has opened the data directory.
    pub is_recovering_alone: AtomicBool,
    /// The cluster size from which the metadata leader relays leader announcements. It must be the
    /// same on all nodes, so only the simulator changes it.
    pub relay_nodes_min: AtomicUsize,
    /// How long compaction keeps expired tombstones and markers for an absent replica. Only the
    /// simulator changes it.
    pub replica_absence_ms_max: AtomicI64,
    /// Where a feature keeps the records before the local logs; only that feature knows its type.
    /// Set before the shards start, if the node has one.
    pub cold_store: OnceLock<Box<dyn std::any::Any + Send + Sync>>,
    /// The error that terminated the node.
    pub failure: OnceLock<String>,
    /// Connection limits, counted over all shards.
    pub connections: Arc<ConnectionLimits>,
    /// The usage of client quotas, counted over all shards.
    pub quota_buckets: QuotaBuckets,
    /// The file descriptor budget. Set before the shards start; if unset, generous defaults apply.
    pub descriptors: OnceLock<Descriptors>,
    /// The node starts sooner with the smallest WAL files. Unlike a configured size, they do not
    /// limit a batch. Set before the shards start, by an embedded node.
    pub wants_small_wal_files: AtomicBool,
    /// Set once shard 0 has opened the data directory.
    space: OnceLock<SpacePlan>,
    authentication: OnceLock<NodeAuthentication>,
    /// Called once, on shard 0, when the node is ready.
    pub on_ready: fn(&NodeContext),
}

impl NodeContext {
    /// Creates the context of a node with `shards` shards.
    pub fn new(
        mut config: NodeConfig,
        shards: usize,
        on_ready: fn(&NodeContext),
    ) -> Arc<NodeContext> {
        let memory = MemoryBudget::new(&config, shards, HostMemory::detect());
        memory.fit_config(&mut config);
        let limits = &config.limits;
        let connections = ConnectionLimits::new(
            limits.connections_max,
            limits.connections_per_ip_max,
            limits.address_overrides(),
        );
        connections.set_shared_memory_capacity(memory.shared_memory_connections_max());
        Arc::new(NodeContext {
            connections,
            drives: Drives::new(config.data_dir.clone(), config.drives.cordoned.clone()),
            quota_buckets: QuotaBuckets::default(),
            memory,
            config,
            metrics: NodeMetrics::new(shards),
            problems: Problems::default(),
            log_levels: OnceLock::new(),
            build: OnceLock::new(),
            ready: Arc::default(),
            http_drain: Arc::default(),
            identity: OnceLock::new(),
            cluster_id: OnceLock::new(),
            addresses: OnceLock::new(),
            bound: OnceLock::new(),
            registry_address: OnceLock::new(),
            metrics_address: OnceLock::new(),
            is_recovering_alone: AtomicBool::new(false),
            relay_nodes_min: AtomicUsize::new(RELAY_NODES_MIN),
            replica_absence_ms_max: AtomicI64::new(REPLICA_ABSENCE_MS_MAX),
            cold_store: OnceLock::new(),
            failure: OnceLock::new(),
            descriptors: OnceLock::new(),
            wants_small_wal_files: AtomicBool::new(false),
            space: OnceLock::new(),
            authentication: OnceLock::new(),
            on_ready,
        })
    }

    /// Reads the key stores and other security files. Blocks; call it before the shards start.
    pub fn load_authentication(&self) -> Result<(), SettingError> {
        let _ = self.authentication.set(NodeAuthentication::load(&self.config)?);
        Ok(())
    }

    /// The TLS and SASL configuration. It is loaded now if it was not before, so that a secured
    /// listener is never served without it.
    pub fn authentication(&self) -> &NodeAuthentication {
        let load = || NodeAuthentication::load(&self.config).expect("valid security settings");
        self.authentication.get_or_init(load)
    }

    /// Applies the file descriptor budget.
    pub fn limit_descriptors(&self, descriptors: Descriptors) {
        self.connections.set_descriptor_capacity(descriptors.connections);
        let _ = self.descriptors.set(descriptors);
    }

    /// Sizes the WAL and the reserve for a data volume of `volume_bytes`. The first call decides.
    pub fn plan_space(&self, volume_bytes: u64) -> &SpacePlan {
        let shards = self.metrics.shards.len();
        let is_small = self.wants_small_wal_files.load(Ordering::Relaxed);
        self.space.get_or_init(|| SpacePlan::new(&self.config, shards, volume_bytes, is_small))
    }

    /// The sizes of the WAL and the reserve.
    pub fn space(&self) -> &SpacePlan {
        self.plan_space(0)
    }

    /// `node.id`.
    pub fn node_id(&self) -> NodeId {
        NodeId(self.config.node_id)
    }

    /// Logs a fatal error, and records it if it is the first.
    pub fn fail(&self, reason: impl Into<String>) {
        let reason = reason.into();
        tracing::error!("{reason}");
        let _ = self.failure.set(reason);
    }

    /// Sets whether the node is serving.
    pub fn set_ready(&self, ready: bool) {
        self.ready.store(ready, Ordering::Relaxed);
    }

    /// True while the node serves.
    pub fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Relaxed)
    }

    /// True while the node serves and has not begun to stop.
    pub fn accepts_http(&self) -> bool {
        self.is_ready() && !self.http_drain.has_begun()
    }
}
