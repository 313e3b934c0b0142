//! [`GroupCoordinator`]: the groups of one `__consumer_offsets` partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator_core::{ClusterMetadata, StaticMetadata};
use limiter::{Holder, Holding, Requester};

use crate::appends::{Appends, Completion, Undo};
use crate::group::{Context, Group};
use crate::notices::{Notices, Phase, Trigger};
use crate::pending_offsets::PendingOffsets;
use crate::timer::{Deadlines, Timer};
use crate::transactional::Verifications;
use crate::{
    AppendFailure, CallResult, Clock, Effects, Event, GroupError, GroupState, Record, Request,
    RequestToken, Response, Settings, Ticket,
};

/// The state machine; see the crate's documentation for the contract.
#[derive(Debug)]
pub struct GroupCoordinator {
    pub(crate) settings: Arc<Settings>,
    pub(crate) groups: BTreeMap<Arc<str>, Group>,
    pub(crate) pending_offsets: PendingOffsets,
    pub(crate) verifications: Verifications,
    pub(crate) groups_by_topic: crate::topic_index::TopicIndex,
    /// What the pending offsets take of the pool of groups. They count for no client.
    pending_holding: Option<Holding>,
    /// The sender of the request being handled.
    pub(crate) requester: Requester,
    pub(crate) deadlines: Deadlines,
    pub(crate) appends: Appends,
    /// The time of the event being handled; meaningless between events.
    pub(crate) clock: Clock,
    pub(crate) effects: Effects,
    pub(crate) notices: Notices,
    pub(crate) loaded: bool,
    pub(crate) metadata: Arc<dyn ClusterMetadata>,
    /// Counts the metadata changes that affected topics.
    pub(crate) topics_version: i64,
}

/// Counts of a coordinator's state, for metrics and limits.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub groups_empty: usize,
    pub groups_preparing_rebalance: usize,
    pub groups_completing_rebalance: usize,
    pub groups_stable: usize,
    pub members: usize,
    pub pending_members: usize,
    pub offsets: usize,
    pub pending_appends: usize,
    pub deadlines: usize,
}

impl GroupCoordinator {
    /// Creates an unloaded coordinator. Pass the partition's records to [`Self::replay`], then call
    /// [`Self::finish_load`].
    pub fn new(settings: Arc<Settings>) -> Self {
        GroupCoordinator {
            settings,
            groups: BTreeMap::new(),
            pending_offsets: PendingOffsets::default(),
            verifications: Verifications::new(),
            groups_by_topic: Default::default(),
            pending_holding: None,
            requester: Requester::default(),
            deadlines: Deadlines::default(),
            appends: Appends::default(),
            clock: Clock::default(),
            effects: Effects::default(),
            notices: Notices::default(),
            loaded: false,
            metadata: Arc::new(StaticMetadata::default()),
            topics_version: 0,
        }
    }

    /// Handles one event. Panics if loading has not been finished.
    pub fn handle(&mut self, event: Event, clock: Clock) -> Effects {
        assert!(self.loaded, "event received before the coordinator was loaded");
        self.clock = clock;
        match event {
            Event::Request(token, request) => self.handle_request(token, request),
            Event::Tick => self.fire_timers(),
            Event::Appended(ticket) => self.committed(ticket),
            Event::AppendFailed(ticket, failure) => self.failed(ticket, failure),
            Event::CallCompleted(CallResult::Assigned(input, targets)) => {
                self.assigned(&input, targets)
            }
            Event::CallCompleted(CallResult::TransactionVerified(token, error)) => {
                self.transaction_verified(token, error)
            }
        }
        self.notices.trigger = Trigger::default();
        self.requester = Requester::default();
        self.update_pending_holding();
        std::mem::take(&mut self.effects)
    }

    /// The monotonic time at which the next [`Event::Tick`] is due.
    pub fn next_deadline(&self) -> Option<i64> {
        self.deadlines.next()
    }

    /// Applies a dynamic configuration change. Running timers keep their deadlines.
    pub fn configure(&mut self, settings: Arc<Settings>) {
        self.settings = settings;
    }

    /// Unloads the coordinator when partition leadership moves. Every pending request fails with
    /// `NotCoordinator`.
    pub fn unload(mut self) -> Effects {
        let error = GroupError::NotCoordinator;
        while let Some(append) = self.appends.pop_failed(Ticket(0)) {
            for (token, response) in append.deferred {
                self.effects.respond(token, response.into_failure(error));
            }
        }
        for group in self.groups.values_mut() {
            group.fail_parked_requests(error, &mut self.effects);
        }
        self.effects
    }

