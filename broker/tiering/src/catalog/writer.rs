//! Writes the catalog objects that a shard is responsible for, whenever their content changes.
//!
//! Lives on: every shard. The steward writes the topics, the settings and the manifests. Before format
//! version 12, the leader of a Raft group writes its offsets, and a group coordinator its committed
//! offsets. A late write of a deposed leader can replace newer content with older, so unchanged
//! catalogs are written again from time to time.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::{Change, MetadataWriter, Peers};
use context::{ImageSubscriber, Images, Router, ShardContext, Sharded, part};
use futures_util::future::{LocalBoxFuture, join, join_all};
use groups::{GroupShard, OFFSETS_TOPIC};
use metadata::{FormatVersion, ImageDelta, METADATA_SHARD, MetadataRecord, RemoteRecord};
use remote_log::{GroupCatalog, Layout, Manifest, encode_object};
use replica::{Checkpointer, Partitions};
use runtime::sync::Semaphore;
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep, timeout, wall_clock_ms};

use super::census::Census;
use super::contents;
use super::custody::Custody;
use super::deleted_topics::DeletedTopics;
use super::error::CustodyError;
use super::manifest_writer::{ManifestDemand, ManifestWriter};
use super::other_history::OtherHistory;
use super::settings::{SettingsCatalog, node_catalog};
use super::steward::Steward;
use crate::bucket::Bucket;
use crate::collect::Collector;
use crate::deletion::Deleter;
use crate::schedule::Schedule;
use crate::scheduler::Scheduler;
use crate::store::Store;

/// An unchanged object is written again after this long.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);
/// The pause between two rounds is at least this many times as long as building the objects took.
const PAUSE_FACTOR: u32 = 20;
/// Objects that a shard writes at a time.
const WRITES_MAX: usize = 8;
/// How long a shutdown waits for the store.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two attempts to name the directory.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The size and checksum of an object.
type Digest = (usize, u32);

/// The catalog tasks of one shard.
pub struct CatalogWriter {
    groups: Rc<GroupShard>,
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    checkpointer: Rc<Checkpointer>,
    pub(super) writer: Rc<MetadataWriter>,
    store: Rc<Store>,
    schedule: Rc<Schedule>,
    pub(crate) scheduler: Rc<Scheduler>,
    pub(super) settings: SettingsCatalog,
    pub(super) collector: Rc<Collector>,
    pub(super) steward: Rc<Steward>,
    /// The digest of each object that this shard wrote last, and when it did.
    written: RefCell<BTreeMap<String, (Digest, Instant)>>,
    one_round: Semaphore,
    pub(super) one_check: Semaphore,
    /// The confirmations of the store at the last round. Each may have cost the objects.
    confirmations: Cell<u64>,
    is_reported_as_storeless: Cell<bool>,
    pub(super) topics: Rc<DeletedTopics>,
    pub(super) custody: Custody,
    manifests: ManifestWriter,
    deleter: Deleter,
}

/// An object whose content has changed.
struct Update {
    key: String,
    digest: Digest,
    bytes: Bytes,
}

impl CatalogWriter {
    /// The caller subscribes it to images.
    pub(crate) fn new(
        groups: &Rc<GroupShard>,
        checkpointer: &Rc<Checkpointer>,
        writer: &Rc<MetadataWriter>,
        peers: &Rc<Peers>,
        scheduler: &Rc<Scheduler>,
    ) -> Rc<CatalogWriter> {
        let collector = &scheduler.collector;
        let Collector { shard, images, partitions, raft, store, schedule, .. } = &**collector;
        let steward =
            Rc::new(Steward { shard: shard.clone(), raft: raft.clone(), writer: writer.clone() });
        let topics = Rc::new(DeletedTopics::new(store, &steward));
        let other = shard.router.register(OtherHistory {
            shard: shard.clone(),
            partitions: partitions.clone(),
            writer: writer.clone(),
            topics: topics.clone(),
        });
        let census =
            Rc::new(part!(Census: shard, images, partitions, raft, peers, groups, schedule));
        census.register_calls();
        let manifests = part!(ManifestWriter: census, steward, topics; stored: topics.manifests.clone(),
            one_at_a_time: Semaphore::new(1), announced: Cell::default());
        shard.router.register(CatalogWriter {
            manifests,
            deleter: part!(Deleter: images, peers, steward),
            groups: groups.clone(),
            shard: shard.clone(),
            images: images.clone(),
            partitions: partitions.clone(),
            checkpointer: checkpointer.clone(),
            writer: writer.clone(),
            store: store.clone(),
            schedule: schedule.clone(),
            scheduler: scheduler.clone(),
            settings: SettingsCatalog::new(&shard.node.config),
            collector: collector.clone(),
            written: RefCell::default(),
            one_round: Semaphore::new(1),
            one_check: Semaphore::new(1),
            confirmations: Cell::new(0),
            is_reported_as_storeless: Cell::new(false),
            custody: Custody::new(checkpointer, store, &steward, &topics, other),
            steward,
            topics,
        })
    }

