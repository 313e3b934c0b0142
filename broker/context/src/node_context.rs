//! State shared by all shards of a node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use authentication::NodeAuthentication;
use config::NodeConfig;
use metadata::NodeId;
use security::QuotaBuckets;
use server::ConnectionLimits;

use crate::checked_clock::CheckedClock;
use crate::copy_bucket::CopyBucket;
use crate::disk_lag::DiskLag;
use crate::drives::Drives;
use crate::memory::{HostMemory, MemoryBudget};
use crate::metrics::NodeMetrics;
use crate::node_setup::NodeSetup;
use crate::pools::Pools;
use crate::problems::Problems;

/// Renders the page `/metrics` for the request handlers, which cannot depend on the HTTP server.
pub trait MetricsPage: std::fmt::Debug + Send + Sync {
    /// The page with the latest snapshot. It takes too long for a shard's thread.
    fn render(&self, node: &NodeContext) -> String;
}

/// The node's shared state. Read-only, except for counters, flags, and what the running node learns
/// once: its cluster, the ports that the system chose, and its failure.
#[derive(Debug)]
pub struct NodeContext {
    /// The configuration at startup.
    pub config: NodeConfig,
    /// What was resolved and loaded for it.
    pub setup: NodeSetup,
    /// The memory budget and its shares.
    pub memory: MemoryBudget,
    /// The directories of `log.dirs`. Valid once shard 0 has opened them.
    pub drives: Drives,
    /// How far the writes of this node and of its peers lag.
    pub disk_lag: DiskLag,
    /// The time by which data expires.
    pub clock: CheckedClock,
    /// Counters of all shards.
    pub metrics: NodeMetrics,
    /// What `millrace cluster health` reports about this node.
    pub problems: Problems,
    /// What will become a problem unless an operator acts. The cluster still counts as healthy.
    pub warnings: Problems,
    /// Set when every shard serves, cleared when the node stops.
    pub ready: Arc<AtomicBool>,
    /// The HTTP requests that a shutdown waits for, before it clears `ready`.
    pub http_drain: Arc<crate::HttpDrain>,
    /// The id in the data directory, or the one that the nodes of a new cluster have agreed on.
    pub cluster_id: OnceLock<String>,
    /// Name and bound address of each listener, in configuration order. Set once shard 0 listens.
    pub bound: OnceLock<Vec<(String, std::net::SocketAddr)>>,
    /// The bound address of the schema registry, if this node serves it.
    pub registry_address: OnceLock<std::net::SocketAddr>,
    /// The bound address of the metrics port, if this node has one.
    pub metrics_address: OnceLock<std::net::SocketAddr>,
    /// Set before the shards start, whether or not the node has a metrics port.
    pub metrics_page: OnceLock<Box<dyn MetricsPage>>,
    /// The node is recovering from a lost majority (`broker/millrace/src/node/lost_majority.rs`). Valid once shard 0
    /// has opened the data directory.
    pub is_recovering_alone: AtomicBool,
    /// The error that terminated the node.
    pub failure: OnceLock<String>,
    /// Connection limits, counted over all shards.
    pub connections: Arc<ConnectionLimits>,
    /// The usage of client quotas, counted over all shards.
    pub quota_buckets: QuotaBuckets,
    /// The replication throttle of the leader side and the follower side, counted over all shards.
    pub copy_buckets: [CopyBucket; 2],
    /// The state that clients have created, counted over all shards.
    pub pools: Pools,
}

impl NodeContext {
    /// Creates the context of a node.
    pub fn new(mut config: NodeConfig, setup: NodeSetup) -> Arc<NodeContext> {
        let shards = setup.shards;
        let memory = MemoryBudget::new(&config, shards, HostMemory::detect());
        memory.fit_config(&mut config);
        let connections =
            ConnectionLimits::with_rules(crate::connection_rules(&config, &memory, &setup));
        connections.set_shared_memory_capacity(memory.shared_memory_bytes_max());
        Arc::new(NodeContext {
            connections,
            drives: Drives::new(config.data_dir.clone(), config.drives.cordoned.clone()),
            disk_lag: DiskLag::new(shards),
            clock: CheckedClock::default(),
            quota_buckets: QuotaBuckets::default(),
            copy_buckets: Default::default(),
            pools: Pools::new(&config, &memory, shards),
            memory,
            config,
            metrics: NodeMetrics::new(shards),
            problems: Problems::default(),
            warnings: Problems::default(),
            ready: Arc::default(),
            http_drain: Arc::default(),
            cluster_id: OnceLock::new(),
            bound: OnceLock::new(),
            registry_address: OnceLock::new(),
            metrics_address: OnceLock::new(),
            metrics_page: OnceLock::new(),
            is_recovering_alone: AtomicBool::new(false),
            failure: OnceLock::new(),
            setup,
        })
    }

    /// The TLS and SASL configuration.
    pub fn authentication(&self) -> &NodeAuthentication {
        &self.setup.authentication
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

    /// True once the node has begun a requested stop.
    pub fn is_stopping(&self) -> bool {
        self.http_drain.has_begun()
    }

    /// True while the node serves and has not begun to stop.
    pub fn accepts_http(&self) -> bool {
        self.is_ready() && !self.is_stopping()
    }
}
