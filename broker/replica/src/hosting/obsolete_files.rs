//! What proves that the files of a partition are obsolete.

use context::{Images, ShardContext};
use local_store::log::{LogStore, Proof, RenameReason};
use metadata::{Image, TopicId};
use runtime::Mutant;

use crate::extents::route::STARTING_BATCH_DIVISOR;
use crate::partitions::partition::Partition;

/// Tells the shard's logs which of the files that they find are obsolete.
pub(crate) fn supply_proofs(log_store: &LogStore, shard: &ShardContext, images: &Images) {
    let images = images.clone();
    log_store.know_deleted_topics(move |topic| DeletedTopic::of(&images.current(), TopicId(topic)));
    if let Some(bytes_min) = shard.node.config.extent_bytes_min {
        log_store.expect_extents(bytes_min / STARTING_BATCH_DIVISOR);
    }
}

/// The deletion of a topic is committed.
pub struct DeletedTopic(());

impl Proof for DeletedTopic {}

impl DeletedTopic {
    /// `None` unless the image remembers the deletion.
    pub fn of(image: &Image, topic: TopicId) -> Option<DeletedTopic> {
        let is_unknown = Mutant::UnknownTopicDeleted.is_on() && image.topic_by_id(topic).is_none();
        (is_unknown || image.deleted_topics.contains(topic)).then_some(DeletedTopic(()))
    }
}

/// Whether the deletion of a topic is known to be committed.
pub fn is_deleted(image: &Image, topic: TopicId) -> bool {
    DeletedTopic::of(image, topic).is_some()
}

/// A later image no longer has the topic of a replica that this shard hosted.
struct DroppedTopic;

impl Proof for DroppedTopic {}

/// What becomes of the files of a hosted partition that `image` has dropped.
pub(super) fn disposal_of_dropped(image: &Image, hosted: &Partition) -> RenameReason {
    match image.topic_by_id(hosted.id.topic) {
        None => RenameReason::deletion(DroppedTopic),
        Some(_) => RenameReason::Stray,
    }
}
