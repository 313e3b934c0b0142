//! What proves that the files of a partition are obsolete.

use context::{Images, ShardContext};
use local_store::log::{LogStore, Proof, RenameReason};
use metadata::{Image, PartitionId, TopicId};
use runtime::Mutant;

use crate::extents::queue::STARTING_BATCH_DIVISOR;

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

/// The committed metadata has taken a replica off this node since the node hosted it.
pub struct Unassigned(());

impl Proof for Unassigned {}

impl Unassigned {
    /// For a partition that the node has hosted since it started. Of any other, the image may be
    /// older than the files.
    pub fn of(image: &Image, hosted: PartitionId) -> Option<Unassigned> {
        let is_placed =
            image.placement_by_id(hosted).is_some_and(|it| it.replicas.contains(&image.node));
        (!is_placed && !image.is_adding_replica(hosted, image.node)).then_some(Unassigned(()))
    }
}

/// What becomes of the files of a hosted partition whose topic `image` no longer has.
pub(super) fn disposal_of_dropped(image: &Image, hosted: PartitionId) -> RenameReason {
    Unassigned::of(image, hosted).map_or(RenameReason::Stray, RenameReason::deletion)
}
