//! Replays the records of a coordinator's partition into its state machine, batch by batch.

use std::rc::Rc;

use coordinator::GroupCoordinator;
use record::{BatchError, BatchView, Codec, Records};

use crate::shard::GroupShard;

/// A state machine that is being built.
pub(crate) struct Replay {
    pub(crate) coordinator: GroupCoordinator,
    /// Records before this offset are deleted, even if their batch still exists.
    pub(crate) log_start_offset: i64,
    /// The offset after the last replayed batch.
    pub(crate) offset: i64,
}

impl Replay {
    /// Replays whole batches.
    ///
    /// # Errors
    /// A batch is corrupt or malformed. The batches before it have been replayed.
    pub(crate) fn batches(
        &mut self,
        shard: &Rc<GroupShard>,
        bytes: &[u8],
    ) -> Result<(), BatchError> {
        for batch in record::batches(bytes) {
            let batch = batch?;
            batch.verify_crc()?;
            if !batch.header.is_control() {
                self.batch(shard, &batch)?;
            }
            self.offset = self.offset.max(batch.header.next_offset());
        }
        Ok(())
    }

    fn batch(&mut self, shard: &Rc<GroupShard>, batch: &BatchView<'_>) -> Result<(), BatchError> {
        match batch.header.attributes.codec()? {
            Codec::None => self.records(batch.records()?),
            codec => {
                let mut scratch = shard.replicas.scratch();
                let plain = scratch.decompressor().decompress(codec, batch.records_bytes())?;
                self.records(Records::new(&batch.header, plain))
            }
        }
    }

    fn records(&mut self, mut records: Records<'_>) -> Result<(), BatchError> {
        while let Some(record) = records.next() {
            let record = record?;
            let offset = records.offset_of(&record);
            let is_there = offset >= self.log_start_offset;
            let Some(key) = record.key.filter(|_| is_there) else { continue };
            match self.coordinator.replay(key, record.value) {
                Ok(true) => {}
                Ok(false) => {
                    tracing::debug!(offset, "skipped a record of an unsupported group type");
                }
                // One corrupt record must not make all groups of the partition unavailable.
                Err(error) => tracing::error!(offset, %error, "failed to decode a group record"),
            }
        }
        Ok(())
    }
}
