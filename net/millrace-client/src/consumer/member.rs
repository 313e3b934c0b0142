//! A member of a consumer group (KIP-848), with ConsumerGroupHeartbeat version 1.
//!
//! Every heartbeat has all fields, so a lost response needs no special case. The partitions that
//! the member reports as its own are those with cursors. A revoked one keeps its cursor until the
//! application has seen the event and the commits have ended, so no two members read it at once.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::BufMut;
use protocol::wire::Reader;
use protocol::{ErrorCode as Code, Uuid};

use super::commits::Commits;
use super::cursor::Cursors;
use super::succession::{Step, Succession, Verdict};
use crate::context::Context;
use crate::metadata::{Coordinator, Metadata};
use crate::network::{Call, ConnectionId};
use crate::options::millis;
use crate::wire::{Api, Parsed, ReadFields, WriteFields};
use crate::{Error, Event, Options, Start, Topic, TopicPartition};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// Sent instead by a static member, which keeps its assignment.
pub(super) const STATIC_LEAVE_EPOCH: i32 = -2;
/// The pause after a rejection.
const REJECTED_BACKOFF: Duration = Duration::from_secs(1);

/// How a commit names its sender.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Membership {
    pub id: String,
    pub epoch: i32,
    pub instance_id: Option<String>,
}

impl Membership {
    /// Of a consumer with assigned partitions.
    pub const NONE: Membership = Membership { id: String::new(), epoch: -1, instance_id: None };
}

pub(super) struct Member {
    pub membership: Membership,
    /// Set for a transactional client, until its producer fails.
    succession: Option<Succession>,
    /// Empty while the member is leaving, and afterwards.
    pub topics: Vec<Topic>,
    /// Whether the coordinator may know the member.
    has_joined: bool,
    /// The coordinator's assignment, until the cursors match it.
    target: Option<Vec<(Uuid, Vec<i32>)>>,
    /// Events about revoked partitions that the application has not taken yet.
    pub unseen_revocations: usize,
    /// The epoch in the pending heartbeat.
    pending: Option<i32>,
    /// Whether the coordinator has something to learn before the next regular heartbeat.
    has_news: bool,
    /// Whether a commit has failed since the last heartbeat, perhaps for its epoch.
    doubts_epoch: bool,
    /// Why the coordinator has rejected the latest heartbeat.
    pub rejection: Option<Error>,
    /// When the latest heartbeat was sent.
    sent_at: Duration,
    /// From this time the coordinator may have removed the member.
    expires_at: Option<Duration>,
    heartbeat_at: Duration,
    retry_at: Duration,
}

impl Member {
    pub fn new(seed: u128, options: &Options) -> Member {
        let (id, instance_id) =
            (Uuid::from_u128(seed).to_string(), options.group_instance_id.clone());
        let mut membership = Membership { id, epoch: JOIN_EPOCH, instance_id };
        let succession = options.transactional_id.as_deref().map(Succession::new);
        succession.iter().for_each(|it| it.mark(&mut membership));
        Member {
            membership,
            succession,
            topics: Vec::new(),
            has_joined: false,
            target: None,
            unseen_revocations: 0,
            pending: None,
            has_news: false,
            doubts_epoch: false,
            rejection: None,
            sent_at: Duration::ZERO,
            expires_at: None,
            heartbeat_at: Duration::ZERO,
            retry_at: Duration::ZERO,
        }
    }

    /// Whether it is subscribed, or has not left yet.
    pub fn is_active(&self) -> bool {
        !self.topics.is_empty() || self.has_joined
    }

    /// Whether it is subscribed, and lacks its epoch or a part of the coordinator's assignment. A
    /// revocation does not count, since that waits for the application.
    pub fn is_joining(&self) -> bool {
        let lacks_partitions = self.target.is_some() && self.unseen_revocations == 0;
        !self.topics.is_empty() && (self.membership.epoch == JOIN_EPOCH || lacks_partitions)
    }

