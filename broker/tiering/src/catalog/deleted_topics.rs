//! Deletes the directories of deleted topics when their retention ends, and reports those of topics
//! that the cluster does not know.
//!
//! Lives on: the metadata shard of the steward. That the metadata lacks a topic proves nothing: it
//! may have been put back to a backup, or recovered without a majority. Only a committed deletion
//! does. From format version 12 on, each manifest lists the deleted topics that still have a directory.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use cluster::MetadataWriter;
use context::ShardContext;
use metadata::{FormatVersion, Image, TopicId};
use remote_log::{CatalogTopic, DeletedTopic, Layout, Manifest, decode_object};
use runtime::Mutant;
use runtime::task::yield_if_needed;
use runtime::time::{Instant, sleep, wall_clock_ms};

use super::error::CustodyError;
use super::steward::Steward;
use super::stored_manifests::StoredManifests;
use crate::bucket::Bucket;
use crate::findings::UNKNOWN_OBJECTS;
use crate::store::Store;

const SEEN_DELETIONS_MAX: usize = 4096;
/// A manifest follows a deletion within this time, unless the store fails.
const RECENT_FOR: Duration = Duration::from_secs(if cfg!(simulation) { 20 } else { 600 });
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A topic that has a directory or a marker, and is not in the metadata.
pub(crate) struct Absent {
    pub topic: TopicId,
    pub is_deleted: bool,
    /// It has a marker.
    pub is_kept: bool,
}

/// The deleted topics of a manifest.
type Deletions = BTreeMap<remote_log::TopicId, DeletedTopic>;

pub(crate) struct DeletedTopics {
    shard: ShardContext,
    writer: Rc<MetadataWriter>,
    store: Rc<Store>,
    steward: Rc<Steward>,
    pub(super) manifests: Rc<StoredManifests>,
    /// The latest deletions that this node has seen; the metadata keeps none below format version 7.
    seen: RefCell<VecDeque<TopicId>>,
    /// The entries of the topics that were deleted just now, which may be too young for any manifest.
    recent: RefCell<VecDeque<(CatalogTopic, Instant)>>,
    /// The topics whose deletion lost something, once they have had a directory.
    had_directory: RefCell<BTreeSet<TopicId>>,
    is_check_requested: Cell<bool>,
    /// The topics that are reported.
    unknown: RefCell<BTreeSet<TopicId>>,
}

impl DeletedTopics {
    pub fn new(store: &Rc<Store>, steward: &Rc<Steward>) -> DeletedTopics {
        let (seen, is_check_requested, unknown) = Default::default();
        DeletedTopics {
            shard: steward.shard.clone(),
            writer: steward.writer.clone(),
            store: store.clone(),
            steward: steward.clone(),
            manifests: Rc::default(),
            seen,
            recent: RefCell::default(),
            had_directory: RefCell::default(),
            is_check_requested,
            unknown,
        }
    }

    pub fn note_deletion(&self, topic: TopicId, entry: Option<CatalogTopic>) {
        let mut seen = self.seen.borrow_mut();
        if seen.len() == SEEN_DELETIONS_MAX {
            seen.pop_front();
        }
        seen.push_back(topic);
        let mut recent = self.recent.borrow_mut();
        recent.extend(entry.map(|entry| (entry, Instant::now())));
        if recent.len() > SEEN_DELETIONS_MAX {
            recent.pop_front();
        }
        self.request_check();
    }

    pub fn request_check(&self) {
        self.is_check_requested.set(true);
    }

    /// Also runs periodically: a leader may have been uploading when its topic was deleted.
    pub async fn run_deletion_loop(&self, bucket: &Bucket) {
        let (interval, mut due) = (self.shard.node.config.remote.task_interval, Instant::now());
        loop {
            sleep(POLL_INTERVAL).await;
            while self
                .recent
                .borrow_mut()
                .pop_front_if(|(_, at)| at.elapsed() > RECENT_FOR)
                .is_some()
            {}
            if !self.steward.is_here() || self.store.is_on_probation() {
                self.report(BTreeSet::new());
            } else if self.is_check_requested.take() || due <= Instant::now() {
                let is_done = self.collect(bucket).await.is_ok();
                due = Instant::now() + if is_done { interval } else { interval.min(RETRY_AFTER) };
            }
        }
    }

