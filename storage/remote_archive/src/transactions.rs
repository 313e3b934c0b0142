//! Replaces the markers that are lost, so that the producer's next marker does not end the wrong
//! transaction.
//!
//! The indexes show how each transaction ended. An aborted one gets its marker back at the original
//! offset. The offset of a commit marker is not recorded, so committed transactions end at other
//! lost offsets. That may be too early, which is harmless: their later batches form a transaction
//! that the original marker commits.
//!
//! Leaving out the aborted batches instead would not do. An earlier run, which stopped at the loss,
//! may have restored them already.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use record::{BatchHeader, EndTxnMarker};

use crate::objects::ArchiveError;
use crate::pieces::{Batch, Piece, Pieces};

struct Open {
    /// The header of its latest batch.
    last: BatchHeader,
    /// The offset of its abort marker; `None` if it was committed.
    aborted_at: Option<i64>,
}

/// The open transactions among the batches so far, by producer.
#[derive(Default)]
pub(crate) struct OpenTransactions(BTreeMap<i64, Open>);

impl OpenTransactions {
    /// Takes the next batch that is restored.
    pub fn apply(&mut self, batch: &Batch) {
        let (last, id) = (batch.header, batch.header.producer_id);
        if batch.is_transactional_data() {
            // A committed transaction that did not get its marker back shares the fate of the next.
            let earlier = self.0.get(&id).and_then(|open| open.aborted_at);
            let aborted_at = batch.abort().map(|abort| abort.last_offset).or(earlier);
            self.0.insert(id, Open { last, aborted_at });
        } else if EndTxnMarker::of(&batch.bytes).is_some() {
            self.0.remove(&id);
        }
    }

    /// The markers that take the place of the `lost` offsets, by offset. `later` follows those.
    pub fn replace_markers(
        &mut self,
        lost: Range<i64>,
        later: Pieces<'_>,
    ) -> Result<BTreeMap<i64, Bytes>, ArchiveError> {
        let (mut ends, mut committed) = (BTreeMap::new(), Vec::new());
        for (&id, open) in &self.0 {
            match open.aborted_at {
                Some(offset) if lost.contains(&offset) => _ = ends.insert(offset, id),
                Some(_) => {}
                None => committed.push(id),
            }
        }
        let free = lost.filter(|offset| !ends.contains_key(offset)).take(committed.len());
        let free: Vec<_> = free.collect();
        if (1..committed.len()).contains(&free.len()) {
            committed = by_need(committed, later)?;
        }
        ends.extend(free.into_iter().zip(committed));
        let end = |(offset, id)| Some((offset, self.0.remove(&id)?.marker_at(offset)));
        Ok(ends.into_iter().filter_map(end).collect())
    }
}

impl Open {
    fn marker_at(&self, offset: i64) -> Bytes {
        let BatchHeader { producer_id, producer_epoch, max_timestamp, .. } = self.last;
        let marker = EndTxnMarker { commit: self.aborted_at.is_none(), coordinator_epoch: 0 };
        let mut batch =
            marker.batch(producer_id, producer_epoch, max_timestamp).expect("a marker is small");
        record::stamp(&mut batch, offset, self.last.partition_leader_epoch);
        batch.into()
    }
}

/// Of producers with a committed transaction, first those whose next transaction is aborted, then
/// those that do nothing before the next loss or the end. A later marker commits the others.
fn by_need(mut silent: Vec<i64>, mut later: Pieces<'_>) -> Result<Vec<i64>, ArchiveError> {
    let mut endangered = Vec::new();
    while !silent.is_empty()
        && let Some(Piece::Batch(batch)) = later.next_piece()?
    {
        let is_aborted = match EndTxnMarker::of(&batch.bytes) {
            Some(marker) => !marker.commit,
            None if batch.is_transactional_data() => batch.abort().is_some(),
            None => continue,
        };
        let found = silent.extract_if(.., |id| *id == batch.header.producer_id).next();
        endangered.extend(found.filter(|_| is_aborted));
    }
    Ok([endangered, silent].concat())
}
