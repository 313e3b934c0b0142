//! The share group layer of one shard, and the lookups that all its services need.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use cluster::{ClusterShard, MetadataWriter, Peers};
use config::{GroupOverrides, ShareGroupConfig, ShareNodeConfig};
use context::{Images, LogRateLimiter, Router, ShardContext, Sharded};
use groups::GroupShard;
use metadata::{ConfigResource, PartitionId, TopicId};
use record::Scratch;
use replica::{
    Appender, OffsetLookup, Partition, PartitionReader, Partitions, ReadError, Subscriptions,
    TrafficCounters,
};
use runtime::shards::ShardId;
use runtime::time::Instant;
use share_coordinator::{PartitionKey, ShareSessions};

use crate::hosted::Hosted;
use crate::share_state::{ShareStateService, ShareStateShard};

/// A partition and a group id.
type HostedKey = (PartitionId, Arc<str>);

/// A member of a share group. Its ids are the key of its session and own its locks.
#[derive(Clone, Debug)]
pub struct Member {
    pub group_id: Arc<str>,
    pub member_id: Arc<str>,
    /// The shard whose shard-direct port the member is talking to. To the client each such port is
    /// a broker, with a session of its own.
    pub direct_shard: Option<ShardId>,
}

/// The share partitions and share sessions of one shard.
pub struct ShareShard {
    /// The share coordinators of this shard.
    pub coordinators: Rc<ShareStateShard>,
    pub(crate) groups: Rc<GroupShard>,
    pub(crate) context: ShardContext,
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) traffic: Rc<TrafficCounters>,
    pub(crate) subscriptions: Rc<Subscriptions>,
    pub(crate) reader: Rc<PartitionReader>,
    pub(crate) lookups: Rc<OffsetLookup>,
    pub(crate) scratch: Rc<RefCell<Scratch>>,
    pub(crate) appender: Rc<Appender>,
    pub(crate) peers: Rc<Peers>,
    pub(crate) metadata_writer: Rc<MetadataWriter>,
    pub(crate) config: ShareNodeConfig,
    /// Each is owned by its task. It refers to this shard, which a cycle would never free.
    pub(crate) hosted: RefCell<BTreeMap<HostedKey, Weak<Hosted>>>,
    /// Each session has the id of the connection that opened it.
    pub(crate) sessions: RefCell<ShareSessions<u64>>,
    /// This shard's connections that have opened a session.
    pub(crate) session_connections: RefCell<BTreeSet<u64>>,
    pub(crate) dead_letter_log: LogRateLimiter,
    pub(crate) topic_creation_log: LogRateLimiter,
    /// Resolved configs by group id, for the image with version `configs_version`. Groups without
    /// overrides share the entry of the empty id, which bounds the map.
    configs: RefCell<BTreeMap<String, Rc<ShareGroupConfig>>>,
    configs_version: Cell<u64>,
    wakes: Cell<u64>,
    created: Instant,
}

impl ShareShard {
    /// The layer above `groups`. The caller subscribes [`Self::coordinators`] to images.
    pub fn new(cluster: &ClusterShard, groups: &Rc<GroupShard>) -> Rc<ShareShard> {
        let replicas = &cluster.replicas;
        let pools = &replicas.shard.node.pools;
        let sessions = ShareSessions::new(
            pools.share_sessions.clone(),
            pools.share_session_partitions.clone(),
        );
        let shard = groups.router().register(ShareShard {
            coordinators: ShareStateShard::new(cluster, ShareStateService),
            groups: groups.clone(),
            context: replicas.shard.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            traffic: replicas.traffic.clone(),
            subscriptions: replicas.subscriptions.clone(),
            reader: replicas.reader.clone(),
            lookups: replicas.lookups.clone(),
            scratch: replicas.scratch.clone(),
            appender: replicas.appender.clone(),
            peers: cluster.peers.clone(),
            metadata_writer: cluster.metadata_writer.clone(),
            config: ShareNodeConfig::of(&replicas.shard.node.config.values),
            hosted: RefCell::default(),
            sessions: RefCell::new(sessions),
            session_connections: RefCell::default(),
            dead_letter_log: LogRateLimiter::default(),
            topic_creation_log: LogRateLimiter::default(),
            configs: RefCell::default(),
            configs_version: Cell::default(),
            wakes: Cell::default(),
            created: Instant::now(),
        });
        crate::leader_call::register(&shard);
        shard
    }

    /// A number for an event that may have made records acquirable; unique on this shard.
    pub(crate) fn next_wake(&self) -> u64 {
        self.wakes.replace(self.wakes.get() + 1)
    }

    /// The effective configs of a group.
    pub fn group_config(&self, group_id: &str) -> Rc<ShareGroupConfig> {
        let (image, mut configs) = (self.images.current(), self.configs.borrow_mut());
        if self.configs_version.replace(image.version) != image.version {
            configs.clear();
        }
        let stored = image.configs.get(&ConfigResource::Group(group_id.to_owned()));
        let key = if stored.is_some() { group_id } else { "" };
        if let Some(config) = configs.get(key) {
            return config.clone();
        }
        let overrides = GroupOverrides::from_stored(stored.cloned().unwrap_or_default());
        let config = Rc::new(ShareGroupConfig::resolve(&overrides, image.defaults()));
        configs.insert(key.to_owned(), config.clone());
        config
    }

    /// The clock of acquisition locks.
    pub(crate) fn now_ms(&self) -> i64 {
        self.created.elapsed().as_millis() as i64
    }

    /// The partition, if this shard leads it.
    pub(crate) fn led(&self, id: PartitionId) -> Result<Rc<Partition>, ReadError> {
        match self.partitions.get(id) {
            Some(partition) if partition.state().leads() => Ok(partition),
            None if !self.partitions.is_elsewhere(id) => Err(ReadError::UnknownPartition),
            _ => Err(ReadError::NotLeader),
        }
    }

    /// Groups the parts of a request by the shard that owns their partitions, in the order of first
    /// appearance. A partition that no longer exists goes to this shard, which reports that.
    pub(crate) fn by_shard<T>(
        &self,
        parts: impl IntoIterator<Item = T>,
        id: impl Fn(&T) -> PartitionId,
    ) -> Vec<(ShardId, Vec<T>)> {
        let (image, mut shards) = (self.images.current(), Vec::<(ShardId, Vec<T>)>::new());
        for part in parts {
            let owner = image.shard_of(id(&part)).unwrap_or(self.context.id);
            match shards.iter_mut().find(|(shard, _)| *shard == owner) {
                Some((_, parts)) => parts.push(part),
                None => shards.push((owner, vec![part])),
            }
        }
        shards
    }
}

impl Sharded for ShareShard {
    fn router(&self) -> &Router {
        &self.context.router
    }
}

/// Converts a partition's id for the state machines.
pub fn partition_key(id: PartitionId) -> PartitionKey {
    PartitionKey { topic_id: id.topic.0, index: id.index }
}

/// The inverse of [`partition_key`].
pub fn partition_id(key: PartitionKey) -> PartitionId {
    PartitionId { topic: TopicId(key.topic_id), index: key.index }
}
