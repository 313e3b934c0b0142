//! Choosing partitions, taking records and committing offsets.

use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::ptr::null;

use millrace_client::{Consumer, Error, Start, TopicPartition};

use crate::boundary::{Out, array, call, cleared, raw_parts};
use crate::error::Failure;
use crate::millrace_status::{self, *};
use crate::state::{State, act, lock, query};
use crate::topics::Topics;
use crate::{Handle, millrace_header, millrace_partition, millrace_topic};

/// In place of an offset: after the record that is the last when the broker is asked.
pub const MILLRACE_LATEST: i64 = -1;
/// In place of an offset: at the first record.
pub const MILLRACE_EARLIEST: i64 = -2;
/// In place of an offset: at the group's offset, or else as the option offset_reset says.
pub const MILLRACE_COMMITTED: i64 = -3;

/// A record in the client's receive buffer. It and its bytes are valid until the next call on the
/// client, except that you may send records, begin a transaction and look up a topic's name.
#[derive(Debug)]
#[repr(C)]
pub struct millrace_record {
    /// The partition that it is from.
    pub partition: millrace_partition,
    /// Its offset there.
    pub offset: i64,
    /// Unix milliseconds.
    pub timestamp_ms: i64,
    /// The key, or null.
    pub key: *const c_void,
    /// Its length.
    pub key_len: usize,
    /// The value, or null.
    pub value: *const c_void,
    /// Its length.
    pub value_len: usize,
    /// The headers in their order.
    pub headers: *const millrace_header,
    /// Their number.
    pub header_count: usize,
}

#[derive(Default)]
pub(crate) struct RecordSlot {
    record: Option<millrace_record>,
    headers: Vec<millrace_header>,
}

impl RecordSlot {
    /// Takes the consumer's next record.
    #[inline]
    pub fn fill(
        &mut self,
        consumer: &mut Consumer<'_>,
        topics: &Topics,
    ) -> Result<Option<*const millrace_record>, Failure> {
        let taken = consumer.next_record().map_err(|error| read_failure(error, topics));
        let Some(taken) = taken? else { return Ok(None) };
        self.headers.clear();
        self.headers.extend(taken.headers().map(|(key, value)| {
            let ((key, key_len), (value, value_len)) = (raw_parts(Some(key)), raw_parts(value));
            millrace_header { key, key_len, value, value_len }
        }));
        let ((key, key_len), (value, value_len)) = (raw_parts(taken.key), raw_parts(taken.value));
        Ok(Some(self.record.insert(millrace_record {
            partition: topics.export(taken.partition),
            offset: taken.offset,
            timestamp_ms: taken.timestamp_ms,
            key,
            key_len,
            value,
            value_len,
            headers: self.headers.as_ptr(),
            header_count: self.headers.len(),
        })))
    }
}

pub(crate) fn read_failure(error: Error, topics: &Topics) -> Failure {
    match error {
        Error::Stopped { partition, .. } => Failure::Client(error, topics.export(partition)),
        error => error.into(),
    }
}

fn start(offset: i64) -> Start {
    match offset {
        MILLRACE_LATEST => Start::Latest,
        MILLRACE_EARLIEST => Start::Earliest,
        MILLRACE_COMMITTED => Start::Committed,
        offset => Start::Offset(offset),
    }
}

fn change(
    client: Handle<'_>,
    (topic, partition): (millrace_topic, i32),
    body: impl FnOnce(&mut Consumer<'_>, TopicPartition) -> Result<(), Error>,
) -> millrace_status {
    act(client, |state| {
        Ok(body(&mut state.client.consumer(), state.topics.get(topic)?.partition(partition))?)
    })
}

fn inspect(
    client: Handle<'_>,
    (topic, partition): (millrace_topic, i32),
    (out, name): (Out<'_, i64>, &str),
    body: impl FnOnce(&Consumer<'_>, TopicPartition) -> Option<i64>,
) -> millrace_status {
    query(client, (out, name, -1), |state| {
        Ok(body(&state.client.consumer(), state.topics.get(topic)?.partition(partition)))
    })
}

/// Takes the next fetched record and moves its partition's position past it, or returns
/// MILLRACE_NONE. After MILLRACE_ERROR_STOPPED, the other partitions continue.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_next_record(
    client: Handle,
    record: Option<&mut MaybeUninit<*const millrace_record>>,
) -> millrace_status {
    query(client, (record, "record", null()), |state| {
        state.record.fill(&mut state.client.consumer(), &state.topics)
    })
}

/// Reads a partition without a subscription, from an offset or from MILLRACE_LATEST,
/// MILLRACE_EARLIEST or MILLRACE_COMMITTED.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_assign(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    offset: i64,
) -> millrace_status {
    change(client, (topic, partition), |consumer, it| consumer.assign(it, start(offset)))
}

/// Removes an assigned partition.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_unassign(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
) -> millrace_status {
    change(client, (topic, partition), |consumer, it| consumer.unassign(it))
}

