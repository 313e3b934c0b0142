//! Where each assigned partition is read, and where it is fetched.
//!
//! The receive buffer holds exactly what lies between `position` and the fetch position, under the
//! cursor's `generation`. A new generation discards all of it.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::Uuid;
use record::BatchHeader;

use super::commits::Positions;
use super::progress::{Progress, Uncommitted};
use super::rewind::RewindCheck;
use crate::network::Serial;
use crate::{Error, TopicPartition};

/// Where to read a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// At the first record.
    Earliest,
    /// After the record that is the last when the broker is asked, during a later poll.
    Latest,
    /// At the group's committed offset, or else as [`Options::offset_reset`](crate::Options) says.
    Committed,
    /// At this offset.
    Offset(i64),
    /// At the first record whose timestamp is at least these Unix milliseconds, or else at the end.
    TimestampMs(i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    /// Of the next record.
    pub offset: i64,
    /// The leader epoch of the record before it, or -1. With it a leader detects a truncation.
    pub epoch: i32,
}

impl Position {
    pub fn after(batch: &BatchHeader) -> Position {
        Position { offset: batch.next_offset(), epoch: batch.partition_leader_epoch }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fetching {
    /// The offset is being looked up.
    Locating(Start),
    From(Position),
    /// An error waits in the receive buffer.
    Stopped,
}

/// Where a partition ends for each isolation level.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ends {
    pub high_watermark: i64,
    pub last_stable_offset: i64,
}

/// A request that includes the partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pending {
    pub serial: Serial,
    pub broker: i32,
}

/// The end of the log that the application has asked for.
#[derive(Debug, Clone, Copy)]
pub(super) enum FreshEnd {
    Wanted,
    Asked(Pending),
    At(i64),
}

#[derive(Debug)]
pub(super) struct Cursor {
    pub generation: u64,
    /// Where reading starts while there is no position.
    start: Start,
    /// Whether the application has chosen the start, and since then has neither ended the replay
    /// nor taken a record inside a transaction.
    pub is_replaying: bool,
    pub position: Option<Position>,
    pub uncommitted: Option<Uncommitted>,
    /// The position after uncommitted records, which a commit stores while a seek has none yet.
    pub before_seek: Option<Position>,
    /// Whether the latest fetch was not authorized, so that a commit would not be either.
    pub is_denied: bool,
    /// Where [`Start::Committed`] leads if the group has no offset: the latest rewind's target.
    pub rewound_to: Option<Position>,
    /// While this is set, the position is neither fetched nor committed.
    pub rewind_check: Option<RewindCheck>,
    /// Where `end_replay` leads after an abort has undone a replay, until the application gets a
    /// record or the error of the check.
    pub after_replay: Option<Start>,
    /// The highest offset that the group can have, unless another client commits: -1 if it has
    /// none, and `i64::MAX` until a lookup or a transaction shows it.
    pub group_offset_max: i64,
    pub fetching: Fetching,
    /// Of the latest successful fetch.
    pub ends: Option<Ends>,
    pub fresh_end: Option<FreshEnd>,
    pub is_paused: bool,
    /// Whether the latest pause came from an error, and not from the application.
    pub is_paused_by_error: bool,
    /// The group wants the partition back.
    pub is_revoked: bool,
    /// A response to any other request is ignored.
    pub pending: Option<Pending>,
    pub retry_at: Duration,
    /// The latest fetch that returned records for it, or in which it was first.
    pub served_by: Serial,
    /// The topic that all its offsets belong to. Nil until the metadata is known.
    pub topic_id: Uuid,
    /// The metadata version whose replicas are held.
    pub held_version: u64,
}

impl Cursor {
    pub fn is_active(&self) -> bool {
        !self.is_paused && !self.is_revoked
    }

    pub fn has_only_replayed(&self) -> bool {
        self.is_replaying && self.uncommitted.is_none_or(|it| it.input_from.is_none())
    }

    pub fn forget_replayed(&mut self) {
        if self.is_replaying {
            self.drop_replay();
        }
    }

    fn drop_replay(&mut self) {
        self.uncommitted = self.uncommitted.and_then(Uncommitted::without_replay);
        if self.uncommitted.is_none() {
            self.before_seek = None;
        }
    }

