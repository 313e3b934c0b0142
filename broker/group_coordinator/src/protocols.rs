//! Protocol selection, and the topics that a consumer group subscribes to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::group::ClassicGroup;
use crate::member::distinct_names;
use crate::subscription::Subscriptions;
use crate::{GroupState, Protocol};

/// The protocol type of Kafka consumers, whose metadata names topics.
const CONSUMER: &str = "consumer";
/// A group whose members list more topic names than this in total counts as subscribed to every
/// topic: parsing the names blocks the shard, and they stay in memory.
const SUBSCRIBED_NAMES_MAX: i32 = 10_000;

impl ClassicGroup {
    pub(crate) fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    /// A consumer group whose subscriptions cannot be parsed counts as subscribed to every topic.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_protocol(),
        }
    }

    /// Whether a member with these protocols is compatible with the group.
    pub(crate) fn supports(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if self.state == GroupState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        let member_count = self.members.len();
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols
                .iter()
                .any(|p| self.votes.get(&p.name).copied().unwrap_or(0) == member_count)
    }

    /// The protocol that most members prefer among those that all support; on a tie the leader's
    /// preference decides.
    pub(crate) fn select_protocol(&self) -> Option<Arc<str>> {
        let member_count = self.members.len();
        let is_candidate = |name: &Arc<str>| self.votes.get(name) == Some(&member_count);
        let mut ballots: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for member in self.members.values() {
            let mut names = member.protocols.iter().map(|protocol| &protocol.name);
            if let Some(name) = names.find(|name| is_candidate(name)) {
                *ballots.entry(name).or_default() += 1;
            }
        }
        let most = ballots.values().copied().max()?;
        let leader = self.leader.as_ref().and_then(|id| self.members.get(id));
        leader
            .into_iter()
            .flat_map(|leader| &leader.protocols)
            .map(|protocol| &protocol.name)
            .find(|name| ballots.get(name) == Some(&most))
            .or_else(|| ballots.iter().find(|(_, votes)| **votes == most).map(|(name, _)| *name))
            .cloned()
    }

    pub(crate) fn count_votes(&mut self, protocols: &[Protocol]) {
        for name in distinct_names(protocols) {
            *self.votes.entry(name.clone()).or_default() += 1;
        }
    }

    pub(crate) fn uncount_votes(&mut self, protocols: &[Protocol]) {
        for name in distinct_names(protocols) {
            if let Some(votes) = self.votes.get_mut(name) {
                *votes -= 1;
                if *votes == 0 {
                    self.votes.remove(name);
                }
            }
        }
    }

    /// The union of all members' subscribed topics. Returns `None` if this is not a consumer group,
    /// a subscription cannot be parsed, or there are too many names.
    pub(crate) fn read_subscribed_topics(&self) -> Option<BTreeSet<Arc<str>>> {
        if !self.uses_consumer_protocol() {
            return None;
        }
        let mut found = Subscriptions::new(SUBSCRIBED_NAMES_MAX);
        if self.members.is_empty() {
            return Some(found.topics);
        }
        let protocol_name = Some(&**self.protocol_name.as_ref()?);
        for member in self.members.values() {
            found.read(&member.metadata(protocol_name)).ok()?;
        }
        Some(found.topics)
    }
}
