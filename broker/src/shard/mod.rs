//! One shard of the node: the partitions, Raft groups and connections of one core.
//!
//! Everything here lives on one thread. State is private to its owner and changed in synchronous
//! code; async code performs effects. No borrow is held across an await. Other shards are reached
//! by [`Shard::on`] only.

mod acknowledgement;
mod admin;
mod append;
mod append_rules;
#[cfg(test)]
mod append_tests;
mod apply;
#[cfg(test)]
pub(crate) mod bench;
mod checkpointing;
mod compaction;
mod disk_monitor;
mod hosting;
mod leadership;
mod log_start;
mod lookups;
mod metadata_writer;
mod missing_range;
mod offline;
mod pace;
mod partitions;
mod produce_timeouts;
mod producer_bound;
mod reassigned_replicas;
mod rejected;
mod replica_acks;
mod retention;
mod router;
mod scrubber;
mod segment_flush;
mod segments;
mod settings;
mod stray_dirs;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::NodeConfig;
use raft_group::{RaftOptions, RaftShard, RecoveredGroup};
use record::Scratch;
use runtime::collections::HashMap;
use runtime::shards::{Mailbox, ShardId};
use runtime::sync::Notify;
use runtime::sync::Semaphore;
use runtime::time::{Instant, timeout};
use server::{RunningServer, Server};
use storage::checkpoint::LogCheckpoint;
use storage::log::{Log, LogStore};
use storage::wal::Wal;

pub use admin::Admin;
pub use append::{AppendError, AppendPart, AppendResponse, Appended, Origin, Rejected};
pub use apply::Applier;
pub(crate) use disk_monitor::start as watch_disk;
pub(crate) use hosting::replica_of;
pub(crate) use leadership::node_of;
pub use log_start::DeleteRecordsError;
pub use lookups::{FoundOffset, LookupError, timestamp};
pub use metadata_writer::{Change, ChangeError, METADATA_SHARD, MetadataWriter};
pub(crate) use router::run_to_completion;
pub use router::{Message, Router};
pub(crate) use stray_dirs::ReassignedDirs;

pub use checkpointing::{CheckpointFailure, OwnerState, keep_newer, newest_logs};
use disk_monitor::DiskMonitor;
use produce_timeouts::ProduceTimeouts;
use producer_bound::ProducerBound;
use rejected::RejectedBatches;
pub(crate) use rejected::Unplaced;
use replica_acks::ReplicaAckWaiters;
use retention::RetentionQueue;
use segment_flush::SegmentFlush;
pub(crate) use segments::RecoveredLog;

use leadership::HeldGroup;

use crate::cluster::Cluster;
use crate::fetch::{FetchSessions, Watch, WatchId};
use crate::groups::Groups;
use crate::ids::{PartitionId, RaftGroupId};
use crate::log_rate_limiter::LogRateLimiter;
use crate::metadata::Image;
use crate::metrics::ShardMetrics;
use crate::node::NodeContext;
use crate::node::recovery::within_wal_files;
use crate::partition::PartitionState;

/// The minimum time that a shutdown waits for accepted batches to become durable.
const FLUSH_TIME_MIN: Duration = Duration::from_secs(5);
/// The most bytes that one batch may decompress to during validation.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// The Raft groups of a shard on its WAL.
pub type Raft = RaftShard<Wal>;

/// A partition and its segments.
pub struct Partition {
    /// The topic id and partition index.
    pub id: PartitionId,
    /// Offsets and caches.
    pub state: RefCell<PartitionState>,
    /// Segments.
    pub log: Rc<Log>,
    /// Distinguishes it from earlier partitions with the same id that were removed or replaced.
    incarnation: u64,
    /// Takes the place of `log` for new batches while the replica is offline.
    spill: RefCell<Option<offline::Spill>>,
    /// Set while the partition is queued for a flush to segments.
    queued: Cell<bool>,
    /// Set while the directory still has the files of the partition that this one replaces; they
    /// must not be accessed ([`Shard::reset_partition`]).
    pub(crate) resetting: Cell<bool>,
    /// The metadata index from which images contain this partition.
    created_at: Cell<u64>,
    /// Held by a request that waits for room, so that later batches cannot overtake it.
    append_lock: Semaphore,
}

