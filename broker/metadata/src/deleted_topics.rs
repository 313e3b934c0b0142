//! The ids of deleted topics: the proof that their files may be removed.
//!
//! That the image lacks a topic proves nothing, because the metadata may have been put back to a
//! backup. Deletions count from format version 7 on, so that all nodes have the same list whether
//! they replayed the log or received a snapshot.

use imbl::Vector;

use crate::ids::TopicId;
use crate::record::MetadataRecord;

/// A node that misses more deletions than this keeps the files of the older ones as strays.
const DELETED_TOPICS_MAX: usize = 10_000;

/// The most recently deleted topics, oldest first.
#[derive(Clone, Debug, Default)]
pub struct DeletedTopics(Vector<TopicId>);

impl DeletedTopics {
    /// Whether the topic is known to have been deleted. Takes linear time.
    pub fn contains(&self, topic: TopicId) -> bool {
        self.0.iter().rev().any(|deleted| *deleted == topic)
    }

    pub(crate) fn add(&mut self, topic: TopicId) {
        self.0.push_back(topic);
        if self.0.len() > DELETED_TOPICS_MAX {
            self.0.pop_front();
        }
    }

    pub(crate) fn to_record(&self) -> Option<MetadataRecord> {
        let topics = self.0.iter().copied().collect();
        (!self.0.is_empty()).then_some(MetadataRecord::DeletedTopics { topics })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_deletions_are_forgotten_first() {
        let id = |number: usize| TopicId((number as u128).to_be_bytes());
        let mut deleted = DeletedTopics::default();
        (0..=DELETED_TOPICS_MAX).for_each(|number| deleted.add(id(number)));
        let known = [0, 1, DELETED_TOPICS_MAX].map(|number| deleted.contains(id(number)));
        assert_eq!(known, [false, true, true]);
    }
}
