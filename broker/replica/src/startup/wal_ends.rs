//! How far the recovered Raft logs extend each partition. Records that lie beyond that in its
//! files must not be truncated (`local_store::log::Surplus`).
//!
//! Lives on: every shard, until startup is complete. The replay cannot supply these offsets,
//! because it flushes, and so truncates, before it has ended.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use metadata::{PartitionId, RaftGroupId};
use raft_group::{EntryKind, RecoveredGroup, ReplicaId};
use record::BatchHeader;

use crate::format::entry::{self, ItemKind};

/// The batches in the WAL, extents excluded.
#[derive(Default)]
pub(crate) struct WalEnds {
    ends: RefCell<BTreeMap<PartitionId, i64>>,
    batches: RefCell<BTreeMap<(PartitionId, RaftGroupId), Vec<Bytes>>>,
    /// The groups that have no other voter: all their entries commit.
    sole_voter_groups: RefCell<BTreeSet<RaftGroupId>>,
}

impl WalEnds {
    pub fn collect(&self, group: &RecoveredGroup, me: ReplicaId) {
        let (mut ends, mut batches) = (self.ends.borrow_mut(), self.batches.borrow_mut());
        if group.last_membership().is_sole_voter(me) {
            self.sole_voter_groups.borrow_mut().insert(group.raft_group);
        }
        for (.., payload) in group.entries().filter(|(_, kind, _)| *kind == EntryKind::Inline) {
            for item in entry::items(payload).map_while(Result::ok) {
                if item.kind == ItemKind::Batch
                    && let Ok(header) = BatchHeader::parse(&item.body)
                {
                    let end = ends.entry(item.partition).or_default();
                    *end = header.next_offset().max(*end);
                    batches.entry((item.partition, group.raft_group)).or_default().push(item.body);
                }
            }
        }
    }

    pub fn of(&self, id: PartitionId) -> i64 {
        self.ends.borrow().get(&id).copied().unwrap_or(0)
    }

    /// A partition's batches in the log of `group`.
    pub fn batches(&self, id: PartitionId, group: RaftGroupId) -> Vec<Bytes> {
        self.batches.borrow().get(&(id, group)).cloned().unwrap_or_default()
    }

    /// The partitions that have [`WalEnds::batches`] in a group with no other voter, and that
    /// group.
    pub fn partitions(&self) -> Vec<(PartitionId, RaftGroupId)> {
        let groups = self.sole_voter_groups.borrow();
        self.batches.borrow().keys().copied().filter(|(_, group)| groups.contains(group)).collect()
    }

    /// Like [`WalEnds::partitions`], for all groups.
    pub fn all_partitions(&self) -> Vec<(PartitionId, RaftGroupId)> {
        self.batches.borrow().keys().copied().collect()
    }

    pub fn clear(&self) {
        self.ends.take();
        self.batches.take();
        self.sole_voter_groups.take();
    }
}
