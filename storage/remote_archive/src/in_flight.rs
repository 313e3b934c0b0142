//! Decides the transactions that were in flight at a restore point.
//!
//! The ends of a manifest were read at slightly different instants, so a transaction's markers may be
//! before the end of one partition and after the end of another. A transaction is committed if it was
//! decided by the manifest's time, and all its records are before the ends. That includes every
//! transaction whose group offsets the manifest has. Any other is aborted in all partitions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use record::{BatchHeader, EndTxnMarker};

use crate::archive::Archive;
use crate::objects::ArchiveError;
use crate::partition::ArchivedPartition;
use crate::past::{PartitionPoint, SKEW_MS_MAX};
use crate::pieces::Piece;

/// The producer, epoch and timestamp, which all markers of a transaction share.
type Transaction = (i64, i16, i64);

fn transaction_of(marker: &BatchHeader) -> Transaction {
    (marker.producer_id, marker.producer_epoch, marker.max_timestamp)
}

/// The transactions that committed after a restore point.
#[derive(Clone, Debug, Default)]
pub(crate) struct InFlight(BTreeSet<Transaction>);

impl InFlight {
    /// Reads around the end of a partition. The partition gets the commit markers that follow its end
    /// and may belong to the point; [`InFlight::has`] decides that once all partitions are read.
    pub fn scan(
        &mut self,
        archive: &Archive,
        partition: &mut ArchivedPartition,
        PartitionPoint { then, horizon, .. }: PartitionPoint,
        until_ms: i64,
    ) -> Result<(), ArchiveError> {
        let end = then.end_offset;
        let mut pieces = archive.pieces(partition, then.stable_offset.max(partition.start_offset));
        // The producers with an open transaction. The first offset is given while the transaction may
        // be committed and has no record after the end.
        let (mut open, mut markers) = (BTreeMap::<i64, Option<i64>>::new(), Vec::new());
        let mut seen = BTreeSet::new();
        while pieces.offset() < horizon || open.values().any(Option::is_some) {
            let batch = match pieces.next_piece()? {
                Some(Piece::Batch(batch)) => batch,
                // The reader of the records reports those.
                Some(Piece::Lost { offsets, .. }) if offsets.end <= end => {
                    open.clear();
                    continue;
                }
                Some(Piece::Lost { .. }) | None => break,
            };
            let BatchHeader { producer_id, base_offset, max_timestamp, .. } = batch.header;
            if batch.is_transactional_data() {
                let first = open.entry(producer_id).or_insert(Some(base_offset));
                let is_aborted = batch.abort().is_some_and(|it| !it.is_undecided());
                *first = first.filter(|_| base_offset < end && !is_aborted);
            } else if let Some(marker) = EndTxnMarker::of(&batch.bytes)
                && let Some(first) = open.remove(&producer_id)
                && marker.commit
                && base_offset >= end
            {
                if first.is_some() && max_timestamp <= until_ms {
                    let mut bytes = batch.bytes.to_vec();
                    let epoch = batch.header.partition_leader_epoch;
                    record::stamp(&mut bytes, end + markers.len() as i64, epoch);
                    markers.push(Bytes::from(bytes));
                } else if seen.insert(producer_id)
                    || max_timestamp.abs_diff(until_ms) < SKEW_MS_MAX as u64
                {
                    self.0.insert(transaction_of(&batch.header));
                }
            }
        }
        partition.late_markers = markers;
        partition.decided = open.values().all(Option::is_none).then_some(then);
        for (id, first) in open.into_iter().filter_map(|(id, first)| Some((id, first?))) {
            archive.skip(partition.describe_transaction(id, first), ArchiveError::MarkerMissing)?;
        }
        Ok(())
    }

    /// Whether the transaction of this marker is to be aborted.
    pub fn has(&self, marker: &BatchHeader) -> bool {
        self.0.contains(&transaction_of(marker))
    }

    /// Those that were decided by that time. The others do not stop growing while the cluster runs.
    pub fn decided_by(&self, until_ms: i64) -> Vec<Transaction> {
        self.0.iter().copied().filter(|it| it.2 <= until_ms).collect()
    }
}
