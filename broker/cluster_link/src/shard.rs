//! The links of one shard: starts and stops their tasks as the metadata changes.
//!
//! Lives on: every shard. A cluster without links runs no task here.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Change, ClusterShard, MetadataWriter, Peers};
use config::NodeConfig;
use context::snapshot::LinkStats;
use context::{ImageSubscriber, Images, MemoryShare, Router, ShardContext, Sharded};
use groups::GroupShard;
use metadata::{Image, ImageDelta, Link, METADATA_SHARD, Mirror, MirrorState, PartitionId};
use protocol::messages::CreateTopicsRequest;
use protocol::messages::create_topics_response::CreatableTopicResult;
use replica::{LeaderTracker, MirroredAppender, OffsetLookup, PartitionReader, Partitions};
use runtime::sync::{Notify, Semaphore};
use runtime::task::{self, Class, Task, yield_if_slice_used};
use runtime::time::{sleep, timeout};

use crate::mirroring::Fetchers;
use crate::progress::ProgressCall;
use crate::promotion::DrainCall;
use crate::reversal::{ListingCall, OffsetsCall, RemovalCall};
use crate::settings::Settings;
use crate::source::Source;
use crate::status::NoticesCall;
use crate::sync::{CommitCall, OffsetWriter, Syncer, syncing_node};

/// A node's readiness and the shard of a partition change without a delta that says so.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A check visits every mirror partition, so a burst of images shares one.
const CHECK_PAUSE: Duration = Duration::from_millis(50);

/// Validates new topics as CreateTopics does, and returns their records.
pub type CreateTopics =
    fn(&Image, &NodeConfig, CreateTopicsRequest) -> Change<Vec<CreatableTopicResult>>;

/// The memory for fetch responses that all links of a shard share.
#[derive(Clone)]
pub(crate) struct Buffers {
    pub bytes: usize,
    pub permits: Semaphore,
}

/// A service of a link, whose task ends when this is dropped.
struct Running<T> {
    link: Arc<Link>,
    service: Rc<T>,
    _task: Task<()>,
}

type Services<T> = RefCell<BTreeMap<String, Running<T>>>;

/// The link layer of one shard.
pub struct LinkShard {
    pub(crate) context: ShardContext,
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) reader: Rc<PartitionReader>,
    pub(crate) mirrored: Rc<MirroredAppender>,
    pub(crate) lookups: Rc<OffsetLookup>,
    pub(crate) leadership: Rc<LeaderTracker>,
    pub(crate) peers: Rc<Peers>,
    pub(crate) metadata_writer: Rc<MetadataWriter>,
    pub(crate) groups: Rc<GroupShard>,
    pub(crate) create_topics: CreateTopics,
    pub(crate) offset_writer: OffsetWriter,
    buffers: Buffers,
    fetchers: Services<Fetchers>,
    syncers: Services<Syncer>,
    is_started: Cell<bool>,
    changed: Notify,
}

impl LinkShard {
    /// The layer above `groups`. The caller subscribes it to images.
    pub fn new(
        cluster: &ClusterShard,
        groups: &Rc<GroupShard>,
        create_topics: CreateTopics,
    ) -> Rc<LinkShard> {
        let replicas = &cluster.replicas;
        let bytes = replicas.shard.node.memory.shard_bytes(MemoryShare::Links).max(1);
        let shard = groups.router().register(LinkShard {
            context: replicas.shard.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            reader: replicas.reader.clone(),
            mirrored: replicas.mirrored.clone(),
            lookups: replicas.lookups.clone(),
            leadership: replicas.leadership.clone(),
            peers: cluster.peers.clone(),
            metadata_writer: cluster.metadata_writer.clone(),
            groups: groups.clone(),
            create_topics,
            offset_writer: OffsetWriter::default(),
            buffers: Buffers { bytes, permits: Semaphore::new(bytes) },
            fetchers: RefCell::default(),
            syncers: RefCell::default(),
            is_started: Cell::new(false),
            changed: Notify::new(),
        });
        let peers = &cluster.peers;
        peers.register(&shard, ProgressCall::serve);
        peers.register(&shard, CommitCall::serve);
        peers.register(&shard, DrainCall::serve);
        peers.register(&shard, NoticesCall::serve);
        peers.register(&shard, ListingCall::serve);
        peers.register(&shard, OffsetsCall::serve);
        peers.register(&shard, RemovalCall::serve);
        shard
    }

    pub(crate) fn fetchers(&self, link: &str) -> Option<Rc<Fetchers>> {
        self.fetchers.borrow().get(link).map(|running| running.service.clone())
    }

    pub(crate) fn syncer(&self, link: &str) -> Option<Rc<Syncer>> {
        self.syncers.borrow().get(link).map(|running| running.service.clone())
    }

