//! Which entries a follower accepts while it is short of disk space or has a large flush backlog.
//!
//! Lives on: every shard. The follower drops entries that carry produced batches for a drive whose
//! space is scarce, or for any drive during a backlog; the leader sends them again. It accepts
//! everything else whatever its size: offset commits and log start offsets. Only the last of a WAL
//! without space takes no batch at all, so that the node can still apply the deletion of a topic.
//!
//! A Raft log has no gaps, so one dropped entry blocks all later ones, including the first entry of
//! a new leader. A follower that is short of space therefore also accepts produced batches when the
//! group cannot commit without it. Their number is bounded, because the leader rejects produce in
//! that state (`DiskState::majority_lacks_space`).

use std::rc::Rc;

use bytes::Bytes;
use context::Images;
use context::drives::Space;
use metadata::{METADATA_GROUP, NodeId, PartitionId, RaftGroupId};
use raft_group::{EntryKind, Message, kind_of};
use replica::{Backlog, DiskState, Item, ItemKind, entry, stub_bytes};
use runtime::Mutant;

/// Entries up to this size are accepted unread, except stubs, which count as their blank batches.
const SMALL_BYTES_MAX: usize = 1 << 10;

/// How many produced batches a follower accepts from one message.
#[derive(Clone, Copy, Debug)]
struct Allowance {
    /// Lowest index of an entry that the group needs from this follower.
    from_index: u64,
    bytes: u64,
}

impl Allowance {
    const NONE: Allowance = Allowance { from_index: u64::MAX, bytes: 0 };

    /// Charges an entry that has a batch for a partition that `is_limited`.
    fn admit(
        &mut self,
        index: u64,
        payload: &Bytes,
        is_limited: impl Fn(PartitionId) -> bool,
    ) -> bool {
        let is_produced = |item: Item| item.kind == ItemKind::Batch && is_limited(item.partition);
        if Mutant::FullDiskDropsCommits.is_on() {
            return payload.len() <= SMALL_BYTES_MAX;
        }
        if payload.len() <= SMALL_BYTES_MAX || !entry::items(payload).flatten().any(is_produced) {
            return true;
        }
        self.charge(index, payload.len())
    }

    fn charge(&mut self, index: u64, bytes: usize) -> bool {
        match self.bytes.checked_sub(bytes as u64) {
            Some(left) if index >= self.from_index => {
                self.bytes = left;
                true
            }
            _ => false,
        }
    }
}

fn has_batch(payload: &Bytes) -> bool {
    entry::items(payload).flatten().any(|item| item.kind == ItemKind::Batch)
}

/// Decides which entries this shard accepts as a follower.
pub(crate) struct EntryAdmission {
    images: Images,
    disk: Rc<DiskState>,
    backlog: Rc<Backlog>,
}

impl EntryAdmission {
    pub fn new(images: &Images, disk: &Rc<DiskState>, backlog: &Rc<Backlog>) -> Rc<EntryAdmission> {
        Rc::new(EntryAdmission {
            images: images.clone(),
            disk: disk.clone(),
            backlog: backlog.clone(),
        })
    }

    /// Truncates the entries of `message` at the first one that this follower cannot afford.
    pub fn admit_entries(&self, group: RaftGroupId, message: &mut Message) {
        if message.entries.is_empty() || group == METADATA_GROUP {
            return;
        }
        let is_backlogged = self.backlog.is_far_backlogged();
        if !is_backlogged && !self.disk.has_shortage() {
            return;
        }
        if self.disk.is_wal_nearly_exhausted() {
            let admitted = message.entries.iter().take_while(|entry| {
                kind_of(entry) != Some(EntryKind::Inline) || !has_batch(&entry.data)
            });
            message.entries.truncate(admitted.count());
        }

        // A backlog that waits for space does not shrink, so the group cannot wait for it.
        let mut allowance = match is_backlogged && !self.disk.is_stalled() {
            true => Allowance::NONE,
            false => self.allowance(group, message.commit),
        };
        let image = self.images.current();
        let is_limited = |id: PartitionId| {
            (is_backlogged || self.disk.space_of(id) == Space::Scarce)
                && !image.topic_by_id(id.topic).is_some_and(|topic| topic.internal)
        };
        let entries = message.entries.iter();
        let admitted = entries.take_while(|entry| match kind_of(entry) == Some(EntryKind::Stub) {
            true if !is_backlogged && self.disk.space_of_group(group) < Space::Scarce => true,
            true => allowance.charge(entry.index, stub_bytes(&entry.data).unwrap_or(0)),
            false => allowance.admit(entry.index, &entry.data, is_limited),
        });
        message.entries.truncate(admitted.count());
    }

    fn allowance(&self, group: RaftGroupId, committed: u64) -> Allowance {
        let image = self.images.current();
        let Some(view) = image.groups.get(&group) else { return Allowance::NONE };
        let majority = view.voters.len() / 2 + 1;
        let is_live_peer = |node: &&NodeId| **node != image.node && image.is_live(**node);
        let has_space = |node: &&NodeId| !self.disk.is_full_on(**node, group);
        if view.voters.iter().filter(is_live_peer).filter(has_space).count() >= majority {
            return Allowance::NONE;
        }
        // If a majority without this follower has the committed entries, those peers take the rest.
        let others_are_current = view.in_sync().iter().filter(is_live_peer).count() >= majority;
        let from_index = if others_are_current { committed + 1 } else { 0 };
        Allowance { from_index, bytes: self.disk.wal_bytes_to_spare() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::TopicId;

    const INTERNAL: TopicId = TopicId([1; 16]);
    const USERS: TopicId = TopicId([2; 16]);

    fn items(kind: ItemKind, topic: TopicId, count: i32) -> Vec<u8> {
        let item = |index| {
            let header = entry::item_header(kind, false, PartitionId { topic, index }, 8);
            [&header[..], &[0; 8]].concat()
        };
        (0..count).flat_map(item).collect()
    }

    fn admits(allowance: &mut Allowance, index: u64, payload: &[u8]) -> bool {
        allowance.admit(index, &Bytes::copy_from_slice(payload), |id| id.topic != INTERNAL)
    }

    #[test]
    fn only_produced_batches_are_dropped() {
        let deletions = items(ItemKind::LogStart, USERS, 120);
        let commits = items(ItemKind::Batch, INTERNAL, 120);
        let mut none = Allowance::NONE;
        assert!(admits(&mut none, 5, &[&deletions[..], &commits].concat()));
        assert!(!admits(&mut none, 5, &[commits, items(ItemKind::Batch, USERS, 1)].concat()));
    }

    #[test]
    fn produced_batches_that_the_group_needs_are_accepted_while_they_fit() {
        let produced = items(ItemKind::Batch, USERS, 100);
        let mut allowance = Allowance { from_index: 5, bytes: 2 * produced.len() as u64 };
        let admitted = [4, 5, 6, 7].map(|index| admits(&mut allowance, index, &produced));
        assert_eq!(admitted, [false, true, true, false]);
    }
}
