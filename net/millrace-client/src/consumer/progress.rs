//! Tracks the records that the application has taken and not committed.
//!
//! Each such record is covered by the next offsets that commit, or read again after an abort. If
//! its partition leaves before a transaction has its offset, no offsets are valid until an abort.
//!
//! A record that is taken inside a transaction is input. One that is taken outside may be read
//! ahead for the next transaction, or only replayed: it is input unless the group has committed it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::commits::Positions;
use super::cursor::{Cursor, Position};
use super::member::Membership;
use super::offsets::{Counters, Stage};
use crate::metadata::Metadata;
use crate::{GroupOffsets, TopicPartition};

/// Older offsets that the application keeps without sending them become invalid.
const UNSENT_MAX: usize = 1024;

/// The records of one partition that were taken and not committed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Uncommitted {
    /// The position before all of them.
    pub from: Position,
    /// The position before those that were taken inside a transaction.
    pub input_from: Option<Position>,
    /// Bounds of their numbers among all records of the consumer.
    first: u64,
    last: u64,
    /// The number of the last record that was taken inside a transaction.
    last_input: u64,
}

impl Uncommitted {
    /// Leaves out the records before a committed position.
    pub fn advance(&mut self, committed: Position) {
        self.from = committed;
        if self.input_from.is_some_and(|it| it.offset < committed.offset) {
            self.input_from = Some(committed);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    pub counters: Arc<Counters>,
    /// The aborts that the cursors have been rewound for.
    aborts: u64,
    /// The offsets that a transaction may still commit, oldest first.
    outstanding: Vec<GroupOffsets>,
    has_lost_input: bool,
    /// Whether a partition has left with records that are input only to a manual transaction.
    has_lost_replay: bool,
}

impl Progress {
    /// Notes a record that is taken at the cursor's position.
    #[inline]
    pub fn on_record(&self, cursor: &mut Cursor) {
        let (Some(from), number) = (cursor.position, self.counters.count_record()) else { return };
        let all = cursor.uncommitted.get_or_insert(Uncommitted {
            from,
            input_from: None,
            first: number,
            last: 0,
            last_input: 0,
        });
        all.last = number;
        if from.offset < all.from.offset {
            all.from = from;
        }
        if self.counters.is_in_transaction() {
            (all.last_input, cursor.is_replaying) = (number, false);
            if all.input_from.is_none_or(|it| from.offset < it.offset) {
                all.input_from = Some(from);
            }
        }
    }

    /// The next transaction takes its input itself, so no replay has read ahead for it.
    pub fn forget_replayed(&mut self, cursors: &mut BTreeMap<TopicPartition, Cursor>) {
        self.settle(cursors);
        if self.outstanding.is_empty() {
            cursors.values_mut().for_each(Cursor::forget_replayed);
            self.has_lost_replay = false;
        }
    }

    pub fn offsets(
        &mut self,
        member: (&str, Membership),
        positions: Positions,
        metadata: &Metadata,
    ) -> GroupOffsets {
        let offsets = GroupOffsets::new(member, positions, metadata, &self.counters, self.aborts);
        self.outstanding.push(offsets.clone());
        self.invalidate_unsent();
        offsets
    }

    fn invalidate_unsent(&self) {
        let kept = if self.has_lost_input || self.has_lost_replay { 0 } else { UNSENT_MAX };
        let older = self.outstanding.iter().rev().skip(kept);
        older.for_each(|it| it.advance(Stage::Taken, Stage::Invalid));
    }

    /// Applies the offsets that transactions have committed.
    pub fn settle(&mut self, cursors: &mut BTreeMap<TopicPartition, Cursor>) {
        self.outstanding.retain_mut(|offsets| {
            let is_final = offsets.is_unique() || offsets.is_at(Stage::Invalid);
            if !offsets.is_at(Stage::Committed) {
                return !is_final || offsets.is_at(Stage::Committing);
            }
            for (partition, (_, position)) in offsets.positions() {
                let Some(Cursor { uncommitted, .. }) = cursors.get_mut(partition) else { continue };
                uncommitted.take_if(|it| it.last <= offsets.last_record());
                if let Some(rest) =
                    uncommitted.as_mut().filter(|it| it.first <= offsets.last_record())
                {
                    rest.input_from.take_if(|_| rest.last_input <= offsets.last_record());
                    rest.advance(*position);
                }
            }
            false
        });
    }

    fn including(&self, partition: TopicPartition) -> impl Iterator<Item = &GroupOffsets> {
        self.outstanding.iter().filter(move |it| it.positions().contains_key(&partition))
    }

    /// Whether a transaction has offsets that the group has not stored yet.
    pub fn has_queued(&self) -> bool {
        self.outstanding.iter().any(|it| it.is_at(Stage::Queued))
    }

    /// Whether an offset of the partition is at this stage.
    pub fn is_at(&self, partition: TopicPartition, stage: Stage) -> bool {
        self.including(partition).any(|it| it.is_at(stage))
    }

    /// The consumer can no longer commit the records that were taken from the partition. If a
    /// transaction has their offset already, the group's coordinator accepts or fences that.
    pub fn abandon(&mut self, partition: TopicPartition, cursor: &mut Cursor) {
        let is_replay = cursor.has_only_replayed();
        let Some(Uncommitted { last, .. }) = cursor.uncommitted.take() else { return };
        let is_sent = |it: &GroupOffsets| !it.is_at(Stage::Taken) && !it.is_at(Stage::Invalid);
        if !self.including(partition).any(|it| it.last_record() >= last && is_sent(it)) {
            self.has_lost_input |= !is_replay;
            self.has_lost_replay |= is_replay;
            self.invalidate_unsent();
        }
    }

    /// Whether a transaction has aborted since the last call.
    #[inline]
    pub fn take_abort(&mut self) -> bool {
        let aborts = self.counters.aborts();
        std::mem::replace(&mut self.aborts, aborts) != aborts
    }

    pub fn on_rewound(&mut self) {
        self.outstanding.clear();
        (self.has_lost_input, self.has_lost_replay) = (false, false);
    }
}
