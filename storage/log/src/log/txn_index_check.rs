//! Checks a transaction index against the batches that it describes.
//!
//! The index has no checksum and no end marker, so a lost or changed entry shows only in
//! comparison with the markers. Kafka does not check this.

use std::collections::VecDeque;

use record::{BatchHeader, EndTxnMarker};

use super::open_transactions::OpenTransactions;
use super::txn_index::AbortedTransaction;

/// Receives consecutive batches, in order. Their transactions may have begun earlier.
pub(super) struct TxnIndexCheck {
    /// The entries whose markers have not been seen yet.
    listed: VecDeque<AbortedTransaction>,
    open: OpenTransactions,
}

impl TxnIndexCheck {
    /// `listed` has the entries from the first batch on.
    pub fn new(listed: impl Into<VecDeque<AbortedTransaction>>) -> TxnIndexCheck {
        TxnIndexCheck { listed: listed.into(), open: OpenTransactions::default() }
    }

    /// Accepts the next batch, or returns how the index contradicts it. Only a control batch needs
    /// its bytes.
    pub fn accept(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), String> {
        let offset = header.base_offset;
        let listed = self.listed.pop_front_if(|entry| entry.last_offset < header.next_offset());
        let derived = self.open.apply(header, batch);
        let Some(listed) = listed else {
            return derived
                .map_or(Ok(()), |_| Err(format!("missing the abort at offset {offset}")));
        };
        let is_abort = header.is_control() && EndTxnMarker::of(batch).is_some_and(|it| !it.commit);
        let is_valid = is_abort
            && (listed.last_offset, listed.producer_id) == (offset, header.producer_id)
            && derived.is_none_or(|derived| listed.first_offset <= derived.first_offset);
        match is_valid {
            true => Ok(()),
            false => Err(format!("the entry for offset {} is wrong", listed.last_offset)),
        }
    }
}
