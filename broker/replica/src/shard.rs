//! The partitions and Raft groups of one shard.
//!
//! Everything here lives on one thread. State is changed in synchronous code; async code performs
//! effects. No borrow is held across an await. Other shards are reached by [`Sharded`] only.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use context::drives::DriveLease;
use context::{Images, NodeContext, Router, ShardContext, Sharded};
use local_store::checkpoint::{ChangeList, ChangeMark, Tracked};
use local_store::log::{Log, LogStore};
use local_store::wal::Wal;
use metadata::{PartitionId, replica_of};
use partition::PartitionState;
use raft_group::{RaftOptions, RaftShard};
use record::Scratch;
use runtime::sync::Semaphore;

use crate::aborted::AbortLookup;
use crate::acknowledgement::Acknowledger;
use crate::adopter::Adopter;
use crate::append::Appender;
use crate::append_check::AppendCheck;
use crate::apply::Applier;
use crate::backlog::Backlog;
use crate::checkpointing::Checkpointer;
use crate::cold_logs::ColdLogs;
use crate::cold_reader::ColdReader;
use crate::disk_state::DiskState;
use crate::events::ClusterEvents;
use crate::extent_replay::ExtentReplay;
use crate::extents::{ExtentQueues, PartitionExtents, ShardExtents};
use crate::files::Files;
use crate::flush_task::FlushTask;
use crate::handover::Handover;
use crate::hook::Hook;
use crate::hosting::GroupHost;
use crate::large_batch::LargeBatches;
use crate::leadership::LeaderTracker;
use crate::log_start::LogStartProposer;
use crate::lookups::OffsetLookup;
use crate::membership::Membership;
use crate::mirrored::MirroredAppender;
use crate::observers::Observers;
use crate::partition_table::Partitions;
use crate::partitions::ImageInstaller;
use crate::producer_bound::ProducerLimiter;
use crate::read::PartitionReader;
use crate::read_fallback::ReadFallback;
use crate::reassigned_replicas::ReassignedReplicas;
use crate::recovered_logs::RecoveredLogs;
use crate::recovery::within_wal_files;
use crate::rejected::RetryTracker;
use crate::segment_errors::SegmentErrors;
use crate::segment_flush::Flusher;
use crate::segments::{self, LogOpener};
use crate::shard_moves::HandoverStages;
use crate::spill::Spills;
use crate::tail_bytes::TailBytes;
use crate::traffic::{TopicTraffic, TrafficCounters};
use crate::transaction_writer::TransactionWriter;
use crate::waiters::Waiters;
use crate::watch::Watcher;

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
    pub extents: PartitionExtents,
    /// The counters of the partition's topic on this shard.
    pub(crate) traffic: Rc<TopicTraffic>,
}

impl Partition {
    /// Whether the partition is queued for a flush to segments.
    pub fn is_queued(&self) -> bool {
        self.queued.get()
    }

    /// Adopts the start offset of the partition's log, which a checkpoint or missing files may have
    /// advanced, and drops the cached batches before it.
    pub fn follow_log_start(&self, tail: &TailBytes) {
        if self.is_offline() {
            return;
        }
        let start = self.log.log_start_offset();
        let mut state = self.state.borrow_mut();
        if start > state.log_start_offset() {
            state.advance_log_start(start);
        }
        // Segments have no gaps: deleted batches that are not flushed yet must still be written.
        let flushed = start.min(state.flushed_end());
        let freed = state.trim_cache(flushed);
        drop(state);
        tail.shrank(freed);
    }
}

/// Builds a part from clones of the variables that have the names of its fields, and its own state.
macro_rules! part {
    ($part:ident: $($used:ident),+ $(; $state:expr)?) => {
        $part { $($used: $used.clone(),)+ $(state: $state)? }
    };
}

