//! Lets requests wait for deletions that upload their topic first.

use std::rc::Rc;
use std::time::Duration;

use cluster::{Change, MetadataWriter};
use context::Sharded;
use metadata::{Image, METADATA_SHARD, TopicId};
use protocol::store::STILL_UPLOADING;
use runtime::task::yield_if_slice_used;
use runtime::time::timeout;

use super::RequestContext;

/// A request responds within the 30 s after which common clients give up on it.
const WAIT_MAX: Duration = Duration::from_secs(25);

impl RequestContext {
    /// Waits for the deletions that this request has begun, for most of its timeout.
    pub async fn wait_for_deletions(&self, topics: &[TopicId], timeout_ms: i32) {
        let requested = Duration::from_millis(timeout_ms.max(0) as u64);
        self.wait_until_deleted(topics, WAIT_MAX.min(requested * 3 / 4)).await;
    }

    /// What the client should know about a topic that it has deleted.
    pub fn deletion_message(&self, topic: TopicId) -> Option<String> {
        let image = self.shard.image();
        match image.topic_by_id(topic).is_some_and(|it| !it.is_visible()) {
            true => Some(STILL_UPLOADING.to_owned()),
            false => image.deletion_loss(topic).map(|it| it.description.clone()),
        }
    }

    /// Waits until no deleted topic holds one of these names. The request's timeout does not apply:
    /// Kafka frees a name at once, so clients set no timeout that allows for this.
    pub async fn wait_for_names(&self, names: impl Iterator<Item = &str>) {
        let (image, mut holders, mut may_be_stale) = (self.shard.image(), Vec::new(), false);
        for topic in names.filter_map(|name| image.topic(name)) {
            yield_if_slice_used().await;
            if !topic.is_visible() || image.uploads_before_deletion(topic) {
                holders.push(topic.id);
                may_be_stale |= topic.is_visible();
            }
        }
        drop(image);
        // Another node may have begun the deletion a moment ago.
        if may_be_stale {
            let refresh = |writer: Rc<MetadataWriter>| async move {
                let nothing = |_: &Image| Change { records: Vec::new(), response: () };
                if writer.change_here(nothing).await.is_ok() {
                    writer.publish_metadata().await;
                }
            };
            self.shard.cluster.metadata_writer.on(METADATA_SHARD, refresh).await;
        }
        self.wait_until_deleted(&holders, WAIT_MAX).await;
    }

    async fn wait_until_deleted(&self, topics: &[TopicId], time_limit: Duration) {
        let images = &self.shard.replicas.images;
        let is_pending = |id| images.current().topic_by_id(id).is_some_and(|it| !it.is_visible());
        let ended = async {
            for &id in topics {
                while is_pending(id) {
                    images.next().await;
                }
            }
        };
        if topics.iter().any(|id| is_pending(*id)) {
            let _ = timeout(time_limit, ended).await;
        }
    }
}
