//! InitProducerId with a transactional id: a new epoch, which fences earlier producers.

use std::sync::Arc;

use coordinator_core::Producer;

use crate::coordinator::Attempt;
use crate::table::id_bytes;
use crate::{
    EndCause, Reply, Transaction, TransactionCoordinator, TransactionError, TransactionState,
};

impl TransactionCoordinator {
    pub(crate) fn init_producer_id(
        &mut self,
        id: &Arc<str>,
        timeout_ms: i32,
        expected: Option<Producer>,
    ) -> Attempt {
        if !(1..=self.settings.timeout_ms_max).contains(&timeout_ms) {
            return Err(TransactionError::InvalidTransactionTimeout);
        }
        let Some(current) = self.transaction(id).cloned() else {
            return self.create(id, timeout_ms);
        };
        let is_ongoing = current.state == TransactionState::Ongoing;
        // The producer missed the response to its last bump, or a timeout caused that bump.
        let is_retry = !is_ongoing && expected.is_some_and(|it| current.was_bumped_from(it));
        // Kafka aborts the open transaction before it checks the epoch, which lets a fenced
        // producer disrupt its successor.
        if !is_retry && expected.is_some_and(|expected| expected != current.producer) {
            return Err(TransactionError::ProducerFenced);
        }
        if is_ongoing {
            self.fence(id, EndCause::Fenced);
            return Ok(None);
        }
        let mut next = Transaction {
            previous_producer_id: current.previous_producer_id,
            last_epoch: expected.map(|expected| expected.epoch),
            protocol: current.protocol,
            ..Transaction::empty(current.producer, timeout_ms, self.clock.wall_ms)
        };
        match current.producer.epoch {
            epoch if is_retry && epoch < i16::MAX => {}
            _ if current.is_epoch_exhausted() => {
                let Some(producer_id) = self.take_producer_id(id) else { return Ok(None) };
                next = next.with_producer_id(producer_id);
            }
            epoch => next.producer.epoch = epoch + 1,
        }
        let producer = next.producer;
        self.store(id, Some(next), None);
        Ok(Some(Reply::Producer(producer)))
    }

    fn create(&mut self, id: &Arc<str>, timeout_ms: i32) -> Attempt {
        if !self.settings.ids_pool.admits(id_bytes(id), || self.requester.holder_of(id)) {
            return Err(TransactionError::MemoryLimitReached);
        }
        let Some(producer_id) = self.take_producer_id(id) else { return Ok(None) };
        let producer = Producer { id: producer_id, epoch: 0 };
        self.store(id, Some(Transaction::empty(producer, timeout_ms, self.clock.wall_ms)), None);
        Ok(Some(Reply::Producer(producer)))
    }
}
