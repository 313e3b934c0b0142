//! Deletes the directories of deleted topics, and reports those of topics that the cluster does not
//! know.
//!
//! Lives on: the metadata shard of the steward. That the metadata lacks a topic proves nothing: it
//! may have been put back to a backup, or recovered without a majority. Only a committed deletion
//! does.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use cluster::MetadataWriter;
use context::ShardContext;
use metadata::TopicId;
use remote_log::Layout;
use runtime::Mutant;
use runtime::time::{Instant, sleep};

use super::error::CustodyError;
use super::steward::Steward;
use crate::bucket::Bucket;
use crate::findings::UNKNOWN_OBJECTS;
use crate::store::Store;

const SEEN_DELETIONS_MAX: usize = 4096;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A topic that has a directory or a marker, and is not in the metadata.
pub(crate) struct Absent {
    pub topic: TopicId,
    pub is_deleted: bool,
    /// It has a marker.
    pub is_kept: bool,
}

pub(crate) struct DeletedTopics {
    shard: ShardContext,
    writer: Rc<MetadataWriter>,
    store: Rc<Store>,
    steward: Rc<Steward>,
    /// The latest deletions that this node has seen; the metadata keeps none below format version 7.
    seen: RefCell<VecDeque<TopicId>>,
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
            seen,
            is_check_requested,
            unknown,
        }
    }

    pub fn note_deletion(&self, topic: TopicId) {
        let mut seen = self.seen.borrow_mut();
        if seen.len() == SEEN_DELETIONS_MAX {
            seen.pop_front();
        }
        seen.push_back(topic);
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
        let names = bucket.list(&bucket.layout().topics()).await?;
        let parse = |name: &str| Layout::parse_topic(name).map(TopicId);
        let kept: BTreeSet<_> = names.iter().filter_map(|it| parse(Layout::kept_by(it)?)).collect();
        let mut topics: BTreeSet<_> = names.iter().filter_map(|name| parse(name)).collect();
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

    async fn collect(&self, bucket: &Bucket) -> Result<(), CustodyError> {
        let is_garbage = |it: &Absent| {
            it.is_deleted && !it.is_kept || Mutant::UnknownRemoteTopicsDeleted.is_on()
        };
        let (garbage, unknown): (Vec<_>, Vec<_>) =
            self.absent(bucket).await?.into_iter().partition(is_garbage);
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
                 does not know; they are kept until `millrace store clean` removes them"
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
