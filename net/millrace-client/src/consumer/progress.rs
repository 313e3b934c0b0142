//! Tracks the records that the application has taken and not committed.
//!
//! Each such record is covered by the next offsets that commit, or read again after an abort. If
//! its partition leaves before a transaction has its offset, no offsets are valid until an abort.
//!
//! A record that is taken outside a transaction is input to the next one, unless the application
//! ends a replay first.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::commits::Positions;
use super::cursor::{Cursor, Position};
use super::member::Membership;
use super::offsets::{Counters, Stage};
use super::rewind::{Doubt, Replay, Rewind};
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
    /// The number of the last record whose offset the application has taken for a transaction.
    last_offered: Option<u64>,
    /// Whether some were taken outside a transaction while the cursor was replaying.
    may_be_replay: bool,
    seek: Option<Seek>,
}

/// A seek that has followed uncommitted records.
#[derive(Debug, Clone, Copy)]
struct Seek {
    /// The number of the last record before it.
    last_record: u64,
    /// The number of the partition's last record before it.
    last_own_record: u64,
    /// The position before the records that were taken since.
    from: Option<Position>,
}

#[inline]
fn lower(known: Option<Position>, position: Position) -> Position {
    known.filter(|it| it.offset <= position.offset).unwrap_or(position)
}

impl Uncommitted {
    /// Leaves out the records before a committed position.
    pub fn advance(&mut self, committed: Position) {
        self.from = committed;
        if self.input_from.is_some_and(|it| it.offset < committed.offset) {
            self.input_from = Some(committed);
        }
    }

    /// Whether the application has taken the offset of some of them for a transaction.
    pub fn is_offered(self) -> bool {
        self.last_offered.is_some()
    }

    /// The records that remain once these offsets commit. They cover none after a later seek.
    fn after_commit(mut self, offsets: &GroupOffsets, committed: Position) -> Option<Uncommitted> {
        let covered = offsets.last_record();
        if self.last <= covered {
            return None;
        }
        if covered < self.first {
            return Some(self);
        }

        self.input_from.take_if(|_| self.last_input <= covered);
        self.last_offered.take_if(|last| *last <= covered);
        self.advance(match self.seek.filter(|it| it.last_record >= covered) {
            Some(Seek { last_own_record, from: Some(from), .. }) if last_own_record <= covered => {
                from
            }
            later_seek => lower(later_seek.and_then(|it| it.from), committed),
        });
        Some(self)
    }

    /// The records that remain if those before the first transactional one were a replay.
    pub fn without_replay(self) -> Option<Uncommitted> {
        let input_from = self.input_from?;
        if !self.may_be_replay {
            return Some(self);
        }
        Some(Uncommitted { from: input_from, may_be_replay: false, seek: None, ..self })
    }

    /// What an abort at this position returns to.
    pub fn rewind(self, position: Option<Position>) -> Rewind {
        let Uncommitted { from, input_from, .. } = self;
        let end = input_from.or(position);
        if !self.may_be_replay || end.is_some_and(|it| it.offset <= from.offset) {
            return Rewind { from, replay: None };
        }

        let is_undivided = input_from.is_none()
            && self.seek.is_none_or(|seek| seek.from.is_some_and(|it| it.offset == from.offset));
        let is_whole_input = is_undivided && self.is_offered();
        Rewind { from, replay: Some(Replay { end, is_whole_input }) }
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
            last_offered: None,
            may_be_replay: false,
            seek: None,
        });
        all.last = number;
        cursor.after_replay = None;
        if from.offset < all.from.offset {
            all.from = from;
        }
        if let Some(seek) = &mut all.seek {
            seek.from = Some(lower(seek.from, from));
        }

        if self.counters.is_in_transaction() {
            all.last_input = number;
            all.input_from = Some(lower(all.input_from, from));
            cursor.is_replaying = false;
        }
        all.may_be_replay |= cursor.is_replaying;
    }

    /// Notes a seek after these records. An earlier seek stays while offsets from before it may
    /// still commit.
    pub fn on_seek(&self, uncommitted: &mut Uncommitted) {
        let is_needed =
            |seek: Seek| self.outstanding.iter().any(|it| it.last_record() <= seek.last_record);
        if !uncommitted.seek.is_some_and(is_needed) {
            uncommitted.seek = Some(Seek {
                last_record: self.counters.records(),
                last_own_record: uncommitted.last,
                from: None,
            });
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
        cursors: &mut BTreeMap<TopicPartition, Cursor>,
    ) -> GroupOffsets {
        // The positions include every partition that has uncommitted records.
        for uncommitted in cursors.values_mut().filter_map(|it| it.uncommitted.as_mut()) {
            uncommitted.last_offered = Some(uncommitted.last);
        }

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
                let Some(cursor) = cursors.get_mut(partition) else { continue };
                cursor.uncommitted =
                    cursor.uncommitted.and_then(|it| it.after_commit(offsets, *position));
                cursor.group_offset_max = position.offset;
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

    /// Notes that the partition's commit, if one is under way, will have no known outcome. Returns
    /// it if it covers uncommitted records.
    pub fn give_up_commit(&self, partition: TopicPartition, cursor: &mut Cursor) -> Option<Doubt> {
        let offsets = self.including(partition).filter(|it| it.is_at(Stage::Committing)).last()?;
        let (_, committed) = *offsets.positions().get(&partition)?;
        let group_offset_max = cursor.group_offset_max;
        cursor.group_offset_max = group_offset_max.max(committed.offset);

        let uncommitted = cursor.uncommitted.filter(|it| it.first <= offsets.last_record())?;
        let if_committed = match uncommitted.after_commit(offsets, committed) {
            Some(rest) => rest.rewind(cursor.position),
            None => Rewind { from: cursor.position.unwrap_or(committed), replay: None },
        };
        Some(Doubt { offset: committed.offset, group_offset_max, if_committed })
    }

    /// Whether a transaction has an offset that covers some of these records.
    pub fn has_sent_any(&self, partition: TopicPartition, uncommitted: Uncommitted) -> bool {
        self.has_sent(partition, uncommitted.first)
    }

    fn has_sent(&self, partition: TopicPartition, record: u64) -> bool {
        let is_sent = |it: &GroupOffsets| !it.is_at(Stage::Taken) && !it.is_at(Stage::Invalid);
        self.including(partition).any(|it| it.last_record() >= record && is_sent(it))
    }

    /// The consumer can no longer commit the records that were taken from the partition. If a
    /// transaction has their offset already, the group's coordinator accepts or fences that.
    pub fn abandon(&mut self, partition: TopicPartition, cursor: &mut Cursor) {
        let is_replay = cursor.has_only_replayed();
        let Some(Uncommitted { last, .. }) = cursor.uncommitted.take() else { return };
        if !self.has_sent(partition, last) {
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