    pub fn awaits_end(&self, serial: Serial) -> bool {
        matches!(self.fresh_end, Some(FreshEnd::Asked(by)) if by.serial == serial)
    }

    fn is_pending(&self, serial: Serial) -> bool {
        self.pending.is_some_and(|pending| pending.serial == serial)
    }
}

#[derive(Debug, Default)]
pub(super) struct Cursors {
    pub all: BTreeMap<TopicPartition, Cursor>,
    pub progress: Progress,
    generation: u64,
}

impl Cursors {
    #[inline]
    pub fn get(&mut self, partition: TopicPartition) -> Result<&mut Cursor, Error> {
        let problem = "the partition is not assigned";
        match self.all.get_mut(&partition) {
            Some(cursor) => Ok(cursor),
            None => Err(Error::WrongState { problem }),
        }
    }

    /// Assigns the partition, or moves its cursor.
    pub fn set(&mut self, partition: TopicPartition, topic_id: Uuid, start: Start) {
        self.generation += 1;
        let position = match start {
            Start::Offset(offset) => Some(Position { offset, epoch: -1 }),
            _ => None,
        };
        self.progress.settle(&mut self.all);
        let revoked = self.all.get(&partition).filter(|it| it.is_revoked);
        let topic_id = revoked.map_or(topic_id, |it| it.topic_id);
        let former = self.all.get(&partition).filter(|it| it.topic_id == topic_id);
        let mut uncommitted = former.and_then(|it| it.uncommitted);
        if let Some(uncommitted) = &mut uncommitted {
            self.progress.on_seek(uncommitted);
        }
        let before_seek = former.and_then(|it| match it.position {
            Some(position) => uncommitted.map(|_| position),
            None => it.before_seek,
        });
        let asked_again =
            self.all.get(&partition).and_then(|it| it.fresh_end).map(|_| FreshEnd::Wanted);
        let rewound = uncommitted.take_if(|_| start == Start::Committed);
        let cursor = Cursor {
            generation: self.generation,
            start,
            is_replaying: self.all.get(&partition).is_some_and(|it| it.is_replaying),
            position,
            uncommitted,
            before_seek: before_seek.filter(|_| position.is_none()),
            is_denied: former.is_some_and(|it| it.is_denied),
            rewound_to: rewound.map(|it| it.from).or(former.and_then(|it| it.rewound_to)),
            rewind_check: None,
            after_replay: None,
            group_offset_max: former.map_or(i64::MAX, |it| it.group_offset_max),
            fetching: position.map_or(Fetching::Locating(start), Fetching::From),
            ends: former.and_then(|it| it.ends),
            fresh_end: former.and_then(|it| it.fresh_end).or(asked_again),
            is_paused: false,
            is_paused_by_error: false,
            is_revoked: revoked.is_some(),
            pending: None,
            retry_at: Duration::ZERO,
            served_by: 0,
            topic_id,
            held_version: 0,
        };
        self.all.insert(partition, cursor);
    }

    /// Removes a partition. It was only a reference if the application is replaying it, and leaves
    /// it outside of a transaction.
    pub fn unassign(&mut self, partition: TopicPartition) -> Result<(), Error> {
        self.progress.settle(&mut self.all);
        let is_in_transaction = self.progress.counters.is_in_transaction();
        let cursor = self.get(partition)?;
        if !is_in_transaction {
            cursor.forget_replayed();
        }
        self.remove(partition);
        Ok(())
    }

    fn remove(&mut self, partition: TopicPartition) {
        if let Some(mut cursor) = self.all.remove(&partition) {
            self.progress.abandon(partition, &mut cursor);
        }
    }

    /// Removes all partitions, and returns them.
    pub fn clear(&mut self) -> Vec<TopicPartition> {
        let partitions = Vec::from_iter(self.all.keys().copied());
        partitions.iter().for_each(|partition| self.remove(*partition));
        partitions
    }