    pub fn is_leaving(&self) -> bool {
        self.topics.is_empty() && self.has_joined
    }

    pub fn subscribe(&mut self, topics: &[Topic]) {
        self.topics = topics.iter().copied().collect::<BTreeSet<_>>().into_iter().collect();
        self.target = self.target.take().filter(|_| !topics.is_empty());
        self.has_news = true;
    }

    pub fn hurry(&mut self) {
        (self.has_news, self.doubts_epoch) = (true, true);
    }

    /// Gives up revoked partitions that the application has had its chance to commit. Their
    /// positions go first, or a steady stream of commits would hold them for ever.
    pub fn release(&mut self, cursors: &mut Cursors, commits: &Commits) {
        let count = cursors.all.len();
        cursors.all.retain(|partition, cursor| {
            let is_leaving = cursor.is_revoked && self.unseen_revocations == 0;
            if is_leaving {
                (cursor.position, cursor.before_seek) = (None, None);
                cursors.progress.abandon(*partition, cursor);
            }
            !is_leaving || commits.include(*partition, &cursors.progress)
        });
        self.has_news |= cursors.all.len() < count;
    }

    /// `is_committing` keeps the member from leaving.
    pub fn run(
        &mut self,
        cx: &mut Context,
        coordinator: &mut Coordinator,
        cursors: &mut Cursors,
        is_committing: bool,
    ) {
        if !self.is_active() {
            return;
        }

        if self.pending.is_some() {
            return coordinator.watch(cx);
        }
        // This waits for the response, which could renew the epoch for an unreported partition.
        self.reconcile(cx, cursors);
        let is_due = match self.is_leaving() {
            true => !is_committing || self.doubts_epoch,
            false => self.has_news || cx.clock.has_reached(self.heartbeat_at),
        };
        // Joining leads to events, for which there must be room.
        let may_send = self.has_joined || cx.events.check_room().is_ok();
        if is_due
            && may_send
            && cx.clock.has_reached(self.retry_at)
            && let Some(connection) = coordinator.connection(cx)
        {
            let step = self.succession.as_ref().and_then(|it| it.step.as_ref());
            let api = step.map_or(Api::HEARTBEAT, Step::api);
            if let Err(error) = cx.network.versions_of(connection).require(api) {
                self.succession.iter_mut().for_each(|it| it.step = None);
                return self.on_rejected(cx, error);
            }
            let epoch = if self.is_leaving() && !is_committing {
                LEAVE_EPOCH
            } else {
                self.membership.epoch
            };
            self.send(cx, connection, coordinator.key(), epoch, cursors);
            (self.pending, self.has_joined, self.has_news) = (Some(epoch), true, false);
            (self.doubts_epoch, self.sent_at) = (false, cx.clock.now());
        }
    }

    fn send(
        &mut self,
        cx: &mut Context,
        to: ConnectionId,
        group: &str,
        epoch: i32,
        cursors: &Cursors,
    ) {
        if let Some(succession) = &mut self.succession {
            succession.step.take_if(|_| self.topics.is_empty());
            if succession.send(cx, to, group, &self.membership) {
                return;
            }
        } else if !self.has_joined {
            self.membership.instance_id.clone_from(&cx.options.group_instance_id);
        }
        let keeps_assignment = epoch == LEAVE_EPOCH && cx.options.group_instance_id.is_some();
        let epoch = if keeps_assignment { STATIC_LEAVE_EPOCH } else { epoch };
        let timeout_ms = millis(cx.options.rebalance_timeout);
        cx.send(to, Call::Heartbeat, Api::HEARTBEAT, |out, metadata| {
            out.text(group);
            self.write_heartbeat(out, epoch, timeout_ms, cursors, metadata);
        });
    }

