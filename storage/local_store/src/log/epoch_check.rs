//! Checks a batch's leader epoch, which no checksum covers, and finds the epoch that it should have.
//!
//! Epochs never decrease along a log, and none exceeds the checkpointed latest one. A batch has a
//! wrong epoch if it breaks an order that its two neighbours keep. Its records are intact, so reads
//! correct the epoch, and the scrubber writes it back.
//!
//! `leader-epoch-checkpoint` only decides between a batch and its neighbours. It has no checksum either,
//! and lacks the epochs of repaired offsets, so a comparison with it would condemn valid batches.
//! A wrong epoch that keeps the order is not found; it moves the start of an epoch by one batch.

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use record::BatchHeader;
use record::layout::BATCH_OVERHEAD;
use runtime::Mutant;

use super::error::LogError;
use super::partition_log::Log;

/// The epoch of a batch that no leader has stamped.
const NO_EPOCH: i32 = -1;

/// The headers around a batch, as far as its reader has them.
#[derive(Clone, Copy)]
pub(super) struct Neighbours<'a> {
    pub previous: Option<&'a BatchHeader>,
    pub next: Option<&'a BatchHeader>,
}

impl Log {
    /// The epoch that a verified batch should have, if it has another one.
    pub(super) async fn corrected_epoch(
        &self,
        batch: &BatchHeader,
        known: Neighbours<'_>,
    ) -> Result<Option<i32>, LogError> {
        let epoch = batch.partition_leader_epoch;
        let has_epoch =
            |it: Option<&BatchHeader>| it.is_some_and(|it| it.partition_leader_epoch == epoch);
        if has_epoch(known.previous) || has_epoch(known.next) {
            return Ok(None);
        }

        let state = self.state();
        let ends_log = batch.next_offset() == state.end_offset && epoch == state.latest_epoch;
        if ends_log || Mutant::FlippedEpochServed.is_on() {
            return Ok(None);
        }
        self.compare_with_neighbours(batch).await
    }

    fn compare_with_neighbours<'a>(
        &'a self,
        batch: &'a BatchHeader,
    ) -> LocalBoxFuture<'a, Result<Option<i32>, LogError>> {
        Box::pin(async move {
            let previous = self.neighbours_epoch(batch, batch.base_offset - 1).await?;
            let next = self.neighbours_epoch(batch, batch.next_offset()).await?;
            // A batch that fills a gap may have got an epoch that is too low.
            let lowest = previous.filter(|_| batch.records_count > 0).unwrap_or(NO_EPOCH);
            let possible = lowest..=next.unwrap_or(self.state().latest_epoch);
            if possible.is_empty() || possible.contains(&batch.partition_leader_epoch) {
                return Ok(None);
            }

            let listed = self.leader_epochs().await?.epoch_of(batch.base_offset);
            if listed == Some(batch.partition_leader_epoch) {
                // A neighbour has the wrong epoch.
                return Ok(None);
            }
            let epoch = [listed, previous].into_iter().flatten().find(|it| possible.contains(it));
            Ok(Some(epoch.unwrap_or(*possible.end())))
        })
    }

    /// The epoch of the batch at `offset`, if that is a readable one with records beside `batch`.
    async fn neighbours_epoch(
        &self,
        batch: &BatchHeader,
        offset: i64,
    ) -> Result<Option<i32>, LogError> {
        if !(self.log_start_offset()..self.end_offset()).contains(&offset) {
            return Ok(None);
        }

        let find =
            async { self.scan_from(&self.locate(offset).await?, offset, BATCH_OVERHEAD).await };
        let found = match find.await {
            Ok(found) => found.map(|(_, header)| header),
            Err(LogError::OutOfRange { .. }) => None,
            Err(error) if error.is_corruption() => None,
            Err(error) => return Err(error),
        };
        let found = found.filter(|it| it.records_count > 0 && it.base_offset != batch.base_offset);
        Ok(found.map(|it| it.partition_leader_epoch))
    }
}

/// A copy of `batch` with another leader epoch.
pub(super) fn with_epoch(batch: &[u8], epoch: i32) -> Bytes {
    let base_offset = i64::from_be_bytes(*batch.first_chunk().expect("a batch has a header"));
    let mut corrected = batch.to_vec();
    record::stamp(&mut corrected, base_offset, epoch);
    corrected.into()
}