    /// The topics of the store that are not in metadata that is at least as new as the listing.
    pub async fn absent(&self, bucket: &Bucket) -> Result<Vec<Absent>, CustodyError> {
        let (mut topics, kept) = list_topics(bucket).await?;
        topics.extend(&kept);
        topics.retain(|topic| !self.exists(*topic));
        if !topics.is_empty() && !self.steward.catch_up().await {
            return Err(CustodyError::Metadata);
        }
        let image = self.writer.latest();
        let describe = |topic| Absent {
            topic,
            is_deleted: image.deleted_topics.contains(topic) || self.seen.borrow().contains(&topic),
            is_kept: kept.contains(&topic),
        };
        Ok(topics.into_iter().filter(|topic| !self.exists(*topic)).map(describe).collect())
    }

    fn exists(&self, topic: TopicId) -> bool {
        self.writer.latest().topic_by_id(topic).is_some()
    }

    /// The topics that are deleted in `image` and have a directory. Those that `previous` does not list
    /// as deleted get the time `now_ms`.
    pub async fn with_uploads(
        &self,
        bucket: &Bucket,
        image: &Image,
        previous: &Manifest,
        now_ms: i64,
    ) -> Result<Deletions, CustodyError> {
        let is_absent = |id| image.topic_by_id(TopicId(id)).is_none();
        let mut new = Vec::from_iter(self.recent.borrow().iter().map(|(topic, _)| topic.clone()));
        for topic in &previous.catalog.topics {
            if is_absent(topic.id) && image.deleted_topics.contains(TopicId(topic.id)) {
                new.push(topic.clone());
            }
            yield_if_needed().await;
        }
        let mut deleted = previous.deleted.clone();
        if new.is_empty() && deleted.is_empty() {
            return Ok(deleted);
        }
        let (mut stored, kept) = list_topics(bucket).await?;
        for topic in new.iter().map(|it| TopicId(it.id)) {
            yield_if_needed().await;
            if self.ensure_directory(bucket, image, topic, stored.contains(&topic)).await {
                stored.insert(topic);
            }
        }
        // A directory with a marker may have another history's records.
        for topic in new.into_iter().filter(|it| !kept.contains(&TopicId(it.id))) {
            deleted.entry(topic.id).or_insert(DeletedTopic { topic, deleted_ms: now_ms });
        }
        deleted.retain(|id, _| is_absent(*id) && stored.contains(&TopicId(*id)));
        Ok(deleted)
    }

    /// Gives a directory to a topic that was deleted before its first upload, so that it is listed
    /// with that loss. Returns whether the topic has a directory.
    async fn ensure_directory(
        &self,
        bucket: &Bucket,
        image: &Image,
        topic: TopicId,
        exists: bool,
    ) -> bool {
        // A second directory would bring back a topic that has expired.
        if self.had_directory.borrow().contains(&topic) || image.deletion_loss(topic).is_none() {
            return exists;
        }
        let key = Layout::placeholder(&bucket.layout().topic(topic.0));
        let exists =
            exists || self.steward.is_here() && bucket.put(&key, vec![Bytes::new()]).await.is_ok();
        let mut had_directory = self.had_directory.borrow_mut();
        had_directory.extend(exists.then_some(topic));
        if had_directory.len() > SEEN_DELETIONS_MAX {
            had_directory.retain(|it| image.deletion_loss(*it).is_some());
        }
        exists
    }

    /// The deleted topics that the next manifest would list.
    pub async fn restorable(&self, bucket: &Bucket) -> Result<Deletions, CustodyError> {
        if self.writer.latest().format_version() < FormatVersion::V12 {
            return Ok(Deletions::new());
        }
        let newest = self.manifests.newest(bucket).await?.manifest;
        self.with_uploads(bucket, &self.writer.latest(), &newest, wall_clock_ms()).await
    }

    pub fn retention_ms(&self) -> i64 {
        self.store.images.settings().remote.deleted_retention_ms
    }

    /// Deletes the uploads of all deleted topics of this name, at an operator's request.
    pub async fn purge(&self, bucket: &Bucket, name: &str) -> Result<(), CustodyError> {
        for (id, _) in self.restorable(bucket).await?.iter().filter(|(_, it)| it.topic.name == name)
        {
            self.remove(bucket, TopicId(*id)).await?;
            self.recent.borrow_mut().retain(|(topic, _)| topic.id != *id);
            tracing::info!(topic = name, "purged the uploads of a deleted topic");
        }
        Ok(())
    }

