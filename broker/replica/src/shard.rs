//! Builds the parts of one shard, each from earlier ones, and lists them for the layers above.
//!
//! Everything here lives on one thread. State is changed in synchronous code; async code performs
//! effects. No borrow is held across an await. Other shards are reached by [`Sharded`] only.

use std::cell::RefCell;
use std::rc::Rc;

use context::{Images, Router, ShardContext, Sharded, part};
use local_store::checkpoint::ChangeList;
use local_store::log::LogStore;
use local_store::wal::Wal;
use metadata::replica_of;
use raft_group::{RaftOptions, RaftShard};
use record::Scratch;

use crate::acks::acknowledger::Acknowledger;
use crate::append::appender::Appender;
use crate::append::check::AppendCheck;
use crate::append::claims::Claims;
use crate::append::large_batch::LargeBatches;
use crate::apply::applier::Applier;
use crate::apply::extent_replay::ExtentReplay;
use crate::apply::handover_stages::HandoverStages;
use crate::apply::run_replay::RunReplay;
use crate::apply::salvage::Salvager;
use crate::checkpoint::checkpointer::Checkpointer;
use crate::checkpoint::flush_task::FlushTask;
use crate::extents::follower::Follower;
use crate::extents::queue::ExtentQueues;
use crate::extents::state::ShardExtents;
use crate::flush::flusher::Flusher;
use crate::handles::backlog::Backlog;
use crate::handles::disk_state::DiskState;
use crate::handles::maintenance::Maintenance;
use crate::handles::membership::Membership;
use crate::handles::raft::Raft;
use crate::hooks::cluster_events::ClusterEvents;
use crate::hooks::cold_logs::ColdLogs;
use crate::hooks::hook::Hook;
use crate::hooks::observers::Observers;
use crate::hosting::adopter::Adopter;
use crate::hosting::groups::GroupHost;
use crate::hosting::handover::Handover;
use crate::hosting::installer::ImageInstaller;
use crate::hosting::log_opener::{LogOpener, log_store};
use crate::hosting::obsolete_files::supply_proofs;
use crate::hosting::reassigned_replicas::ReassignedReplicas;
use crate::hosting::unreplayed::UnreplayedBatches;
use crate::jobs::locked_log::LogLocks;
use crate::leadership::log_start::LogStartProposer;
use crate::leadership::tracker::LeaderTracker;
use crate::mirrored::append::MirroredAppender;
use crate::partitions::table::Partitions;
use crate::partitions::tail_bytes::TailBytes;
use crate::partitions::traffic::TrafficCounters;
use crate::producers::limiter::ProducerLimiter;
use crate::producers::retries::RetryTracker;
use crate::read::aborted::AbortLookup;
use crate::read::cold_reader::ColdReader;
use crate::read::fallback::OtherSources;
use crate::read::lookups::OffsetLookup;
use crate::read::reader::PartitionReader;
use crate::read::segment_errors::SegmentErrors;
use crate::read::subscriptions::Subscriptions;
use crate::spill::spills::Spills;
use crate::startup::recovered_logs::RecoveredLogs;
use crate::startup::stream::within_wal_files;
use crate::transactions::writer::TransactionWriter;

