//! Finds the aborted transactions that a `read_committed` consumer must skip (Kafka's
//! `UnifiedLog.collectAbortedTransactions`).
//!
//! A transaction is listed in the segment of its marker, so a search continues past the requested
//! range until an entry shows that the range was stable. Segments without an index cost no I/O.
//! Entries that this process did not derive are verified first (`txn_verification.rs`).

use std::ops::Range;

use futures_util::future::LocalBoxFuture;

use super::error::LogError;
use super::file_names::FileKind;
use super::log_dir::LogDir;
use super::partition_log::Log;
use super::txn_index::{AbortedTransaction, ENTRY_BYTES};
use super::txn_index_rebuild::rebuild_txn_index;
use super::txn_verification::{Verdict, verify};

/// Entries per read of an index file.
const BLOCK_ENTRIES: usize = 256;
/// How often one lookup rebuilds the index of one segment. A rebuild starts from the evidence of
/// the mismatch, and the next mismatch may reach further back.
const REBUILDS_MAX: usize = 8;

/// Whether the entries of an index are known to be in order, which a search relies on.
#[derive(PartialEq, Eq)]
pub(super) enum Order {
    Checked,
    Unchecked,
}

/// The entries that the transaction index of one segment has at one moment.
struct TxnIndex<'a> {
    dir: &'a LogDir,
    base: i64,
    /// The number of entries in the file.
    count: usize,
    /// The bytes that follow them in memory.
    pending: Vec<u8>,
}

impl Log {
    /// The aborted transactions with a batch in `offset..offset_end`, in the order of their
    /// markers. Others that overlap these offsets may be among them; one whose marker is not in the
    /// log yet is not.
    ///
    /// The result covers batches that were read earlier only if [`Log::rewrites`] is unchanged.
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
                if self.inner.borrow().segments.generation() == generation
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
                    return Err(invalid_txn_index(&self.dir, base, mismatch.reason()));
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
            TxnIndex::of(self, place.base_offset)?
                .visit(at..place.end_offset.min(until), visit)
                .await?;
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
        order: Order,
    ) -> Result<Vec<AbortedTransaction>, LogError> {
        if order == Order::Unchecked {
            let (mut next, mut is_ordered) = (base, true);
            let follows = |entry: AbortedTransaction| {
                is_ordered = entry.last_offset >= next;
                next = entry.last_offset + 1;
                is_ordered
            };
            TxnIndex::of(self, base)?.visit(i64::MIN..i64::MAX, follows).await?;
            if !is_ordered || next > self.inner.borrow().segments.end_of(base) {
                return Err(invalid_txn_index(&self.dir, base, "entries are out of order"));
            }
        }
        let mut entries = Vec::new();
        let collect = |entry| {
            entries.push(entry);
            true
        };
        TxnIndex::of(self, base)?.visit(offsets, collect).await?;
        Ok(entries)
    }
}

impl TxnIndex<'_> {
    fn of(log: &Log, base: i64) -> Result<TxnIndex<'_>, LogError> {
        let (dir, segments) = (&log.dir, &log.inner.borrow().segments);
        let active = &segments.state().active;
        let (bytes, pending) = match segments.get(base) {
            Some(closed) => (closed.txn_index_bytes as usize, Vec::new()),
            None if active.base_offset == base => {
                (active.txn_index_bytes as usize, segments.pending().txn_index.clone())
            }
            None => return Err(invalid_txn_index(dir, base, "the segment is gone")),
        };
        Ok(TxnIndex { dir, base, count: (bytes - pending.len()).div_ceil(ENTRY_BYTES), pending })
    }

    /// Passes the entries with markers at `offsets` to `visit`, in order, until it returns false.
    async fn visit(
        &self,
        offsets: Range<i64>,
        mut visit: impl FnMut(AbortedTransaction) -> bool,
    ) -> Result<(), LogError> {
        let (count, mut low, mut high) = (self.count, 0, self.count);
        while high - low > BLOCK_ENTRIES {
            let middle = low + (high - low) / 2;
            match self.read(middle..middle + 1).await?[0].last_offset {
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
            if !visit_all(self.read(block).await?) {
                return Ok(());
            }
        }
        visit_all(self.parse(&self.pending)?);
        Ok(())
    }

    /// Reads the entries with these numbers.
    fn read(
        &self,
        entries: Range<usize>,
    ) -> LocalBoxFuture<'_, Result<Vec<AbortedTransaction>, LogError>> {
        Box::pin(async move {
            let (file, path) = self.dir.open_required(self.base, FileKind::TxnIndex).await?;
            let (position, len) =
                ((entries.start * ENTRY_BYTES) as u64, entries.len() * ENTRY_BYTES);
            let bytes =
                file.read_at(position, len).await.map_err(LogError::read(&path, position))?;
            match bytes.len() < len {
                true => Err(invalid_txn_index(self.dir, self.base, "the file is truncated")),
                false => self.parse(&bytes),
            }
        })
    }

    fn parse(&self, bytes: &[u8]) -> Result<Vec<AbortedTransaction>, LogError> {
        let entries = bytes.chunks(ENTRY_BYTES).map(AbortedTransaction::parse);
        let invalid = || invalid_txn_index(self.dir, self.base, "invalid transaction index entry");
        entries.collect::<Option<_>>().ok_or_else(invalid)
    }
}

pub(super) fn invalid_txn_index(dir: &LogDir, base: i64, reason: impl Into<String>) -> LogError {
    LogError::Corrupt {
        file: dir.file(base, FileKind::TxnIndex),
        position: 0,
        reason: reason.into(),
    }
}
