//! The inputs and outputs of a coordinator.

use std::sync::Arc;

use bytes::Bytes;

use crate::{GroupError, Request, Response};

/// Identifies a pending request to the runtime; opaque to the coordinator.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RequestToken(pub u64);

/// Identifies an append. A coordinator issues consecutive tickets.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// An input to the coordinator.
#[derive(Clone, Debug)]
pub enum Event {
    Request(RequestToken, Request),
    /// The next deadline may have passed. An early tick has no effect.
    Tick,
    /// Every append up to and including this ticket is committed.
    Appended(Ticket),
    /// This append and all later ones will never be committed.
    AppendFailed(Ticket, AppendFailure),
    /// These topics (name and id) were deleted. Their offsets are removed; offsets of new topics
    /// with the same names are kept.
    TopicsDeleted(Vec<(Arc<str>, [u8; 16])>),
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
}

impl AppendFailure {
    pub(crate) fn as_group_error(self) -> GroupError {
        match self {
            AppendFailure::NotAvailable => GroupError::CoordinatorNotAvailable,
            AppendFailure::NotLeader => GroupError::NotCoordinator,
            AppendFailure::TooLarge => GroupError::UnknownServerError,
        }
    }
}

/// One record for the partition. A record without a value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// Records to be written as one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    pub ticket: Ticket,
    pub records: Vec<Record>,
}

/// The actions that the runtime must perform. Empty vectors do not allocate.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Effects {
    /// Must be written in this order.
    pub appends: Vec<Append>,
    pub responses: Vec<(RequestToken, Response)>,
}

impl Effects {
    pub(crate) fn respond(&mut self, token: RequestToken, response: Response) {
        self.responses.push((token, response));
    }
}