    pub(crate) fn update_pending_holding(&mut self) {
        let (pool, bytes) = (&self.settings.groups_pool, self.pending_offsets.bytes);
        pool.track(&mut self.pending_holding, bytes, Holder::default);
    }

    /// Drops the deferred responses whose requests are no longer awaited.
    pub fn retain_responses(&mut self, is_waited_for: impl Fn(RequestToken) -> bool) {
        self.verifications.retain(|token, _| is_waited_for(*token));
        self.appends.retain_responses(is_waited_for);
    }

    /// The number of groups, in any state.
    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    /// Collects statistics. Iterates over all groups.
    pub fn stats(&self) -> Stats {
        let mut stats = Stats {
            pending_appends: self.appends.pending(),
            deadlines: self.deadlines.count(),
            ..Stats::default()
        };
        for group in self.groups.values() {
            stats.offsets += group.offsets.topics().map(|(_, it)| it.len()).sum::<usize>();
            stats.members += group.classic.members.len();
            stats.pending_members += group.classic.pending_joins.len();
            stats.members += group.modern.as_ref().map_or(0, |modern| modern.members.len());
            match group.state() {
                GroupState::Empty => stats.groups_empty += 1,
                GroupState::PreparingRebalance | GroupState::NotReady | GroupState::Assigning => {
                    stats.groups_preparing_rebalance += 1
                }
                GroupState::CompletingRebalance | GroupState::Reconciling => {
                    stats.groups_completing_rebalance += 1
                }
                GroupState::Stable => stats.groups_stable += 1,
                GroupState::Dead | GroupState::Unknown => {
                    unreachable!("dead groups are never stored")
                }
            }
        }
        stats
    }

    /// Panics if the state is inconsistent. Scans everything; meant for tests and the simulator.
    pub fn assert_invariants(&self) {
        for (id, group) in &self.groups {
            group.assert_holdings();
            if let Some(modern) = &group.modern {
                assert!(!group.has_classic_group(), "group {id} has two types");
                modern.assert_invariants();
            }
            assert_eq!(*id, group.classic.id);
            group.classic.assert_invariants();
            group.offsets.assert_invariants();
        }
        self.groups_by_topic.assert_holds(
            self.groups
                .iter()
                .flat_map(|(id, group)| group.offsets.topics().map(move |(topic, _)| (topic, id))),
        );
        let stats = self.stats();
        let timers_max = stats.members + stats.pending_members + 2 * self.groups.len() + 1;
        assert!(
            stats.deadlines <= timers_max,
            "{} deadlines, {timers_max} at most",
            stats.deadlines
        );
    }

    fn handle_request(&mut self, token: RequestToken, request: Request) {
        self.notices.trigger = Trigger::of_request(&request);
        match request {
            Request::JoinGroup(request) => self.join_group(token, request),
            Request::SyncGroup(request) => self.sync_group(token, request),
            Request::Heartbeat(request) => self.heartbeat(token, &request),
            Request::LeaveGroup(request) => self.leave_group(token, request),
            Request::OffsetCommit(request) => self.commit_offsets(token, request, None),
            Request::TxnOffsetCommit(transaction, request) => {
                self.verify_transaction(token, transaction, request)
            }
            Request::WriteMarker(marker) => self.write_marker(token, marker),
            Request::OffsetFetch(request) => self.fetch_offsets(token, request),
            Request::OffsetDelete(request) => self.delete_offsets(token, request),
            Request::ListGroups(request) => {
                self.respond_committed(token, self.list_groups(&request))
            }
            Request::DescribeGroups(group_ids) => {
                self.respond_committed(token, self.describe_groups(group_ids))
            }
            Request::DeleteGroups(group_ids) => self.delete_groups(token, group_ids),
            Request::GroupHeartbeat(request) => self.group_heartbeat(token, *request),
            Request::DescribeGroup(id, group_type) => {
                self.respond_committed(token, self.describe_group(&id, group_type))
            }
            Request::CheckShareGroup { group_id, create } => {
                self.check_share_group(token, &group_id, create)
            }
        }
    }

    fn fire_timers(&mut self) {
        while let Some(timer) = self.deadlines.pop_due(self.clock.monotonic_ms) {
            self.notices.trigger = Trigger::of_timer(&timer);
            match timer {
                Timer::Join(group) => {
                    self.with_group(&group, |group, cx| group.classic.on_join_timeout(cx));
                }
                Timer::Sync(group) => {
                    self.with_group(&group, |group, cx| group.classic.on_sync_timeout(cx));
                }
                Timer::Session { group, member } => {
                    self.with_group(&group, |group, cx| {
                        group.classic.on_session_timer(&member, cx);
                    });
                }
                Timer::Member { group, member } => {
                    self.with_group(&group, |group, cx| group.on_member_timer(&member, cx));
                }
                Timer::Retention => self.expire_offsets(),
            }
        }
    }

