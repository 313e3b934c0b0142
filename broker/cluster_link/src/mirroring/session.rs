//! The partitions that one connection fetches, as an incremental fetch session (KIP-227).
//!
//! A request names only the partitions whose offset moved, so idle ones cost nothing. A change of
//! the set of partitions starts a new session. Without a session every request is full, and the
//! order rotates so that no partition starves. In a session, the source rotates it.
//!
//! Any partition may fill a response. With equal shares, idle partitions would limit a busy one to a
//! fraction of a response per round trip.

use std::collections::BTreeMap;
use std::rc::Rc;

use metadata::TopicId;
use protocol::Uuid;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::FetchableTopicResponse;
use protocol::messages::{FetchRequest, FetchResponse};

use super::cursor::Cursor;
use super::position::Position;
use crate::source::{Leader, topic_name};

/// The first version of Fetch that names topics by id.
pub(super) const TOPIC_IDS_FROM: i16 = 13;
const SINGLE_BYTES_MAX: usize = 128 << 10;

/// A partition in a session.
pub(super) struct Member {
    pub cursor: Rc<Cursor>,
    pub assignment: (Leader, u64),
    pub position: Position,
}

impl Member {
    /// Whether the assignment that this position belongs to still holds.
    pub(super) fn is_current(&self) -> bool {
        self.cursor.assignment.get() == Some(self.assignment)
    }

    fn partition(&self, offset: i64, bytes_max: usize) -> FetchPartition {
        FetchPartition::default()
            .with_partition(self.cursor.id.index)
            .with_current_leader_epoch(self.assignment.0.epoch)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(bytes_max as i32)
    }

    fn topic(&self, version: i16, partitions: Vec<FetchPartition>) -> FetchTopic {
        let (topic, mirror) =
            (FetchTopic::default().with_partitions(partitions), &self.cursor.mirror);
        match version >= TOPIC_IDS_FROM {
            true => topic.with_topic_id(Uuid::from_bytes(mirror.source_id.0)),
            false => topic.with_topic(topic_name(&mirror.source_name)),
        }
    }
}

/// A request outside the session, for a few batches of one member from `offset` on.
pub(super) fn single_request(member: &Member, version: i16, offset: i64) -> FetchRequest {
    let topic = member.topic(version, vec![member.partition(offset, SINGLE_BYTES_MAX)]);
    FetchRequest::default().with_max_bytes(SINGLE_BYTES_MAX as i32).with_topics(vec![topic])
}

#[derive(Default)]
pub(super) struct Session {
    /// By partition, so those of a topic are adjacent.
    pub members: Vec<Member>,
    /// The members whose fetch offset moved since the last request.
    pub moved: Vec<usize>,
    /// The mirror of each source topic, by either of the keys that a response has.
    by_name: BTreeMap<String, TopicId>,
    by_id: BTreeMap<TopicId, TopicId>,
    id: i32,
    /// 0 makes the next request a full one, which also closes the session `id`.
    epoch: i32,
    rotation: usize,
}

impl Session {
    pub(super) fn replace_members(&mut self, members: Vec<Member>) {
        let topics = members.chunk_by(|a, b| a.cursor.id.topic == b.cursor.id.topic);
        let firsts = topics.map(|topic| &topic[0].cursor);
        self.by_name =
            firsts.clone().map(|it| (it.mirror.source_name.clone(), it.id.topic)).collect();
        self.by_id = firsts.map(|it| (it.mirror.source_id, it.id.topic)).collect();
        (self.members, self.epoch) = (members, 0);
        self.moved.clear();
    }

    pub(super) fn has_topic_ids(&self) -> bool {
        !self.by_id.contains_key(&TopicId::ZERO)
    }

    /// The index of the member that a part of a response is for.
    pub(super) fn find(&self, topic: &FetchableTopicResponse, index: i32) -> Option<usize> {
        let mirror = match topic.topic.is_empty() {
            true => self.by_id.get(&TopicId(topic.topic_id.into_bytes()))?,
            false => self.by_name.get(topic.topic.as_str())?,
        };
        let key = |member: &Member| (member.cursor.id.topic, member.cursor.id.index);
        self.members.binary_search_by_key(&(*mirror, index), key).ok()
    }

    pub(super) fn request(&mut self, version: i16, bytes_max: usize, wait_ms: i32) -> FetchRequest {
        let mut named = std::mem::take(&mut self.moved);
        if self.epoch == 0 {
            named = (0..self.members.len()).collect();
            named.rotate_left(self.rotation % self.members.len().max(1));
        }
        let topic_of = |at: &usize| self.members[*at].cursor.id.topic;
        let topics = named.chunk_by(|a, b| topic_of(a) == topic_of(b)).map(|of_topic| {
            let members = of_topic.iter().map(|at| &self.members[*at]);
            let partitions = members.map(|it| it.partition(it.position.fetch_offset, bytes_max));
            self.members[of_topic[0]].topic(version, partitions.collect())
        });
        // The default isolation level reads open and aborted transactions too, with their markers.
        FetchRequest::default()
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(bytes_max as i32)
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(topics.collect())
    }

    /// Continues the session that a response confirms, or prepares a new one.
    pub(super) fn responded(&mut self, response: &FetchResponse) {
        self.id = if response.error_code == 0 { response.session_id } else { 0 };
        self.epoch = if self.id == 0 { 0 } else { self.epoch.checked_add(1).unwrap_or(1) };
    }

    /// Makes the member after `served` the first of the next full request.
    pub(super) fn rotate_past(&mut self, served: usize) {
        self.rotation = served + 1;
    }
}

#[cfg(all(test, not(simulation)))]
mod tests {
    use metadata::{Mirror, MirrorState, PartitionId};

    use super::*;

    fn member(index: i32) -> Member {
        let (link, source_name, topic) = ("l".to_owned(), "t".to_owned(), TopicId::ZERO);
        let mirror = Mirror { link, source_name, source_id: topic, state: MirrorState::Mirroring };
        Member {
            cursor: Rc::new(Cursor::new(PartitionId { topic, index }, mirror.into())),
            assignment: (Leader { broker: 1, epoch: 0 }, 0),
            position: Position::new(0, 0, None),
        }
    }

    #[test]
    fn one_busy_partition_may_fill_a_response_and_the_next_one_leads_after_it() {
        let mut session = Session::default();
        session.replace_members((0..3).map(member).collect());
        session.rotate_past(0);
        let request = session.request(TOPIC_IDS_FROM, 8 << 20, 0);
        let partitions = request.topics[0].partitions.iter();
        let limits: Vec<_> = partitions.map(|it| (it.partition, it.partition_max_bytes)).collect();
        assert_eq!(limits, [1, 2, 0].map(|index| (index, request.max_bytes)));
    }
}