    /// Starts the background tasks. The shard is on probation until its node is admitted.
    pub fn start(self: &Rc<Self>) {
        if self.shard.id == METADATA_SHARD {
            // Also without a store, where the deletions would otherwise never end.
            self.spawn(Class::Background, |it| async move { it.deleter.run_loop(&it).await });
        }
        if self.store.client.is_some() {
            self.store.begin_probation();
            self.spawn(Class::Background, CatalogWriter::run_write_loop);
        }
    }

    /// The cluster's directory, if it is named and this node has a store.
    pub(super) fn bucket(&self) -> Option<Bucket> {
        self.store.client.as_ref().and(self.store.bucket())
    }

    /// Identifies the key with which this node encrypts secrets, if it has one.
    pub fn key_fingerprint(&self) -> Option<String> {
        self.settings.key.as_ref().map(|key| key.fingerprint())
    }

    /// Writes a manifest if the format version has them; on the metadata shard. Returns the least pause
    /// before the next.
    pub(super) fn write_manifest<'a>(
        &'a self,
        bucket: &'a Bucket,
        demand: ManifestDemand,
    ) -> LocalBoxFuture<'a, Result<Duration, CustodyError>> {
        Box::pin(async move {
            match self.images.current().format_version() >= FormatVersion::V12 {
                true => self.manifests.write(bucket, demand).await,
                false => Ok(Duration::ZERO),
            }
        })
    }

    /// Writes all catalogs of this shard, changed or not. With a demand, it must be the steward.
    pub(super) async fn write_now(
        &self,
        demand: Option<ManifestDemand>,
    ) -> Result<(), CustodyError> {
        let bucket = self.bucket().ok_or(CustodyError::Unused)?;
        if self.store.is_on_probation() {
            return Err(CustodyError::NotAdmitted);
        }
        if !self.checkpointer.is_settled() {
            return Err(CustodyError::Metadata);
        }
        if demand.is_some() {
            if !(self.steward.is_here() && self.steward.catch_up().await) {
                return Err(CustodyError::NotSteward);
            }
            let image = self.writer.latest();
            if image.topic(OFFSETS_TOPIC).is_some_and(|topic| !image.has_leaders(topic.id)) {
                return Err(CustodyError::Groups);
            }
        }
        // `backup now` rewrites the catalogs before and after its restore point.
        if demand < Some(ManifestDemand::Requested) {
            self.written.borrow_mut().clear();
        }
        self.write_round(&bucket).await.1?;
        let Some(demand) = demand else { return Ok(()) };
        if !self.written.borrow().contains_key(&bucket.layout().topic_catalog()) {
            return Err(CustodyError::NotSteward);
        }
        self.write_manifest(&bucket, demand).await.map(drop)
    }

    /// Writes the catalogs and a manifest with all groups, as the steward, and returns that manifest.
    pub(crate) async fn write_checked_manifest(&self) -> Result<Arc<Manifest>, CustodyError> {
        self.write_now(Some(ManifestDemand::Checked)).await?;
        let bucket = self.bucket().ok_or(CustodyError::Unused)?;
        Ok(self.topics.manifests.newest(&bucket).await?.manifest)
    }

    /// Writes what has changed since the last round, and renews the claim; part of a graceful shutdown.
    pub fn flush_all_shards(self: &Rc<Self>) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            if self.bucket().is_some() {
                let flush = |there: Rc<Self>| async move { there.flush().await };
                join_all(self.shards().map(|to| self.on(to, flush))).await;
            }
        })
    }

    async fn flush(&self) {
        let is_admitted = !self.store.is_on_probation();
        if let Some(bucket) = self.bucket().filter(|_| is_admitted) {
            let finish = async {
                let _ = self.write_round(&bucket).await;
                if self.steward.is_here() {
                    // A backup that was taken since the last renewal lacks the latest uploads.
                    let _ = self.custody.supersede_backups(&bucket).await;
                }
            };
            // The whole cluster may be stopping, and the steward may be the last.
            let manifest = async {
                let has_leader =
                    self.steward.is_here() || self.images.current().controller.is_some();
                if self.shard.id == METADATA_SHARD && has_leader {
                    let _ = self.write_manifest(&bucket, ManifestDemand::Available).await;
                }
            };
            let _ = timeout(STOP_TIMEOUT, join(finish, manifest)).await;
        }
    }

    async fn run_write_loop(self: Rc<Self>) {
        let bucket = self.wait_for_directory().await;
        self.scheduler.track_all();
        if self.shard.id == METADATA_SHARD {
            let (one, other) = (bucket.clone(), bucket.clone());
            self.spawn(
                Class::Background,
                |it| async move { it.custody.run_check_loop(&one).await },
            );
            self.spawn(
                Class::Background,
                |it| async move { it.topics.run_deletion_loop(&other).await },
            );
        }
        while self.store.is_on_probation() {
            sleep(POLL_INTERVAL / 5).await;
        }
        let config = &self.shard.node.config.remote;
        let interval = config.catalog_interval.min(config.task_interval).max(POLL_INTERVAL / 5);
        loop {
            let mut pause = Duration::ZERO;
            if self.checkpointer.is_settled() {
                pause = self.write_round(&bucket).await.0 * PAUSE_FACTOR;
                if self.steward.is_here() {
                    pause += self
                        .write_manifest(&bucket, ManifestDemand::Available)
                        .await
                        .unwrap_or_default();
                } else {
                    self.topics.manifests.forget();
                }
            }
            sleep(interval.max(pause)).await;
        }
    }

    /// The first shard that has a partition to upload names the cluster's directory. It writes the
    /// identity object first, so only an operator ever has to write it again.
    async fn wait_for_directory(&self) -> Bucket {
        let mut candidate: Option<String> = None;
        loop {
            if let Some(bucket) = self.store.bucket() {
                if let Some(unused) = candidate.filter(|it| it != bucket.layout().0) {
                    // Another shard was first. A leftover is harmless.
                    let _ = self.store.candidate_bucket(&unused).abandon().await;
                }
                return bucket;
            }
            if !self.schedule.is_running.get() {
                self.images.next().await;
                continue;
            }
            let new =
                || Layout::new_directory(&self.images.current().cluster_id, runtime::random::u64());
            let directory = candidate.get_or_insert_with(new).clone();
            if self.store.candidate_bucket(&directory).write_identity().await.is_err() {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            let name = self.writer.change_metadata(move |image| {
                let directory = RemoteRecord::Directory(directory.clone());
                let is_unnamed = image.remote_directory.is_none();
                let records =
                    Vec::from_iter(is_unnamed.then_some(MetadataRecord::Remote(directory)));
                Change { records, response: () }
            });
            if !self.checkpointer.is_settled()
                || name.await.is_err()
                || self.store.bucket().is_none()
            {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Returns how long it took to build the objects, and whether the store has them all.
    fn write_round<'a>(
        &'a self,
        bucket: &'a Bucket,
    ) -> LocalBoxFuture<'a, (Duration, Result<(), CustodyError>)> {
        Box::pin(async move {
            let _lock = self.one_round.acquire(1).await;
            let (began, layout) = (Instant::now(), bucket.layout());
            let image = self.images.current();
            let confirmations = image.remote_ownership.as_ref().map_or(0, |it| it.confirmations);
            if self.confirmations.replace(confirmations) != confirmations {
                self.written.borrow_mut().clear();
            }
            let (mut keys, mut updates) = (BTreeSet::new(), Vec::new());
            // `encode` stamps the object with a time; the digest is that of the time zero.
            let mut offer = |key: String, encode: &mut dyn FnMut(i64) -> Bytes| {
                let unstamped = encode(0);
                let digest = (unstamped.len(), record::crc32c(&unstamped));
                let known = self.written.borrow().get(&key).copied();
                if known
                    .is_none_or(|(known, at)| known != digest || at.elapsed() >= REFRESH_INTERVAL)
                {
                    updates.push(Update {
                        key: key.clone(),
                        digest,
                        bytes: encode(wall_clock_ms()),
                    });
                }
                keys.insert(key);
            };
            if self.steward.is_here() {
                let has_settings = image.format_version() >= FormatVersion::V9;
                let mut topics = contents::topics(&self.writer.latest()).await;
                offer(layout.topic_catalog(), &mut |now_ms| {
                    topics.written_ms = now_ms;
                    match has_settings {
                        true => encode_object(&(&topics, true)),
                        false => encode_object(&topics),
                    }
                });
                let losses = contents::deletion_losses(&self.writer.latest());
                if !losses.is_empty() {
                    offer(layout.deletion_losses(), &mut |_| encode_object(&losses));
                }
                if has_settings {
                    let mut settings = self.settings.of(&self.writer.latest()).await;
                    offer(layout.cluster_catalog(), &mut |now_ms| {
                        settings.written_ms = now_ms;
                        encode_object(&settings)
                    });
                }
                if image.format_version() >= FormatVersion::V14 {
                    let mut node = node_catalog(&image);
                    offer(layout.node_catalog(), &mut |now_ms| {
                        node.written_ms = now_ms;
                        encode_object(&node)
                    });
                }
            }
            let (catalogs, coordinators) = match image.format_version() < FormatVersion::V12 {
                true => (
                    contents::offsets(&self.images.current(), &self.partitions, &self.schedule)
                        .await,
                    self.groups.partitions(),
                ),
                false => Default::default(),
            };
            for (group, (mut offsets, uploaded_ends)) in catalogs {
                offer(format!("{}/{}", layout.offset_catalogs(), group.0), &mut |now_ms| {
                    offsets.written_ms = now_ms;
                    match image.format_version() >= FormatVersion::V7 {
                        true => encode_object(&(&offsets, &uploaded_ends)),
                        false => encode_object(&offsets),
                    }
                });
                task::yield_if_needed().await;
            }
            let mut outcome = Ok(());
            for coordinator in coordinators {
                let current = self.images.current();
                let Some((groups, _)) =
                    contents::groups(&current, &self.groups, coordinator, None, usize::MAX).await
                else {
                    outcome = Err(CustodyError::Groups);
                    continue;
                };
                let mut groups = GroupCatalog { groups, written_ms: 0 };
                offer(format!("{}/{coordinator}", layout.group_catalogs()), &mut |now_ms| {
                    groups.written_ms = now_ms;
                    encode_object(&groups)
                });
            }
            // Another node writes the rest now.
            self.written.borrow_mut().retain(|key, _| keys.contains(key));
            let took = began.elapsed();
            for updates in updates.chunks(WRITES_MAX) {
                let written = join_all(updates.iter().map(|it| self.write(bucket, it))).await;
                if let Some(error) = written.into_iter().find_map(Result::err) {
                    return (took, Err(error));
                }
            }
            (took, outcome)
        })
    }

    async fn write(&self, bucket: &Bucket, update: &Update) -> Result<(), CustodyError> {
        let mut bytes = update.bytes.clone();
        // A backup that lacks a topic of the catalog must not own the directory.
        if update.key == bucket.layout().topic_catalog() {
            self.custody.supersede_backups(bucket).await?;
            self.custody.other.save_entries(bucket).await?;
        } else if update.key == bucket.layout().cluster_catalog() {
            // Nor may one that would bring back a deleted ACL or an old password.
            self.custody.supersede_backups(bucket).await?;
            bytes = self.settings.object_to_write(bucket, bytes).await?;
        }
        // A failed write may have replaced the object.
        self.written.borrow_mut().remove(&update.key);
        bucket.put(&update.key, vec![bytes]).await?;
        self.written.borrow_mut().insert(update.key.clone(), (update.digest, Instant::now()));
        Ok(())
    }
}

impl Sharded for CatalogWriter {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl ImageSubscriber for CatalogWriter {
    fn image_installed(self: Rc<Self>, delta: &ImageDelta<'_>) {
        if self.shard.id != METADATA_SHARD {
            return;
        }
        for topic in delta.deleted_topics() {
            let entry = self.bucket().map(|_| contents::topic(delta.before, topic));
            self.topics.note_deletion(topic.id, entry);
            if let Some(loss) = self.images.current().deletion_loss(topic.id) {
                let (topic, loss) = (&loss.name, &loss.description);
                tracing::warn!(topic, loss, "deleted a topic that cannot be restored in full");
            }
        }
        let image = self.images.current();
        if image.remote_directory.is_some()
            && self.store.client.is_none()
            && image.nodes.get(&image.node).is_some_and(|node| node.is_broker)
            && !self.is_reported_as_storeless.replace(true)
        {
            let message = "the cluster uses tiered storage and this broker has no object store, so \
                           it uploads nothing and may keep the catalog from being written; set \
                           remote.log.storage.system.enable=true and the millrace.remote.* keys";
            tracing::error!("{message}");
            self.shard.node.problems.report("store-not-configured", "object store", message);
        }
    }
}