/// The replica layer of one shard: its partitions, Raft groups and WAL.
pub struct ReplicaShard {
    /// The shard's identity, metrics and mailbox.
    pub shard: ShardContext,
    /// The installed metadata.
    pub images: Images,
    /// The partitions owned.
    pub partitions: Partitions,
    /// Whether the node is part of a cluster.
    pub membership: Membership,
    /// The size of the tail caches.
    pub tail: TailBytes,
    /// Raft groups hosted here.
    pub raft: Rc<Raft>,
    /// The write-ahead log of those groups.
    pub wal: Rc<Wal>,
    /// The files of the partitions.
    pub log_store: Rc<LogStore>,
    /// Serializes segment flushes, checkpoints and retention; a log guards its own compaction.
    pub maintenance: Semaphore,
    /// Records and bytes appended and served, by topic.
    pub traffic: Rc<TrafficCounters>,
    /// What awaits a flush or a checkpoint.
    pub backlog: Rc<Backlog>,
    /// Decides when a batch may be acknowledged.
    pub acknowledger: Rc<Acknowledger>,
    /// Tracks rejected batches that producers will retry.
    pub retries: Rc<RetryTracker>,
    /// Bounds producer state.
    pub producers: Rc<ProducerLimiter>,
    /// Notifies waiting fetches of updates.
    pub watcher: Rc<Watcher>,
    /// The substitute logs of partitions whose segments cannot be written.
    pub spills: Rc<Spills>,
    /// Handles failed reads of segments.
    pub segment_errors: Rc<SegmentErrors>,
    /// Looks up aborted transactions.
    pub aborts: Rc<AbortLookup>,
    /// Reads committed batches.
    pub reader: Rc<PartitionReader>,
    /// Looks up offsets, leader epochs and producers.
    pub lookups: Rc<OffsetLookup>,
    /// The check before an append, for topics that ask for one.
    pub append_check: Hook<dyn AppendCheck>,
    /// Serves the offsets below the local logs.
    pub cold_reader: Hook<dyn ColdReader>,
    /// Interprets the partitions' descriptions of those offsets.
    pub cold_logs: Hook<dyn ColdLogs>,
    /// The features that follow the replicas.
    pub observers: Observers,
    /// Serves the reads that fail on this replica.
    pub read_fallback: Hook<dyn ReadFallback>,
    /// Whether the disks of this node and of others have space.
    pub disk: Rc<DiskState>,
    /// The cluster layer; wired before the commit loop starts.
    pub events: Hook<dyn ClusterEvents>,
    /// Flushes committed batches to segments.
    pub flusher: Rc<Flusher>,
    /// Writes checkpoints.
    pub checkpointer: Rc<Checkpointer>,
    /// Knows which groups this shard leads, and which wait for metadata.
    pub leadership: Rc<LeaderTracker>,
    /// Moves log start offsets through the Raft log.
    pub log_start: Rc<LogStartProposer>,
    /// The shard's buffers for decompression.
    pub scratch: Rc<RefCell<Scratch>>,
    /// Appends batches to partitions.
    pub appender: Rc<Appender>,
    /// Begins and ends transactions on partitions.
    pub transactions: Rc<TransactionWriter>,
    /// Appends batches of another cluster at their original offsets.
    pub mirrored: Rc<MirroredAppender>,
    /// The handovers of partitions between shards that are in progress.
    pub handovers: Rc<HandoverStages>,
    /// Recovers the batches that the WAL refers to.
    pub extent_replay: Rc<ExtentReplay>,
    /// Opens partitions and their logs.
    pub logs: Rc<LogOpener>,
    /// Opens and removes the replicas that reassignments move.
    pub reassigned: Rc<ReassignedReplicas>,
    /// Starts and stops Raft groups.
    pub group_host: Rc<GroupHost>,
    /// Creates, updates and drops partitions as the metadata changes.
    pub installer: Rc<ImageInstaller>,
    /// Applies committed entries.
    pub applier: Rc<Applier>,
    #[cfg(test)]
    pub(crate) extent_queues: Rc<ExtentQueues>,
    pub(crate) recovered: Rc<RecoveredLogs>,
}

