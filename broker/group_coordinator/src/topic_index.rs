//! The groups that have committed offsets for each topic, so that deleting a topic visits no other
//! group.

use std::collections::BTreeSet;
use std::sync::Arc;

/// Pairs of topic name and group id. Both share their text with the group's own state.
#[derive(Debug, Default)]
pub(crate) struct TopicIndex(BTreeSet<(Arc<str>, Arc<str>)>);

impl TopicIndex {
    pub(crate) fn insert(&mut self, topic: &Arc<str>, group: &Arc<str>) {
        self.0.insert((topic.clone(), group.clone()));
    }

    pub(crate) fn remove(&mut self, topic: &str, group: &str) {
        self.0.remove(&(topic.into(), group.into()));
    }

    /// The topic name and group id of every group with offsets for `topic`.
    pub(crate) fn of(&self, topic: &str) -> impl Iterator<Item = &(Arc<str>, Arc<str>)> {
        let first = (Arc::from(topic), Arc::from(""));
        self.0.range(first..).take_while(move |(name, _)| **name == *topic)
    }

    /// Panics unless the index holds exactly these pairs of topic name and group id.
    pub(crate) fn assert_holds<'a>(
        &self,
        pairs: impl Iterator<Item = (&'a Arc<str>, &'a Arc<str>)>,
    ) {
        let expected = pairs.map(|(topic, group)| (topic.clone(), group.clone())).collect();
        assert_eq!(self.0, expected, "groups by topic");
    }
}
