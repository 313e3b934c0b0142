//! [`TransactionCoordinator`]: request ordering, appends and their rollback.
//!
//! State changes in memory at once and is rolled back if its append fails, so the records of one
//! transactional id are pipelined: the next transaction's first record does not wait for the
//! commit of `CompleteCommit`. Invariants:
//! - No response exposes state that is not committed.
//! - Markers are written only after the `Prepare` record is committed.
//! - An id has waiting requests only while it is prepared or a producer id is being allocated.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use coordinator_core::fields::STRING_BYTES_MAX;
use coordinator_core::{
    AppendFailure, Appends, Clock, ClusterMetadata, EffectsOf, Event, EventOf, MetadataDelta,
    RecordError, ReplayedRecord, RequestPolicy, RequestToken, StateMachine, Ticket,
};
use limiter::Requester;

use crate::table::{Entry, Table};
use crate::{
    Call, CallResult, EndCause, Operation, Reply, Request, Response, Settings, Stats, Transaction,
    TransactionError, TransactionState, record,
};

/// Delay before work is retried whose append failed.
const RETRY_DELAY_MS: i32 = 1_000;

/// The result of attempting an operation; `Ok(None)` means that it must wait.
pub(crate) type Attempt = Result<Option<Reply>, TransactionError>;

/// The subject of an append. Its one undo entry is the id's previous state.
#[derive(Debug)]
struct Stored {
    id: Arc<str>,
    /// Set for a `Prepare` record, whose commit starts the markers.
    cause: Option<EndCause>,
}

/// The transactional ids of one `__transaction_state` partition.
#[derive(Debug)]
pub struct TransactionCoordinator {
    pub(crate) settings: Settings,
    pub(crate) table: Table,
    /// The sender of the request being handled.
    pub(crate) requester: Requester,
    /// Ids with a [`Call::WriteMarkers`] in flight.
    pub(crate) writing_markers: BTreeSet<Arc<str>>,
    /// Monotonic times of the next periodic checks.
    pub(crate) timeout_check_at: i64,
    pub(crate) expiration_check_at: i64,
    /// The time of the event being handled.
    pub(crate) clock: Clock,
    pub(crate) effects: EffectsOf<Self>,
    waiting: BTreeMap<Arc<str>, VecDeque<(RequestToken, Operation, Requester)>>,
    allocated_producer_id: Option<i64>,
    appends: Appends<Stored, Option<Entry>, Response>,
    committed: Ticket,
}

impl TransactionCoordinator {
    /// Creates a coordinator that is ready to replay its partition.
    pub fn new(settings: Settings) -> Self {
        TransactionCoordinator {
            settings,
            table: Table::default(),
            requester: Requester::default(),
            writing_markers: BTreeSet::new(),
            timeout_check_at: i64::MAX,
            expiration_check_at: i64::MAX,
            clock: Clock::default(),
            effects: Default::default(),
            waiting: BTreeMap::new(),
            allocated_producer_id: None,
            appends: Appends::default(),
            committed: Ticket(0),
        }
    }

    pub fn stats(&self) -> Stats {
        self.table.stats()
    }

    pub(crate) fn transaction(&self, id: &str) -> Option<&Transaction> {
        self.table.get(id).map(|entry| &entry.transaction)
    }

    /// Whether the id's state in memory is in the committed log. An unknown id may have a pending
    /// tombstone.
    pub(crate) fn is_committed(&self, id: &str) -> bool {
        match self.table.get(id) {
            Some(entry) => entry.ticket <= self.committed,
            None => self.appends.pending() == 0,
        }
    }

    /// Changes or removes an id's state and appends its record. `cause` goes with a `Prepare` state.
    pub(crate) fn store(
        &mut self,
        id: &Arc<str>,
        transaction: Option<Transaction>,
        cause: Option<EndCause>,
    ) {
        let records = vec![record::write_record(id, transaction.as_ref())];
        let previous = self.table.get(id).cloned();
        let running_timeout = previous
            .as_ref()
            .filter(|entry| entry.transaction.state == TransactionState::Ongoing)
            .map(|entry| entry.timeout_at);
        let stored = Stored { id: id.clone(), cause };
        let ticket = self.appends.push(records, stored, vec![previous], &mut self.effects);
        let entry = transaction.map(|transaction| Entry {
            timeout_at: running_timeout.unwrap_or(self.clock.after(transaction.timeout_ms)),
            transaction,
            ticket,
        });
        self.table.replace(id, entry, &self.settings, &self.requester);
    }

