//! The committed offsets of one group.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// The memory of an offset without its metadata.
const OFFSET_BYTES: usize = 128;
/// The memory of a topic without its name: the first node of its tree has room for eleven offsets.
const TOPIC_BYTES: usize = 896;

/// One committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    pub offset: i64,
    /// -1 if the client sent none.
    pub leader_epoch: i32,
    /// `None` stands for the empty string.
    pub metadata: Option<Arc<str>>,
    pub commit_timestamp_ms: i64,
    /// Set only if the client requested its own retention time.
    pub expire_timestamp_ms: Option<i64>,
    /// All zeros if the topic id was unknown at commit time.
    pub topic_id: [u8; 16],
}

impl CommittedOffset {
    pub(crate) fn bytes(&self) -> usize {
        OFFSET_BYTES + self.metadata.as_ref().map_or(0, |metadata| metadata.len())
    }

    /// False if the offset was committed for an earlier, deleted topic of the same name.
    pub(crate) fn is_of_topic(&self, topic_id: &[u8; 16]) -> bool {
        const UNKNOWN: [u8; 16] = [0; 16];
        self.topic_id == *topic_id || self.topic_id == UNKNOWN || *topic_id == UNKNOWN
    }
}

/// Offsets by topic and partition. Invariant: every topic has at least one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Offsets {
    topics: BTreeMap<Arc<str>, BTreeMap<i32, CommittedOffset>>,
    bytes: usize,
}

impl Offsets {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn assert_invariants(&self) {
        let topics = self.topics.keys().map(|name| TOPIC_BYTES + name.len());
        let offsets = self.topics.values().flat_map(BTreeMap::values).map(CommittedOffset::bytes);
        assert_eq!(self.bytes, topics.chain(offsets).sum::<usize>(), "memory of offsets");
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    pub(crate) fn topic(&self, topic: &str) -> Option<&BTreeMap<i32, CommittedOffset>> {
        self.topics.get(topic)
    }

    /// The stored name of a topic that has offsets.
    pub(crate) fn name_of(&self, topic: &str) -> Option<&Arc<str>> {
        self.topics.get_key_value(topic).map(|(name, _)| name)
    }

    pub(crate) fn first_topic_in(&self, names: (Bound<&str>, Bound<&str>)) -> Option<&Arc<str>> {
        self.topics.range::<str, _>(names).next().map(|(name, _)| name)
    }

    pub(crate) fn topics(
        &self,
    ) -> impl Iterator<Item = (&Arc<str>, &BTreeMap<i32, CommittedOffset>)> {
        self.topics.iter()
    }

    /// Stores an offset and returns the previous one.
    pub(crate) fn put(
        &mut self,
        topic: &str,
        partition: i32,
        offset: CommittedOffset,
    ) -> Option<CommittedOffset> {
        self.bytes += offset.bytes();
        let Some(partitions) = self.topics.get_mut(topic) else {
            self.bytes += TOPIC_BYTES + topic.len();
            return self.topics.entry(Arc::from(topic)).or_default().insert(partition, offset);
        };
        partitions.insert(partition, offset).inspect(|old| self.bytes -= old.bytes())
    }

    pub(crate) fn remove(&mut self, topic: &str, partition: i32) -> Option<CommittedOffset> {
        let partitions = self.topics.get_mut(topic)?;
        let removed = partitions.remove(&partition).inspect(|old| self.bytes -= old.bytes());
        if partitions.is_empty() {
            self.topics.remove(topic);
            self.bytes -= TOPIC_BYTES + topic.len();
        }
        removed
    }
}
