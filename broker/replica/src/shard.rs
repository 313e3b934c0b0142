//! The partitions and Raft groups of one shard.
//!
//! Everything here lives on one thread. State is changed in synchronous code; async code performs
//! effects. No borrow is held across an await. Other shards are reached by [`Sharded`] only.

use std::cell::{Cell, OnceCell, RefCell, RefMut};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use config::NodeConfig;
use context::drives::{Drive, DriveLease};
use context::{LogRateLimiter, NodeContext, Router, ShardMetrics, Sharded};
use local_store::checkpoint::{ChangeMark, Tracked};
use local_store::log::{Log, LogStore};
use local_store::wal::Wal;
use metadata::{Image, ImageDelta, PartitionId, RaftGroupId, TopicId, visits};
use partition::PartitionState;
use raft_group::{RaftOptions, RaftShard};
use record::Scratch;
use runtime::collections::HashMap;
use runtime::shards::ShardId;
use runtime::sync::{Notify, Semaphore};
use runtime::time::{Instant, timeout};

use crate::checkpointing::CheckpointState;
use crate::cleaner_buffer::CleanerBuffer;
use crate::cluster_member::ClusterMember;
use crate::disk_monitor::DiskMonitor;
use crate::events::{ClusterEvents, ImageSubscriber};
use crate::extents::{PartitionExtents, ShardExtents};
use crate::files::Files;
use crate::hosting::{HostingState, replica_of};
use crate::large_batch::LargeBatches;
use crate::leadership::LeadershipState;
use crate::offline::OfflineState;
use crate::produce_timeouts::ProduceTimeouts;
use crate::producer_bound::ProducerBound;
use crate::recovery::within_wal_files;
use crate::rejected::{RejectedBatches, Unplaced};
use crate::remote::TieringState;
use crate::replica_acks::ReplicaAckWaiters;
use crate::retention::RetentionQueue;
use crate::schema_ids::SchemaIdCache;
use crate::segment_flush::SegmentFlush;
use crate::segments::{self, OpenerState};
use crate::traffic::{TopicTraffic, TrafficCounters};
use crate::transaction_writer::VerificationQueues;
use crate::waiters::Waiters;
use crate::watch::Watches;

/// The most bytes that one batch may decompress to during validation.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// The Raft groups of a shard on its WAL.
pub type Raft = RaftShard<Wal>;

/// A partition and its segments.
pub struct Partition {
    /// The topic id and partition index.
    pub id: PartitionId,
    /// Offsets and caches.
    pub state: Tracked<PartitionState>,
    /// Set by every mutable borrow of `state`, and by every change of `log`.
    pub(crate) mark: Rc<ChangeMark>,
    /// Segments.
    pub log: Rc<Log>,
    /// Its recent traffic.
    pub load: crate::PartitionLoad,
    /// The drive that holds `log`.
    pub(crate) drive: RefCell<DriveLease>,
    /// Distinguishes it from earlier partitions with the same id that were removed or replaced.
    pub(crate) incarnation: u64,
    /// Whether `log` may be used.
    pub files: Files,
    /// Produce and fetch requests that wait on this partition.
    pub waiters: RefCell<Waiters>,
    /// Set while the partition is queued for a flush to segments.
    pub(crate) queued: Cell<bool>,
    /// The metadata index that replicas need to apply this partition's entries.
    pub(crate) created_at: Cell<u64>,
    /// Held by a request that waits for room, so that later batches cannot overtake it.
    pub(crate) append_lock: Semaphore,
    /// Its batches on their way to the segment past the WAL.
    pub(crate) extents: PartitionExtents,
    /// The counters of the partition's topic on this shard.
    pub(crate) traffic: Rc<TopicTraffic>,
}

