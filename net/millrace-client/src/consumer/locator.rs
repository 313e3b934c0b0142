//! Turns a [`Start`] into an offset (ListOffsets 6 to 9, OffsetFetch 8), and finds fresh ends.

use bytes::BufMut;
use protocol::ErrorCode as Code;
use protocol::wire::WriteWire;

use super::buffer::{Buffer, Item};
use super::commits::Commits;
use super::cursor::{Cursor, Cursors, Fetching, FreshEnd, Pending, Position};
use crate::context::Context;
use crate::metadata::{Coordinator, Leader};
use crate::network::{Call, Lane, Response};
use crate::wire::{Api, Parsed, ReadFields, WriteFields};
use crate::{Error, Event, OffsetReset, Start, TopicPartition};

/// A partition, its leader, and the timestamp to look up.
type Lookup = (Leader, TopicPartition, i64);

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The partition has no valid position: looks for another as the options say, or stops it.
fn fall_back(
    cx: &Context,
    partition: TopicPartition,
    cursor: &mut Cursor,
    buffer: &mut Buffer,
    cause: Error,
) {
    cursor.pending = None;
    match reset_start(cx) {
        Some(start) => cursor.fetching = Fetching::Locating(start),
        None => buffer.stop(partition, cursor, cause),
    }
}

pub(super) fn reset_start(cx: &Context) -> Option<Start> {
    match cx.options.offset_reset {
        OffsetReset::Earliest => Some(Start::Earliest),
        OffsetReset::Latest => Some(Start::Latest),
        OffsetReset::Fail => None,
    }
}

/// The fetch position is not in the log. Records that were fetched before it are still read.
pub(super) fn reset(
    cx: &mut Context,
    partition: TopicPartition,
    cursor: &mut Cursor,
    buffer: &mut Buffer,
    cause: Error,
) {
    fall_back(cx, partition, cursor, buffer, cause.clone());
    if cursor.fetching != Fetching::Stopped {
        cursor.retry_at = cx.retry_time();
        cx.events.push_notice(Event::PositionReset { partition, cause });
    }
    cx.has_changed = true;
}

fn found(partition: TopicPartition, cursor: &mut Cursor, buffer: &mut Buffer, position: Position) {
    cursor.fetching = Fetching::From(position);
    let was_checking = cursor.rewind_check.take().is_some();
    match cursor.position {
        Some(_) if !was_checking => buffer.push(partition, cursor, Item::Reset(position)),
        _ => cursor.position = Some(position),
    }
}

fn is_due(cx: &mut Context, cursor: &Cursor) -> bool {
    cursor.is_active() && cx.clock.has_reached(cursor.retry_at)
}

pub(super) fn list_offsets(cx: &mut Context, cursors: &mut Cursors) {
    let mut wanted: Vec<Lookup> = Vec::new();
    for (&partition, cursor) in &cursors.all {
        let timestamp = match cursor.fetching {
            Fetching::Locating(Start::Earliest) => EARLIEST,
            Fetching::Locating(Start::Latest) => LATEST,
            Fetching::Locating(Start::TimestampMs(timestamp_ms)) => timestamp_ms,
            _ => continue,
        };
        if is_due(cx, cursor)
            && let Some(leader) = cx.leader(partition)
            && cursor.pending.is_none_or(|pending| pending.broker != leader.broker)
        {
            wanted.push((leader, partition, timestamp));
        }
    }
    send_lookups(cx, cursors, wanted, false);
}

pub(super) fn list_ends(cx: &mut Context, cursors: &mut Cursors) {
    let mut wanted = Vec::new();
    for (&partition, cursor) in &cursors.all {
        let asked = match cursor.fresh_end {
            Some(FreshEnd::Wanted) => None,
            Some(FreshEnd::Asked(pending)) => Some(pending.broker),
            Some(FreshEnd::At(_)) | None => continue,
        };
        if cursor.fetching != Fetching::Stopped
            && is_due(cx, cursor)
            && let Some(leader) = cx.leader(partition).filter(|it| Some(it.broker) != asked)
        {
            wanted.push((leader, partition, LATEST));
        }
    }
    send_lookups(cx, cursors, wanted, true);
}

fn send_lookups(cx: &mut Context, cursors: &mut Cursors, mut wanted: Vec<Lookup>, is_end: bool) {
    // Committed records can follow an open transaction, so a fresh end is the high watermark.
    let reads_committed = !is_end && cx.options.reads_committed();
    wanted.sort_by_key(|(leader, ..)| leader.broker);
    for wanted in wanted.chunk_by(|a, b| a.0.broker == b.0.broker) {
        let broker = wanted[0].0.broker;
        let Some(connection) = cx.leader_connection(broker, Lane::Metadata) else { continue };
        let serial = cx.send(connection, Call::ListOffsets, Api::LIST_OFFSETS, |out, metadata| {
            out.put_i32(-1); // replica_id
            out.put_u8(reads_committed.into());
            out.topics(
                wanted,
                |(_, partition, _)| partition.topic,
                |out, topic| out.text(metadata.name(topic)),
                |out, (leader, partition, timestamp)| {
                    out.put_i32(partition.partition);
                    out.put_i32(leader.epoch);
                    out.put_i64(*timestamp);
                    out.end();
                },
            );
            out.put_u8(is_end.into()); // the number of tagged fields
            if is_end {
                out.put_uvarint(protocol::api::CONFIRM_LEADER_TAG.into());
                out.put_slice(&[1, 1]); // its size and value
            }
        });
        let pending = Pending { serial, broker };
        for (_, partition, _) in wanted {
            match cursors.get(*partition) {
                Ok(cursor) if is_end => cursor.fresh_end = Some(FreshEnd::Asked(pending)),
                Ok(cursor) => cursor.pending = Some(pending),
                Err(_) => {}
            }
        }
    }
}

