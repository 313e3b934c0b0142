//! The inputs and outputs of a coordinator.

use crate::{Marker, Producer, Record};

/// Identifies a pending request to the runtime; opaque to the coordinator.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RequestToken(pub u64);

/// Identifies an append. A coordinator issues consecutive tickets.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// An input to the coordinator.
#[derive(Clone, Debug)]
pub enum Event<Request, CallResult> {
    Request(RequestToken, Request),
    /// The next deadline may have passed. An early tick has no effect.
    Tick,
    /// Every append up to and including this ticket is committed.
    Appended(Ticket),
    /// This append and all later ones will never be committed.
    AppendFailed(Ticket, AppendFailure),
    /// An outbound call has ended.
    CallCompleted(CallResult),
}

/// Why an append will not be committed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum AppendFailure {
    /// A retriable failure: full disk, too few replicas or a timeout.
    NotAvailable,
    /// This node or shard no longer leads the partition.
    NotLeader,
    /// The records are larger than the topic allows.
    TooLarge,
    /// The partition knows a higher epoch of the append's producer.
    ProducerFenced,
    /// The partition has a marker from a newer transaction coordinator.
    CoordinatorFenced,
}

impl AppendFailure {
    /// The failure of an append or a request that has only waited for the failed append. Its client
    /// retries this one, whereas it would give up on a fence or a size that is not its own.
    pub fn for_waiters(self) -> AppendFailure {
        match self {
            AppendFailure::NotLeader => AppendFailure::NotLeader,
            _ => AppendFailure::NotAvailable,
        }
    }
}

/// Records to be written as one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    pub ticket: Ticket,
    pub records: Vec<Record>,
    pub kind: AppendKind,
}

/// How an append relates to transactions.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum AppendKind {
    Plain,
    /// The records belong to the producer's open transaction.
    Transactional(Producer),
    /// The append has no records and writes a marker.
    Marker(Marker),
}

/// The actions that the runtime must perform. Empty vectors do not allocate.
#[derive(Clone, Debug, PartialEq)]
pub struct Effects<Response, Call> {
    /// Must be written in this order.
    pub appends: Vec<Append>,
    pub responses: Vec<(RequestToken, Response)>,
    pub calls: Vec<Call>,
}

impl<Response, Call> Default for Effects<Response, Call> {
    fn default() -> Self {
        Effects { appends: Vec::new(), responses: Vec::new(), calls: Vec::new() }
    }
}

impl<Response, Call> Effects<Response, Call> {
    /// Responds immediately.
    pub fn respond(&mut self, token: RequestToken, response: Response) {
        self.responses.push((token, response));
    }
}
