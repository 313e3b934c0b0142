//! Wires the layers of one shard.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use api::ApiShard;
use cluster::ClusterShard;
use cluster::PeerTransport;
use context::{NodeContext, Router, ShardContext, ShardMetrics, Sharded};
use groups::{GroupService, GroupShard};
use local_store::wal::Wal;
use metadata::Image;
use monitoring::MonitorShard;
use partition::DecodeColdLog;
use recovery::Recovery;
use replica::ReplicaShard;
use runtime::shards::ShardId;
use runtime::task::Class;
use schema_validation::SchemaValidator;
use server::Server;
use tiering::{StoreClient, TieringShard};
use transactions::Transactions;
use upkeep::Upkeep;

use super::connection_limits::resolve_connection_overrides;
use super::security;

/// Reads the features' fields of a checkpoint, before a shard exists.
pub const DECODE_COLD_LOG: DecodeColdLog = tiering::decode_remote_log;

/// The services of one core. It owns them; they reach the layers above through weak references.
pub struct Shard {
    pub id: ShardId,
    pub count: usize,
    pub node: Arc<NodeContext>,
    pub metrics: Arc<ShardMetrics>,
    pub router: Rc<Router>,
    pub replicas: Rc<ReplicaShard>,
    pub cluster: Rc<ClusterShard>,
    pub upkeep: Upkeep,
    pub recovery: Recovery,
    pub groups: Rc<GroupShard>,
    pub transactions: Transactions,
    pub api: Rc<ApiShard>,
    pub monitor: Rc<MonitorShard>,
    pub tiering: TieringShard,
    pub schemas: Rc<SchemaValidator>,
    /// The listeners, between binding them and accepting connections.
    pub bound_server: RefCell<Option<Server>>,
}

impl Shard {
    /// A shard without groups or partitions, writing to `wal`.
    pub fn new(context: ShardContext, wal: Rc<Wal>, store: Option<StoreClient>) -> Rc<Shard> {
        let router = context.router.clone();
        let replicas = ReplicaShard::new(context, wal);
        let cluster = ClusterShard::new(&replicas);
        let upkeep = Upkeep::new(&cluster);
        let recovery = Recovery::new(&cluster);
        let groups = GroupService::runtime(&cluster);
        let transactions = Transactions::new(&cluster, &groups);
        let tiering = TieringShard::new(&cluster, &groups, &recovery.remote_logs, store);
        let api = ApiShard::new(&cluster, &groups, &transactions, &recovery);
        let shard = router.register(Shard {
            id: replicas.shard.id,
            count: replicas.shard.count,
            node: replicas.shard.node.clone(),
            metrics: replicas.shard.metrics.clone(),
            router: router.clone(),
            schemas: SchemaValidator::new(&cluster),
            monitor: MonitorShard::new(&cluster, &groups),
            replicas,
            cluster,
            upkeep,
            recovery,
            tiering,
            groups,
            transactions,
            api,
            bound_server: RefCell::new(None),
        });
        if let Some(peers) = shard.node.authentication().peers(security::accounts(&shard)) {
            shard.cluster.peers.set_security(peers);
        }
        shard.replicas.events.set(Rc::downgrade(&shard.cluster.events) as _);
        shard.replicas.append_check.set(Rc::downgrade(&shard.schemas) as _);
        // The log names a change before its effects.
        shard.replicas.images.subscribe(&shard.monitor);
        // Lower layers first: a coordinator that starts for an image may call the peers that it names.
        shard.replicas.images.subscribe(&shard.cluster.peers);
        shard.replicas.images.subscribe(&shard.groups);
        shard.replicas.images.subscribe(&shard.transactions.coordinators);
        shard.replicas.images.subscribe(&shard.api.share.coordinators);
        shard.replicas.images.subscribe(&shard.api.links);
        shard.replicas.images.subscribe(&shard.api);
        shard.replicas.images.subscribe(&shard.tiering.catalog);
        shard.replicas.images.subscribe(&shard);
        shard
    }

    /// Lets the features of all shards save their state; the first step of a graceful shutdown.
    pub async fn flush_features(&self) {
        self.tiering.catalog.flush_all_shards().await;
    }

    /// Starts the tasks that live as long as the shard. The first keeps every service alive.
    pub fn start_tasks(self: &Rc<Self>) {
        runtime::allocator::enable_cache(self.node.config.allocator_cache_bytes);
        self.spawn(Class::Latency, |shard| async move { shard.router.receive().await });
        self.replicas.group_host.start(PeerTransport::new(&self.cluster.peers));
        self.spawn(Class::Latency, |shard| async move {
            replica::upgrade_wal(&shard.replicas.images, &shard.replicas.wal).await;
        });
        self.upkeep.start();
        self.replicas.transactions.run_gauges();
        self.tiering.catalog.start();
        resolve_connection_overrides(self);
    }

    pub fn image(&self) -> Arc<Image> {
        self.replicas.images.current()
    }
}

impl Sharded for Shard {
    fn router(&self) -> &Router {
        &self.router
    }
}
