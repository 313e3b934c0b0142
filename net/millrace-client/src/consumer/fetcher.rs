//! Keeps one fetch waiting at every leader, for all of its partitions.
//!
//! The next fetch follows a response at once, from the end of what was received. A partition that
//! joins meanwhile, after a seek or a failover, does not wait for it: it is fetched on a second
//! connection until the first is free. A broker cannot be made to release a fetch, so those on the
//! second connection are brief, which keeps it available for the next partition.

use std::time::Duration;

use protocol::ErrorCode as Code;
use record::AbortFilter;

use super::arrivals::Arrivals;
use super::buffer::Buffer;
use super::cursor::{Cursors, Fetching, FreshEnd, Pending, Position};
use super::locator::reset;
use super::message::{Fetched, Wanted, read_fetched, write_fetch};
use crate::context::Context;
use crate::network::{Call, Lane, Request, Response};
use crate::wire::{Api, Parsed, ReadFields};
use crate::{Error, Event, OffsetReset, TopicPartition};

const SECOND_FETCH_WAIT_MAX: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Fetcher {
    wanted: Vec<Wanted>,
}

impl Fetcher {
    pub fn run(&mut self, cx: &mut Context, cursors: &mut Cursors, buffer: &mut Buffer) {
        self.wanted.clear();
        for (&partition, cursor) in cursors.all.iter_mut().filter(|(_, it)| !it.is_revoked) {
            if std::mem::replace(&mut cursor.held_version, cx.metadata.version)
                != cx.metadata.version
            {
                cx.hold_replicas(partition, Lane::Fetch);
            }
            let (Fetching::From(from), false) = (cursor.fetching, cursor.is_paused) else {
                continue;
            };
            let Some(leader) = cx.leader(partition) else { continue };
            if cx.clock.has_reached(cursor.retry_at) {
                let is_pending = cursor.pending.is_some_and(|it| it.broker == leader.broker);
                let served_by = cursor.served_by;
                self.wanted.push(Wanted { leader, partition, from, is_pending, served_by });
            }
        }
        if buffer.is_full() {
            return;
        }
        self.wanted.sort_unstable_by_key(|it| (it.leader.broker, it.partition));
        for wanted in self.wanted.chunk_by_mut(|a, b| a.leader.broker == b.leader.broker) {
            let broker = wanted[0].leader.broker;
            if wanted.iter().all(|it| it.is_pending) {
                continue;
            }
            let (lane, wait, wanted) = match cx.network.is_busy(broker, Lane::Fetch) {
                false => (Lane::Fetch, cx.options.fetch_wait, wanted),
                true if cx.network.is_busy(broker, Lane::SecondFetch) => continue,
                true => {
                    wanted.sort_unstable_by_key(|it| (it.is_pending, it.partition));
                    let joining = wanted.partition_point(|it| !it.is_pending);
                    let wait = cx.options.fetch_wait.min(SECOND_FETCH_WAIT_MAX);
                    (Lane::SecondFetch, wait, &mut wanted[..joining])
                }
            };
            let Some(connection) = cx.leader_connection(broker, lane) else {
                continue;
            };
            // The first partition may fill the response, so the one that has waited longest leads.
            let first = (0..wanted.len()).min_by_key(|at| wanted[*at].served_by);
            wanted.rotate_left(first.unwrap_or(0));
            let request = Request { call: Call::Fetch, api: Api::FETCH, wait };
            let serial = cx.network.send(connection, request, &mut cx.clock, |out, version| {
                write_fetch(out, version, wait, wanted, &cx.options, &cx.metadata);
            });
            cursors.set_pending(wanted.iter().map(|it| it.partition), Pending { serial, broker });
        }
    }
}

pub(super) fn on_fetch(
    cx: &mut Context,
    cursors: &mut Cursors,
    buffer: &mut Buffer,
    arrivals: &mut Arrivals,
    response: &mut Response<'_>,
) -> Parsed {
    let (code, _session_id) = (response.body.code()?, response.body.i32()?);
    // Nothing of a response counts unless all of it parses.
    let mut topics = response.body.clone();
    read_fetched(&mut response.body, |_| Ok(()))?;
    cx.read_endpoints(&mut response.body)?;
    let mut is_first = true;
    read_fetched(&mut topics, |fetched| {
        let Some(topic) = cx.metadata.by_id(fetched.topic_id) else { return Ok(()) };
        let partition = topic.partition(fetched.partition);
        let Some(cursor) = cursors.take_pending(partition, response.serial) else { return Ok(()) };
        if is_first || !fetched.records.is_empty() {
            cursor.served_by = response.serial;
        }
        is_first = false;
        on_partition(cx, partition, cursors, buffer, arrivals, &fetched)
    })?;
    // A throttled fetch has no partitions; its connection is muted instead.
    let retry_at = if code.known().is_error() { cx.retry_time() } else { cx.clock.now() };
    cursors.forget(response.serial, retry_at);
    Ok(())
}

fn on_partition(
    cx: &mut Context,
    partition: TopicPartition,
    cursors: &mut Cursors,
    buffer: &mut Buffer,
    arrivals: &mut Arrivals,
    fetched: &Fetched<'_>,
) -> Parsed {
    let Ok(cursor) = cursors.get(partition) else { return Ok(()) };
    cursor.is_denied = fetched.code.known() == Code::TopicAuthorizationFailed;
    if !fetched.code.known().is_error() && fetched.ends.high_watermark >= 0 {
        cursor.ends = Some(fetched.ends);
    }
    match (fetched.code.known(), fetched.diverges_at) {
        (Code::None, None) if fetched.records.is_empty() => {}
        (Code::None, None) => {
            let is_filtered = cx.options.reads_committed();
            let aborted = if is_filtered { fetched.aborted()? } else { Vec::new() };
            arrivals.announce(
                partition,
                cursor,
                fetched.records.clone(),
                AbortFilter::new(aborted),
            );
        }
        (Code::None, Some(end_offset)) => on_truncated(cx, partition, cursors, buffer, end_offset),
        (Code::OffsetOutOfRange, _) => reset(cx, partition, cursor, buffer, fetched.code.error()),
        // Kafka calls it retriable, but its consumer reports it too.
        (Code::CorruptMessage, _) => buffer.stop(partition, cursor, fetched.code.error()),
        (code, _) if code.is_retriable() || code == Code::UnknownServerError => {
            cursor.retry_at = cx.redirect(partition, fetched.leader);
        }
        _ => buffer.stop(partition, cursor, fetched.code.error()),
    }
    Ok(())
}

/// The leader's log differs from the fetched one from `end_offset` on (KIP-320, KIP-595).
fn on_truncated(
    cx: &mut Context,
    partition: TopicPartition,
    cursors: &mut Cursors,
    buffer: &mut Buffer,
    end_offset: i64,
) {
    let Ok(cursor) = cursors.discard(partition) else { return };
    cursor.retry_at = cx.retry_time();
    cursor.fresh_end = cursor.fresh_end.map(|_| FreshEnd::Wanted);
    let Some(position) = &mut cursor.position else { return };
    let cause = Error::Truncated { end_offset };
    if position.offset > end_offset {
        if cx.options.offset_reset == OffsetReset::Fail {
            return buffer.stop(partition, cursor, cause);
        }
        cx.events.push_notice(Event::PositionReset { partition, cause });
    }
    *position = Position { offset: position.offset.min(end_offset), epoch: -1 };
    cursor.fetching = Fetching::From(*position);
}
