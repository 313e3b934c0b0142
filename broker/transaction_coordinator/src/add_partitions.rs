//! Adding partitions to a transaction, and verifying that they were added (KIP-890).

use std::sync::Arc;

use coordinator_core::Producer;

use crate::coordinator::Attempt;
use crate::record::partitions_bytes;
use crate::table::list_bytes;
use crate::{
    Protocol, Reply, TopicPartition, Transaction, TransactionCoordinator, TransactionError,
    TransactionState,
};

impl TransactionCoordinator {
    pub(crate) fn add_partitions(
        &mut self,
        id: &Arc<str>,
        producer: Producer,
        partitions: &[TopicPartition],
        protocol: Protocol,
    ) -> Attempt {
        let current = self.transaction_of(id, producer)?;
        let is_ongoing = current.state == TransactionState::Ongoing;
        if is_ongoing && partitions.iter().all(|(topic, index)| current.contains(topic, *index)) {
            return Ok(Some(Reply::Added));
        }
        let now_ms = self.clock.wall_ms;
        let mut next = Transaction {
            state: TransactionState::Ongoing,
            start_ms: if is_ongoing { current.start_ms } else { now_ms },
            update_ms: now_ms,
            // The producer has used its new epoch, so it no longer retries with the old one.
            last_epoch: None,
            protocol,
            ..current.clone()
        };
        let topics = Arc::make_mut(&mut next.partitions);
        for (topic, index) in partitions {
            topics.entry(topic.clone()).or_default().insert(*index);
        }
        if partitions_bytes(&next.partitions) > self.settings.partitions_bytes_max {
            return Err(TransactionError::TooManyPartitions);
        }
        let more = list_bytes(&next).saturating_sub(list_bytes(current));
        if !self.settings.partitions_pool.admits(more, || self.table.holder(id)) {
            return Err(TransactionError::MemoryLimitReached);
        }
        self.store(id, Some(next), None);
        Ok(Some(Reply::Added))
    }

    pub(crate) fn verify_partitions(
        &self,
        id: &str,
        producer: Producer,
        partitions: &[TopicPartition],
    ) -> Attempt {
        let current = self.transaction_of(id, producer)?;
        let verified = partitions.iter().map(|(topic, index)| current.contains(topic, *index));
        Ok(Some(Reply::Verified(verified.collect())))
    }

    fn transaction_of(
        &self,
        id: &str,
        producer: Producer,
    ) -> Result<&Transaction, TransactionError> {
        let current = self.transaction(id).ok_or(TransactionError::InvalidProducerIdMapping)?;
        current.validate(producer).map(|()| current)
    }
}
