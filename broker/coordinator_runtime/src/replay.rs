//! Replays the records of a coordinator's partition into its state machine, batch by batch.

use std::cell::RefCell;

use coordinator_core::{Producer, ReplayedRecord, StateMachine};
use record::{BatchError, BatchView, Codec, EndTxnMarker, Records, Scratch};

use crate::Coordinator;

/// A state machine that is being built.
pub(crate) struct Replay<S: Coordinator> {
    pub(crate) coordinator: S::Machine,
    /// Records before this offset are deleted, even if their batch still exists.
    pub(crate) log_start_offset: i64,
    /// The offset after the last replayed batch.
    pub(crate) offset: i64,
}

impl<S: Coordinator> Replay<S> {
    /// Replays whole batches.
    ///
    /// # Errors
    /// A batch is corrupt or malformed. The batches before it have been replayed.
    pub(crate) async fn batches(
        &mut self,
        scratch: &RefCell<Scratch>,
        bytes: &[u8],
    ) -> Result<(), BatchError> {
        for batch in record::batches(bytes) {
            let batch = batch?;
            batch.verify_crc()?;
            match batch.header.attributes.codec()? {
                Codec::None => self.records(&batch, batch.records()?)?,
                codec => {
                    let mut scratch = scratch.borrow_mut();
                    let plain = scratch.decompressor().decompress(codec, batch.records_bytes())?;
                    self.records(&batch, Records::new(&batch.header, plain))?;
                }
            }
            self.offset = self.offset.max(batch.header.next_offset());
            runtime::task::yield_if_slice_used().await;
        }
        Ok(())
    }

    fn records(
        &mut self,
        batch: &BatchView<'_>,
        mut records: Records<'_>,
    ) -> Result<(), BatchError> {
        let header = &batch.header;
        let producer = Producer { id: header.producer_id, epoch: header.producer_epoch };
        while let Some(record) = records.next() {
            let record = record?;
            let (offset, value) = (records.offset_of(&record), record.value);
            let Some(key) = record.key.filter(|_| offset >= self.log_start_offset) else {
                continue;
            };
            if !header.is_control() {
                let producer = header.is_transactional().then_some(producer);
                self.record(ReplayedRecord { offset, producer, key, value });
            } else if let Some(marker) = EndTxnMarker::parse(key, value.unwrap_or_default()) {
                self.coordinator.end_marker(producer, marker.commit);
            }
        }
        Ok(())
    }

    fn record(&mut self, record: ReplayedRecord<'_>) {
        let (topic, offset) = (S::TOPIC, record.offset);
        match self.coordinator.replay(record) {
            Ok(true) => {}
            Ok(false) => tracing::debug!(topic, offset, "skipped a record of an unknown type"),
            // One corrupt record must not make the whole partition unavailable.
            Err(error) => {
                tracing::error!(topic, offset, %error, "failed to decode a coordinator record");
            }
        }
    }
}