/// The state of one core: its partitions, Raft groups, WAL and connections.
pub struct Shard {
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
    /// Fetch sessions of connections accepted here.
    pub sessions: RefCell<FetchSessions>,
    /// State kept between administrative requests.
    pub admin: Admin,
    /// Produce is rejected while this is set.
    pub disk_full: Cell<bool>,
    /// Followers drop produced batches while this is set.
    pub disk_scarce: Cell<bool>,
    /// Work for the retention task.
    retention: RetentionQueue,
    disk_monitor: DiskMonitor,
    /// Group coordinators of the partitions owned here.
    pub groups: Groups,
    pub(crate) router: Router,
    produce_timeouts: ProduceTimeouts,
    /// Requests that wait for replica acknowledgements in the groups that this shard leads.
    replica_acks: RefCell<ReplicaAckWaiters>,
    /// Rejected batches that clients will retry; later batches must wait for them.
    rejected: RefCell<RejectedBatches<PartitionId>>,
    /// The same, for partitions that this node did not know.
    unplaced: RefCell<RejectedBatches<Unplaced>>,
    pub(crate) scratch: RefCell<Scratch>,
    /// Bytes reserved for the responses that fetches are currently reading.
    pub(crate) response_bytes_reserved: Cell<usize>,
    /// The watches of fetches that wait for data on this shard.
    pub(crate) watches: RefCell<HashMap<WatchId, Watch>>,
    /// On shard 0: rate-limits the log of unsupported requests.
    pub(crate) unsupported: RefCell<crate::handlers::UnsupportedLog>,
    pub(crate) bound_server: RefCell<Option<Server>>,
    pub(crate) running_server: RefCell<Option<RunningServer>>,
    /// Partitions changed by the entry that is being applied; empty between entries.
    touched: RefCell<Vec<Rc<Partition>>>,
    /// Groups that this node leads and may append to, with the term.
    led: RefCell<BTreeMap<RaftGroupId, u64>>,
    /// This shard's cluster state; unset on a standalone node.
    cluster: OnceCell<Rc<Cluster>>,
    /// Entries of groups that wait for metadata.
    held: RefCell<BTreeMap<RaftGroupId, HeldGroup>>,
    /// Groups found in a WAL that metadata has not named yet.
    pub(crate) recovered: RefCell<BTreeMap<RaftGroupId, RecoveredGroup>>,
    /// Notified when the commit loop has ended cleanly.
    pub(crate) committed: Notify,
    finish: Cell<bool>,
    finish_notify: Notify,
    image: RefCell<Arc<Image>>,
    /// Notified when a new image is installed.
    installed: Notify,
    partitions: RefCell<HashMap<PartitionId, Rc<Partition>>>,
    /// The number of partitions opened so far.
    incarnations: Cell<u64>,
    /// The node config, including dynamic changes.
    settings: RefCell<Rc<NodeConfig>>,
    metadata_writer: OnceCell<MetadataWriter>,
    watch_number: Cell<u64>,
    /// Rate-limits the log line about unreadable segments.
    pub(crate) unreadable_segment_log: LogRateLimiter,
    /// Rate-limits the log line about invalid Raft messages.
    pub(crate) rejected_message_log: LogRateLimiter,
    producer_bound: ProducerBound,
    tail_bytes: Cell<usize>,
    segment_flush: SegmentFlush,
    pub(crate) offline: offline::OfflineState,
    /// Serializes segment flushes, checkpoints and retention; a log guards its own compaction.
    maintenance: Semaphore,
    log_store: Rc<LogStore>,
    wal: Rc<Wal>,
    recovered_logs: RefCell<Arc<BTreeMap<PartitionId, RecoveredLog>>>,
    carried_logs: RefCell<BTreeMap<String, LogCheckpoint>>,
    last_checkpoint: Cell<Instant>,
    /// Logs that changed shards at startup are durable on their new shards.
    settled: Cell<bool>,
    /// A checkpoint was written after settling, so it lists no recovered log that was not opened.
    checkpoint_pruned: Cell<bool>,
}