    /// Returns an unused producer id, or requests one; the id's operations resume when it arrives.
    pub(crate) fn take_producer_id(&mut self, id: &Arc<str>) -> Option<i64> {
        if self.allocated_producer_id.is_none() {
            self.effects.calls.push(Call::AllocateProducerId(id.clone()));
        }
        self.allocated_producer_id.take()
    }

    fn handle_request(&mut self, token: RequestToken, request: Request) {
        match request {
            Request::Operate(id, _) | Request::Describe(id)
                if id.is_empty() || id.len() > STRING_BYTES_MAX =>
            {
                self.effects.respond(token, Err(TransactionError::InvalidTransactionalId));
            }
            Request::Operate(id, operation) => match self.waiting.get_mut(&id) {
                Some(queue) if queue.len() >= self.settings.waiting_requests_max => {
                    self.effects.respond(token, Err(TransactionError::ConcurrentTransactions));
                }
                Some(queue) => queue.push_back((token, operation, self.requester.clone())),
                None => {
                    if !self.run(&id, token, &operation) {
                        let first = (token, operation, self.requester.clone());
                        self.waiting.insert(id, VecDeque::from([first]));
                    }
                }
            },
            Request::Describe(id) => {
                let described = self.transaction(&id).cloned().map(Reply::Described);
                let response = described.ok_or(TransactionError::TransactionalIdNotFound);
                self.appends.respond(token, response, &mut self.effects);
            }
            Request::List(filter) => {
                let listed = Reply::Listed(self.table.list(&filter, self.clock.wall_ms));
                self.appends.respond(token, Ok(listed), &mut self.effects);
            }
        }
    }

    /// Runs an operation and arranges its response. Returns false if it must wait.
    fn run(&mut self, id: &Arc<str>, token: RequestToken, operation: &Operation) -> bool {
        if self.transaction(id).is_some_and(|transaction| transaction.state.is_prepared()) {
            return false;
        }
        let attempt = match operation {
            Operation::InitProducerId { timeout_ms, expected } => {
                self.init_producer_id(id, *timeout_ms, *expected)
            }
            Operation::AddPartitions { producer, partitions, protocol } => {
                self.add_partitions(id, *producer, partitions, *protocol)
            }
            Operation::VerifyPartitions { producer, partitions } => {
                self.verify_partitions(id, *producer, partitions)
            }
            Operation::End { producer, is_commit, protocol } => {
                self.end_transaction(id, *producer, *is_commit, *protocol)
            }
        };
        let Some(response) = attempt.transpose() else { return false };
        if !self.is_committed(id) {
            self.appends.respond(token, response, &mut self.effects);
        } else if matches!(operation, Operation::VerifyPartitions { .. }) {
            // The runtime confirmed leadership before it submitted the request.
            self.effects.respond(token, response);
        } else {
            self.effects.calls.push(Call::ConfirmLeadership(token, response));
        }
        true
    }

    /// Runs an id's waiting operations until one must wait again.
    fn resume(&mut self, id: &Arc<str>) {
        let Some(mut queue) = self.waiting.remove(id) else { return };
        while let Some((token, operation, requester)) = queue.front() {
            self.requester = requester.clone();
            if !self.run(id, *token, operation) {
                break;
            }
            queue.pop_front();
        }
        if !queue.is_empty() {
            self.waiting.insert(id.clone(), queue);
        }
    }

    fn fail_waiting(&mut self, id: &str, error: TransactionError) {
        for (token, ..) in self.waiting.remove(id).into_iter().flatten() {
            self.effects.respond(token, Err(error));
        }
    }

    fn on_call_completed(&mut self, result: CallResult) {
        match result {
            CallResult::ProducerIdAllocated(id, Some(producer_id)) => {
                self.allocated_producer_id = Some(producer_id);
                self.resume(&id);
            }
            // Older Java clients treat any other error as fatal (KAFKA-14417).
            CallResult::ProducerIdAllocated(id, None) => {
                self.fail_waiting(&id, TransactionError::CoordinatorLoadInProgress);
            }
            CallResult::MarkersWritten(id) => {
                self.complete(&id);
                self.resume(&id);
            }
            CallResult::LeadershipChecked(token, response) => self.effects.respond(token, response),
        }
    }

