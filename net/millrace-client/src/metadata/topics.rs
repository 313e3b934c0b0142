//! The topics that the application has named, with their partitions and leaders.
//!
//! Any broker may be stale, so one response cannot take anything back: not a leader epoch, a
//! partition, a topic or a new topic id. Such a contradiction is put to each broker in turn, and
//! replaces the cache if no response agrees with the cache for [`DISPUTE_TIME_MIN`].

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::wire::{Reader, WireError};
use protocol::{ErrorCode as Code, Uuid};

use super::message::TopicEntry;
use crate::{Error, ErrorCode, Event};

/// Kafka's limit.
const NAME_BYTES_MAX: usize = 249;
/// Longer than brokers usually lag behind the controller.
const DISPUTE_TIME_MIN: Duration = Duration::from_secs(3);
/// Keeps a client that is rarely polled from believing one stale broker.
const DISPUTE_RESPONSES_MIN: u32 = 5;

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

/// Consecutive responses that contradict the cache.
#[derive(Debug)]
struct Dispute {
    since: Duration,
    responses: u32,
}

#[derive(Debug, Default)]
struct TopicState {
    name: String,
    id: Uuid,
    /// The id before the topic was deleted and created again. Ids have no order.
    former_id: Option<Uuid>,
    /// Empty until the first successful response, and while the topic is unavailable.
    partitions: Vec<Partition>,
    /// Of the latest response.
    error: Option<ErrorCode>,
    dispute: Option<Dispute>,
    is_unavailable: bool,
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

    /// The topic that had this id before it was deleted and created again.
    pub fn by_former_id(&self, id: Uuid) -> Option<Topic> {
        let index = self.topics.iter().position(|topic| topic.former_id == Some(id))?;
        Some(Topic(index as u32))
    }

    pub fn has_unresolved_topics(&self) -> bool {
        self.topics.iter().any(|topic| topic.partitions.is_empty() || topic.dispute.is_some())
    }

    /// The topic's error in the latest response, which may be from a stale broker.
    pub fn error(&self, topic: Topic) -> Option<ErrorCode> {
        self.topics[topic.index()].error
    }

    /// Whether the brokers agree that the topic is missing or denied.
    pub fn is_unavailable(&self, topic: Topic) -> bool {
        self.topics[topic.index()].is_unavailable
    }

    /// Whether `id` belongs to an earlier topic of this name. The nil id belongs to any.
    pub fn is_former(&self, topic: Topic, id: Uuid) -> bool {
        !id.is_nil() && id != self.id(topic)
    }

    /// When the latest of the open disputes began.
    pub(super) fn disputed_since(&self) -> Option<Duration> {
        self.topics.iter().filter_map(|topic| Some(topic.dispute.as_ref()?.since)).max()
    }

    /// At least 1. Errors: `Invalid`, `MetadataPending`, `Broker`.
    #[inline(always)]
    pub fn partition_count(&self, topic: Topic) -> Result<i32, Error> {
        match self.topics.get(topic.index()) {
            Some(state) if !state.partitions.is_empty() => Ok(state.partitions.len() as i32),
            _ => Err(self.explain_missing_partitions(topic)),
        }
    }

    #[cold]
    fn explain_missing_partitions(&self, topic: Topic) -> Error {
        let reported = || self.topics[topic.index()].error.map(ErrorCode::error);
        self.check(topic).err().or_else(reported).unwrap_or(Error::MetadataPending)
    }

    /// The error for a partition that was known and is gone.
    pub fn absence(&self, partition: TopicPartition) -> Option<Error> {
        let unknown = Error::broker(Code::UnknownTopicOrPartition);
        let error = self.error(partition.topic).map_or(unknown, ErrorCode::error);
        self.partition(partition).is_none().then_some(error)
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

    /// Applies one topic of a response, and returns the event for the application, if any.
    pub(super) fn update(&mut self, entry: TopicEntry<'_>, now: Duration) -> Option<Event> {
        let topic = self.by_name(entry.name)?;
        let state = &mut self.topics[topic.index()];
        // LEADER_NOT_AVAILABLE is the usual response while a topic is being created.
        let is_error = !matches!(entry.code.known(), Code::None | Code::LeaderNotAvailable);
        state.error = is_error.then_some(entry.code);
        if is_error {
            if state.is_unavailable || !state.loses_dispute(now) {
                return None;
            }
            state.is_unavailable = true;
            return Some(Event::TopicUnavailable { topic, error: entry.code.error() });
        }
        if entry.code.known().is_error() || entry.partitions.is_empty() {
            return None;
        }
        if !state.is_contradicted_by(&entry) {
            state.dispute = None;
        } else if !state.loses_dispute(now) && state.id != entry.id {
            return None;
        }
        let former = std::mem::replace(&mut state.id, entry.id);
        let is_recreated = former != entry.id && !former.is_nil();
        if is_recreated {
            state.former_id = Some(former);
            state.partitions.clear();
            self.by_id.remove(&former);
        }
        self.by_id.insert(entry.id, topic);
        state.merge(entry.partitions);
        is_recreated.then_some(Event::TopicRecreated { topic })
    }
}

impl TopicState {
    fn is_contradicted_by(&self, entry: &TopicEntry<'_>) -> bool {
        if entry.id != self.id {
            return self.former_id == Some(entry.id);
        }
        let mut leaders =
            self.partitions.iter().zip(&entry.partitions).map(|(a, b)| (a.leader, b.leader));
        entry.partitions.len() < self.partitions.len()
            || leaders.any(|(known, new)| new.broker >= 0 && new.epoch < known.epoch)
    }

    /// Counts a contradiction. If that decides the dispute, the partitions are forgotten.
    fn loses_dispute(&mut self, now: Duration) -> bool {
        let dispute = self.dispute.get_or_insert(Dispute { since: now, responses: 0 });
        dispute.responses += 1;
        let is_lost =
            dispute.responses >= DISPUTE_RESPONSES_MIN && now - dispute.since >= DISPUTE_TIME_MIN;
        if is_lost {
            self.dispute = None;
            self.partitions.clear();
        }
        is_lost
    }

    fn merge(&mut self, partitions: Vec<Partition>) {
        self.is_unavailable = false;
        let mut partitions = partitions.into_iter();
        for (known, new) in self.partitions.iter_mut().zip(&mut partitions) {
            // A broker that has merely lost sight of the leader does not stop its clients.
            let has_leader = new.leader.broker >= 0;
            if (new.leader.epoch, has_leader) >= (known.leader.epoch, true) {
                *known = new;
            }
        }
        self.partitions.extend(partitions);
    }
}
