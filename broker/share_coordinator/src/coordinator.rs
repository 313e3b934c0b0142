//! The share coordinator: the state of the share groups in one partition of `__share_group_state`.
//!
//! Unlike in Kafka, the partition depends only on the group id. A group's offsets can then be listed
//! and deleted in one place, and the group coordinator does not have to track them.
//!
//! Invariants: every response waits for all earlier appends. A state epoch is never reused, so a
//! leader cannot write progress from before a reset or deletion into the new state.
//!
//! Source: Kafka's `ShareCoordinatorShard`.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use coordinator_core::{
    Appends, Clock, ClusterMetadata, Effects, EffectsOf, Event, EventOf, MetadataDelta, Record,
    RecordError, ReplayedRecord, RequestPolicy, RequestToken, StateMachine, Ticket,
};

use crate::record::{Snapshot, decode_key, encode_key};
use crate::{Epochs, PartitionKey, Request, Response, ShareError, ShareState, Summary};

/// Changes to many partitions are split into appends of about this size.
const APPEND_BYTES_MAX: usize = 256 << 10;

type Outcome = Result<Response, ShareError>;
/// A partition's new snapshot; `None` deletes it.
type Change = (PartitionKey, Option<Snapshot>);

#[derive(Debug, Default)]
pub struct ShareCoordinator {
    /// No group is empty.
    groups: BTreeMap<String, BTreeMap<PartitionKey, Snapshot>>,
    /// An append's completion is its group id; its undo entries are the replaced snapshots.
    appends: Appends<String, Change, Outcome>,
    highest_state_epoch: i32,
}

impl StateMachine for ShareCoordinator {
    type Request = Request;
    type Response = Outcome;
    type Call = Infallible;
    type CallResult = Infallible;

    fn policy(request: &Request) -> RequestPolicy {
        RequestPolicy {
            may_append: !matches!(request, Request::Describe { .. }),
            has_commit_timeout: true,
            // A write that changes nothing is already durable under any leader.
            confirms_leadership: !matches!(request, Request::Write { .. }),
        }
    }

    fn replay(&mut self, record: ReplayedRecord<'_>) -> Result<bool, RecordError> {
        let Some((group_id, partition)) = decode_key(record.key)? else { return Ok(false) };
        self.replace(group_id, (partition, record.value.map(Snapshot::decode).transpose()?));
        Ok(true)
    }

    fn finish_load(&mut self, _: Clock) -> EffectsOf<Self> {
        Effects::default()
    }

    /// Deletes the state of deleted topics. A topic that is merely absent keeps its state, because
    /// this node's metadata may lag behind that of the previous coordinator.
    fn on_metadata(
        &mut self,
        _: &Arc<dyn ClusterMetadata>,
        delta: &MetadataDelta,
        clock: Clock,
    ) -> EffectsOf<Self> {
        let mut effects = Effects::default();
        let deleted: BTreeSet<[u8; 16]> = delta.deleted_topics.iter().map(|(_, id)| *id).collect();
        if !deleted.is_empty() {
            for group_id in self.groups.keys().cloned().collect::<Vec<_>>() {
                self.delete(&group_id, Some(&deleted), clock, &mut effects);
            }
        }
        effects
    }

    fn handle(&mut self, event: EventOf<Self>, clock: Clock) -> EffectsOf<Self> {
        let mut effects = Effects::default();
        match event {
            Event::Request(token, request) => {
                let outcome = self.serve(request, clock, &mut effects);
                self.appends.respond(token, outcome, &mut effects);
            }
            Event::Appended(ticket) => {
                while let Some(append) = self.appends.pop_committed(ticket) {
                    effects.responses.extend(append.deferred);
                }
            }
            Event::AppendFailed(ticket, _) => self.roll_back(ticket, &mut effects),
            _ => {}
        }
        effects
    }

    fn next_deadline(&self) -> Option<i64> {
        None
    }

    fn retain_responses(&mut self, is_waited_for: impl Fn(RequestToken) -> bool) {
        self.appends.retain_responses(is_waited_for);
    }

    fn unload(self) -> EffectsOf<Self> {
        Effects::default()
    }
}

impl ShareCoordinator {
    fn serve(&mut self, request: Request, clock: Clock, effects: &mut EffectsOf<Self>) -> Outcome {
        match request {
            Request::Read { group_id, partition, leader_epoch, initial_offset } => {
                let mut snapshot = match (self.get(&group_id, partition), initial_offset) {
                    (Some(stored), _) => stored.clone(),
                    (None, Some(offset)) => {
                        Self::initial(self.new_state_epoch(clock), offset, clock)
                    }
                    (None, None) => return Err(ShareError::Uninitialized),
                };
                if leader_epoch < snapshot.epochs.leader {
                    return Err(ShareError::FencedLeaderEpoch);
                }
                snapshot.epochs.leader = leader_epoch;
                let response = Response::State(snapshot.epochs, snapshot.state.clone());
                self.store(&group_id, vec![(partition, Some(snapshot))], clock, effects);
                Ok(response)
            }
            Request::Write { group_id, partition, epochs, state } => {
                let stored = self.get(&group_id, partition);
                let stored = stored.filter(|stored| stored.epochs.state == epochs.state);
                let stored = stored.ok_or(ShareError::FencedStateEpoch)?;
                if epochs.leader < stored.epochs.leader {
                    return Err(ShareError::FencedLeaderEpoch);
                }
                let snapshot = Snapshot { state: stored.state.merge(&state), ..*stored };
                self.store(&group_id, vec![(partition, Some(snapshot))], clock, effects);
                Ok(Response::Stored)
            }
            Request::Describe { group_id } => Ok(Response::Summaries(self.describe(&group_id))),
            Request::Reset { group_id, offsets } => {
                let epoch = self.new_state_epoch(clock);
                let changes = offsets.into_iter().map(|(partition, offset)| {
                    (partition, (offset >= 0).then(|| Self::initial(epoch, offset, clock)))
                });
                self.store(&group_id, changes.collect(), clock, effects);
                Ok(Response::Stored)
            }
            Request::Delete { group_id, topic_ids } => {
                let topic_ids = topic_ids.map(BTreeSet::from_iter);
                Ok(Response::Deleted(self.delete(&group_id, topic_ids.as_ref(), clock, effects)))
            }
        }
    }