    fn on_appended(&mut self, ticket: Ticket) {
        self.committed = ticket;
        while let Some(append) = self.appends.pop_committed(ticket) {
            if let Stored { id, cause: Some(cause) } = append.completion {
                self.write_markers(&id, Some(cause));
            }
            self.effects.responses.extend(append.deferred);
        }
    }

    fn on_append_failed(&mut self, ticket: Ticket, failure: AppendFailure) {
        while let Some(append) = self.appends.pop_failed(ticket) {
            let id = append.completion.id;
            for previous in append.undo {
                self.table.replace(&id, previous, &self.settings, &self.requester);
            }
            for (token, _) in append.deferred {
                let is_own = append.ticket == ticket && append.issuer == Some(token);
                let failure = if is_own { failure } else { failure.for_waiters() };
                self.effects.respond(token, Err(failure.into()));
            }
            // Resuming them instead could repeat the failing append without a pause.
            self.fail_waiting(&id, TransactionError::CoordinatorNotAvailable);
        }
        self.timeout_check_at = self.timeout_check_at.min(self.clock.after(RETRY_DELAY_MS));
    }
}

impl StateMachine for TransactionCoordinator {
    type Request = Request;
    type Response = Response;
    type Call = Call;
    type CallResult = CallResult;

    fn policy(request: &Request) -> RequestPolicy {
        let timed = RequestPolicy { has_commit_timeout: true, ..RequestPolicy::default() };
        match request {
            // A stale verification could admit a late write after its transaction's marker.
            Request::Operate(_, Operation::VerifyPartitions { .. }) => {
                RequestPolicy { confirms_leadership: true, ..timed }
            }
            Request::Operate(..) => RequestPolicy { may_append: true, ..timed },
            Request::Describe(_) | Request::List(_) => timed,
        }
    }

    fn replay(&mut self, replayed: ReplayedRecord<'_>) -> Result<bool, RecordError> {
        let Some(id) = record::read_key(replayed.key)? else { return Ok(false) };
        let transaction = replayed.value.map(record::read_value).transpose()?;
        let entry =
            transaction.map(|transaction| Entry { transaction, ticket: Ticket(0), timeout_at: 0 });
        self.table.replace(&Arc::from(id), entry, &self.settings, &self.requester);
        Ok(true)
    }

    fn finish_load(&mut self, clock: Clock) -> EffectsOf<Self> {
        self.clock = clock;
        self.start_checks();
        std::mem::take(&mut self.effects)
    }

    fn on_metadata(
        &mut self,
        _metadata: &Arc<dyn ClusterMetadata>,
        _delta: &MetadataDelta,
        _clock: Clock,
    ) -> EffectsOf<Self> {
        // Deleted topics stay in their transactions and are skipped when the markers are written.
        Default::default()
    }

    fn handle(&mut self, event: EventOf<Self>, clock: Clock) -> EffectsOf<Self> {
        self.clock = clock;
        match event {
            Event::Request(token, request) => self.handle_request(token, request),
            Event::Tick => self.run_due_checks(),
            Event::Appended(ticket) => self.on_appended(ticket),
            Event::AppendFailed(ticket, failure) => self.on_append_failed(ticket, failure),
            Event::CallCompleted(result) => self.on_call_completed(result),
        }
        self.requester = Requester::default();
        std::mem::take(&mut self.effects)
    }

    fn next_deadline(&self) -> Option<i64> {
        Some(self.timeout_check_at.min(self.expiration_check_at))
    }

    fn retain_responses(&mut self, is_waited_for: impl Fn(RequestToken) -> bool) {
        self.waiting.retain(|_, queue| {
            queue.retain(|(token, ..)| is_waited_for(*token));
            !queue.is_empty()
        });
        self.appends.retain_responses(is_waited_for);
    }

    fn set_requester(&mut self, requester: Requester) {
        self.requester = requester;
    }

    fn unload(self) -> EffectsOf<Self> {
        Default::default()
    }
}