    /// No abort returns to records that the application commits outside of a transaction.
    pub fn on_commit(&mut self, positions: &Positions) {
        self.progress.settle(&mut self.all);
        for (partition, (_, committed)) in positions {
            let Some(cursor) = self.all.get_mut(partition) else { continue };
            cursor.group_offset_max = cursor.group_offset_max.max(committed.offset);
            let is_complete = cursor.position.is_none_or(|it| it.offset <= committed.offset);
            cursor.uncommitted.take_if(|_| is_complete);
            cursor.uncommitted.iter_mut().for_each(|rest| rest.advance(*committed));
        }
    }

    /// No abort returns to the records that were taken from the partition before a transaction.
    pub fn end_replay(&mut self, partition: TopicPartition) -> Result<(), Error> {
        self.progress.settle(&mut self.all);
        let Cursor { uncommitted, after_replay, topic_id, is_paused, is_paused_by_error, .. } =
            *self.get(partition)?;
        if uncommitted.is_some_and(|it| self.progress.has_sent_any(partition, it)) {
            let problem = "a transaction has the offset of these records; await its event";
            return Err(Error::WrongState { problem });
        }

        if let Some(start) = after_replay {
            self.set(partition, topic_id, start);
        }
        let cursor = self.get(partition)?;
        cursor.drop_replay();
        cursor.is_replaying = false;
        cursor.is_paused = is_paused;

        if let Some(check) = &mut cursor.rewind_check {
            check.is_replay_ended = true;
            cursor.is_paused &= !is_paused_by_error;
            self.discard(partition)?;
        }
        Ok(())
    }

    /// Returns to the first uncommitted record of each partition. If the outcome of a commit is
    /// unknown, only the group's coordinator knows which record that is.
    #[cold]
    pub fn rewind(&mut self) {
        self.progress.settle(&mut self.all);
        for partition in Vec::from_iter(self.all.keys().copied()) {
            let Some(cursor) = self.all.get_mut(&partition) else { continue };
            let doubt = self.progress.give_up_commit(partition, cursor);
            cursor.before_seek = None;
            let Some(uncommitted) = cursor.uncommitted.take() else { continue };

            let rewind = uncommitted.rewind(cursor.position);
            // Once a transaction has had their offset, some of the records may be its input.
            let replay = rewind.replay.filter(|_| !uncommitted.is_offered());
            cursor.after_replay =
                replay.map(|it| it.end.map_or(cursor.start, |end| Start::Offset(end.offset)));

            cursor.start = Start::Committed;
            cursor.rewound_to = Some(rewind.from);
            cursor.rewind_check = RewindCheck::new(rewind, doubt);
            cursor.position = doubt.is_none().then_some(rewind.from);
            _ = self.discard(partition);
        }
        self.progress.on_rewound();
    }

    /// Discards what is fetched and not read, so that fetching continues at the position.
    pub fn discard(&mut self, partition: TopicPartition) -> Result<&mut Cursor, Error> {
        self.generation += 1;
        let generation = self.generation;
        let cursor = self.get(partition)?;
        cursor.generation = generation;
        cursor.fetching = match cursor.position {
            Some(position) if cursor.rewind_check.is_none() => Fetching::From(position),
            _ => Fetching::Locating(cursor.start),
        };
        cursor.pending = None;
        Ok(cursor)
    }

    pub fn set_pending(&mut self, partitions: impl Iterator<Item = TopicPartition>, by: Pending) {
        for partition in partitions {
            if let Some(cursor) = self.all.get_mut(&partition) {
                cursor.pending = Some(by);
            }
        }
    }

    /// The partition's cursor, if it was waiting for this response.
    pub fn take_pending(
        &mut self,
        partition: TopicPartition,
        serial: Serial,
    ) -> Option<&mut Cursor> {
        let cursor = self.all.get_mut(&partition).filter(|cursor| cursor.is_pending(serial))?;
        cursor.pending = None;
        Some(cursor)
    }

    /// Forgets a request that will get no response, or whose response left partitions out.
    pub fn forget(&mut self, serial: Serial, retry_at: Duration) {
        for cursor in self.all.values_mut() {
            if cursor.is_pending(serial) {
                (cursor.pending, cursor.retry_at) = (None, retry_at);
            } else if cursor.awaits_end(serial) {
                (cursor.fresh_end, cursor.retry_at) = (Some(FreshEnd::Wanted), retry_at);
            }
        }
    }
}