/// The replica layer of one shard: its partitions, Raft groups and WAL.
pub struct ReplicaShard {
    /// This shard's number.
    pub id: ShardId,
    /// The number of shards of the node.
    pub count: usize,
    /// Read-only state shared by all shards of the node.
    pub node: Arc<NodeContext>,
    /// This shard's metrics.
    pub metrics: Arc<ShardMetrics>,
    /// Raft groups hosted here.
    pub raft: Rc<Raft>,
    /// Records and bytes appended and served, by topic.
    pub traffic: TrafficCounters,
    pub(crate) router: Rc<Router>,
    events: OnceCell<Weak<dyn ClusterEvents>>,
    subscribers: RefCell<Vec<Weak<dyn ImageSubscriber>>>,
    /// Unset on a standalone node.
    cluster: OnceCell<Rc<ClusterMember>>,
    tail_bytes: Cell<usize>,

    pub(crate) image: RefCell<Arc<Image>>,
    /// Notified when a new image is installed.
    pub(crate) installed: Notify,
    /// The node config, including dynamic changes.
    pub(crate) settings: RefCell<Rc<NodeConfig>>,
    pub(crate) partitions: RefCell<HashMap<PartitionId, Rc<Partition>>>,
    pub(crate) wal: Rc<Wal>,
    pub(crate) log_store: Rc<LogStore>,
    /// Serializes segment flushes, checkpoints and retention; a log guards its own compaction.
    pub(crate) maintenance: Semaphore,
    pub(crate) scratch: RefCell<Scratch>,
    pub(crate) large_batches: LargeBatches,
    /// Partitions changed by the entry that is being applied; empty between entries.
    pub(crate) touched: RefCell<Vec<Rc<Partition>>>,
    /// Rate-limits the log line about unreadable segments.
    pub(crate) unreadable_segment_log: LogRateLimiter,

    pub(crate) checkpoints: CheckpointState,
    pub(crate) cleaner_buffer: CleanerBuffer,
    pub(crate) disk_monitor: DiskMonitor,
    pub(crate) extents: ShardExtents,
    pub(crate) hosting: HostingState,
    pub(crate) leadership: LeadershipState,
    pub(crate) moves: crate::shard_moves::ShardMoveState,
    /// Replicas that may have a directory on another drive than their own, with that drive.
    pub(crate) leftover_dirs: RefCell<Vec<(PartitionId, Arc<Drive>)>>,
    pub(crate) offline: OfflineState,
    pub(crate) opener: OpenerState,
    pub(crate) produce_timeouts: ProduceTimeouts,
    pub(crate) producer_bound: ProducerBound,
    /// Rejected batches that clients will retry; later batches must wait for them.
    pub(crate) rejected: RefCell<RejectedBatches<PartitionId>>,
    /// The same, for partitions that this node did not know.
    pub(crate) unplaced: RefCell<RejectedBatches<Unplaced>>,
    pub(crate) replica_acks: RefCell<ReplicaAckWaiters>,
    pub(crate) retention: RetentionQueue,
    pub(crate) schema_ids: SchemaIdCache,
    pub(crate) segment_flush: SegmentFlush,
    pub(crate) tiering: TieringState,
    pub(crate) verifications: VerificationQueues,
    pub(crate) watches: Watches,
}

