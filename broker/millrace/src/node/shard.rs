//! Wires the layers of one shard.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use api::ApiShard;
use cluster::ClusterShard;
use cluster::PeerTransport;
use context::{NodeContext, Router, ShardMetrics, Sharded};
use coordinator_runtime::{GroupShard, TransactionShard, start_transactions};
use local_store::wal::Wal;
use metadata::Image;
use monitoring::MonitorShard;
use recovery::Recovery;
use remote_catalog::CatalogWriter;
use replica::ReplicaShard;
use runtime::shards::ShardId;
use runtime::task::Class;
use schema_validation::SchemaValidator;
use server::Server;
use upkeep::Upkeep;

use super::connection_limits::resolve_connection_overrides;
use super::security;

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
    pub transactions: Rc<TransactionShard>,
    pub api: Rc<ApiShard>,
    pub monitor: Rc<MonitorShard>,
    pub catalog: Rc<CatalogWriter>,
    pub schemas: Rc<SchemaValidator>,
    /// The listeners, between binding them and accepting connections.
    pub bound_server: RefCell<Option<Server>>,
}

impl Shard {
    /// A shard without groups or partitions, writing to `wal`.
    pub fn new(router: Rc<Router>, node: Arc<NodeContext>, wal: Rc<Wal>) -> Rc<Shard> {
        let replicas = ReplicaShard::new(&router, node, wal);
        let cluster = ClusterShard::new(&replicas);
        let upkeep = Upkeep::new(&cluster);
        let recovery = Recovery::new(&cluster);
        let groups = GroupShard::new(&cluster);
        let transactions = start_transactions(&cluster);
        let api = ApiShard::new(&groups, &recovery);
        let shard = router.register(Shard {
            id: replicas.id,
            count: replicas.count,
            node: replicas.node.clone(),
            metrics: replicas.metrics.clone(),
            router: router.clone(),
            schemas: SchemaValidator::new(&cluster),
            replicas,
            cluster,
            upkeep,
            recovery,
            monitor: MonitorShard::new(&groups),
            catalog: CatalogWriter::new(&groups),
            groups,
            transactions,
            api,
            bound_server: RefCell::new(None),
        });
        if let Some(peers) = shard.node.authentication().peers(security::accounts(&shard)) {
            shard.cluster.peers.set_security(peers);
        }
        shard.replicas.connect(&shard.cluster);
        shard.replicas.append_check.set(Rc::downgrade(&shard.schemas) as _);
        // The log names a change before its effects.
        shard.replicas.subscribe(&shard.monitor);
        // Lower layers first: a coordinator that starts for an image may call the peers that it names.
        shard.replicas.subscribe(&shard.cluster.peers);
        shard.replicas.subscribe(&shard.groups);
        shard.replicas.subscribe(&shard.transactions);
        shard.replicas.subscribe(&shard.api.share.coordinators);
        shard.replicas.subscribe(&shard.api.links);
        shard.replicas.subscribe(&shard.api);
        shard.replicas.subscribe(&shard.catalog);
        shard.replicas.subscribe(&shard);
        shard
    }

    /// Starts the tasks that live as long as the shard. The first keeps every service alive.
    pub fn start_tasks(self: &Rc<Self>) {
        runtime::allocator::enable_cache(self.node.config.allocator_cache_bytes);
        self.spawn(Class::Latency, |shard| async move { shard.router.receive().await });
        self.replicas.group_host.start(PeerTransport::new(&self.cluster.peers));
        self.upkeep.start();
        self.replicas.start_pending_features();
        self.catalog.start();
        resolve_connection_overrides(self);
    }

    pub fn image(&self) -> Arc<Image> {
        self.replicas.image()
    }
}

impl Sharded for Shard {
    fn router(&self) -> &Router {
        &self.router
    }
}