/// The most bytes that one batch may decompress to during validation.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// The handles, hooks and parts of one shard, from which the layers above pick what they use.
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
    /// Serializes segment flushes, checkpoints and deletions of segments.
    pub maintenance: Maintenance,
    /// Records and bytes appended and served, by topic.
    pub traffic: Rc<TrafficCounters>,
    /// What awaits a flush or a checkpoint.
    pub backlog: Rc<Backlog>,
    /// Tracks rejected batches that producers will retry.
    pub retries: Rc<RetryTracker>,
    /// Bounds producer state.
    pub producers: Rc<ProducerLimiter>,
    /// Notifies waiting fetches of changed partitions.
    pub subscriptions: Rc<Subscriptions>,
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
    pub read_fallback: OtherSources,
    /// Whether the disks of this node and of others have space.
    pub disk: Rc<DiskState>,
    /// The cluster layer; wired before the commit loop starts.
    pub events: Hook<dyn ClusterEvents>,
    /// Flushes committed batches to segments.
    pub flusher: Rc<Flusher>,
    /// Lets a copy append to a log.
    pub log_locks: Rc<LogLocks>,
    /// Writes checkpoints.
    pub checkpointer: Rc<Checkpointer>,
    /// Knows which groups this shard leads, and which wait for metadata.
    pub leadership: Rc<LeaderTracker>,
    /// Moves log start offsets through the Raft log.
    pub log_start: Rc<LogStartProposer>,
    /// Passes the claims of partitions between writers.
    pub claims: Rc<Claims>,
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
    /// Passes the messages of other replicas to Raft.
    pub follower: Rc<Follower>,
    /// Recovers the batches that the WAL refers to.
    pub extent_replay: Rc<ExtentReplay>,
    /// Completes the replicas that unclean elections have chosen.
    pub salvager: Rc<Salvager>,
    /// Opens partitions and their logs.
    pub logs: Rc<LogOpener>,
    /// Opens and removes the replicas that reassignments move.
    pub reassigned: Rc<ReassignedReplicas>,
    /// Starts and stops Raft groups.
    pub group_host: Rc<GroupHost>,
    /// Creates, updates and drops partitions as the metadata changes.
    pub installer: Rc<ImageInstaller>,
    /// Saves the batches that the replay of the WAL skips.
    pub unreplayed: Rc<UnreplayedBatches>,
    #[cfg(any(test, feature = "fixture"))]
    pub(crate) applier: Rc<Applier>,
    #[cfg(test)]
    pub(crate) extent_queues: Rc<ExtentQueues>,
}