/// Joins the group of the option group_id, or replaces the member's topics. Heartbeats are sent
/// only while you poll, and a rebalance proceeds only while you take the events.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn millrace_subscribe(
    client: Handle,
    topics: *const millrace_topic,
    topic_count: usize,
) -> millrace_status {
    act(client, |state| {
        // SAFETY: the caller's array is valid during this call.
        let numbers = unsafe { array(topics, topic_count, "topics") }?.unwrap_or_default();
        let topics: Result<Vec<_>, _> = numbers.iter().map(|it| state.topics.get(*it)).collect();
        Ok(state.client.consumer().subscribe(&topics?)?)
    })
}

/// Drops the group's partitions without an event, and leaves once the commits have ended.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_unsubscribe(client: Handle) -> millrace_status {
    act(client, |state| {
        state.client.consumer().unsubscribe();
        Ok(())
    })
}

/// The partitions that you or the group have assigned, valid until this function is called again.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_assignment(
    client: Handle,
    partitions: Option<&mut MaybeUninit<*const millrace_partition>>,
    partition_count: Option<&mut MaybeUninit<usize>>,
) -> millrace_status {
    call(|| {
        let count = cleared(partition_count, "partition_count", 0);
        let (partitions, count) = (cleared(partitions, "partitions", null())?, count?);
        let State { client, topics, assignment, .. } = &mut *lock(client)?;
        *assignment = client.consumer().assignment().map(|it| topics.export(it)).collect();
        (*partitions, *count) = (assignment.as_ptr(), assignment.len());
        Ok(MILLRACE_OK)
    })
}

/// Discards the partition's fetched records, and continues at an offset as for millrace_assign.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_seek(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    offset: i64,
) -> millrace_status {
    change(client, (topic, partition), |consumer, it| consumer.seek(it, start(offset)))
}

/// Continues at the first record with at least these Unix milliseconds, or else at the end.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_seek_to_time(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    timestamp_ms: i64,
) -> millrace_status {
    let start = Start::TimestampMs(timestamp_ms);
    change(client, (topic, partition), |consumer, it| consumer.seek(it, start))
}

/// Declares that the records which you have taken from the partition so far were a replay, and not
/// the input of the next transaction. No abort returns to them. Call it before you take the first
/// input. It also continues a partition whose MILLRACE_ERROR_STOPPED asks for this call.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_end_replay(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
) -> millrace_status {
    change(client, (topic, partition), |consumer, it| consumer.end_replay(it))
}

/// Stops reading a partition at its position. Its fetched records are kept.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_pause(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
) -> millrace_status {
    change(client, (topic, partition), |consumer, it| consumer.pause(it))
}

/// Continues reading a partition that was paused, or stopped by an error.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_resume(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
) -> millrace_status {
    change(client, (topic, partition), |consumer, it| consumer.resume(it))
}

/// The offset of the next record to read, or MILLRACE_NONE.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_position(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    offset: Option<&mut MaybeUninit<i64>>,
) -> millrace_status {
    inspect(client, (topic, partition), (offset, "offset"), |consumer, it| consumer.position(it))
}

/// The offset after the partition's last replicated record at the latest fetch, or MILLRACE_NONE.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_high_watermark(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    offset: Option<&mut MaybeUninit<i64>>,
) -> millrace_status {
    let out = (offset, "offset");
    inspect(client, (topic, partition), out, |consumer, it| consumer.high_watermark(it))
}

/// The distance from the position to the end of what this consumer may read, or MILLRACE_NONE.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_lag(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    lag: Option<&mut MaybeUninit<i64>>,
) -> millrace_status {
    inspect(client, (topic, partition), (lag, "lag"), |consumer, it| consumer.lag(it))
}

/// Asks the leader where the partition ends. Unlike the lag, that end covers every record that
/// was acknowledged before this call, or written by a predecessor that this client is fencing.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_request_end(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
) -> millrace_status {
    change(client, (topic, partition), |consumer, it| consumer.request_end(it))
}

/// MILLRACE_OK if you have taken all records up to the latest requested end, or else MILLRACE_NONE.
/// Ask once millrace_next_record has returned MILLRACE_NONE.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_has_reached_end(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
) -> millrace_status {
    call(|| {
        let State { client, topics, .. } = &mut *lock(client)?;
        let has_reached =
            client.consumer().has_reached_end(topics.get(topic)?.partition(partition))?;
        Ok(if has_reached { MILLRACE_OK } else { MILLRACE_NONE })
    })
}

/// Commits every record that has been taken. It ends with MILLRACE_EVENT_OFFSETS_COMMITTED, which
/// has the same `commit_id`. Commits that wait for the same earlier one share their id and event.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_commit(
    client: Handle,
    commit_id: Option<&mut MaybeUninit<u64>>,
) -> millrace_status {
    query(client, (commit_id, "commit_id", 0), |state| {
        state.transact.check_outside()?;
        Ok(Some(state.commits.add(state.client.consumer().commit()?)))
    })
}

/// Like millrace_commit, for the offset of the next record to read in one partition.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_commit_offset(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    offset: i64,
    commit_id: Option<&mut MaybeUninit<u64>>,
) -> millrace_status {
    query(client, (commit_id, "commit_id", 0), |state| {
        state.transact.check_outside()?;
        let partition = state.topics.get(topic)?.partition(partition);
        Ok(Some(state.commits.add(state.client.consumer().commit_offset(partition, offset)?)))
    })
}
