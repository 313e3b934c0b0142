//! Rebuilds the coordinator's state from the partition's records.

use std::sync::Arc;

use crate::appends::Undo;
use crate::group::Group;
use crate::member::Member;
use crate::record::{GroupValue, ModernRecord, OffsetValue, RecordKey};
use crate::timer::Timer;
use crate::{Clock, CommittedOffset, Effects, GroupCoordinator, GroupState, RecordError};

impl GroupCoordinator {
    /// Applies one record, in log order. Returns `Ok(false)` for an unknown record type. An error
    /// leaves the state unchanged.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<bool, RecordError> {
        assert!(!self.loaded, "a record was replayed after loading");
        match RecordKey::read(key)? {
            RecordKey::Offset { group, topic, partition } => match value {
                Some(value) => {
                    let offset = OffsetValue::read(value)?;
                    self.put_offset(group, topic, partition, offset);
                    self.pending_offsets.take(group, topic, partition);
                }
                None => {
                    self.remove_offset(group, topic, partition);
                    self.pending_offsets.take(group, topic, partition);
                    self.drop_if_unbacked(group);
                }
            },
            RecordKey::Group { group } => match value {
                Some(value) => self.replay_group(group, GroupValue::read(value)?),
                None => self.replay_group_tombstone(group),
            },
            RecordKey::Other { .. } => match ModernRecord::read(key, value)? {
                Some(record) => self.replay_modern(record),
                None => return Ok(false),
            },
        }
        Ok(true)
    }

    /// Finishes loading. Every member gets a fresh session, so a restart evicts no one.
    pub fn finish_load(&mut self, clock: Clock) -> Effects {
        self.loaded = true;
        self.clock = clock;
        for group in self.groups.values_mut() {
            group.update_holdings(&self.settings, &self.requester);
        }
        let interval_ms = self.settings.offsets_retention_check_interval_ms.max(1);
        self.deadlines.arm(clock.monotonic_ms.saturating_add(interval_ms), Timer::Retention);
        let active = self
            .groups
            .iter()
            .filter(|(_, group)| group.modern.is_some() || !group.classic.members.is_empty());
        for id in active.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.with_group(&id, |group, cx| match group.modern {
                Some(_) => group.resume_modern(cx),
                None => group.resume_classic(cx),
            });
        }
        std::mem::take(&mut self.effects)
    }

    fn replay_group(&mut self, id: &str, value: GroupValue) {
        let id: Arc<str> = Arc::from(id);
        let timestamp = (value.state_timestamp_ms != -1).then_some(value.state_timestamp_ms);
        let mut fresh = Group::new(id.clone(), timestamp);
        let classic = &mut fresh.classic;
        classic.generation = value.generation;
        classic.protocol_name = value.protocol_name;
        // Only the downgrade of an unsettled consumer group stores members without a leader.
        classic.needs_rebalance = value.leader.is_none() && !value.members.is_empty();
        classic.leader = value.leader;
        let protocol_name = classic.protocol_name.clone().unwrap_or_else(|| Arc::from(""));
        for member in &value.members {
            let member = Member::from_value(member, &protocol_name);
            if !classic.members.contains_key(&member.id) {
                classic.add(member, &value.protocol_type);
            }
        }
        if !value.protocol_type.is_empty() {
            classic.protocol_type = Some(value.protocol_type);
        }
        if !classic.members.is_empty() {
            classic.state = GroupState::Stable;
            let leader_is_member =
                classic.leader.as_ref().is_some_and(|leader| classic.members.contains_key(leader));
            if !leader_is_member {
                classic.leader = classic.members.keys().next().cloned();
            }
        }
        classic.subscribed_topics = classic.read_subscribed_topics();
        let group = self.groups.entry(id.clone()).or_insert_with(|| Group::new(id, None));
        group.classic = fresh.classic;
    }

    /// Removes the group's members. Its offsets have their own tombstones.
    fn replay_group_tombstone(&mut self, id: &str) {
        if let Some(group) = self.groups.get_mut(id) {
            group.classic = Group::new(group.classic.id.clone(), None).classic;
            self.drop_if_unbacked(id);
        }
    }

    /// A group that only ever stored offsets has no group record and is removed with its last
    /// offset.
    pub(crate) fn drop_if_unbacked(&mut self, id: &str) {
        let is_unbacked = |group: &Group| {
            group.offsets.is_empty()
                && group.modern.is_none()
                && !group.has_classic_group()
                && self.pending_offsets.keys_of_group(&group.classic.id).next().is_none()
        };
        if self.groups.get(id).is_some_and(is_unbacked) {
            self.groups.remove(id);
        }
    }

    /// Stores an offset, creating the group if needed. Returns the previous offset for rollback.
    pub(crate) fn put_offset(
        &mut self,
        group: &str,
        topic: &str,
        partition: i32,
        offset: CommittedOffset,
    ) -> Option<CommittedOffset> {
        if !self.groups.contains_key(group) {
            let id: Arc<str> = Arc::from(group);
            self.groups.insert(id.clone(), Group::new(id, None));
        }
        let entry = self.groups.get_mut(group)?;
        let previous = entry.offsets.put(topic, partition, offset);
        entry.update_holdings(&self.settings, &self.requester);
        if previous.is_none() {
            self.groups_by_topic.insert(entry.offsets.name_of(topic)?, &entry.classic.id);
        }
        previous
    }

    pub(crate) fn remove_offset(
        &mut self,
        group: &str,
        topic: &str,
        partition: i32,
    ) -> Option<CommittedOffset> {
        let entry = self.groups.get_mut(group)?;
        let removed = entry.offsets.remove(topic, partition);
        entry.update_holdings(&self.settings, &self.requester);
        if removed.is_some() && entry.offsets.topic(topic).is_none() {
            self.groups_by_topic.remove(topic, group);
        }
        removed
    }

    /// Removes an offset and those pending for it, and returns the undo entry if any existed.
    pub(crate) fn take_offset(
        &mut self,
        group: &Arc<str>,
        topic: &Arc<str>,
        partition: i32,
    ) -> Option<Undo> {
        let previous = self.remove_offset(group, topic, partition);
        let pending = self.pending_offsets.take(group, topic, partition);
        (previous.is_some() || !pending.is_empty()).then(|| Undo::Offset {
            group: group.clone(),
            topic: topic.clone(),
            partition,
            previous,
            pending,
        })
    }
}