    /// This shard's part of the metrics of each link.
    pub async fn stats(&self) -> Vec<LinkStats> {
        let (image, mut all) = (self.images.current(), Vec::new());
        for link in image.links.iter() {
            let mut stats = LinkStats { name: link.name.as_str().into(), ..LinkStats::default() };
            if let Some(syncer) = self.syncer(&link.name) {
                let mirrors = image.links.mirrors_of(&link.name);
                let failed = mirrors.filter(|(_, it)| matches!(it.state, MirrorState::Failed(_)));
                stats.topics_failed = (failed.count() + syncer.skipped_topics.get()) as u64;
                stats.sync_age = syncer.synced_at.get().elapsed();
            }
            let fetchers = self.fetchers(&link.name);
            stats.copied_bytes = fetchers.as_ref().map_or(0, |it| it.copied_bytes.get());
            for cursor in fetchers.map(|it| it.cursors()).unwrap_or_default() {
                yield_if_slice_used().await;
                let Some(partition) = self.partitions.get(cursor.id) else { continue };
                let end = partition.state().high_watermark();
                stats.partitions += 1;
                stats.partitions_interrupted += u64::from(cursor.error.borrow().is_some());
                let lag = cursor.source_end.get().unwrap_or(0).saturating_sub(end).max(0);
                stats.lag_records = stats.lag_records.saturating_add(lag as u64);
                stats.lag = stats.lag.max(cursor.caught_up_at.get().elapsed());
            }
            all.push(stats);
        }
        all
    }

    async fn run_supervisor_loop(self: Rc<Self>) {
        loop {
            let image = self.images.current();
            // Images replay old changes during startup.
            let is_ready = self.context.node.is_ready();
            let syncs =
                self.context.id == METADATA_SHARD && syncing_node(&image) == Some(image.node);
            stop_outdated(&self.fetchers, &image, is_ready);
            stop_outdated(&self.syncers, &image, is_ready && syncs);
            for link in image.links.iter().filter(|_| is_ready) {
                self.update_fetchers(&image, link).await;
                if syncs {
                    let create = |source| Syncer::new(&self, &link.name, source);
                    start(&self.syncers, link, create, Syncer::run_sync_loop);
                }
            }
            sleep(CHECK_PAUSE).await;
            if self.images.current().links.is_empty() && image.links.is_empty() {
                return self.is_started.set(false);
            }
            let _ = timeout(CHECK_INTERVAL, self.changed.notified()).await;
        }
    }

    async fn update_fetchers(&self, image: &Image, link: &Arc<Link>) {
        let mut led: Vec<(PartitionId, Arc<Mirror>)> = Vec::new();
        for (id, mirror) in image.links.mirrors_of(&link.name) {
            let topic = image.topic_by_id(id).filter(|_| mirror.state == MirrorState::Mirroring);
            for (index, record) in (0..).zip(topic.iter().flat_map(|it| it.partitions.iter())) {
                let group = image.groups.get(&record.group);
                if group
                    .is_some_and(|it| it.leader == Some(image.node) && it.shard == self.context.id)
                {
                    led.push((PartitionId { topic: id, index }, mirror.clone()));
                }
            }
            yield_if_slice_used().await;
        }
        if !led.is_empty() {
            let create = |source| Fetchers::new(self, &link.name, source, self.buffers.clone());
            start(&self.fetchers, link, create, Fetchers::run_assignment_loop);
        }
        if let Some(fetchers) = self.fetchers(&link.name) {
            fetchers.set_partitions(led);
        }
    }
}

/// Stops the services of links that were deleted or changed, or all unless `are_wanted`.
fn stop_outdated<T>(services: &Services<T>, image: &Image, are_wanted: bool) {
    services.borrow_mut().retain(|name, Running { link, .. }| {
        let now = image.links.get(name).filter(|_| are_wanted);
        now.is_some_and(|now| {
            now.settings == link.settings && now.source_cluster_id == link.source_cluster_id
        })
    });
}

/// Starts a link's service, unless it runs.
fn start<T, F: Future<Output = ()> + 'static>(
    services: &Services<T>,
    link: &Arc<Link>,
    create: impl FnOnce(Source) -> Rc<T>,
    run: impl FnOnce(Rc<T>) -> F,
) {
    if services.borrow().contains_key(&link.name) {
        return;
    }
    // They were validated before they were stored.
    let Ok(settings) = Settings::parse(&link.settings) else { return };
    let service = create(Source::new(settings, Some(&link.source_cluster_id)));
    let task = task::spawn(Class::Latency, run(service.clone()));
    let running = Running { link: link.clone(), service, _task: task };
    services.borrow_mut().insert(link.name.clone(), running);
}

impl Sharded for LinkShard {
    fn router(&self) -> &Router {
        &self.context.router
    }
}

impl ImageSubscriber for LinkShard {
    fn image_installed(self: Rc<Self>, delta: &ImageDelta<'_>) {
        if !delta.image.links.is_empty() && !self.is_started.replace(true) {
            self.spawn(Class::Latency, LinkShard::run_supervisor_loop);
        }
        let moves_partitions =
            !(delta.topics.is_empty() && delta.groups.is_empty() && delta.leaders.is_empty());
        if self.is_started.get()
            && (moves_partitions || delta.image.links.differs_from(&delta.before.links))
        {
            self.changed.notify_one();
        }
    }
}
