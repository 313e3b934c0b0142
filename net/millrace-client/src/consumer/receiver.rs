//! The consumer's parts, and which of them gets each response.

use std::sync::Arc;

use super::arrivals::Arrivals;
use super::buffer::Buffer;
use super::commits::Commits;
use super::cursor::{Cursors, Fetching};
use super::fetcher::{Fetcher, on_fetch};
use super::member::{Member, Membership};
use super::offsets::Counters;
use super::{locator, recreation};
use crate::context::Context;
use crate::metadata::Coordinator;
use crate::network::{Call, Input, Lane, Lost, Response, Role};
use crate::producer::Fencing;
use crate::readiness::{Obstacle, Readiness, awaiting_coordinator, check_leader};
use crate::wire::Parsed;
use crate::{Error, Options, TopicPartition};

/// The parts that need a group id.
pub(super) struct Group {
    pub coordinator: Coordinator,
    pub member: Member,
    pub commits: Commits,
}

impl Group {
    pub fn membership(&self) -> Membership {
        if self.member.is_active() { self.member.membership.clone() } else { Membership::NONE }
    }
}

pub(crate) struct Receiver {
    pub(super) cursors: Cursors,
    pub(super) buffer: Buffer,
    pub(super) group: Option<Group>,
    fetcher: Fetcher,
    arrivals: Arrivals,
    /// Whether [`Self::run`] has something new to look at.
    pub has_work: bool,
    /// Whether [`Self::fetch`] has.
    pub can_fetch: bool,
    /// Whether the buffer was full at the last fetch.
    pub(super) awaits_room: bool,
    /// The records that a resume brings back end the next wait, as if they had arrived in it.
    has_resumed: bool,
    resume_count: usize,
    /// A standby is ready without its group.
    is_standby: bool,
}

impl Receiver {
    pub fn new(options: &Options, seed: u128) -> Receiver {
        let group = options.group_id.as_deref().map(|id| Group {
            coordinator: Coordinator::new(Role::Group, id),
            member: Member::new(seed, options),
            commits: Commits::default(),
        });
        Receiver {
            cursors: Cursors::default(),
            buffer: Buffer::new(options),
            group,
            fetcher: Fetcher::default(),
            arrivals: Arrivals::new(options),
            has_work: false,
            can_fetch: false,
            awaits_room: false,
            has_resumed: false,
            resume_count: 0,
            is_standby: options.standby,
        }
    }

    /// For this client's producer. Without a group, transactions do not concern the consumer.
    pub fn counters(&self) -> Option<Arc<Counters>> {
        self.group.as_ref().map(|_| self.cursors.progress.counters.clone())
    }

    /// Rewinds if a transaction has aborted. Precedes every use of the positions.
    #[inline]
    pub fn follow_aborts(&mut self) {
        if self.cursors.progress.take_abort() {
            self.cursors.rewind();
            // The group may have rejected the offsets.
            self.group.iter_mut().for_each(|group| group.member.hurry());
            self.has_work = true;
        }
    }

    /// If a record is fetched, makes it the first input of a transaction, and returns the counters.
    pub fn begin_input(&mut self) -> Result<Option<Arc<Counters>>, Error> {
        self.follow_aborts();
        self.can_fetch |= self.awaits_room;
        Ok(self.buffer.find_record(&mut self.cursors)?.map(|_| {
            self.cursors.progress.forget_replayed(&mut self.cursors.all);
            self.cursors.progress.counters.clone()
        }))
    }

    pub(super) fn resume(&mut self, partition: TopicPartition) -> Result<(), Error> {
        let was_paused = std::mem::take(&mut self.cursors.get(partition)?.is_paused);
        self.buffer.unpark(partition);
        self.has_resumed |= was_paused && self.buffer.entry_count() > 0;
        self.has_work = true;
        Ok(())
    }

    pub fn read_count(&self) -> u64 {
        self.cursors.progress.counters.records()
    }

    pub fn output_count(&self) -> usize {
        self.buffer.entry_count() + self.resume_count
    }

    /// Whether no commit is unfinished, and no departure from the group.
    pub fn is_idle(&self) -> bool {
        self.group.as_ref().is_none_or(|it| it.commits.is_idle() && !it.member.is_leaving())
    }

    /// Whether it has joined its group, knows its positions, and has connections to their leaders.
    pub fn check_ready(&self, cx: &Context) -> Readiness {
        if let Some(Group { member, .. }) =
            self.group.as_ref().filter(|it| it.member.is_joining() && !self.is_standby)
        {
            let rejection = member.rejection.clone();
            return Err(rejection.map_or_else(|| awaiting_coordinator(cx, Lane::Group), Into::into));
        }
        for (partition, cursor) in self.cursors.all.iter().filter(|(_, it)| !it.is_revoked) {
            check_leader(cx, *partition, Lane::Fetch)?;
            let is_deferred = self.is_standby && locator::wants_committed(cursor);
            if !cursor.is_paused && !is_deferred && matches!(cursor.fetching, Fetching::Locating(_))
            {
                return Err(Obstacle::PENDING);
            }
        }
        Ok(())
    }

    pub fn forget_errors(&mut self) {
        if let Some(group) = &mut self.group {
            group.member.rejection = None;
        }
    }