pub(super) fn on_list_offsets(
    cx: &mut Context,
    cursors: &mut Cursors,
    buffer: &mut Buffer,
    response: &mut Response<'_>,
) -> Parsed {
    let mut results = Vec::new();
    response.body.structs(|body| {
        let topic = cx.metadata.by_name(body.string(true)?);
        body.structs(|body| {
            let (partition, code, _timestamp) = (body.i32()?, body.code()?, body.i64()?);
            let (offset, _epoch) = (body.i64()?, body.i32()?);
            results.extend(topic.map(|topic| (topic.partition(partition), code, offset)));
            Ok(())
        })
    })?;
    for (partition, code, offset) in results {
        let is_end = cursors.get(partition).is_ok_and(|it| it.awaits_end(response.serial));
        let cursor = match is_end {
            true => cursors.get(partition).ok(),
            false => cursors.take_pending(partition, response.serial),
        };
        let Some(cursor) = cursor else { continue };
        let is_by_time =
            !is_end && matches!(cursor.fetching, Fetching::Locating(Start::TimestampMs(_)));
        match code.known() {
            Code::None if offset >= 0 && is_end => cursor.fresh_end = Some(FreshEnd::At(offset)),
            Code::None if offset >= 0 => {
                found(partition, cursor, buffer, Position { offset, epoch: -1 });
            }
            Code::None if is_by_time => cursor.fetching = Fetching::Locating(Start::Latest),
            known if !known.is_error() || known.is_retriable() => {
                cursor.retry_at = cx.redirect(partition, None);
            }
            _ => buffer.stop(partition, cursor, code.error()),
        }
    }
    cursors.forget(response.serial, cx.retry_time());
    Ok(())
}

pub(super) fn wants_committed(cursor: &Cursor) -> bool {
    cursor.fetching == Fetching::Locating(Start::Committed)
}

/// A lookup does not overtake a commit that the application made before it.
pub(super) fn fetch_committed(
    cx: &mut Context,
    cursors: &mut Cursors,
    coordinator: &mut Coordinator,
    commits: &Commits,
) {
    let mut wanted = Vec::new();
    for (&partition, cursor) in cursors.all.iter().filter(|(_, it)| wants_committed(it)) {
        if cursor.pending.is_some() {
            return coordinator.watch(cx);
        }
        let is_committing = commits.include(partition, &cursors.progress);
        wanted.extend((!is_committing && is_due(cx, cursor)).then_some(partition));
    }
    if !wanted.is_empty()
        && let Some(connection) = coordinator.connection(cx)
    {
        let serial = cx.send(connection, Call::OffsetFetch, Api::OFFSET_FETCH, |out, metadata| {
            out.count(1);
            out.text(coordinator.key());
            out.partitions(&wanted, metadata);
            out.end();
            out.put_u8(1); // require_stable: wait for transactions that commit these offsets
            out.end();
        });
        cursors.set_pending(wanted.into_iter(), Pending { serial, broker: -1 });
    }
}

/// Stops the partitions that wait for a coordinator that cannot be used.
pub(super) fn fail_committed(cursors: &mut Cursors, buffer: &mut Buffer, error: &Error) {
    for (partition, cursor) in cursors.all.iter_mut().filter(|(_, it)| wants_committed(it)) {
        buffer.stop(*partition, cursor, error.clone());
    }
}

/// Continues a cursor that has waited for the group's offset, which is -1 if there is none.
fn on_group_offset(
    cx: &Context,
    partition: TopicPartition,
    cursor: &mut Cursor,
    buffer: &mut Buffer,
    group: Position,
) {
    cursor.group_offset_max = group.offset;
    if let Some(check) = &mut cursor.rewind_check {
        match check.resolve(group) {
            Ok(position) => found(partition, cursor, buffer, position),
            Err(cause) => {
                cursor.position = Some(check.rewind.from);
                buffer.stop(partition, cursor, cause);
            }
        }
        return;
    }

    match Some(group).filter(|it| it.offset >= 0).or(cursor.rewound_to) {
        Some(position) => found(partition, cursor, buffer, position),
        None => fall_back(cx, partition, cursor, buffer, Error::NoCommittedOffset),
    }
}

pub(super) fn on_committed(
    cx: &mut Context,
    cursors: &mut Cursors,
    buffer: &mut Buffer,
    coordinator: &mut Coordinator,
    response: &mut Response<'_>,
) -> Parsed {
    let (mut results, mut group_error) = (Vec::new(), None);
    response.body.structs(|body| {
        let _group_id = body.string(true)?;
        body.structs(|body| {
            let topic = cx.metadata.by_name(body.string(true)?);
            body.structs(|body| {
                let (partition, offset, epoch) = (body.i32()?, body.i64()?, body.i32()?);
                let (_metadata, code) = (body.nullable_string(true)?, body.code()?);
                let position = Position { offset, epoch };
                results.extend(topic.map(|topic| (topic.partition(partition), code, position)));
                Ok(())
            })
        })?;
        group_error = Some(body.code()?).filter(|code| code.known().is_error());
        Ok(())
    })?;
    if let Some(code) = group_error {
        results.clear();
        if !coordinator.should_retry(code.known()) {
            fail_committed(cursors, buffer, &code.error());
        }
    }
    for (partition, code, position) in results {
        let Some(cursor) = cursors.take_pending(partition, response.serial) else { continue };
        match code.known() {
            Code::None => on_group_offset(cx, partition, cursor, buffer, position),
            code if coordinator.should_retry(code) => cursor.retry_at = cx.retry_time(),
            _ => buffer.stop(partition, cursor, code.error()),
        }
    }
    cursors.forget(response.serial, cx.retry_time());
    Ok(())
}