    /// A topic of this name whose directory only `millrace store clean` deletes.
    pub async fn unknown_named(
        &self,
        bucket: &Bucket,
        name: &str,
    ) -> Result<Option<TopicId>, CustodyError> {
        let absent = self.absent(bucket).await?;
        for Absent { topic, .. } in absent.iter().filter(|it| it.is_kept || !it.is_deleted) {
            let decode = |bytes: Bytes| decode_object::<CatalogTopic>(&bytes).ok();
            let saved =
                bucket.read_valid(&bucket.layout().saved_topic(topic.0), None, decode).await?;
            if saved.is_some_and(|it| it.name == name) {
                return Ok(Some(*topic));
            }
        }
        Ok(None)
    }

    async fn collect(&self, bucket: &Bucket) -> Result<(), CustodyError> {
        let absent = self.absent(bucket).await?;
        let listed =
            if absent.is_empty() { Deletions::new() } else { self.restorable(bucket).await? };
        let is_garbage = |it: &Absent| {
            (it.is_deleted || listed.contains_key(&it.topic.0)) && !it.is_kept
                || Mutant::UnknownRemoteTopicsDeleted.is_on()
        };
        let (mut garbage, unknown): (Vec<_>, Vec<_>) = absent.into_iter().partition(is_garbage);
        let now_ms = self.shard.node.clock.expiry_ms();
        let has_expired =
            |it: &DeletedTopic| now_ms.saturating_sub(it.deleted_ms).max(0) >= self.retention_ms();
        garbage.retain(|it| listed.get(&it.topic.0).is_none_or(has_expired));
        self.report(unknown.iter().map(|it| it.topic).collect());
        if !garbage.is_empty() && bucket.defers_deletions() {
            return Err(CustodyError::NotAdmitted);
        }
        for Absent { topic, .. } in garbage {
            bucket.delete_dirs(&[bucket.layout().topic(topic.0)]).await?;
            tracing::info!(topic_id = %topic, "deleted the remote segments of a deleted topic");
        }
        Ok(())
    }

    fn report(&self, unknown: BTreeSet<TopicId>) {
        let before = self.unknown.replace(unknown.clone());
        for topic in before.difference(&unknown) {
            self.shard.node.problems.clear(UNKNOWN_OBJECTS, &topic.to_string());
        }
        for topic in unknown.difference(&before) {
            let message = format!(
                "the object store has segments of the topic with the id {topic}, which this cluster \
                 does not know; they are kept for `millrace restore --unknown-segments` until \
                 `millrace store clean` removes them"
            );
            tracing::warn!("{message}");
            self.shard.node.problems.report(UNKNOWN_OBJECTS, &topic.to_string(), message);
        }
        self.shard.metrics.remote_unknown_topics.set(unknown.len() as u64);
    }

    /// The reported topics, with their directories.
    pub fn unknown(&self, bucket: &Bucket) -> Vec<(TopicId, String)> {
        self.unknown.borrow().iter().map(|id| (*id, bucket.layout().topic(id.0))).collect()
    }

    /// Deletes a reported topic at an operator's request, unless the metadata has it by now.
    pub async fn remove(&self, bucket: &Bucket, topic: TopicId) -> Result<(), CustodyError> {
        if !self.exists(topic) {
            bucket.delete_kept(&bucket.layout().topic(topic.0)).await?;
        }
        let mut unknown = self.unknown.borrow().clone();
        unknown.remove(&topic);
        self.report(unknown);
        Ok(())
    }
}

/// The topics that have a directory, and those that have a marker.
async fn list_topics(
    bucket: &Bucket,
) -> Result<(BTreeSet<TopicId>, BTreeSet<TopicId>), CustodyError> {
    let names = bucket.list(&bucket.layout().topics()).await?;
    let parse = |name: &str| Layout::parse_topic(name).map(TopicId);
    let kept = names.iter().filter_map(|it| parse(Layout::kept_by(it)?)).collect();
    Ok((names.iter().filter_map(|name| parse(name)).collect(), kept))
}