impl Shard {
    /// A shard without groups or partitions, writing to `wal`.
    ///
    /// # Panics
    /// If shard 0 has not opened the data directory.
    pub(crate) fn new(
        id: ShardId,
        count: usize,
        node: Arc<NodeContext>,
        mailbox: Mailbox<Message>,
        wal: Rc<Wal>,
    ) -> Rc<Shard> {
        let identity = node.identity.get().expect("the data directory is open");
        let defaults = Arc::new(node.config.values.clone());
        let image = Image::empty(&identity.cluster_id, node.node_id(), count, defaults);
        let image = Arc::new(image);
        let metadata_writer = OnceCell::new();
        if id == METADATA_SHARD {
            let _ = metadata_writer.set(MetadataWriter::new(image.clone(), 0));
        }
        let options = RaftOptions::new(replica_of(node.node_id()), id.0);
        let slots = (node.config.limits.fetch_sessions_max / count).max(1);
        Rc::new(Shard {
            id,
            count,
            metrics: node.metrics.shards[id.index()].clone(),
            raft: RaftShard::new(
                node.space().fit_raft(within_wal_files(options, &node.config)),
                wal.clone(),
            ),
            sessions: RefCell::new(FetchSessions::new(slots)),
            admin: Admin::default(),
            disk_full: Cell::new(false),
            disk_scarce: Cell::new(false),
            retention: RetentionQueue::default(),
            disk_monitor: DiskMonitor::default(),
            groups: Groups::default(),
            router: Router::new(id, mailbox),
            produce_timeouts: ProduceTimeouts::default(),
            replica_acks: RefCell::default(),
            rejected: RefCell::default(),
            unplaced: RefCell::default(),
            scratch: RefCell::new(Scratch::new(DECOMPRESSED_BYTES_MAX)),
            response_bytes_reserved: Cell::new(0),
            watches: RefCell::default(),
            unsupported: RefCell::default(),
            bound_server: RefCell::new(None),
            running_server: RefCell::new(None),
            touched: RefCell::default(),
            led: RefCell::default(),
            cluster: OnceCell::new(),
            held: RefCell::default(),
            recovered: RefCell::default(),
            committed: Notify::new(),
            finish: Cell::new(false),
            finish_notify: Notify::new(),
            image: RefCell::new(image),
            installed: Notify::new(),
            partitions: RefCell::default(),
            incarnations: Cell::new(0),
            settings: RefCell::new(Rc::new(node.config.clone())),
            metadata_writer,
            watch_number: Cell::new(0),
            unreadable_segment_log: LogRateLimiter::default(),
            rejected_message_log: LogRateLimiter::default(),
            producer_bound: ProducerBound::new(&node.config.limits),
            tail_bytes: Cell::new(0),
            segment_flush: SegmentFlush::default(),
            offline: offline::OfflineState::default(),
            maintenance: Semaphore::new(1),
            log_store: segments::log_store(&node),
            wal,
            recovered_logs: RefCell::default(),
            carried_logs: RefCell::default(),
            last_checkpoint: Cell::new(Instant::now()),
            settled: Cell::new(false),
            checkpoint_pruned: Cell::new(false),
            node,
        })
    }

    /// All shards of this node.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.count as u16).map(ShardId)
    }

    /// Makes everything accepted durable; the last step before [`Shard::finish`]. Returns whether
    /// the segments and the checkpoint are durable too.
    pub(crate) async fn flush(self: Rc<Self>) -> bool {
        self.raft.stop();
        let time_limit = self.node.config.stop_timeout.max(FLUSH_TIME_MIN);
        if timeout(time_limit, self.committed.notified()).await.is_err() {
            tracing::warn!("WAL writes are stalled (disk full?): abandoning unacknowledged writes");
            return false;
        }
        if !self.is_settled() {
            tracing::info!("stopped before startup completed: the next start replays the WAL");
            return false;
        }
        let done = self.final_checkpoint().await;
        if let Err(error) = &done {
            tracing::warn!(%error, "final checkpoint failed: the next start replays the WAL");
        }
        done.is_ok()
    }

    /// Ends the shard's main function.
    pub(crate) fn finish(&self) {
        self.finish.set(true);
        self.finish_notify.notify_waiters();
    }

    /// Waits for [`Shard::finish`].
    pub(crate) async fn finished(&self) {
        while !self.finish.get() {
            self.finish_notify.notified().await;
        }
    }

    /// Records that the tail caches grew by `bytes`.
    pub(crate) fn tail_grew(&self, bytes: usize) {
        self.tail_bytes.set(self.tail_bytes.get() + bytes);
        self.metrics.tail_cache_bytes.set(self.tail_bytes.get() as u64);
    }

    /// Records that the tail caches shrank by `bytes`.
    pub(crate) fn tail_shrank(&self, bytes: usize) {
        self.tail_bytes.set(self.tail_bytes.get() - bytes);
        self.metrics.tail_cache_bytes.set(self.tail_bytes.get() as u64);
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

    /// The writer of the metadata log; only on [`METADATA_SHARD`].
    ///
    /// # Panics
    /// On any other shard: a defect in routing.
    pub fn metadata_writer(&self) -> &MetadataWriter {
        self.metadata_writer.get().expect("only the metadata shard writes metadata")
    }

    /// This shard's cluster state; `None` on a standalone node.
    pub(crate) fn cluster(&self) -> Option<&Rc<Cluster>> {
        self.cluster.get()
    }

    pub(crate) fn set_cluster(&self, cluster: Rc<Cluster>) {
        let _ = self.cluster.set(cluster);
    }

    /// The next watch number of this shard; the numbers increase.
    pub fn next_watch(&self) -> u64 {
        self.watch_number.replace(self.watch_number.get() + 1)
    }
}
