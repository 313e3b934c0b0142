//! The API layer of one shard.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use cluster::ClusterShard;
use cluster_link::LinkShard;
use context::pools::SESSION_PARTITION_BYTES;
use context::{ApiMetrics, ImageSubscriber, NodeContext, Router, ShardMetrics, Sharded};
use groups::GroupShard;
use metadata::{Image, ImageDelta};
use recovery::{DriveContents, LostNodes, Recovery};
use replica::ReplicaShard;
use runtime::shards::ShardId;
use server::{ConnectionId, RunningServer};
use share::ShareShard;
use transactions::Transactions;

use crate::client_telemetry::ClientTelemetry;
use crate::connection_moves::MovePolicy;
use crate::fetch::FetchSessions;
use crate::handlers::AutoCreations;
use crate::metadata_cache::MetadataCache;
use crate::quota_state::QuotaState;
use crate::rejections::RejectionLimiter;
use crate::response_memory::ResponseMemory;
use crate::table::APIS;
use crate::topic_rights::TopicRights;
use crate::unsupported::UnsupportedLog;

/// The state that the handlers of a shard share between requests.
pub struct ApiShard {
    /// This shard's number.
    pub id: ShardId,
    /// The number of shards of the node.
    pub count: usize,
    /// Read-only state shared by all shards of the node.
    pub node: Arc<NodeContext>,
    /// This shard's metrics.
    pub metrics: Arc<ShardMetrics>,
    /// The metrics of each row of the API table.
    pub(crate) api_metrics: Arc<[ApiMetrics]>,
    /// The partitions of this shard.
    pub replicas: Rc<ReplicaShard>,
    /// The metadata log and the other nodes.
    pub cluster: Rc<ClusterShard>,
    /// The group coordinators.
    pub groups: Rc<GroupShard>,
    pub(crate) transactions: Transactions,
    /// The share partitions, share sessions and share coordinators.
    pub share: Rc<ShareShard>,
    /// The links to other clusters.
    pub links: Rc<LinkShard>,
    pub(crate) drive_contents: Rc<DriveContents>,
    pub(crate) lost_nodes: Rc<LostNodes>,
    /// Used on shard 0 only.
    pub(crate) telemetry: ClientTelemetry,
    /// The listeners, while they accept connections.
    pub server: RefCell<Option<RunningServer>>,
    /// Fetch sessions of this shard's connections.
    pub(crate) sessions: RefCell<FetchSessions>,
    /// Bytes reserved for the responses that fetches are currently reading.
    pub(crate) response_bytes_reserved: Cell<usize>,
    pub(crate) topic_rights: TopicRights,
    pub(crate) metadata_cache: MetadataCache,
    pub(crate) response_memory: ResponseMemory,
    pub(crate) auto_creations: AutoCreations,
    pub(crate) quotas: QuotaState,
    pub(crate) move_policy: MovePolicy,
    pub(crate) rejections: RefCell<RejectionLimiter>,
    /// On shard 0: rate-limits the log of unsupported requests.
    pub(crate) unsupported: RefCell<UnsupportedLog>,
}

impl ApiShard {
    /// The layer above `groups`.
    pub fn new(
        cluster: &Rc<ClusterShard>,
        groups: &Rc<GroupShard>,
        transactions: &Transactions,
        recovery: &Recovery,
    ) -> Rc<ApiShard> {
        let replicas = &cluster.replicas;
        let sessions_max =
            (replicas.shard.node.config.limits.fetch_sessions_max / replicas.shard.count).max(1);
        let apis = || APIS.iter().map(|api| ApiMetrics::new(api.name)).collect();
        let shard = replicas.router().register(ApiShard {
            id: replicas.shard.id,
            count: replicas.shard.count,
            node: replicas.shard.node.clone(),
            metrics: replicas.shard.metrics.clone(),
            api_metrics: replicas.shard.metrics.apis.get_or_init(apis).clone(),
            replicas: replicas.clone(),
            cluster: cluster.clone(),
            groups: groups.clone(),
            transactions: transactions.clone(),
            share: ShareShard::new(cluster, groups),
            links: LinkShard::new(cluster, groups, crate::handlers::topics::create_topics::decide),
            lost_nodes: recovery.lost_nodes.clone(),
            drive_contents: recovery.drive_contents.clone(),
            telemetry: ClientTelemetry::new(&replicas.shard.node),
            server: RefCell::new(None),
            sessions: RefCell::new(FetchSessions::new(sessions_max).within(&replicas.shard.node)),
            topic_rights: TopicRights::default(),
            response_bytes_reserved: Cell::new(0),
            metadata_cache: MetadataCache::default(),
            response_memory: ResponseMemory::new(&replicas.shard.node.memory, APIS.len()),
            auto_creations: AutoCreations::default(),
            quotas: QuotaState::default(),
            move_policy: MovePolicy::default(),
            rejections: RefCell::default(),
            unsupported: RefCell::default(),
        });
        crate::in_process::register(&shard);
        shard
    }

    /// Brings the use of the pools up to date where no request does so.
    pub fn update_pools(&self) {
        let now_ms = runtime::time::wall_clock_ms();
        self.sessions.borrow_mut().update_holdings(now_ms.max(0) as u64);
        self.telemetry.receiver.borrow_mut().expire(now_ms);
        self.replicas.producers.report_usage();
    }

    /// The memory of this shard's fetch sessions, and of the last fetches of its connections.
    pub fn session_bytes(&self) -> usize {
        let sessions = self.sessions.borrow();
        (sessions.partitions() + sessions.last_fetches.used()) * SESSION_PARTITION_BYTES
    }

    /// Drops the last fetch of a connection that has left this shard.
    pub(crate) fn forget_last_fetch(&self, connection: ConnectionId) {
        self.sessions.borrow_mut().last_fetches.take(connection);
    }

    /// The image currently installed on this shard.
    pub fn image(&self) -> Arc<Image> {
        self.replicas.images.current()
    }
}

impl Sharded for ApiShard {
    fn router(&self) -> &Router {
        self.replicas.router()
    }
}

impl ImageSubscriber for ApiShard {
    fn image_installed(self: Rc<Self>, delta: &ImageDelta<'_>) {
        self.quotas.update(delta.image.security().quotas(), self.server.borrow().as_ref());
        self.metadata_cache.image_installed();
    }
}