impl ReplicaShard {
    /// A shard without groups or partitions, writing to `wal`.
    ///
    /// # Panics
    /// If shard 0 has not opened the data directory.
    pub fn new(router: &Rc<Router>, node: Arc<NodeContext>, wal: Rc<Wal>) -> Rc<ReplicaShard> {
        let (id, count) = (router.id, router.count);
        let identity = node.identity.get().expect("the data directory is open");
        let defaults = Arc::new(node.config.values.clone());
        let image = Image::empty(&identity.cluster_id, node.node_id(), count, defaults);
        let options = RaftOptions::new(replica_of(node.node_id()), id.0);
        let options = node.space().fit_raft(within_wal_files(options, &node.config));
        let options = node.memory.fit_raft(options);
        let extents = ShardExtents::new(&options);
        let metrics = node.metrics.shards[id.index()].clone();
        wal.observe_writes(move |took| metrics.wal_sync.record(took));
        router.register(ReplicaShard {
            id,
            count,
            metrics: node.metrics.shards[id.index()].clone(),
            raft: RaftShard::new(options, wal.clone()),
            traffic: TrafficCounters::default(),
            router: router.clone(),
            events: OnceCell::new(),
            subscribers: RefCell::default(),
            cluster: OnceCell::new(),
            tail_bytes: Cell::new(0),
            image: RefCell::new(Arc::new(image)),
            installed: Notify::new(),
            settings: RefCell::new(Rc::new(node.config.clone())),
            partitions: RefCell::default(),
            wal,
            log_store: segments::log_store(&node),
            maintenance: Semaphore::new(1),
            scratch: RefCell::new(Scratch::new(DECOMPRESSED_BYTES_MAX)),
            large_batches: LargeBatches::new(&node),
            touched: RefCell::default(),
            unreadable_segment_log: LogRateLimiter::default(),
            checkpoints: CheckpointState::default(),
            cleaner_buffer: CleanerBuffer::default(),
            disk_monitor: DiskMonitor::default(),
            extents,
            hosting: HostingState::default(),
            leadership: LeadershipState::default(),
            moves: Default::default(),
            leftover_dirs: RefCell::default(),
            offline: OfflineState::default(),
            opener: OpenerState::default(),
            produce_timeouts: ProduceTimeouts::default(),
            producer_bound: ProducerBound::new(&node.config.limits),
            rejected: RefCell::default(),
            unplaced: RefCell::default(),
            replica_acks: RefCell::default(),
            retention: RetentionQueue::default(),
            schema_ids: SchemaIdCache::default(),
            segment_flush: SegmentFlush::default(),
            tiering: TieringState::new(&node),
            verifications: VerificationQueues::default(),
            watches: Watches::default(),
            node,
        })
    }

    /// Sets the receiver of this shard's events; once, before the commit loop starts.
    pub fn connect(&self, events: &Rc<impl ClusterEvents + 'static>) {
        let events = Rc::downgrade(events);
        assert!(self.events.set(events).is_ok(), "shard {} is connected twice", self.id);
    }

    pub(crate) fn events(&self) -> Rc<dyn ClusterEvents> {
        self.events
            .get()
            .and_then(Weak::upgrade)
            .expect("the layer above outlives the shard's tasks")
    }

    /// Adds a subscriber to new images, after those that were added before.
    pub fn subscribe(&self, subscriber: &Rc<impl ImageSubscriber + 'static>) {
        let subscriber = Rc::downgrade(subscriber);
        self.subscribers.borrow_mut().push(subscriber);
    }

    pub(crate) fn notify_subscribers(&self, delta: &ImageDelta<'_>) {
        for subscriber in self.subscribers.borrow().iter().filter_map(Weak::upgrade) {
            subscriber.image_installed(delta);
        }
    }

    /// Makes this a shard of a cluster node that is not registered yet.
    pub fn become_member(&self) -> Rc<ClusterMember> {
        self.cluster.get_or_init(Rc::default).clone()
    }

    /// `None` on a standalone node.
    pub(crate) fn cluster(&self) -> Option<&Rc<ClusterMember>> {
        self.cluster.get()
    }

    /// Whether another node has a replica of the partition.
    pub(crate) fn has_other_replicas(&self, id: PartitionId) -> bool {
        let image = self.image();
        let has_others = |group| image.voters(group).iter().any(|node| *node != image.node);
        self.cluster().is_some() && image.group_of(id).is_some_and(has_others)
    }

    /// The bytes in the tail caches.
    pub(crate) fn tail_bytes(&self) -> usize {
        self.tail_bytes.get()
    }

