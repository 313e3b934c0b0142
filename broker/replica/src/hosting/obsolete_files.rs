//! What proves that the files of a partition are obsolete.

use context::{Images, ShardContext};
use local_store::log::LogStore;
use metadata::{Image, TopicId};
use runtime::Mutant;

use crate::extents::queue::STARTING_BATCH_DIVISOR;

/// Tells the shard's logs which of the files that they find are obsolete.
pub(crate) fn supply_proofs(log_store: &LogStore, shard: &ShardContext, images: &Images) {
    let images = images.clone();
    log_store.know_deleted_topics(move |topic| is_deleted(&images.current(), TopicId(topic)));
    if let Some(bytes_min) = shard.node.config.extent_bytes_min {
        log_store.expect_extents(bytes_min / STARTING_BATCH_DIVISOR);
    }
}

/// Whether the deletion of a topic is known to be committed.
pub fn is_deleted(image: &Image, topic: TopicId) -> bool {
    let is_unknown = Mutant::UnknownTopicDeleted.is_on() && image.topic_by_id(topic).is_none();
    is_unknown || image.deleted_topics.contains(topic)
}
