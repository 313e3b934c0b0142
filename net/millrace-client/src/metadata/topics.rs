//! The topics that the application has named, with their partitions and leaders.
//!
//! Any broker may be stale, so while a topic keeps its id, a partition's leader epoch never falls
//! and no partition disappears.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::wire::{Reader, WireError};
use protocol::{ErrorCode as Code, Uuid};

use crate::{Error, ErrorCode};

/// Kafka's limit.
const NAME_BYTES_MAX: usize = 249;
/// How long a topic's former id counts as stale. Ids have no order, so it may be the current one.
const FORMER_ID_AGE_MAX: Duration = Duration::from_secs(10);

/// A topic that a client has been told about. It means nothing to another client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Topic(u32);

impl Topic {
    /// One of the topic's partitions.
    pub fn partition(self, partition: i32) -> TopicPartition {
        TopicPartition { topic: self, partition }
    }

    pub(crate) fn index(self) -> usize {
        self.0 as usize
    }
}

/// A partition of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic.
    pub topic: Topic,
    /// The partition's number, from 0.
    pub partition: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leader {
    /// Negative if there is none.
    pub broker: i32,
    pub epoch: i32,
}

impl Leader {
    /// Reads the tagged field in which Produce and Fetch responses name a leader.
    pub fn read(field: &mut Reader<'_>) -> Result<Leader, WireError> {
        let leader = Leader { broker: field.i32()?, epoch: field.i32()? };
        field.skip_tagged_fields()?;
        Ok(leader)
    }
}

#[derive(Debug)]
pub(super) struct Partition {
    pub leader: Leader,
    pub replicas: Vec<i32>,
}

#[derive(Debug, Default)]
struct TopicState {
    name: String,
    id: Uuid,
    /// The id before the topic was deleted and created again, and when it was replaced.
    former_id: Option<(Uuid, Duration)>,
    /// Empty until the first successful response.
    partitions: Vec<Partition>,
    error: Option<ErrorCode>,
}

#[derive(Debug, Default)]
pub(crate) struct Metadata {
    topics: Vec<TopicState>,
    by_name: BTreeMap<Vec<u8>, Topic>,
    by_id: BTreeMap<Uuid, Topic>,
    /// Counts the responses, so that others can tell when to look at the replicas again.
    pub version: u64,
}

impl Metadata {
    /// Returns the topic, and whether it is new.
    pub fn add(&mut self, name: &str) -> Result<(Topic, bool), Error> {
        if let Some(topic) = self.by_name(name.as_bytes()) {
            return Ok((topic, false));
        }
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        let has_legal_length = (1..=NAME_BYTES_MAX).contains(&name.len());
        if !has_legal_length || !name.bytes().all(is_legal) || matches!(name, "." | "..") {
            let problem = "a name has 1 to 249 letters, digits, dots, underscores and hyphens";
            return Err(Error::invalid("topic", problem));
        }
        let topic = Topic(self.topics.len() as u32);
        self.topics.push(TopicState { name: name.to_owned(), ..TopicState::default() });
        self.by_name.insert(name.into(), topic);
        Ok((topic, true))
    }

    /// Must pass before a topic from the application is used with any other method.
    pub fn check(&self, topic: Topic) -> Result<(), Error> {
        match topic.index() < self.topics.len() {
            true => Ok(()),
            false => Err(Error::invalid("topic", "it belongs to another client")),
        }
    }

    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.topics.iter().map(|topic| topic.name.as_str())
    }

    pub fn name(&self, topic: Topic) -> &str {
        &self.topics[topic.index()].name
    }

    pub fn id(&self, topic: Topic) -> Uuid {
        self.topics[topic.index()].id
    }

    pub fn by_name(&self, name: &[u8]) -> Option<Topic> {
        self.by_name.get(name).copied()
    }

    pub fn by_id(&self, id: Uuid) -> Option<Topic> {
        self.by_id.get(&id).copied()
    }

    pub fn has_unresolved_topics(&self) -> bool {
        self.topics.iter().any(|topic| topic.partitions.is_empty())
    }

    /// At least 1. Errors: `Invalid`, `MetadataPending`, `Broker`.
    #[inline]
    pub fn partition_count(&self, topic: Topic) -> Result<i32, Error> {
        self.check(topic)?;
        match &self.topics[topic.index()] {
            TopicState { partitions, .. } if !partitions.is_empty() => Ok(partitions.len() as i32),
            TopicState { error: Some(code), .. } => Err(code.error()),
            TopicState { error: None, .. } => Err(Error::MetadataPending),
        }
    }

    fn partition(&self, partition: TopicPartition) -> Option<&Partition> {
        self.topics.get(partition.topic.index())?.partitions.get(partition.partition as usize)
    }

    pub fn leader(&self, partition: TopicPartition) -> Option<Leader> {
        Some(self.partition(partition)?.leader).filter(|leader| leader.broker >= 0)
    }

    pub fn replicas(&self, partition: TopicPartition) -> &[i32] {
        self.partition(partition).map_or(&[], |partition| &partition.replicas)
    }

    pub(super) fn leaders(&self) -> impl Iterator<Item = i32> {
        self.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.leader.broker)
    }

    /// Takes a hint, unless it is stale. Returns whether its epoch is new.
    pub fn set_leader(&mut self, partition: TopicPartition, leader: Leader) -> bool {
        let partitions = &mut self.topics[partition.topic.index()].partitions;
        let Some(known) = partitions.get_mut(partition.partition as usize) else { return false };
        let is_new = leader.broker >= 0 && leader.epoch > known.leader.epoch;
        if leader.broker >= 0 && leader.epoch >= known.leader.epoch {
            known.leader = leader;
        }
        is_new
    }

    pub fn forget_errors(&mut self) {
        self.topics.iter_mut().for_each(|topic| topic.error = None);
    }

    pub(super) fn set_error(&mut self, topic: Topic, code: ErrorCode) {
        // The usual response while a topic is being created.
        let is_transient = code.known() == Code::LeaderNotAvailable;
        self.topics[topic.index()].error = Some(code).filter(|_| !is_transient);
    }

    pub(super) fn update(
        &mut self,
        topic: Topic,
        id: Uuid,
        partitions: Vec<Partition>,
        now: Duration,
    ) {
        let state = &mut self.topics[topic.index()];
        let is_stale =
            |(former, replaced_at)| former == id && now - replaced_at < FORMER_ID_AGE_MAX;
        if state.former_id.is_some_and(is_stale) || partitions.is_empty() {
            return;
        }
        if state.id != id || state.partitions.is_empty() {
            self.by_id.remove(&state.id);
            self.by_id.insert(id, topic);
            state.former_id = Some((state.id, now)).filter(|_| !state.partitions.is_empty());
            state.id = id;
            state.partitions.clear();
        }
        state.error = None;
        let mut partitions = partitions.into_iter();
        for (known, new) in state.partitions.iter_mut().zip(&mut partitions) {
            // A broker that has merely lost sight of the leader does not stop its clients.
            let has_leader = new.leader.broker >= 0;
            if (new.leader.epoch, has_leader) >= (known.leader.epoch, true) {
                *known = new;
            }
        }
        state.partitions.extend(partitions);
    }
}