impl ReplicaShard {
    /// A shard without groups or partitions, writing to `wal`.
    pub fn new(shard: ShardContext, wal: Rc<Wal>) -> Rc<ReplicaShard> {
        let (node, router) = (shard.node.clone(), &shard.router.clone());
        let images = Images::new(&shard);
        let partitions = Partitions::new(&images);
        let membership = Membership::standalone(&images);
        let tail = TailBytes::new(&shard);
        let options = RaftOptions::new(replica_of(node.node_id()), shard.id.0);
        let options = shard.data.space.fit_raft(within_wal_files(options, &node.config));
        let options = node.memory.fit_raft(options).with_delayed_commit_notices();
        let options = options.with_election_timeout(node.config.election_timeout);
        let extents = ShardExtents::new(&options);
        let metrics = shard.metrics.clone();
        wal.observe_writes(move |took| metrics.wal_sync.record(took));
        let raft = RaftShard::new(options, wal.clone());
        let log_store = log_store(&node);
        let capacity = &log_store.read_cache.capacity;
        capacity
            .set_limits(node.memory.read_cache_base_bytes(), node.memory.read_cache_bytes_min());
        supply_proofs(&log_store, &shard, &images);
        let maintenance = Maintenance::new();
        let traffic = Rc::new(TrafficCounters::default());
        let acknowledger = Acknowledger::new(&images, &partitions, &membership, &raft);
        let retries = RetryTracker::new(&shard, &images);
        let producers = ProducerLimiter::new(&shard, &images, &partitions);
        let subscriptions = Subscriptions::new(router, &partitions);
        let backlog = Backlog::new(&shard, &raft);
        let observers = Observers::default();
        let read_fallback = OtherSources::default();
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
        let aborts =
            Rc::new(part!(AbortLookup: partitions, backlog, segment_errors, read_fallback));
        let reader = Rc::new(part! { PartitionReader:
            shard, images, partitions, raft, aborts, segment_errors, read_fallback,
            cold_reader, log_store
        });
        let lookups = Rc::new(part! { OffsetLookup:
            images, partitions, membership, raft, segment_errors, cold_reader
        });
        let disk = DiskState::new(&shard, &images, &partitions, &wal, &backlog, &observers);
        let extent_queues = Rc::new(part! { ExtentQueues:
            shard, images, partitions, raft; state: extents
        });
        let flusher = Rc::new(part! { Flusher:
            shard, tail, log_store, maintenance, backlog, spills, extent_queues;
            state: Default::default()
        });
        let recovered = Rc::new(RecoveredLogs::default());
        let changes = Rc::new(ChangeList::default());
        let checkpointer = router.register(part! { Checkpointer:
            shard, images, partitions, raft, wal, log_store, maintenance, backlog, spills,
            events, extent_queues, flusher, recovered, changes; state: Default::default()
        });
        let flush_task = Rc::new(part! { FlushTask:
            shard, wal, maintenance, backlog, disk, flusher, checkpointer
        });
        let leadership = Rc::new(part! { LeaderTracker:
            shard, images, partitions, membership, raft, backlog, events, acknowledger, retries,
            extent_queues; state: Default::default()
        });
        let log_start = Rc::new(part! { LogStartProposer:
            membership, raft, lookups, leadership
        });
        let claims = router.register(part! { Claims:
            shard, images, partitions, disk, log_start; state: Default::default()
        });
        let append_check = Hook::default();
        let scratch = Rc::new(RefCell::new(Scratch::new(DECOMPRESSED_BYTES_MAX)));
        let large_batches = Rc::new(LargeBatches::new(&shard, &append_check));
        let appender = Rc::new(part! { Appender:
            shard, images, partitions, raft, backlog, disk, acknowledger, retries, producers,
            leadership, claims, extent_queues, append_check, scratch, large_batches
        });
        let transactions =
            TransactionWriter::new(&shard, &partitions, &producers, &appender, &lookups);
        let mirrored = Rc::new(part! { MirroredAppender:
            images, partitions, raft, backlog, disk, acknowledger, producers, leadership, log_start
        });
        let handovers = Rc::new(HandoverStages::default());
        let applier = Rc::new(part! { Applier:
            shard, images, partitions, tail, backlog, disk, wal, observers, cold_logs, events,
            acknowledger, producers, extent_queues, leadership, handovers; state: Default::default()
        });
        let follower = Rc::new(part! { Follower:
            partitions, raft, extent_queues; state: Default::default()
        });
        let run_replay = Rc::new(part!(RunReplay: shard, recovered; state: Default::default()));
        let extent_replay = Rc::new(part! { ExtentReplay:
            maintenance, extent_queues, flusher, applier, run_replay; state: Default::default()
        });
        let logs = Rc::new(part! { LogOpener:
            shard, images, tail, log_store, traffic, backlog, observers, cold_logs, spills,
            producers, extent_queues, extent_replay, recovered, changes; state: Default::default()
        });
        let reassigned = router.register(part! { ReassignedReplicas:
            shard, images, partitions, membership, log_store, maintenance, spills, checkpointer,
            handovers, logs
        });
        let adopter = Rc::new(part! { Adopter:
            shard, partitions, observers, leadership, handovers, logs, reassigned
        });
        let handover = router.register(part! { Handover:
            shard, images, partitions, maintenance, traffic, spills, producers, checkpointer,
            handovers, applier, logs, reassigned, adopter
        });
        let group_host = Rc::new(part! { GroupHost:
            shard, membership, raft, extent_queues, recovered, checkpointer, leadership, applier,
            extent_replay; state: Default::default()
        });
        let installer = Rc::new(part! { ImageInstaller:
            shard, images, partitions, membership, traffic, observers, retries, flush_task, applier,
            logs, reassigned, adopter, handover, group_host
        });
        let salvager = Rc::new(part! { Salvager:
            images, partitions, raft, backlog, leadership, extent_queues, follower, applier
        });
        router.register(ReplicaShard {
            log_locks: Rc::new(part!(LogLocks: maintenance, backlog, spills, producers, flusher)),
            salvager,
            flusher,
            checkpointer,
            leadership,
            log_start,
            claims,
            scratch,
            appender,
            transactions,
            mirrored,
            handovers,
            follower,
            extent_replay,
            logs,
            reassigned,
            group_host,
            installer,
            #[cfg(any(test, feature = "fixture"))]
            applier,
            #[cfg(test)]
            extent_queues,
            unreplayed: router.register(part!(UnreplayedBatches: shard, log_store, recovered)),
            append_check,
            shard,
            images,
            partitions,
            membership,
            retries,
            producers,
            subscriptions,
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
