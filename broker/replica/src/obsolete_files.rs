//! What proves that the files of a partition are obsolete.

use std::rc::Rc;

use metadata::{Image, TopicId};
use runtime::Mutant;

use crate::extents::STARTING_BATCH_DIVISOR;
use crate::shard::ReplicaShard;

/// Tells the shard's logs which of the files that they find are obsolete.
pub(crate) fn supply_proofs(shard: &Rc<ReplicaShard>) {
    let weak = Rc::downgrade(shard);
    shard.log_store.know_deleted_topics(move |topic| {
        weak.upgrade().is_some_and(|shard| is_deleted(&shard.image(), TopicId(topic)))
    });
    if let Some(bytes_min) = shard.node.config.extent_bytes_min {
        shard.log_store.expect_extents(bytes_min / STARTING_BATCH_DIVISOR);
    }
}

/// Whether the deletion of a topic is known to be committed.
pub fn is_deleted(image: &Image, topic: TopicId) -> bool {
    let is_unknown = Mutant::UnknownTopicDeleted.is_on() && image.topic_by_id(topic).is_none();
    is_unknown || image.deleted_topics.contains(topic)
}
