//! The group coordinator as a [`StateMachine`] of the coordinator runtime.

use std::sync::Arc;

use coordinator_core::{
    Clock, ClusterMetadata, MetadataDelta, Producer, RecordError, ReplayedRecord, RequestPolicy,
    RequestToken, StateMachine,
};
use limiter::Requester;

use crate::{
    AssignmentInput, GroupCoordinator, GroupError, Request, Response, TransactionRef, Units,
};

/// An input to the group coordinator.
pub type Event = coordinator_core::Event<Request, CallResult>;

/// The actions that the runtime must perform for the group coordinator.
pub type Effects = coordinator_core::Effects<Response, Call>;

/// The outbound calls of the group coordinator.
#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    /// Asks the transaction coordinator to verify or add this coordinator's partition.
    VerifyTransaction(RequestToken, TransactionRef),
    /// Runs [`AssignmentInput::assign`] away from the shard.
    Assign(Arc<AssignmentInput>),
}

/// The outcome of a [`Call`].
#[derive(Clone, Debug, PartialEq)]
pub enum CallResult {
    TransactionVerified(RequestToken, Option<GroupError>),
    Assigned(Arc<AssignmentInput>, Vec<Units>),
}

impl StateMachine for GroupCoordinator {
    type Request = Request;
    type Response = Response;
    type Call = Call;
    type CallResult = CallResult;

    fn policy(request: &Request) -> RequestPolicy {
        let untimed = RequestPolicy::default();
        // Reads wait for pending appends, so they never return uncommitted state.
        let timed = RequestPolicy { has_commit_timeout: true, ..untimed };
        match request {
            // Joins and syncs wait for other members, and the group's own timers bound them.
            Request::JoinGroup(_) | Request::SyncGroup(_) => {
                RequestPolicy { may_append: true, ..untimed }
            }
            Request::Heartbeat(_) => untimed,
            Request::GroupHeartbeat(_) => RequestPolicy { may_append: true, ..timed },
            Request::CheckShareGroup { create, .. } => {
                RequestPolicy { may_append: *create, ..timed }
            }
            Request::OffsetCommit(_) | Request::OffsetDelete(_) | Request::DeleteGroups(_) => {
                RequestPolicy { may_append: true, ..timed }
            }
            Request::TxnOffsetCommit(..) | Request::WriteMarker(_) => {
                RequestPolicy { may_append: true, ..timed }
            }
            // If another node has become the coordinator, the offsets in memory may be stale, and a
            // member would consume records again that were committed there.
            Request::OffsetFetch(_) => RequestPolicy { confirms_leadership: true, ..timed },
            Request::LeaveGroup(_)
            | Request::ListGroups(_)
            | Request::DescribeGroup(..)
            | Request::DescribeGroups(_) => timed,
        }
    }

    fn replay(&mut self, record: ReplayedRecord<'_>) -> Result<bool, RecordError> {
        match record.producer {
            Some(producer) => self.replay_transactional(producer.id, record.key, record.value),
            None => GroupCoordinator::replay(self, record.key, record.value),
        }
    }

    fn end_marker(&mut self, producer: Producer, is_commit: bool) {
        self.end_transaction(producer.id, is_commit);
    }

    fn finish_load(&mut self, clock: Clock) -> Effects {
        GroupCoordinator::finish_load(self, clock)
    }

    fn on_metadata(
        &mut self,
        metadata: &Arc<dyn ClusterMetadata>,
        delta: &MetadataDelta,
        clock: Clock,
    ) -> Effects {
        self.clock = clock;
        self.metadata = metadata.clone();
        if *delta != MetadataDelta::default() {
            self.topics_version += 1;
        }
        if delta.is_initial {
            self.restart_modern_sessions();
        }
        if !delta.deleted_topics.is_empty() {
            self.delete_topics(&delta.deleted_topics);
        }
        std::mem::take(&mut self.effects)
    }

    fn handle(&mut self, event: Event, clock: Clock) -> Effects {
        GroupCoordinator::handle(self, event, clock)
    }

    fn next_deadline(&self) -> Option<i64> {
        GroupCoordinator::next_deadline(self)
    }

    fn retain_responses(&mut self, is_waited_for: impl Fn(RequestToken) -> bool) {
        GroupCoordinator::retain_responses(self, is_waited_for);
    }

    fn set_requester(&mut self, requester: Requester) {
        self.requester = requester;
    }

    fn unload(self) -> Effects {
        GroupCoordinator::unload(self)
    }
}
