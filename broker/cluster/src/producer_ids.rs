//! Allocates producer ids.
//!
//! Lives on: every shard. Producer ids are allocated from the metadata log in blocks, so only one
//! new producer in `PRODUCER_ID_BLOCK` costs a commit. The rest of a block is lost when the process
//! exits (Kafka's `ProducerIdManager`).

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;

use metadata::MetadataRecord;
use runtime::sync::Semaphore;

use crate::metadata_writer::{Change, ChangeError, MetadataWriter};

/// The number of ids that a shard allocates at a time.
const PRODUCER_ID_BLOCK: i64 = 1000;

/// A shard's producer id block.
struct ProducerIdBlock {
    producer_ids: Cell<(i64, i64)>,
    /// Serializes block allocations.
    refill: Semaphore,
}

impl Default for ProducerIdBlock {
    fn default() -> ProducerIdBlock {
        ProducerIdBlock { producer_ids: Cell::new((0, 0)), refill: Semaphore::new(1) }
    }
}

impl ProducerIdBlock {
    fn take_producer_id(&self) -> Option<i64> {
        let (next, end) = self.producer_ids.get();
        if next >= end {
            return None;
        }
        self.producer_ids.set((next + 1, end));
        Some(next)
    }

    fn set_producer_ids(&self, block: Range<i64>) {
        let (_, used) = self.producer_ids.get();
        assert!(used <= block.start, "producer id block {block:?} overlaps the ids below {used}");
        self.producer_ids.set((block.start, block.end));
    }
}

/// Hands out producer ids.
pub struct ProducerIds {
    writer: Rc<MetadataWriter>,
    block: ProducerIdBlock,
}

impl ProducerIds {
    pub(crate) fn new(writer: &Rc<MetadataWriter>) -> Rc<ProducerIds> {
        Rc::new(ProducerIds { writer: writer.clone(), block: ProducerIdBlock::default() })
    }

    /// Allocates a producer id that is never handed out again, even after a restart.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn next_producer_id(&self) -> Result<i64, ChangeError> {
        loop {
            if let Some(id) = self.block.take_producer_id() {
                return Ok(id);
            }
            let _lock = self.block.refill.acquire(1).await;
            if let Some(id) = self.block.take_producer_id() {
                return Ok(id);
            }
            let block = self.writer.change_metadata(|image| {
                let begin = image.next_producer_id;
                let next = begin + PRODUCER_ID_BLOCK;
                let records = vec![MetadataRecord::ProducerIds { next }];
                Change { records, response: begin..next }
            });
            let block = block.await?;
            self.block.set_producer_ids(block);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_allocated_once_and_an_empty_block_yields_none() {
        let block = ProducerIdBlock::default();
        assert_eq!(block.take_producer_id(), None);
        block.set_producer_ids(7..9);
        let ids: Vec<_> = (0..3).map(|_| block.take_producer_id()).collect();
        assert_eq!(ids, [Some(7), Some(8), None]);
        assert_eq!(block.take_producer_id(), None);
    }
}