    /// A group's positions, including changes that are not committed yet.
    pub fn describe(&self, group_id: &str) -> Vec<Summary> {
        let snapshots = self.groups.get(group_id).into_iter().flatten();
        let summaries = snapshots.map(|(partition, snapshot)| Summary {
            partition: *partition,
            leader_epoch: snapshot.epochs.leader,
            start_offset: snapshot.state.start_offset,
            delivery_complete_count: snapshot.state.delivery_complete_count(),
        });
        summaries.collect()
    }

    /// Returns the topics that had state.
    fn delete(
        &mut self,
        group_id: &str,
        topic_ids: Option<&BTreeSet<[u8; 16]>>,
        clock: Clock,
        effects: &mut EffectsOf<Self>,
    ) -> Vec<[u8; 16]> {
        let partitions = self.groups.get(group_id).into_iter().flat_map(BTreeMap::keys);
        let changes: Vec<Change> = partitions
            .filter(|partition| topic_ids.is_none_or(|ids| ids.contains(&partition.topic_id)))
            .map(|partition| (*partition, None))
            .collect();
        let mut deleted: Vec<_> = changes.iter().map(|(partition, _)| partition.topic_id).collect();
        deleted.dedup();
        self.store(group_id, changes, clock, effects);
        deleted
    }

    fn initial(state_epoch: i32, start_offset: i64, clock: Clock) -> Snapshot {
        Snapshot {
            snapshot_epoch: 0,
            epochs: Epochs { state: state_epoch, leader: 0 },
            create_timestamp: clock.wall_ms,
            state: ShareState::starting_at(start_offset),
        }
    }

    /// Compaction removes the epochs of deleted state from the log. The wall clock, in minutes, is
    /// the lower bound that keeps those from being issued again.
    fn new_state_epoch(&self, clock: Clock) -> i32 {
        let minutes = i32::try_from(clock.wall_ms / 60_000).unwrap_or(0);
        self.highest_state_epoch.saturating_add(1).max(minutes)
    }

    fn get(&self, group_id: &str, partition: PartitionKey) -> Option<&Snapshot> {
        self.groups.get(group_id)?.get(&partition)
    }

    /// Applies and appends the changes that differ from the stored state.
    fn store(
        &mut self,
        group_id: &str,
        changes: Vec<Change>,
        clock: Clock,
        effects: &mut EffectsOf<Self>,
    ) {
        let (mut records, mut undo, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (partition, mut snapshot) in changes {
            let stored = self.get(group_id, partition);
            if stored == snapshot.as_ref() {
                continue;
            }
            if let (Some(snapshot), Some(stored)) = (&mut snapshot, stored) {
                snapshot.snapshot_epoch = stored.snapshot_epoch.wrapping_add(1);
            }
            let key = encode_key(group_id, partition);
            let value = snapshot.as_ref().map(|snapshot| snapshot.encode(clock.wall_ms));
            bytes += key.len() + value.as_ref().map_or(0, |value| value.len());
            records.push(Record { key, value });
            undo.push(self.replace(group_id, (partition, snapshot)));
            if bytes >= APPEND_BYTES_MAX {
                let (records, undo) = (std::mem::take(&mut records), std::mem::take(&mut undo));
                self.appends.push(records, group_id.to_owned(), undo, effects);
                bytes = 0;
            }
        }
        if !records.is_empty() {
            self.appends.push(records, group_id.to_owned(), undo, effects);
        }
    }

    /// Applies a change in memory and returns the change that undoes it.
    fn replace(&mut self, group_id: &str, (partition, snapshot): Change) -> Change {
        let group = self.groups.entry(group_id.to_owned()).or_default();
        let previous = match snapshot {
            Some(snapshot) => {
                self.highest_state_epoch = self.highest_state_epoch.max(snapshot.epochs.state);
                group.insert(partition, snapshot)
            }
            None => group.remove(&partition),
        };
        if group.is_empty() {
            self.groups.remove(group_id);
        }
        (partition, previous)
    }

    fn roll_back(&mut self, ticket: Ticket, effects: &mut EffectsOf<Self>) {
        while let Some(append) = self.appends.pop_failed(ticket) {
            for change in append.undo.into_iter().rev() {
                self.replace(&append.completion, change);
            }
            for (token, _) in append.deferred {
                effects.respond(token, Err(ShareError::CoordinatorNotAvailable));
            }
        }
    }
}
