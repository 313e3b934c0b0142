//! Creates and owns the parts of one shard. The layers below hold them only weakly.

use std::rc::Rc;

use cluster::ClusterShard;
use context::part;
use metadata::METADATA_SHARD;
use replica::ReplicaShard;

use crate::ballast::Ballast;
use crate::cleaner_buffer::CleanerBuffer;
use crate::compaction::Compactor;
use crate::compaction_peers::CompactionPeers;
use crate::disk_monitor::DiskMonitor;
use crate::disk_reports::DiskReports;
use crate::erasure::{SegmentEraser, WalEraser};
use crate::free_space::SpaceGauge;
use crate::log_start_peers::LogStartPeers;
use crate::retention::Retention;
use crate::scrubber::Scrubber;
use crate::strays::{CommittedReader, StrayCounter, StrayDirs, UnconfirmedStrays};

/// The upkeep parts of one shard.
pub struct Upkeep {
    /// Watches the free space.
    pub disk_monitor: Rc<DiskMonitor>,
    /// Removes directories that belong to no partition.
    pub strays: Rc<StrayDirs>,
    pub(crate) retention: Rc<Retention>,
    pub(crate) compactor: Rc<Compactor>,
    pub(crate) segment_eraser: Rc<SegmentEraser>,
    wal_eraser: Rc<WalEraser>,
    #[cfg_attr(not(test), expect(dead_code, reason = "only events reach it"))]
    pub(crate) stray_counter: Rc<StrayCounter>,
    /// `None` if scrubbing is disabled.
    scrubber: Option<Rc<Scrubber>>,
}

impl Upkeep {
    /// Creates the parts, and registers their observers and peer calls; before any partition opens.
    #[rustfmt::skip]
    pub fn new(cluster: &ClusterShard) -> Upkeep {
        let ReplicaShard {
            shard, images, partitions, membership, wal, log_store, maintenance, backlog, disk,
            observers, flusher, checkpointer, log_start, producers, segment_errors, reader,
            read_fallback, cold_reader, logs, reassigned, raft, ..
        } = &*cluster.replicas;
        let (peers, router) = (&cluster.peers, &shard.router);
        let log_start_peers = LogStartPeers::new(images, partitions, peers);
        let ballast = router.register(part!(Ballast:
            shard; allocated: Default::default(), wake: Default::default()));
        let retention = Rc::new(part!(Retention:
            shard, images, partitions, wal, log_store, maintenance, backlog, disk, observers,
            checkpointer, log_start, producers, segment_errors, log_start_peers, ballast,
            cold_reader; queue: Default::default()));
        let buffer = router.register(part!(CleanerBuffer:
            shard, images; grants: Default::default()));
        let compaction_peers = CompactionPeers::new(partitions, peers);
        let compactor = Rc::new(part!(Compactor:
            shard, images, partitions, membership, backlog, observers, flusher, checkpointer,
            segment_errors, compaction_peers, buffer));
        let segment_eraser = Rc::new(part!(SegmentEraser:
            shard, partitions, backlog, disk, checkpointer, segment_errors));
        let wal_eraser = Rc::new(part!(WalEraser: shard, wal, raft, backlog, disk, checkpointer));
        let scrubber =
            Scrubber::new(shard, partitions, membership, backlog, observers, checkpointer);
        let gauge = router.register(part!(SpaceGauge: shard, disk));
        let reports = router.register(part!(DiskReports: shard, images, disk, gauge, peers));
        let disk_monitor = router.register(part!(DiskMonitor:
            shard, membership, disk, log_store, backlog, retention, gauge, reports, ballast;
            signals: Default::default()));
        let strays = router.register(part!(StrayDirs:
            shard, images, partitions, membership, log_store, checkpointer, logs, reassigned));
        let committed = router.register(part!(CommittedReader:
            shard, images, partitions, reader, read_fallback, peers));
        let unconfirmed = router.register(part!(UnconfirmedStrays:
            shard, images, membership, log_store, committed; listing: Default::default()));
        let stray_counter = router.register(part!(StrayCounter: shard, log_store, unconfirmed));

        observers.add(&retention);
        observers.add(&stray_counter);
        observers.add(&disk_monitor);
        if shard.id == METADATA_SHARD {
            peers.register_fallible(&reports, DiskReports::serve);
            peers.register_fallible(&reports, DiskReports::serve_older_node);
        }
        Upkeep {
            disk_monitor, strays, retention, compactor, segment_eraser, wal_eraser, stray_counter,
            scrubber,
        }
    }

    /// Starts retention, compaction, erasure and scrubbing, which run as long as the shard.
    pub fn start(&self) {
        self.retention.clone().start();
        self.compactor.clone().start();
        self.segment_eraser.clone().start();
        self.wal_eraser.clone().start();
        self.scrubber.iter().cloned().for_each(Scrubber::start);
    }
}
