//! Derives the entries of a transaction index from batches, and checks stored entries with them.
//!
//! Pure. The index has no checksum and no end marker, so a lost or changed entry shows only in
//! comparison with the markers. Kafka does not check this.

use std::collections::{BTreeMap, VecDeque};

use record::{BatchHeader, EndTxnMarker};

use super::open_transactions::OpenTransactions;
use super::txn_index::AbortedTransaction;

/// The number of producers whose last marker is remembered. Forgetting one weakens the check of
/// its next entry, and never rejects a valid one.
const MARKERS_MAX: usize = 16_384;

/// An index entry that is missing, or that the batches contradict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mismatch {
    /// The batch at which it showed.
    pub offset: i64,
    /// The batches from this offset on suffice to correct it.
    pub evidence_from: i64,
}

impl Mismatch {
    /// For an index that cannot be read at `offset`.
    pub fn at(offset: i64) -> Mismatch {
        Mismatch { offset, evidence_from: offset }
    }

    pub fn reason(&self) -> String {
        format!("the entry for offset {} is missing or wrong", self.offset)
    }
}

/// Receives consecutive batches, in order. Their transactions may have begun earlier.
#[derive(Clone, Debug, Default)]
pub struct TxnIndexCheck {
    /// The stored entries whose markers have not been seen yet.
    listed: VecDeque<AbortedTransaction>,
    open: OpenTransactions,
    /// The offset of each producer's last marker.
    markers: BTreeMap<i64, i64>,
}

impl TxnIndexCheck {
    /// A check of the batches that follow these open transactions.
    pub fn after(open: OpenTransactions) -> TxnIndexCheck {
        TxnIndexCheck { open, ..TxnIndexCheck::default() }
    }

    /// Sets the stored entries from the next batch on.
    pub fn list(&mut self, listed: &[AbortedTransaction]) {
        self.listed = listed.iter().copied().collect();
    }

    /// The first offset of the oldest transaction whose marker has not been seen.
    pub fn first_unstable_offset(&self) -> Option<i64> {
        self.open.first_unstable_offset()
    }

    /// Applies the next batch and returns the entry that it needs: the stored one if the batches
    /// agree with it, since it may cover batches from before the check. Only a control batch needs
    /// its bytes.
    pub fn entry_for(&mut self, header: &BatchHeader, batch: &[u8]) -> Option<AbortedTransaction> {
        let (offset, producer_id) = (header.base_offset, header.producer_id);
        let mut listed = None;
        while let Some(entry) = self.listed.pop_front_if(|it| it.last_offset < header.next_offset())
        {
            listed = Some(entry);
        }
        let derived = self.open.apply(header, batch);
        let marker = header.is_control().then(|| EndTxnMarker::of(batch)).flatten()?;
        if self.markers.len() >= MARKERS_MAX {
            self.markers.clear();
        }
        let previous = self.markers.insert(producer_id, offset).unwrap_or(-1);
        let first_offsets = previous + 1..=derived.map_or(offset, |it| it.first_offset);
        let stable_offset = self.first_unstable_offset().unwrap_or(header.next_offset());
        let agrees = |listed: &AbortedTransaction| {
            !marker.commit
                && (listed.last_offset, listed.producer_id) == (offset, producer_id)
                && first_offsets.contains(&listed.first_offset)
                && listed.last_stable_offset <= stable_offset
        };
        listed.filter(agrees).or(derived)
    }

    /// Like [`TxnIndexCheck::entry_for`], but fails unless the stored entries are the needed ones.
    pub(super) fn accept(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), Mismatch> {
        let offset = header.base_offset;
        let listed = self.listed.front().filter(|it| it.last_offset < header.next_offset());
        let listed = listed.copied();
        let crossed_marker = listed.and_then(|listed| {
            self.markers.get(&header.producer_id).copied().filter(|at| *at >= listed.first_offset)
        });
        let evidence = [self.first_unstable_offset(), crossed_marker];
        let evidence_from = evidence.into_iter().flatten().fold(offset, i64::min);
        match self.entry_for(header, batch) == listed {
            true => Ok(()),
            false => Err(Mismatch { offset, evidence_from }),
        }
    }
}
