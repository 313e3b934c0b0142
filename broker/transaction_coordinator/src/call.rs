//! The outbound calls of a transaction coordinator.

use std::sync::Arc;

use coordinator_core::{Producer, RequestToken};

use crate::{Partitions, Protocol, Response};

/// Work that the runtime does for the coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// Allocates a producer id for a transactional id.
    AllocateProducerId(Arc<str>),
    /// Writes the markers, retrying until every partition has its own or no longer exists.
    WriteMarkers(Markers),
    /// Asks a quorum whether this node still leads the partition. A response that wrote nothing
    /// waits for this, because a deposed coordinator could report success or a fatal error from
    /// stale state.
    ConfirmLeadership(RequestToken, Response),
}

/// The outcome of a [`Call`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallResult {
    /// `None` if no producer id is available now.
    ProducerIdAllocated(Arc<str>, Option<i64>),
    MarkersWritten(Arc<str>),
    /// The response of [`Call::ConfirmLeadership`], or `NotCoordinator`.
    LeadershipChecked(RequestToken, Response),
}

/// The markers that end one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Markers {
    pub transactional_id: Arc<str>,
    pub producer: Producer,
    pub is_commit: bool,
    pub protocol: Protocol,
    pub partitions: Partitions,
    /// When the outcome was decided. A later coordinator finds the same time in the log.
    pub decided_ms: i64,
    /// `None` if the markers may have been written before.
    pub cause: Option<EndCause>,
}

/// Why a transaction ends.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum EndCause {
    /// Its producer committed or aborted it.
    Producer,
    /// InitProducerId aborted it.
    Fenced,
    TimedOut,
}
