//! Gives the batches of one partition as they are to be restored.
//!
//! Whatever is lost, no aborted record becomes committed: lost markers are replaced, and the batches
//! of undecided transactions are left out. The result does not depend on the offset at which a
//! reader begins, so a restore may resume anywhere.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use runtime::Mutant;

use crate::archive::Archive;
use crate::objects::ArchiveError;
use crate::partition::ArchivedPartition;
use crate::pieces::{Batch, Piece, Pieces};
use crate::transactions::OpenTransactions;

/// The verified batches of an [`ArchivedPartition`].
pub struct PartitionReader<'a> {
    archive: &'a Archive,
    partition: &'a ArchivedPartition,
    pieces: Pieces<'a>,
    /// Known only to a reader that has read from the partition's start.
    open: Option<OpenTransactions>,
    /// The markers for the last lost offsets.
    markers: BTreeMap<i64, Bytes>,
    /// The markers that follow the partition's end.
    late_markers: &'a [Bytes],
    /// Batches that end before this offset are not returned.
    offset: i64,
}

impl<'a> PartitionReader<'a> {
    pub(crate) fn new(archive: &'a Archive, partition: &'a ArchivedPartition, offset: i64) -> Self {
        let offset = offset.max(partition.start_offset);
        let is_tracking = offset == partition.start_offset && archive.allows_data_loss();
        let (pieces, open) =
            (archive.pieces(partition, offset), is_tracking.then(Default::default));
        let restored = (offset - partition.end_offset).max(0) as usize;
        let late_markers = partition.late_markers.get(restored..).unwrap_or_default();
        let markers = BTreeMap::new();
        PartitionReader { archive, partition, pieces, open, markers, late_markers, offset }
    }

    /// The next batch, or `None` after the last.
    pub fn next_batch(&mut self) -> Result<Option<Bytes>, ArchiveError> {
        Ok(self.next_before_end()?.or_else(|| self.late_markers.split_off_first().cloned()))
    }

    fn next_before_end(&mut self) -> Result<Option<Bytes>, ArchiveError> {
        while self.offset < self.partition.end_offset {
            let (end, bytes) = match self.markers.pop_first() {
                Some((offset, marker)) => (offset + 1, marker),
                None => match self.pieces.next_piece()? {
                    Some(Piece::Batch(batch)) if self.is_undecided(&batch) => continue,
                    Some(Piece::Batch(batch)) => {
                        self.open.iter_mut().for_each(|open| open.apply(&batch));
                        (batch.header.next_offset(), batch.bytes)
                    }
                    Some(Piece::Lost { offsets, error }) => {
                        self.pass_loss(offsets, error)?;
                        continue;
                    }
                    None => return Ok(None),
                },
            };
            if end > self.offset {
                self.offset = end;
                return Ok((end <= self.partition.end_offset).then_some(bytes));
            }
        }
        Ok(None)
    }

    fn is_undecided(&self, batch: &Batch) -> bool {
        let undecided = &self.partition.undecided;
        let is_listed = |abort| undecided.contains(&abort);
        !undecided.is_empty()
            && batch.is_transactional_data()
            && batch.abort().is_some_and(is_listed)
    }

    fn pass_loss(
        &mut self,
        offsets: Range<i64>,
        error: Option<ArchiveError>,
    ) -> Result<(), ArchiveError> {
        let (archive, partition) = (self.archive, self.partition);
        if let Some(error) = error {
            archive.skip(partition.describe(&offsets), error)?;
        }
        if Mutant::RestoreIgnoresLostMarkers.is_on() || Mutant::RestoreSkipsMissingIndex.is_on() {
            return Ok(());
        }
        match &mut self.open {
            Some(open) => {
                let later = archive.pieces(partition, offsets.end);
                self.markers = open.replace_markers(offsets, later)?;
            }
            None => {
                self.pieces = archive.pieces(partition, partition.start_offset);
                self.open = Some(OpenTransactions::default());
            }
        }
        Ok(())
    }
}
