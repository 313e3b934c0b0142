//! Deletes the directories of topics that no longer exist.
//!
//! Lives on: the metadata shard of the metadata leader. A directory in a listing belongs to a topic
//! that was created before the listing. If metadata that is at least as new as the listing lacks
//! the topic, it was deleted. No other cluster writes below this cluster's directory.
//!
//! After a recovery without a majority, the metadata may lack topics that were never deleted. Only
//! the topics whose deletion this node has seen are then removed.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use cluster::ClusterShard;
use metadata::{METADATA_GROUP, TopicId};
use remote_log::Layout;
use replica::Bucket;

const SEEN_DELETIONS_MAX: usize = 4096;

/// The latest topics that this node has seen deleted.
#[derive(Default)]
pub(crate) struct SeenDeletions(RefCell<VecDeque<TopicId>>);

impl SeenDeletions {
    pub(crate) fn note(&self, topic: TopicId) {
        let mut seen = self.0.borrow_mut();
        if seen.len() == SEEN_DELETIONS_MAX {
            seen.pop_front();
        }
        seen.push_back(topic);
    }
}

/// Returns whether no directory of a deleted topic is left.
pub(crate) async fn collect(
    shard: &Rc<ClusterShard>,
    bucket: &Bucket,
    seen: &SeenDeletions,
) -> bool {
    let Ok(names) = bucket.list(&bucket.layout().topics()).await else { return false };
    let mut topics: Vec<_> = names.iter().filter_map(|name| Layout::parse_topic(name)).collect();
    let is_unknown =
        |id: &[u8; 16]| shard.metadata_writer().latest().topic_by_id(TopicId(*id)).is_none();
    topics.retain(is_unknown);
    if topics.is_empty() {
        return true;
    }
    if !has_newest_metadata(shard).await {
        return false;
    }
    if shard.replicas.tiering().may_have_lost_commits() {
        topics.retain(|id| seen.0.borrow().contains(&TopicId(*id)));
    }
    for topic in topics.into_iter().filter(is_unknown) {
        if bucket.delete_dir(&bucket.layout().topic(topic)).await.is_err() {
            return false;
        }
        tracing::info!(topic_id = %TopicId(topic), "deleted the remote segments of a deleted topic");
    }
    true
}

/// Whether this node has applied all metadata that was committed before the call.
async fn has_newest_metadata(shard: &Rc<ClusterShard>) -> bool {
    let raft = &shard.replicas.raft;
    let Some(status) = raft.status(METADATA_GROUP) else { return false };
    shard.controller().leads_metadata()
        && raft.confirm_leadership(METADATA_GROUP).await
        && raft.status(METADATA_GROUP).is_some_and(|now| now.leadership == status.leadership)
        && shard.metadata_writer().applied_index() >= status.committed.0
}
