//! Finds the aborted transactions that a `read_committed` consumer must skip (Kafka's
//! `UnifiedLog.collectAbortedTransactions`).
//!
//! A transaction is listed in the segment of its marker, so a search continues past the requested
//! range until an entry shows that the range was stable. Segments without an index cost no I/O.
//! Entries that this process did not derive are verified first (`txn_verification.rs`).

use futures_util::future::LocalBoxFuture;
use std::ops::Range;

use super::error::LogError;
use super::file_names::FileKind;
use super::partition_log::Log;
use super::segment_check::missing_file;
use super::txn_index::{AbortedTransaction, ENTRY_BYTES};
use super::txn_index_rebuild::rebuild_txn_index;
use super::txn_verification::{Verdict, verify};

/// Entries per read of an index file.
const BLOCK_ENTRIES: usize = 256;
/// How often one lookup rebuilds the index of one segment. A rebuild starts from the evidence of
/// the mismatch, and the next mismatch may reach further back.
const REBUILDS_MAX: usize = 8;

impl Log {
    /// The aborted transactions with a batch in `offset..offset_end`, in the order of their
    /// markers. Others that overlap these offsets may be among them; one whose marker is not in the
    /// log yet is not.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] if lost batches leave the outcome of such a transaction unknown.
    pub fn aborted_transactions(
        &self,
        offset: i64,
        offset_end: i64,
    ) -> LocalBoxFuture<'_, Result<Vec<AbortedTransaction>, LogError>> {
        Box::pin(async move {
            let mut rebuilt = Vec::new();
            loop {
                let generation = self.generation().await?;
                let start = self.log_start_offset();
                let range = offset.max(start)..offset_end;
                let found = self.try_lookup_aborted(range, generation, &mut rebuilt).await;
                // A failed rewrite ends the generation too. Repeating it would use up the
                // rebuilds, and report intact batches as corrupt.
                if let Err(error @ LogError::Io { operation: "write", .. }) = found {
                    return Err(error);
                }
                // Segments that were replaced or deleted meanwhile make the search unreliable.
                let was_deleted = found.is_err() && self.log_start_offset() > start;
                if self.inner.borrow().generation == generation
                    && !was_deleted
                    && let Some(found) = found?
                {
                    return Ok(found);
                }
            }
        })
    }

    /// Returns `None` if the lookup must be repeated. `rebuilt` lists the segments whose indexes
    /// its earlier attempts have rebuilt.
    async fn try_lookup_aborted(
        &self,
        range: Range<i64>,
        generation: u64,
        rebuilt: &mut Vec<i64>,
    ) -> Result<Option<Vec<AbortedTransaction>>, LogError> {
        let is_trusted = || self.inner.borrow().indexes.trust.covers(range.start);
        if is_trusted() {
            match self.search_aborted(&range, i64::MAX).await {
                Err(error) if error.is_corruption() => self.inner.borrow_mut().forget_indexes(),
                found if is_trusted() => return found.map(Some),
                // The search has listed the directory again.
                _ => {}
            }
        }
        match verify(self, &range).await? {
            Verdict::VerifiedUntil(until) => self.search_aborted(&range, until).await.map(Some),
            Verdict::Invalid(base, mismatch) => {
                if rebuilt.iter().filter(|it| **it == base).count() >= REBUILDS_MAX {
                    return Err(self.invalid_txn_index(base, mismatch.reason()));
                }
                rebuilt.push(base);
                rebuild_txn_index(self, base, mismatch, generation).await.map(|_| None)
            }
        }
    }

    /// Searches the entries whose markers lie before `until`.
    async fn search_aborted(
        &self,
        range: &Range<i64>,
        until: i64,
    ) -> Result<Vec<AbortedTransaction>, LogError> {
        let mut found = Vec::new();
        let mut at = range.start;
        while at < self.end_offset().min(until) {
            let place = self.locate(at).await?;
            let mut is_stable = false;
            let visit = |entry: AbortedTransaction| {
                if entry.first_offset < range.end {
                    found.push(entry);
                }
                is_stable = entry.last_stable_offset >= range.end;
                !is_stable
            };
            self.visit_txn_index(place.base_offset, at..place.end_offset.min(until), visit).await?;
            if is_stable {
                break;
            }
            at = place.end_offset;
        }
        Ok(found)
    }

    /// The entries of segment `base` whose markers are at `offsets`.
    pub(super) async fn txn_entries(
        &self,
        base: i64,
        offsets: Range<i64>,
    ) -> Result<Vec<AbortedTransaction>, LogError> {
        let mut entries = Vec::new();
        let collect = |entry| {
            entries.push(entry);
            true
        };
        self.visit_txn_index(base, offsets, collect).await?;
        Ok(entries)
    }

    /// Fails unless all entries of segment `base` are in order, which a search relies on.
    pub(super) async fn check_abort_order(&self, base: i64) -> Result<(), LogError> {
        let (mut next, mut is_ordered) = (base, true);
        let follows = |entry: AbortedTransaction| {
            is_ordered = entry.last_offset >= next;
            next = entry.last_offset + 1;
            is_ordered
        };
        self.visit_txn_index(base, i64::MIN..i64::MAX, follows).await?;
        let end_offset = self.inner.borrow().segment_after(base);
        match is_ordered && next <= end_offset.unwrap_or(self.end_offset()) {
            true => Ok(()),
            false => Err(self.invalid_txn_index(base, "entries are out of order".to_owned())),
        }
    }

    /// Passes the entries of segment `base` whose markers are at `offsets` to `visit`, in order,
    /// until it returns false.
    async fn visit_txn_index(
        &self,
        base: i64,
        offsets: Range<i64>,
        mut visit: impl FnMut(AbortedTransaction) -> bool,
    ) -> Result<(), LogError> {
        let (written, pending) = {
            let inner = self.inner.borrow();
            match inner.closed_segment(base) {
                Some(closed) => (closed.txn_index_bytes as usize, Vec::new()),
                None if inner.state.active.base_offset == base => {
                    let pending = inner.pending.txn_index.clone();
                    (inner.state.active.txn_index_bytes as usize - pending.len(), pending)
                }
                None => return Err(self.invalid_txn_index(base, "the segment is gone".to_owned())),
            }
        };
        let count = written.div_ceil(ENTRY_BYTES);
        let (mut low, mut high) = (0, count);
        while high - low > BLOCK_ENTRIES {
            let middle = low + (high - low) / 2;
            match self.read_txn_index(base, middle..middle + 1).await?[0].last_offset {
                offset if offset < offsets.start => low = middle + 1,
                _ => high = middle,
            }
        }
        let mut visit_all = |entries: Vec<AbortedTransaction>| {
            let mut from_start = entries.into_iter().filter(|it| it.last_offset >= offsets.start);
            from_start.all(|entry| entry.last_offset < offsets.end && visit(entry))
        };
        for first in (low..count).step_by(BLOCK_ENTRIES) {
            let block = first..count.min(first + BLOCK_ENTRIES);
            if !visit_all(self.read_txn_index(base, block).await?) {
                return Ok(());
            }
        }
        visit_all(self.parse_txn_index(base, &pending)?);
        Ok(())
    }

    /// Reads the entries with these numbers.
    fn read_txn_index(
        &self,
        base: i64,
        entries: Range<usize>,
    ) -> LocalBoxFuture<'_, Result<Vec<AbortedTransaction>, LogError>> {
        Box::pin(async move {
            let path = self.path(base, FileKind::TxnIndex);
            let key = (self.id, base, FileKind::TxnIndex);
            let file =
                self.store.files.open(key, &path, false).await.map_err(missing_file(&path))?;
            let (position, len) =
                ((entries.start * ENTRY_BYTES) as u64, entries.len() * ENTRY_BYTES);
            let bytes =
                file.read_at(position, len).await.map_err(LogError::read(&path, position))?;
            match bytes.len() < len {
                true => Err(self.invalid_txn_index(base, "the file is truncated".to_owned())),
                false => self.parse_txn_index(base, &bytes),
            }
        })
    }

    fn parse_txn_index(
        &self,
        base: i64,
        bytes: &[u8],
    ) -> Result<Vec<AbortedTransaction>, LogError> {
        let entries = bytes.chunks(ENTRY_BYTES).map(AbortedTransaction::parse);
        let invalid = || self.invalid_txn_index(base, "invalid transaction index entry".to_owned());
        entries.collect::<Option<_>>().ok_or_else(invalid)
    }

    pub(super) fn invalid_txn_index(&self, base: i64, reason: String) -> LogError {
        LogError::Corrupt { file: self.path(base, FileKind::TxnIndex), position: 0, reason }
    }
}
