//! How far the recovered Raft logs extend each partition. Records of a partition's only replica that
//! lie beyond that in its files must not be truncated (`storage::log::Surplus`).
//!
//! Lives on: every shard, until startup is complete. The replay cannot supply these offsets, because
//! it flushes, and so truncates, before it has ended.

use std::cell::RefCell;
use std::collections::BTreeMap;

use metadata::PartitionId;
use raft_group::{EntryKind, RecoveredGroup};
use record::BatchHeader;

use crate::entry::{self, ItemKind};

/// The end offsets of the batches in the WAL, extents excluded.
#[derive(Default)]
pub(crate) struct WalEnds(RefCell<BTreeMap<PartitionId, i64>>);

impl WalEnds {
    pub fn collect(&self, group: &RecoveredGroup) {
        let mut ends = self.0.borrow_mut();
        for (.., payload) in group.entries().filter(|(_, kind, _)| *kind == EntryKind::Inline) {
            for item in entry::items(payload).map_while(Result::ok) {
                if item.kind == ItemKind::Batch
                    && let Ok(header) = BatchHeader::parse(&item.body)
                {
                    let end = ends.entry(item.partition).or_default();
                    *end = header.next_offset().max(*end);
                }
            }
        }
    }

    pub fn of(&self, id: PartitionId) -> i64 {
        self.0.borrow().get(&id).copied().unwrap_or(0)
    }

    pub fn clear(&self) {
        self.0.take();
    }
}
