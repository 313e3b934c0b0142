//! Ending a transaction: EndTxn, aborts by the coordinator, markers and completion.
//!
//! The outcome of EndTxn when no transaction is open, where a retry carries the epoch before the
//! last bump:
//!
//! | state          | classic           | epoch bump, retry | epoch bump, current epoch |
//! |----------------|-------------------|-------------------|---------------------------|
//! | Empty          | invalid           | fenced            | only an abort is valid    |
//! | CompleteCommit | a commit succeeds | a commit succeeds | only an abort is valid    |
//! | CompleteAbort  | an abort succeeds | an abort succeeds | only an abort is valid    |

use std::sync::Arc;

use coordinator_core::Producer;

use crate::coordinator::Attempt;
use crate::{
    Call, EndCause, Markers, Protocol, Reply, Transaction, TransactionCoordinator,
    TransactionError, TransactionState,
};

impl TransactionCoordinator {
    pub(crate) fn end_transaction(
        &mut self,
        id: &Arc<str>,
        producer: Producer,
        is_commit: bool,
        protocol: Protocol,
    ) -> Attempt {
        let current =
            self.transaction(id).cloned().ok_or(TransactionError::InvalidProducerIdMapping)?;
        let bumps_epoch = protocol == Protocol::EpochBump;
        let is_complete = matches!(
            current.state,
            TransactionState::CompleteCommit | TransactionState::CompleteAbort
        );
        if bumps_epoch && is_complete && current.was_bumped_from(producer) {
            return self.repeat_outcome(id, current, is_commit);
        }
        current.validate(producer)?;
        match current.state {
            TransactionState::Ongoing => {}
            // The producer cannot know whether its writes added a partition.
            _ if bumps_epoch && !is_commit => {}
            _ if !bumps_epoch && is_complete => return self.repeat_outcome(id, current, is_commit),
            _ => return Err(TransactionError::InvalidTxnState),
        }
        let mut next = current.prepared(is_commit, protocol, self.clock.wall_ms);
        let mut next_producer = next.producer;
        if bumps_epoch && current.is_epoch_exhausted() {
            let Some(producer_id) = self.take_producer_id(id) else { return Ok(None) };
            next.next_producer_id = Some(producer_id);
            next_producer = Producer { id: producer_id, epoch: 0 };
        }
        self.store(id, Some(next), Some(EndCause::Producer));
        Ok(Some(Reply::Producer(next_producer)))
    }

    /// Responds to an EndTxn whose transaction is already complete.
    fn repeat_outcome(&mut self, id: &Arc<str>, current: Transaction, is_commit: bool) -> Attempt {
        if is_commit != (current.state == TransactionState::CompleteCommit) {
            return Err(TransactionError::InvalidTxnState);
        }
        if current.producer.epoch < i16::MAX {
            return Ok(Some(Reply::Producer(current.producer)));
        }
        // A timeout used the last epoch, which no producer may have.
        let Some(producer_id) = self.take_producer_id(id) else { return Ok(None) };
        let next = current.with_producer_id(producer_id);
        let producer = next.producer;
        self.store(id, Some(next), None);
        Ok(Some(Reply::Producer(producer)))
    }

    /// Aborts the ongoing transaction. The markers carry a higher epoch, so that its partitions
    /// reject the producer's further writes.
    pub(crate) fn fence(&mut self, id: &Arc<str>, cause: EndCause) {
        let Some(current) = self.transaction(id) else { return };
        let next = current.prepared(false, Protocol::EpochBump, self.clock.wall_ms);
        self.store(id, Some(next), Some(cause));
    }

    /// Starts to write the markers of a transaction whose `Prepare` record is committed.
    pub(crate) fn write_markers(&mut self, id: &Arc<str>, cause: Option<EndCause>) {
        let Some(current) = self.transaction(id) else { return };
        assert!(current.state.is_prepared(), "markers requested in state {:?}", current.state);
        let markers = Markers {
            transactional_id: id.clone(),
            producer: current.producer,
            is_commit: current.state == TransactionState::PrepareCommit,
            protocol: current.protocol,
            partitions: current.partitions.clone(),
            decided_ms: current.update_ms,
            cause,
        };
        if self.writing_markers.insert(id.clone()) {
            self.effects.calls.push(Call::WriteMarkers(markers));
        }
    }

    /// Completes a transaction whose markers are written.
    pub(crate) fn complete(&mut self, id: &Arc<str>) {
        self.writing_markers.remove(id);
        let Some(current) = self.transaction(id) else { return };
        assert!(current.state.is_prepared(), "markers written in state {:?}", current.state);
        let next = current.completed(self.clock.wall_ms);
        self.store(id, Some(next), None);
    }
}
