//! Commits offsets, one request at a time so that they take effect in order.
//!
//! Commits that are made meanwhile merge into the next request.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BufMut;
use protocol::{ErrorCode as Code, Uuid};

use super::cursor::Position;
use super::member::Membership;
use super::offsets::Stage;
use super::progress::Progress;
use crate::context::Context;
use crate::metadata::Coordinator;
use crate::network::{Call, ConnectionId, Request, Response};
use crate::wire::{Api, Parsed, WriteFields, decisive_code, is_unknown_topic};
use crate::{Error, Event, RequestId, Topic, TopicPartition};

const TOPIC_IDS_FROM: i16 = 10;

/// Each with the id of the topic that it belongs to.
pub(super) type Positions = BTreeMap<TopicPartition, (Uuid, Position)>;

/// Writes the fields that OffsetCommit and TxnOffsetCommit end with.
pub(super) fn write_offsets(
    out: &mut Vec<u8>,
    membership: &Membership,
    positions: &Positions,
    topic: impl FnMut(&mut Vec<u8>, Topic),
) {
    out.put_i32(membership.epoch);
    out.text(&membership.id);
    out.nullable_text(membership.instance_id.as_deref());
    out.topics(
        &Vec::from_iter(positions),
        |it| it.0.topic,
        topic,
        |out, (partition, (_, position))| {
            out.put_i32(partition.partition);
            out.put_i64(position.offset);
            out.put_i32(position.epoch);
            out.text(""); // committed_metadata
            out.end();
        },
    );
}

struct Commit {
    id: RequestId,
    positions: Positions,
    deadline: Option<Duration>,
    /// Whether offsets were dropped because their topic was created again.
    is_partial: bool,
}

impl Commit {
    fn send(
        &self,
        cx: &mut Context,
        connection: ConnectionId,
        group_id: &str,
        member: &Membership,
    ) {
        let Context { network, clock, metadata, .. } = cx;
        let mut api = Api::OFFSET_COMMIT;
        if self.positions.keys().any(|it| metadata.id(it.topic).is_nil()) {
            api.max = TOPIC_IDS_FROM - 1;
        }
        let request = Request { call: Call::Commit, api, wait: Duration::ZERO };
        network.send(connection, request, clock, |out, version| {
            out.text(group_id);
            write_offsets(out, member, &self.positions, |out, topic| match version {
                TOPIC_IDS_FROM.. => out.put_slice(metadata.id(topic).as_bytes()),
                _ => out.text(metadata.name(topic)),
            });
            out.end();
        });
    }
}

#[derive(Default)]
pub(super) struct Commits {
    /// Sent, or to be sent again.
    current: Option<Commit>,
    next: Option<Commit>,
    count: u64,
    is_pending: bool,
    retry_at: Duration,
}

impl Commits {
    pub fn is_idle(&self) -> bool {
        self.current.is_none() && self.next.is_none()
    }

    /// Whether a commit or a transaction has yet to store an offset of the partition.
    pub fn include(&self, partition: TopicPartition, progress: &Progress) -> bool {
        progress.is_at(partition, Stage::Queued)
            || self.current.iter().chain(&self.next).any(|it| it.positions.contains_key(&partition))
    }

    /// Returns the id of the commit that these positions have joined.
    pub fn add(&mut self, positions: Positions) -> RequestId {
        self.count += 1;
        let id = RequestId::commit(self.count);
        let next = self.next.get_or_insert(Commit {
            id,
            positions: Positions::new(),
            deadline: None,
            is_partial: false,
        });
        next.positions.extend(positions);
        next.id
    }

    pub fn run(&mut self, cx: &mut Context, coordinator: &mut Coordinator, member: &Membership) {
        if self.is_pending {
            return coordinator.watch(cx);
        }
        while let Some(mut commit) = self.current.take().or_else(|| self.next.take()) {
            let timeout = cx.options.delivery_timeout;
            let deadline = *commit.deadline.get_or_insert_with(|| cx.clock.after(timeout));
            let count = commit.positions.len();
            commit.positions.retain(|it, (id, _)| !cx.metadata.is_former(it.topic, *id));
            commit.is_partial |= commit.positions.len() < count;
            if commit.positions.is_empty() {
                end(cx, Some(commit), Ok(()));
            } else if cx.clock.has_reached(deadline) {
                end(cx, Some(commit), Err(Error::TimedOut));
            } else {
                if cx.clock.has_reached(self.retry_at)
                    && let Some(connection) = coordinator.connection(cx)
                {
                    commit.send(cx, connection, coordinator.key(), member);
                    self.is_pending = true;
                }
                self.current = Some(commit);
                return;
            }
        }
    }

    /// Returns the response's code.
    pub fn on_response(
        &mut self,
        cx: &mut Context,
        coordinator: &mut Coordinator,
        response: &mut Response<'_>,
    ) -> Parsed<Code> {
        self.is_pending = false;
        let Some(commit) = &self.current else { return Ok(Code::None) };
        let has_ids = response.version >= TOPIC_IDS_FROM;
        let code = decisive_code(&mut response.body, commit.positions.len(), has_ids)?;
        match code.known() {
            Code::None => end(cx, self.current.take(), Ok(())),
            // A heartbeat brings the new epoch, or shows that the partitions are lost.
            Code::StaleMemberEpoch => self.retry_at = cx.retry_time(),
            // The other topics' offsets are stored, and a retry would hold up their next commit.
            known if is_unknown_topic(known) => {
                cx.refresh.want_urgently();
                end(cx, self.current.take(), Err(code.error()));
            }
            code if coordinator.should_retry(code) => self.retry_at = cx.retry_time(),
            _ => end(cx, self.current.take(), Err(code.error())),
        }
        Ok(code.known())
    }

    pub fn on_lost(&mut self, cx: &mut Context) {
        (self.is_pending, self.retry_at) = (false, cx.retry_time());
    }

    /// The response to a pending request is still awaited, and then ignored.
    pub fn fail_all(&mut self, cx: &mut Context, error: &Error) {
        end(cx, self.current.take(), Err(error.clone()));
        end(cx, self.next.take(), Err(error.clone()));
    }
}

fn end(cx: &mut Context, commit: Option<Commit>, result: Result<(), Error>) {
    if let Some(Commit { id, is_partial, .. }) = commit {
        let result =
            if is_partial { result.and(Err(Error::broker(Code::UnknownTopicId))) } else { result };
        cx.events.push(Event::OffsetsCommitted { id, result });
    }
}