    fn write_heartbeat(
        &self,
        out: &mut Vec<u8>,
        epoch: i32,
        timeout_ms: i32,
        cursors: &Cursors,
        metadata: &Metadata,
    ) {
        out.text(&self.membership.id);
        out.put_i32(epoch);
        out.nullable_text(self.membership.instance_id.as_deref());
        out.nullable_text(None); // rack_id
        out.put_i32(timeout_ms);
        match self.topics.len() {
            // Null keeps the subscription, and so the partitions, until the commits have ended.
            0 if epoch >= JOIN_EPOCH => out.put_u8(0),
            count => out.count(count),
        }
        self.topics.iter().for_each(|topic| out.text(metadata.name(*topic)));
        out.nullable_text(None); // subscribed_topic_regex
        out.nullable_text(None); // server_assignor
        out.topics(
            &Vec::from_iter(&cursors.all),
            |(_, cursor)| cursor.topic_id,
            |out, id| out.put_slice(id.as_bytes()),
            |out, (it, _)| out.put_i32(it.partition),
        );
        out.end();
    }

    /// Takes a step towards the target: first revocations, then additions.
    fn reconcile(&mut self, cx: &mut Context, cursors: &mut Cursors) {
        let Some(assigned) = &self.target else { return };
        if cursors.all.values().any(|cursor| cursor.is_revoked) || cx.events.check_room().is_err() {
            return;
        }
        let (mut target, mut is_complete) = (BTreeSet::new(), true);
        for (id, numbers) in assigned {
            let topic = cx.metadata.by_id(*id);
            let count = topic.and_then(|it| cx.metadata.partition_count(it).ok()).unwrap_or(0);
            let known = numbers.iter().filter(|number| (0..count).contains(number));
            is_complete &= known.clone().count() == numbers.len();
            target.extend(known.filter_map(|number| Some(topic?.partition(*number))));
        }
        let revoked: Vec<_> =
            cursors.all.keys().copied().filter(|it| !target.contains(it)).collect();
        if !revoked.is_empty() {
            return self.revoke(cx, cursors, revoked);
        }
        let added: Vec<_> = target.into_iter().filter(|it| !cursors.all.contains_key(it)).collect();
        if !added.is_empty() {
            added
                .iter()
                .for_each(|it| cursors.set(*it, cx.metadata.id(it.topic), Start::Committed));
            cx.events.push(Event::Assigned { partitions: added });
            self.has_news = true;
        }
        match is_complete {
            true => self.target = None,
            false => cx.refresh.want(),
        }
    }

    pub fn revoke(
        &mut self,
        cx: &mut Context,
        cursors: &mut Cursors,
        partitions: Vec<TopicPartition>,
    ) {
        for partition in &partitions {
            if let Ok(cursor) = cursors.discard(*partition) {
                cursor.is_revoked = true;
            }
        }
        self.unseen_revocations += 1;
        cx.events.push(Event::Revoked { partitions });
    }

    /// Ends a membership that no heartbeat has renewed in time, and returns whether it did.
    pub fn expire(
        &mut self,
        cx: &mut Context,
        coordinator: &Coordinator,
        cursors: &mut Cursors,
    ) -> bool {
        let has_expired = self.expires_at.is_some_and(|at| cx.clock.has_reached(at));
        if has_expired {
            // A late response must not bring back the old epoch.
            coordinator.disconnect(cx);
            self.on_removed(cx, cursors);
        }
        has_expired
    }

    /// A failed producer replaces no member, and a fenced one ends its subscription. Returns whether
    /// this call has ended it.
    pub fn on_producer_failed(
        &mut self,
        cx: &mut Context,
        coordinator: &Coordinator,
        cursors: &mut Cursors,
        is_fenced: bool,
    ) -> bool {
        let Some(succession) = self.succession.take() else { return false };
        let (ends, has_joined) = (is_fenced && self.is_active(), self.has_joined);
        if ends || succession.step.is_some() {
            coordinator.disconnect(cx);
        }
        if ends {
            self.topics.clear();
            self.on_removed(cx, cursors);
            self.has_joined = has_joined;
        }
        ends
    }

