//! Expiration of offsets (KIP-211) and removal of groups with no members or offsets left.
//!
//! An offset expires `offsets.retention.minutes` after:
//! - its classic group became empty;
//! - its commit, in a stable classic group where no member subscribes to the topic;
//! - its commit, in a consumer or streams group where no member subscribes to the topic;
//! - its commit, in a group that only stores offsets.
//!
//! A retention time set by the client counts from the commit.

use std::sync::Arc;

use crate::delete::Tombstones;
use crate::group::{ClassicGroup, Group};
use crate::timer::Timer;
use crate::{CommittedOffset, GroupCoordinator, GroupState, GroupType};

/// The start of an offset's retention period.
#[derive(Copy, Clone)]
enum Base {
    Commit,
    /// The time at which the group became empty.
    At(i64),
}

impl GroupCoordinator {
    /// Sweeps all groups and schedules the next sweep after `offsets.retention.check.interval.ms`.
    pub(crate) fn expire_offsets(&mut self) {
        let interval_ms = self.settings.offsets_retention_check_interval_ms.max(1);
        let next = self.clock.monotonic_ms.saturating_add(interval_ms);
        self.deadlines.arm(next, Timer::Retention);
        let mut tombstones = Tombstones::default();
        for id in self.groups.keys().cloned().collect::<Vec<_>>() {
            for (topic, partition) in self.expired_offsets(&id) {
                if !self.pending_offsets.contains(&id, &topic, partition)
                    && let Some(undo) = self.take_offset(&id, &topic, partition)
                {
                    tombstones.offset(&id, &topic, partition, undo);
                }
            }
            let has_pending = self.pending_offsets.keys_of_group(&id).next().is_some();
            if !has_pending && self.groups.get(&id).is_some_and(is_removable) {
                self.remove_group(&id, &mut tombstones);
            }
        }
        self.append_tombstones(tombstones);
    }

    fn expired_offsets(&self, id: &str) -> Vec<(Arc<str>, i32)> {
        let Some(group @ Group { classic, offsets, .. }) = self.groups.get(id) else {
            return Vec::new();
        };
        let Some(base) = retention_base(classic) else {
            return Vec::new();
        };
        let (now_ms, retention_ms) = (self.clock.expiry_ms, self.settings.offsets_retention_ms);
        let is_expired = |offset: &CommittedOffset| match (offset.expire_timestamp_ms, base) {
            (Some(expire_timestamp_ms), _) => now_ms >= expire_timestamp_ms,
            (None, Base::At(at_ms)) => now_ms.saturating_sub(at_ms) >= retention_ms,
            (None, Base::Commit) => {
                now_ms.saturating_sub(offset.commit_timestamp_ms) >= retention_ms
            }
        };
        offsets
            .topics()
            .filter(|(topic, _)| !group.is_subscribed_to(topic))
            .flat_map(|(topic, offsets)| {
                let expired = offsets.iter().filter(|(_, offset)| is_expired(offset));
                expired.map(|(partition, _)| (topic.clone(), *partition))
            })
            .collect()
    }
}

/// Returns `None` if no offset can expire in the group's current state.
fn retention_base(classic: &ClassicGroup) -> Option<Base> {
    if classic.protocol_type.is_none() {
        return Some(Base::Commit);
    }
    match classic.state {
        GroupState::Empty => Some(classic.state_timestamp_ms.map_or(Base::Commit, Base::At)),
        GroupState::Stable
            if classic.uses_consumer_protocol() && classic.subscribed_topics.is_some() =>
        {
            Some(Base::Commit)
        }
        _ => None,
    }
}

/// A share group stays until it is deleted, because its state is stored elsewhere.
fn is_removable(group: &Group) -> bool {
    group.offsets.is_empty()
        && group.group_type() != GroupType::Share
        && group.state() == GroupState::Empty
        && group.classic.pending_joins.is_empty()
}