    /// The application has taken an event, which may be what the member waits for.
    pub fn on_event_taken(&mut self, is_revocation: bool, was_full: bool) {
        if let Some(group) = self.group.as_mut().filter(|_| is_revocation || was_full) {
            group.member.unseen_revocations -= usize::from(is_revocation);
            self.has_work = true;
        }
    }

    pub fn run(&mut self, cx: &mut Context, fencing: Fencing) {
        self.follow_aborts();
        self.has_work = false;
        self.resume_count += usize::from(std::mem::take(&mut self.has_resumed));
        self.is_standby = fencing == Fencing::Standby;
        self.follow_topics(cx);
        if let Some(group) = &mut self.group {
            if let Fencing::Failed { is_fenced } = fencing
                && group.member.on_producer_failed(
                    cx,
                    &group.coordinator,
                    &mut self.cursors,
                    is_fenced,
                )
            {
                group.commits.fail_all(cx, &Error::broker(protocol::ErrorCode::ProducerFenced));
            }
            if group.member.expire(cx, &group.coordinator, &mut self.cursors) {
                group.commits.fail_all(cx, &Error::TimedOut);
            }
            if !group.commits.is_idle() {
                let membership = group.membership();
                group.commits.run(cx, &mut group.coordinator, &membership);
            }
            let Group { coordinator, member, commits } = group;
            member.release(&mut self.cursors, commits);
            let has_transactional_offsets = self.cursors.progress.has_queued();
            if has_transactional_offsets {
                // The producer of another client cannot wake this one.
                cx.retry_time();
            }
            let has_commits = has_transactional_offsets || !commits.is_idle();
            // Until then, the predecessor is the member, and may move the committed offsets.
            if !fencing.is_outstanding() {
                member.run(cx, coordinator, &mut self.cursors, has_commits);
                locator::fetch_committed(cx, &mut self.cursors, coordinator, commits);
            } else if self.is_standby {
                coordinator.connection(cx);
            }
        }
        locator::list_offsets(cx, &mut self.cursors);
        if fencing != Fencing::Pending {
            locator::list_ends(cx, &mut self.cursors);
        }
        self.fetch(cx);
    }

    fn follow_topics(&mut self, cx: &mut Context) {
        let Receiver { cursors, buffer, group, .. } = self;
        let outdated = recreation::find_outdated(cx, cursors);
        match group.as_mut().filter(|it| it.member.is_active() && !outdated.is_empty()) {
            // The group may give the partitions of the new topic to other members.
            Some(group) => group.member.revoke(cx, cursors, outdated),
            None => {
                outdated.into_iter().for_each(|it| recreation::restart(cx, it, cursors, buffer))
            }
        }
    }

    pub fn fetch(&mut self, cx: &mut Context) {
        self.can_fetch = !self.arrivals.walk(&mut self.cursors, &mut self.buffer);
        if self.can_fetch {
            return;
        }
        self.buffer.trim_parked(&mut self.cursors);
        self.fetcher.run(cx, &mut self.cursors, &mut self.buffer);
        self.awaits_room = self.buffer.is_full();
    }

    pub fn on_response(&mut self, cx: &mut Context, response: &mut Response<'_>) -> Parsed {
        let Receiver { cursors, buffer, .. } = self;
        match (response.call, &mut self.group) {
            (Call::Fetch, _) => {
                self.can_fetch = true;
                on_fetch(cx, cursors, buffer, &mut self.arrivals, response)?;
            }
            (Call::ListOffsets, _) => locator::on_list_offsets(cx, cursors, buffer, response)?,
            (Call::OffsetFetch, Some(group)) => {
                locator::on_committed(cx, cursors, buffer, &mut group.coordinator, response)?;
            }
            (Call::Commit, Some(Group { coordinator, member, commits })) => {
                let code = commits.on_response(cx, coordinator, response)?;
                if code.is_error() {
                    member.hurry();
                }
            }
            (Call::Heartbeat, Some(Group { coordinator, member, commits })) => {
                let removal = member.on_response(cx, coordinator, cursors, &mut response.body)?;
                if let Some(error) = removal {
                    commits.fail_all(cx, &error);
                }
            }
            (Call::FindCoordinator(_), Some(Group { coordinator, member, commits })) => {
                if let Some(error) = coordinator.on_found(cx, &mut response.body)? {
                    commits.fail_all(cx, &error);
                    locator::fail_committed(cursors, buffer, &error);
                    if member.is_active() {
                        member.on_rejected(cx, error);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Follows each fetch response, whose frame is the last that was removed from `input`.
    pub fn keep_batches(&mut self, input: &mut Input) {
        self.arrivals.keep(input, &mut self.buffer);
        self.arrivals.walk(&mut self.cursors, &mut self.buffer);
    }

    pub fn on_lost(&mut self, cx: &mut Context, lost: &Lost) {
        match (lost.call, &mut self.group) {
            (Call::Commit, Some(group)) => group.commits.on_lost(cx),
            (Call::Heartbeat, Some(group)) => group.member.on_lost(cx),
            _ => self.cursors.forget(lost.serial, cx.clock.now()),
        }
    }
}
