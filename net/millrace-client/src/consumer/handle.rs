//! The application's handle on the consumer.

use super::commits::Positions;
use super::cursor::{FreshEnd, Position};
use super::receiver::{Group, Receiver};
use crate::context::Context;
use crate::metadata::Metadata;
use crate::{ConsumerRecord, Error, GroupOffsets, RequestId, Start, Topic, TopicPartition};

const NO_GROUP: Error =
    Error::WrongState { problem: "subscriptions and committed offsets need the option group_id" };

/// A client's consumer, borrowed between two polls. No method does I/O.
///
/// It reads either the partitions that you [assign](Self::assign), or those that its group gives it
/// after you [subscribe](Self::subscribe). It never commits by itself.
pub struct Consumer<'a> {
    pub(crate) receiver: &'a mut Receiver,
    pub(crate) cx: &'a Context,
}

impl Consumer<'_> {
    /// Takes the next record that has been fetched, and moves its partition's position past it.
    ///
    /// # Errors
    /// [`Error::Stopped`], after all earlier records of that partition.
    #[inline]
    pub fn next_record(&mut self) -> Result<Option<ConsumerRecord<'_>>, Error> {
        let receiver = &mut *self.receiver;
        receiver.follow_aborts();
        receiver.can_fetch |= receiver.awaits_room;
        receiver.buffer.next_record(&mut receiver.cursors)
    }

    /// Adds a partition, or moves to `start` in one that is assigned already.
    ///
    /// A partition that does not exist yields nothing until it does.
    ///
    /// # Errors
    /// [`Error::WrongState`] for a member of a group, and as [`seek`](Self::seek).
    pub fn assign(&mut self, partition: TopicPartition, start: Start) -> Result<(), Error> {
        self.check_not_subscribed()?;
        self.cx.metadata.check(partition.topic)?;
        if partition.partition < 0 {
            return Err(Error::invalid("partition", "it is negative"));
        }
        self.set(partition, start)
    }

    /// Removes an assigned partition.
    ///
    /// # Errors
    /// [`Error::WrongState`] for a member of a group, or if the partition is not assigned.
    pub fn unassign(&mut self, partition: TopicPartition) -> Result<(), Error> {
        self.check_not_subscribed()?;
        self.receiver.follow_aborts();
        self.receiver.cursors.unassign(partition)
    }

    fn check_not_subscribed(&self) -> Result<(), Error> {
        match self.receiver.group.as_ref().is_some_and(|group| group.member.is_active()) {
            true => {
                Err(Error::WrongState { problem: "the group assigns this consumer's partitions" })
            }
            false => Ok(()),
        }
    }

    fn group(&mut self) -> Result<&mut Group, Error> {
        self.receiver.has_work = true;
        self.receiver.group.as_mut().ok_or(NO_GROUP)
    }

    /// Joins the group with these topics, or replaces the topics of a member.
    ///
    /// Heartbeats are sent only while you poll, and a rebalance proceeds only while you take the
    /// [events](crate::Event).
    ///
    /// # Errors
    /// [`Error::Invalid`] without topics; [`Error::WrongState`] without a group id, or with
    /// assigned partitions.
    pub fn subscribe(&mut self, topics: &[Topic]) -> Result<(), Error> {
        topics.iter().try_for_each(|topic| self.cx.metadata.check(*topic))?;
        if topics.is_empty() {
            return Err(Error::invalid("topics", "there are none; unsubscribe instead"));
        }
        if !self.group()?.member.is_active() && !self.receiver.cursors.all.is_empty() {
            return Err(Error::WrongState { problem: "partitions are assigned; unassign them" });
        }
        self.group().map(|group| group.member.subscribe(topics))
    }

    /// Drops the group's partitions without an event, and leaves once the commits have ended.
    pub fn unsubscribe(&mut self) {
        if let Some(group) = self.group().ok().filter(|group| group.member.is_active()) {
            group.member.subscribe(&[]);
            self.receiver.cursors.clear();
        }
    }

    /// The partitions that are assigned, by you or by the group.
    pub fn assignment(&self) -> impl Iterator<Item = TopicPartition> {
        self.receiver.cursors.all.keys().copied()
    }

    /// The offset of the next record to read, once it is known.
    pub fn position(&self, partition: TopicPartition) -> Option<i64> {
        Some(self.receiver.cursors.all.get(&partition)?.position?.offset)
    }

    /// The offset after the partition's last replicated record, as of the latest fetch.
    pub fn high_watermark(&self, partition: TopicPartition) -> Option<i64> {
        Some(self.receiver.cursors.all.get(&partition)?.ends?.high_watermark)
    }

    /// The distance from the position to the [high watermark](Self::high_watermark), or with
    /// [`ReadCommitted`](crate::Isolation::ReadCommitted) to the first open transaction.
    pub fn lag(&self, partition: TopicPartition) -> Option<i64> {
        let ends = self.receiver.cursors.all.get(&partition)?.ends?;
        let end = match self.cx.options.reads_committed() {
            false => ends.high_watermark,
            true => ends.last_stable_offset,
        };
        Some(end.saturating_sub(self.position(partition)?).max(0))
    }

    /// Asks the leader where the log ends, for [`has_reached_end`](Self::has_reached_end).
    ///
    /// Unlike the [lag](Self::lag), that end covers every record that was acknowledged before this
    /// call. If this client is fencing a predecessor, the request waits for that. It also waits
    /// while the partition is paused.
    ///
    /// # Errors
    /// [`Error::WrongState`] if the partition is not assigned.
    pub fn request_end(&mut self, partition: TopicPartition) -> Result<(), Error> {
        self.receiver.has_work = true;
        self.receiver.cursors.get(partition).map(|it| it.fresh_end = Some(FreshEnd::Wanted))
    }

    /// Whether you have taken all records up to the latest [requested end](Self::request_end). Ask
    /// once [`next_record`](Self::next_record) has returned `None`. A reader of committed records
    /// waits for the transactions that were open there.
    ///
    /// # Errors
    /// [`Error::WrongState`] if no end was requested since the partition was assigned.
    pub fn has_reached_end(&self, partition: TopicPartition) -> Result<bool, Error> {
        match self.receiver.cursors.all.get(&partition).and_then(|it| it.fresh_end) {
            Some(FreshEnd::At(end)) => Ok(self.position(partition) >= Some(end)),
            Some(FreshEnd::Wanted | FreshEnd::Asked(_)) => Ok(false),
            None => Err(Error::WrongState { problem: "request the partition's end first" }),
        }
    }

    /// Discards the partition's fetched records and continues at `start`, even if it was paused.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a negative offset or time; [`Error::WrongState`] if the partition is
    /// not assigned, or for [`Start::Committed`] without a group id.
    pub fn seek(&mut self, partition: TopicPartition, start: Start) -> Result<(), Error> {
        self.receiver.cursors.get(partition)?;
        self.set(partition, start)
    }

    fn set(&mut self, partition: TopicPartition, start: Start) -> Result<(), Error> {
        match start {
            Start::Offset(..0) | Start::TimestampMs(..0) => {
                return Err(Error::invalid("start", "it is negative"));
            }
            Start::Committed => self.group().map(drop)?,
            _ => {}
        }
        self.receiver.follow_aborts();
        self.receiver.cursors.set(partition, self.cx.metadata.id(partition.topic), start);
        self.receiver.cursors.get(partition)?.is_replaying = start != Start::Committed;
        self.receiver.has_work = true;
        Ok(())
    }

    /// Declares that the records which you have taken from the partition so far were a replay, and
    /// not the input of the next transaction. No abort returns to them. Call it before you take the
    /// first input; right after a seek, it declares that all records from there on are input.
    ///
    /// Without this call, an abort returns to the first record. If the group's offset shows that
    /// this could repeat a replay, the partition [stops](Error::Stopped) instead. This call then
    /// continues it where the transaction began, or at the group's offset if that is lower. A
    /// partition that you have [paused](Self::pause) stays paused.
    ///
    /// ```
    /// # use millrace_client::{Client, Error, Start, TopicPartition};
    /// # fn load(mut client: Client, orders: TopicPartition, end: i64) -> Result<(), Error> {
    /// client.consumer().assign(orders, Start::Earliest)?;
    /// while client.consumer().position(orders) < Some(end) {
    ///     if client.consumer().next_record()?.is_none() {
    ///         client.poll()?;
    ///     }
    /// }
    /// client.consumer().seek(orders, Start::Offset(end))?;
    /// client.consumer().end_replay(orders)?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::WrongState`] if the partition is not assigned, or while an unfinished transaction
    /// has the offset of these records.
    pub fn end_replay(&mut self, partition: TopicPartition) -> Result<(), Error> {
        self.receiver.follow_aborts();
        self.receiver.has_work = true;
        self.receiver.cursors.end_replay(partition)
    }

    /// Stops reading a partition at its position. Its fetched records and connections are kept.
    ///
    /// # Errors
    /// [`Error::WrongState`] if the partition is not assigned.
    pub fn pause(&mut self, partition: TopicPartition) -> Result<(), Error> {
        let cursor = self.receiver.cursors.get(partition)?;
        cursor.is_paused = true;
        cursor.is_paused_by_error = false;
        Ok(())
    }

    /// Continues a partition that was paused, or stopped by an error.
    ///
    /// # Errors
    /// [`Error::WrongState`] if the partition is not assigned.
    pub fn resume(&mut self, partition: TopicPartition) -> Result<(), Error> {
        self.receiver.resume(partition)
    }

    /// A topic that is denied or `is_failing` would fail every commit, so it counts only while
    /// records that were taken from it are uncommitted.
    fn positions(&mut self, is_failing: fn(&Metadata, Topic) -> bool) -> Positions {
        self.receiver.follow_aborts();
        let (cursors, metadata) = (&mut self.receiver.cursors, &self.cx.metadata);
        cursors.progress.settle(&mut cursors.all);
        let counted = cursors.all.iter().filter(|(it, cursor)| {
            cursor.uncommitted.is_some()
                || !(cursor.is_denied
                    || metadata.is_former(it.topic, cursor.topic_id)
                    || is_failing(metadata, it.topic))
        });
        counted
            .filter(|(_, cursor)| cursor.rewind_check.is_none())
            .filter_map(|(it, cursor)| {
                Some((*it, (cursor.topic_id, cursor.position.or(cursor.before_seek)?)))
            })
            .collect()
    }

    /// Commits the positions of all partitions, and so every record that has been taken.
    ///
    /// Ends with [`Event::OffsetsCommitted`](crate::Event::OffsetsCommitted), at the latest about
    /// the [delivery timeout](crate::Options::delivery_timeout) after the commit before it. Commits
    /// that wait for the same earlier one are merged, and return the same id.
    ///
    /// # Errors
    /// [`Error::WrongState`] without a group id; [`Error::BufferFull`] if events are not taken.
    pub fn commit(&mut self) -> Result<RequestId, Error> {
        let positions = self.positions(Metadata::is_unavailable);
        self.add_commit(positions)
    }

    /// Commits the offset of the next record to read in one partition.
    ///
    /// # Errors
    /// As [`commit`](Self::commit) and [`seek`](Self::seek).
    pub fn commit_offset(
        &mut self,
        partition: TopicPartition,
        offset: i64,
    ) -> Result<RequestId, Error> {
        let topic_id = self.receiver.cursors.get(partition)?.topic_id;
        if offset < 0 {
            return Err(Error::invalid("offset", "it is negative"));
        }
        self.add_commit([(partition, (topic_id, Position { offset, epoch: -1 }))].into())
    }

    fn add_commit(&mut self, positions: Positions) -> Result<RequestId, Error> {
        self.cx.events.check_room()?;
        self.group()?;
        self.receiver.follow_aborts();
        self.receiver.cursors.on_commit(&positions);
        Ok(self.group()?.commits.add(positions))
    }

    /// The positions of all partitions, for a transaction to commit.
    ///
    /// They cover every record that has been taken. If the transaction aborts, the consumer returns
    /// to the first record that no commit covers.
    ///
    /// # Errors
    /// [`Error::WrongState`] without a group id.
    pub fn offsets(&mut self) -> Result<GroupOffsets, Error> {
        let positions = self.positions(|metadata, topic| metadata.error(topic).is_some());
        let metadata = &self.cx.metadata;
        let Receiver { cursors, group, .. } = &mut *self.receiver;
        let group = group.as_ref().ok_or(NO_GROUP)?;
        Ok(cursors.progress.offsets(
            (group.coordinator.key(), group.membership()),
            positions,
            metadata,
            &mut cursors.all,
        ))
    }

    /// Whether it has joined its group, if it has subscribed, and has a position and a connection
    /// to the leader for each partition. After [`Start::Latest`] it then misses no later record.
    ///
    /// A paused partition needs no position, and the error of a stopped one is returned by
    /// [`next_record`](Self::next_record). A group may assign its partitions later.
    pub fn is_ready(&self) -> bool {
        self.receiver.check_ready(self.cx).is_ok()
    }

    /// Whether no commit is unfinished, and no departure from the group.
    pub fn is_idle(&self) -> bool {
        self.receiver.is_idle()
    }
}