    /// Records that the tail caches grew by `bytes`.
    pub(crate) fn tail_grew(&self, bytes: usize) {
        self.tail_bytes.set(self.tail_bytes.get() + bytes);
        self.metrics.tail_cache_added_bytes.add(bytes as u64);
        self.metrics.tail_cache_bytes.set(self.tail_bytes.get() as u64);
    }

    /// Records that the tail caches shrank by `bytes`.
    pub(crate) fn tail_shrank(&self, bytes: usize) {
        let cached = self.tail_bytes.get();
        assert!(bytes <= cached, "freed {bytes} bytes of tail caches that hold {cached}");
        self.tail_bytes.set(cached - bytes);
        self.metrics.tail_cache_bytes.set(self.tail_bytes.get() as u64);
    }

    /// The shard's buffers for decompression.
    pub fn scratch(&self) -> RefMut<'_, Scratch> {
        self.scratch.borrow_mut()
    }

    /// Wall clock, ms.
    pub fn clock_ms(&self) -> i64 {
        runtime::time::wall_clock_ms()
    }

    /// The image currently installed on this shard.
    pub fn image(&self) -> Arc<Image> {
        self.image.borrow().clone()
    }

    /// The partition, if this shard owns it.
    pub fn partition(&self, id: PartitionId) -> Option<Rc<Partition>> {
        self.partitions.borrow().get(&id).cloned()
    }

    /// Whether a partition that is not on this shard exists, and is therefore on another node.
    pub fn is_elsewhere(&self, id: PartitionId) -> bool {
        let image = self.image();
        let topic = image.topic_by_id(id.topic);
        topic.is_some_and(|topic| {
            usize::try_from(id.index).is_ok_and(|i| i < topic.partitions.len())
        })
    }

    /// Whether this is a node of a cluster that is not registered yet.
    pub(crate) fn owns_nothing_yet(&self) -> bool {
        self.cluster().is_some_and(|cluster| !cluster.is_registered())
    }

    /// Whether the partition has been neither removed nor replaced by a reset.
    pub fn still_has(&self, partition: &Rc<Partition>) -> bool {
        self.partition(partition.id).is_some_and(|now| Rc::ptr_eq(&now, partition))
    }

    /// All partitions owned, in no particular order.
    pub fn owned(&self) -> Vec<Rc<Partition>> {
        visits::record(self.partitions.borrow().len());
        self.partitions.borrow().values().cloned().collect()
    }

    /// The partitions owned that belong to `group`, by id.
    pub fn owned_in(&self, group: RaftGroupId) -> Vec<Rc<Partition>> {
        let image = self.image();
        let owned = image.partitions().of(group).filter_map(|id| self.partition(id));
        owned.filter(|partition| partition.state.borrow().group() == group).collect()
    }

    /// Waits until no leader is in doubt, for a fraction of a second at most.
    pub async fn wait_leaders_confirmed(&self) {
        loop {
            let changed = self.installed.notified();
            let Some(left) = self.image().suspicion_wait_left(Instant::now()) else { return };
            let _ = timeout(left, changed).await;
        }
    }

    /// Waits, up to the timeout, until this shard knows the leader of every partition of these
    /// topics, so that a topic reported as created is usable. Groups created with the topic must
    /// hold an election first.
    pub async fn leaders_known(&self, topics: &[TopicId], time_limit: Duration) {
        let known = async {
            loop {
                let changed = self.installed.notified();
                if topics.iter().all(|id| self.image().has_leaders(*id)) {
                    return;
                }
                changed.await;
            }
        };
        let _ = timeout(time_limit, known).await;
    }

    /// The current settings. Static ones are also in `node.config`.
    pub fn settings(&self) -> Rc<NodeConfig> {
        self.settings.borrow().clone()
    }

    /// Waits until this shard installs another image.
    pub async fn next_image(&self) {
        self.installed.notified().await;
    }
}

impl Sharded for ReplicaShard {
    fn router(&self) -> &Router {
        &self.router
    }
}