    /// Returns the error if the group has removed the member.
    pub fn on_response(
        &mut self,
        cx: &mut Context,
        coordinator: &mut Coordinator,
        cursors: &mut Cursors,
        body: &mut Reader<'_>,
    ) -> Parsed<Option<Error>> {
        if let Some(succession) = &mut self.succession
            && let Some(verdict) = succession.on_response(coordinator, &self.membership, body)?
        {
            (self.pending, self.has_news) = (None, true);
            match verdict {
                Verdict::Continue => {}
                Verdict::Retry => self.on_lost(cx),
                Verdict::Rejected => {
                    self.on_rejected(cx, Error::broker(Code::UnreleasedInstanceId))
                }
            }
            return Ok(None);
        }
        let (code, message) = (body.code()?, body.nullable_string(true)?);
        let (_member_id, epoch, interval_ms) =
            (body.nullable_string(true)?, body.i32()?, body.i32()?);
        let mut assignment = (body.i8()? >= 0).then(Vec::new);
        if let Some(assignment) = &mut assignment {
            body.structs(|topic| {
                assignment.push((topic.uuid()?, topic.numbers()?));
                Ok(())
            })?;
        }
        let has_left = self.pending.take() == Some(LEAVE_EPOCH);
        match code.known() {
            code if coordinator.should_retry(code) => self.on_lost(cx),
            _ if has_left => self.restart(),
            Code::UnreleasedInstanceId if self.succession.is_some() => {
                self.succession.iter_mut().for_each(|it| it.step = Some(Step::FindHolder));
                self.has_news = true;
            }
            Code::None => {
                self.succession.iter_mut().for_each(|it| it.may_replace = false);
                (self.membership.epoch, self.rejection) = (epoch, None);
                let interval = Duration::from_millis(interval_ms.max(0) as u64);
                self.heartbeat_at = cx.clock.after(interval.max(cx.options.retry_backoff));
                let session = cx.options.session_timeout.max(2 * interval);
                self.expires_at = Some(self.sent_at.saturating_add(session));
                if assignment.is_some() && !self.topics.is_empty() {
                    self.target = assignment;
                }
            }
            Code::FencedMemberEpoch
            | Code::FencedInstanceId
            | Code::UnknownMemberId
            | Code::GroupIdNotFound
                if self.membership.epoch != JOIN_EPOCH =>
            {
                self.on_removed(cx, cursors);
                return Ok(Some(code.with_message(message)));
            }
            _ => self.on_rejected(cx, code.with_message(message)),
        }
        Ok(None)
    }

    fn on_removed(&mut self, cx: &mut Context, cursors: &mut Cursors) {
        self.restart();
        self.retry_at = cx.retry_time();
        let partitions = cursors.clear();
        if !partitions.is_empty() {
            cx.events.push(Event::Lost { partitions });
        }
    }

    fn restart(&mut self) {
        (self.membership.epoch, self.has_joined, self.has_news) = (JOIN_EPOCH, false, true);
        (self.target, self.expires_at) = (None, None);
    }

    pub fn on_rejected(&mut self, cx: &mut Context, error: Error) {
        if self.is_leaving() {
            return self.restart();
        }
        self.rejection = Some(error.clone());
        cx.events.push_notice(Event::GroupFailed { error });
        (self.has_news, self.retry_at) = (true, cx.clock.after(REJECTED_BACKOFF));
    }

    pub fn on_lost(&mut self, cx: &mut Context) {
        // The coordinator may have served it, so a member that was leaving must not use its epoch.
        if self.pending.take() == Some(LEAVE_EPOCH) {
            self.membership.epoch = JOIN_EPOCH;
        }
        (self.has_news, self.retry_at) = (true, cx.retry_time());
    }
}