impl ReplicaShard {
    /// A shard without groups or partitions, writing to `wal`.
    ///
    /// # Panics
    /// If shard 0 has not opened the data directory.
    pub fn new(router: &Rc<Router>, node: Arc<NodeContext>, wal: Rc<Wal>) -> Rc<ReplicaShard> {
        let shard = ShardContext::new(router, node.clone());
        let images = Images::new(&shard);
        let partitions = Partitions::new(&images);
        let membership = Membership::standalone(&images);
        let tail = TailBytes::new(&shard);
        let options = RaftOptions::new(replica_of(node.node_id()), shard.id.0);
        let options = node.space().fit_raft(within_wal_files(options, &node.config));
        let options = node.memory.fit_raft(options);
        let extents = ShardExtents::new(&options);
        let metrics = shard.metrics.clone();
        wal.observe_writes(move |took| metrics.wal_sync.record(took));
        let raft = RaftShard::new(options, wal.clone());
        let log_store = segments::log_store(&node);
        crate::obsolete_files::supply_proofs(&log_store, &shard, &images);
        let maintenance = Semaphore::new(1);
        let traffic = Rc::new(TrafficCounters::default());
        let acknowledger = Acknowledger::new(&images, &partitions, &membership, &raft);
        let retries = RetryTracker::new(&shard, &images);
        let producers = ProducerLimiter::new(&shard, &images, &partitions);
        let watcher = Watcher::new(&partitions, &raft);
        let backlog = Backlog::new(&shard, &raft);
        let observers = Observers::default();
        let read_fallback = Hook::<dyn ReadFallback>::default();
        let spills = Spills::new(
            &shard,
            &membership,
            &partitions,
            &raft,
            &wal,
            &log_store,
            &backlog,
            &tail,
            &observers,
        );
        let events = Hook::default();
        let cold_reader = Hook::default();
        let cold_logs = Hook::default();
        let segment_errors = SegmentErrors::new(&shard, &observers);
        let aborts = Rc::new(part!(AbortLookup: partitions, tail, segment_errors, read_fallback));
        let reader = Rc::new(
            part!(PartitionReader: shard, images, partitions, raft, tail, aborts, segment_errors, read_fallback, cold_reader),
        );
        let lookups = Rc::new(
            part!(OffsetLookup: images, partitions, membership, raft, segment_errors, cold_reader),
        );
        let disk = DiskState::new(&shard, &images, &wal, &observers);
        let extent_queues =
            Rc::new(part!(ExtentQueues: shard, images, partitions, raft, disk; extents));
        let flusher = Rc::new(
            part!(Flusher: shard, tail, log_store, maintenance, backlog, spills, extent_queues; Default::default()),
        );
        let recovered = Rc::new(RecoveredLogs::default());
        let changes = Rc::new(ChangeList::default());
        let checkpointer = router.register(part!(Checkpointer: shard, images, partitions, tail, raft, wal, log_store, maintenance, backlog, spills, events, extent_queues, flusher, recovered, changes; Default::default()));
        let flush_task = Rc::new(
            part!(FlushTask: shard, wal, maintenance, backlog, disk, flusher, checkpointer),
        );
        let leadership = Rc::new(
            part!(LeaderTracker: shard, images, partitions, membership, raft, backlog, events, acknowledger, retries, extent_queues; Default::default()),
        );
        let log_start =
            Rc::new(part!(LogStartProposer: partitions, membership, raft, lookups, leadership));
        let append_check = Hook::default();
        let scratch = Rc::new(RefCell::new(Scratch::new(DECOMPRESSED_BYTES_MAX)));
        let large_batches = Rc::new(LargeBatches::new(&shard, &append_check));
        let appender = Rc::new(
            part!(Appender: shard, images, partitions, raft, backlog, disk, acknowledger, retries, producers, leadership, extent_queues, append_check, scratch, large_batches),
        );
        let transactions = TransactionWriter::new(&shard, &partitions, &producers, &appender);
        let mirrored = Rc::new(
            part!(MirroredAppender: images, partitions, raft, backlog, disk, acknowledger, producers, leadership, log_start),
        );
        let handovers = Rc::new(HandoverStages::default());
        let applier = Rc::new(
            part!(Applier: shard, images, partitions, tail, backlog, disk, observers, cold_logs, events, acknowledger, producers, extent_queues, leadership, handovers; Default::default()),
        );
        let extent_replay = Rc::new(
            part!(ExtentReplay: partitions, maintenance, extent_queues, flusher, applier; Default::default()),
        );
        let logs = Rc::new(
            part!(LogOpener: shard, images, tail, log_store, traffic, backlog, observers, cold_logs, spills, producers, extent_queues, extent_replay, recovered, changes; Default::default()),
        );
        let reassigned = router.register(part!(ReassignedReplicas: shard, images, partitions, membership, log_store, maintenance, spills, checkpointer, handovers, logs));
        let adopter = Rc::new(
            part!(Adopter: shard, partitions, observers, leadership, handovers, logs, reassigned),
        );
        let handover = router.register(part!(Handover: shard, images, partitions, maintenance, traffic, spills, producers, checkpointer, handovers, applier, logs, reassigned, adopter));
        let group_host = Rc::new(
            part!(GroupHost: shard, membership, raft, extent_queues, recovered, checkpointer, leadership, applier, extent_replay; Default::default()),
        );
        let installer = Rc::new(
            part!(ImageInstaller: shard, images, partitions, membership, traffic, observers, retries, flush_task, applier, logs, reassigned, adopter, handover, group_host),
        );
        router.register(ReplicaShard {
            flusher,
            checkpointer,
            leadership,
            log_start,
            scratch,
            appender,
            transactions,
            mirrored,
            handovers,
            extent_replay,
            logs,
            reassigned,
            group_host,
            installer,
            applier,
            #[cfg(test)]
            extent_queues,
            recovered,
            append_check,
            shard,
            images,
            partitions,
            membership,
            acknowledger,
            retries,
            producers,
            watcher,
            segment_errors,
            aborts,
            reader,
            lookups,
            cold_reader,
            cold_logs,
            tail,
            raft,
            wal,
            log_store,
            maintenance,
            traffic,
            backlog,
            spills,
            read_fallback,
            observers,
            disk,
            events,
        })
    }
}

impl Sharded for ReplicaShard {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
