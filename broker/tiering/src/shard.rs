//! Builds the parts of tiered storage on one shard, and wires them to the layers below.

use std::rc::Rc;

use cluster::ClusterShard;
use context::{LogRateLimiter, part};
use groups::GroupShard;
use recovery::RemoteLogSource;
use replica::{Hook, ReplicaShard};
use runtime::sync::Semaphore;

use crate::backup::{BackupWriter, Cleanup, Surveyor};
use crate::catalog::CatalogWriter;
use crate::changes::Changes;
use crate::collect::Collector;
use crate::deletion::FinalUploader;
use crate::findings::Findings;
use crate::grace::GracePeriod;
use crate::limits::{MemoryPlan, Throttle};
use crate::loader::{Caches, Loader};
use crate::lookup::TimestampSearch;
use crate::low_space::{LowSpace, ReleaseLocal};
use crate::omissions::OmissionFinder;
use crate::peer_copy::RemoteLogCopier;
use crate::purge::Purger;
use crate::read::RemoteReader;
use crate::reindex::Reindexer;
use crate::release::Releaser;
use crate::remains::Downloader;
use crate::salvage::Salvage;
use crate::schedule::Schedule;
use crate::scheduler::Scheduler;
use crate::store::{Store, StoreClient};
use crate::upload::Uploader;
use crate::window::Window;

/// Tiered storage on one shard. It keeps alive the parts that the layers below refer to weakly.
pub struct TieringShard {
    /// The caller subscribes it to images, and starts it.
    pub catalog: Rc<CatalogWriter>,
    _reader: Rc<RemoteReader>,
    _copier: Rc<RemoteLogCopier>,
    _low_space: Rc<LowSpace>,
    _final_uploader: Rc<FinalUploader>,
}

impl TieringShard {
    /// Fills the hooks. Call it before the shard opens a partition.
    pub fn new(
        cluster: &ClusterShard,
        groups: &Rc<GroupShard>,
        remote_logs: &Hook<dyn RemoteLogSource>,
        client: Option<StoreClient>,
    ) -> TieringShard {
        let replicas = &*cluster.replicas;
        let ReplicaShard { shard, images, partitions, observers, checkpointer, .. } = replicas;
        let scheduler = scheduler(replicas, client);
        let Scheduler { store, loader, .. } = &*scheduler;
        let search = part!(TimestampSearch: images, store, loader);
        let reader = Rc::new(part!(RemoteReader: shard, partitions, loader; search: search));
        let peers = &cluster.peers;
        let downloader = Downloader::new(store, peers);
        let copier =
            Rc::new(part!(RemoteLogCopier: images, partitions, peers, scheduler, downloader));
        copier.register_calls();
        observers.add(&scheduler);
        let low_space = shard.router.register(part!(LowSpace:
            shard, images, partitions, observers, checkpointer, peers, scheduler;
            log_store: replicas.log_store.clone(), warnings: LogRateLimiter::default()));
        observers.add(&low_space);
        peers.register(&scheduler, ReleaseLocal::serve);
        replicas.cold_logs.set(Rc::downgrade(&scheduler) as _);
        replicas.cold_reader.set(Rc::downgrade(&reader) as _);
        remote_logs.set(Rc::downgrade(&copier) as _);
        let final_uploader = FinalUploader::new(&scheduler, &replicas.leadership, peers);
        let catalog =
            CatalogWriter::new(groups, checkpointer, &cluster.metadata_writer, peers, &scheduler);
        TieringShard {
            catalog,
            _reader: reader,
            _copier: copier,
            _low_space: low_space,
            _final_uploader: final_uploader,
        }
    }
}

/// The scheduler and the parts below it, lowest first.
pub(crate) fn scheduler(replicas: &ReplicaShard, client: Option<StoreClient>) -> Rc<Scheduler> {
    let ReplicaShard { shard, images, partitions, raft, observers, log_start, .. } = replicas;
    let ReplicaShard { reader, aborts, read_fallback, checkpointer, backlog, flusher, .. } =
        replicas;
    let MemoryPlan { parts, part_bytes, cache_bytes } = MemoryPlan::of(&shard.node);
    let timeout = shard.node.config.remote.request_timeout;
    let store = Store::new(shard, images, client);
    let (schedule, findings) = (Rc::new(Schedule::default()), Rc::new(Findings::default()));
    let read_throttle = Rc::new(Throttle::default());
    let changes = Rc::new(part!(Changes: images, observers, log_start));
    let salvage = Rc::new(part!(Salvage: reader, read_fallback));
    let reindexer = Rc::new(part!(Reindexer: shard, images, salvage, read_throttle;
        part_bytes: part_bytes, rebuilding: Semaphore::new(1)));
    let loader = Rc::new(part!(Loader: shard, images, partitions, store, reindexer, read_throttle;
        downloads: Window::new(timeout), caches: Caches::new(cache_bytes)));
    let uploader =
        Rc::new(part!(Uploader: shard, images, aborts, store, changes, salvage, schedule;
        window: Window::new(timeout), throttle: Throttle::default(), parts: Semaphore::new(parts),
        part_bytes: part_bytes, failure_log: LogRateLimiter::default()));
    let releaser =
        Rc::new(part!(Releaser: shard, images, changes, salvage, reindexer, schedule, findings));
    let collector = Rc::new(part!(Collector: shard, images, partitions, raft, reader, store,
        changes, reindexer, releaser, schedule, findings));
    Rc::new(part!(Scheduler: shard, images, partitions, observers, checkpointer, log_start, store,
        changes, loader, collector, releaser, schedule, findings, uploader;
        grace: GracePeriod::new(&store),
        flush_backlog: backlog.clone(), surveyor: part!(Surveyor: reader, collector, schedule),
        backups: part!(BackupWriter: images, flusher, uploader, collector, schedule),
        omissions: part!(OmissionFinder: salvage, releaser, schedule),
        purger: part!(Purger: images, changes, collector, schedule, uploader),
        cleanup: part!(Cleanup: shard, images, collector, schedule)))
}