    fn committed(&mut self, ticket: Ticket) {
        while let Some(append) = self.appends.pop_committed(ticket) {
            match append.completion {
                Completion::Nothing => {}
                Completion::Assignment { group, assignments } => {
                    self.with_group(&group, |group, cx| {
                        group.classic.assignment_stored(append.ticket, &assignments, cx);
                    });
                }
                Completion::StaticMember(stored) => {
                    self.with_group(&stored.group, |group, cx| {
                        group.classic.static_member_stored(&stored, cx);
                    });
                }
            }
            self.effects.responses.extend(append.deferred);
        }
    }

    fn failed(&mut self, ticket: Ticket, failure: AppendFailure) {
        while let Some(append) = self.appends.pop_failed(ticket) {
            let retry = GroupError::from(failure.for_waiters());
            let error = if append.ticket == ticket { failure.into() } else { retry };
            for undo in append.undo.into_iter().rev() {
                self.undo(undo);
            }
            match append.completion {
                Completion::Nothing => {}
                Completion::Assignment { group, .. } => {
                    self.with_group(&group, |group, cx| {
                        group.classic.assignment_not_stored(append.ticket, error, cx);
                    });
                }
                Completion::StaticMember(stored) => {
                    self.with_group(&stored.group, |group, cx| {
                        group.classic.static_member_not_stored(&stored, error, cx);
                    });
                }
            }
            for (token, response) in append.deferred {
                let error = if append.issuer == Some(token) { error } else { retry };
                self.effects.respond(token, response.into_failure(error));
            }
        }
    }

    fn undo(&mut self, undo: Undo) {
        match undo {
            Undo::Offset { group, topic, partition, previous, pending } => {
                match previous {
                    Some(offset) => self.put_offset(&group, &topic, partition, offset),
                    None => self.remove_offset(&group, &topic, partition),
                };
                self.pending_offsets.replace((group, topic, partition), pending);
            }
            Undo::Pending(key, pending) => drop(self.pending_offsets.replace(key, pending)),
            Undo::GroupRemoved(removed) => {
                // If the group has been recreated in the meantime, keep the new one.
                self.groups.entry(removed.classic.id.clone()).or_insert(*removed);
            }
            Undo::Modern { group: id, group_type, inverses } => {
                self.groups.entry(id.clone()).or_insert_with(|| Group::new(id.clone(), None));
                self.with_group(&id, |group, cx| {
                    group.roll_back(group_type, inverses, cx);
                    group.modern.iter_mut().for_each(|modern| modern.discard_pending_target());
                });
                self.drop_if_unbacked(&id);
            }
            Undo::ClassicReplaced(classic) => {
                let id = classic.id.clone();
                self.groups.entry(id.clone()).or_insert_with(|| Group::new(id.clone(), None));
                self.with_group(&id, |group, cx| {
                    group.clear_classic(cx);
                    group.classic = *classic;
                    group.resume_classic(cx);
                });
            }
        }
    }

    /// Runs `f` on a group and its [`Context`], if the group exists.
    pub(crate) fn with_group<R>(
        &mut self,
        id: &str,
        f: impl FnOnce(&mut Group, &mut Context<'_>) -> R,
    ) -> Option<R> {
        let group = self.groups.get_mut(id)?;
        let (phase, appends) = (Phase::of(group), self.appends.pending());
        let mut cx = Context {
            settings: &self.settings,
            clock: self.clock,
            deadlines: &mut self.deadlines,
            appends: &mut self.appends,
            effects: &mut self.effects,
            metadata: &*self.metadata,
            topics_version: self.topics_version,
            requester: &self.requester,
        };
        let result = f(group, &mut cx);
        group.update_holdings(&self.settings, &self.requester);
        self.notices.compare(phase, group, self.appends.pending() > appends);
        Some(result)
    }

    /// Responds immediately.
    pub(crate) fn respond(&mut self, token: RequestToken, response: Response) {
        self.effects.respond(token, response);
    }

    /// Responds once all pending appends are committed.
    pub(crate) fn respond_committed(&mut self, token: RequestToken, response: Response) {
        self.appends.respond(token, response, &mut self.effects);
    }

    pub(crate) fn append(&mut self, records: Vec<Record>, undo: Vec<Undo>) {
        self.appends.push(records, Completion::Nothing, undo, &mut self.effects);
    }
}
