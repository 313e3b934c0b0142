//! Finds the aborted transactions that a `read_committed` consumer must skip (Kafka's
//! `UnifiedLog.collectAbortedTransactions`).
//!
//! A transaction is listed in the segment of its marker, so a search continues past the requested
//! range until an entry shows that the range was stable. It fails at a missing segment, whose
//! markers are unknown. Segments without an index cost no I/O after the first search.

use futures_util::future::LocalBoxFuture;
use std::ops::Range;

use super::error::LogError;
use super::file_names::FileKind;
use super::partition_log::Log;
use super::read::{SEARCH_BYTES, SegmentReader};
use super::replacement::SegmentSwap;
use super::segment_check::missing_file;
use super::txn_index::{AbortedTransaction, ENTRY_BYTES};

/// Entries per read of an index file.
const BLOCK_ENTRIES: usize = 256;

impl Log {
    /// The aborted transactions that overlap `offset..offset_end`, in the order of their markers.
    /// A transaction whose marker is not in the log yet is not among them.
    pub async fn aborted_transactions(
        &self,
        offset: i64,
        offset_end: i64,
    ) -> Result<Vec<AbortedTransaction>, LogError> {
        TxnIndexReader::of(self)
            .aborted_from(|| offset.max(self.log_start_offset()), offset_end)
            .await
    }
}

/// Reads the transaction indexes of a log.
#[derive(Clone, Copy)]
pub(super) struct TxnIndexReader<'a> {
    log: &'a Log,
}

impl<'a> TxnIndexReader<'a> {
    pub(super) fn of(log: &'a Log) -> Self {
        Self { log }
    }

    /// Like [`Log::aborted_transactions`], from an offset that may precede the log start offset.
    pub(super) async fn aborted_from(
        self,
        offset: impl Fn() -> i64,
        offset_end: i64,
    ) -> Result<Vec<AbortedTransaction>, LogError> {
        loop {
            let generation = SegmentSwap::of(self.log).generation().await?;
            let start = self.log.log_start_offset();
            let found = self.search_aborted(offset()..offset_end).await;
            // Segments that were replaced or deleted meanwhile make the search unreliable.
            let was_deleted = found.is_err() && self.log.log_start_offset() > start;
            if self.log.inner.borrow().generation == generation && !was_deleted {
                return found;
            }
        }
    }

    async fn search_aborted(self, range: Range<i64>) -> Result<Vec<AbortedTransaction>, LogError> {
        let mut found = Vec::new();
        let mut at = range.start;
        while at < self.log.end_offset() {
            let place = SegmentReader::of(self.log).find(at).await?;
            let mut is_stable = false;
            let visit = |entry: AbortedTransaction| {
                if entry.first_offset < range.end {
                    found.push(entry);
                }
                is_stable = entry.last_stable_offset >= range.end;
                !is_stable
            };
            self.visit_txn_index(place.base_offset, at..place.end_offset, visit).await?;
            if is_stable {
                break;
            }
            self.verify_segment_end(place.base_offset).await?;
            at = place.end_offset;
        }
        Ok(found)
    }

    /// The entries of segment `base` whose markers are at `offsets`.
    pub(super) async fn txn_entries(
        self,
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

    /// Passes the entries of segment `base` whose markers are at `offsets` to `visit`, in order,
    /// until it returns false.
    async fn visit_txn_index(
        self,
        base: i64,
        offsets: Range<i64>,
        mut visit: impl FnMut(AbortedTransaction) -> bool,
    ) -> Result<(), LogError> {
        let (written, pending) = {
            let inner = self.log.inner.borrow();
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
        self,
        base: i64,
        entries: Range<usize>,
    ) -> LocalBoxFuture<'a, Result<Vec<AbortedTransaction>, LogError>> {
        Box::pin(async move {
            let path = self.log.path(base, FileKind::TxnIndex);
            let key = (self.log.id, base, FileKind::TxnIndex);
            let file =
                self.log.store.files.open(key, &path, false).await.map_err(missing_file(&path))?;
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

    fn parse_txn_index(self, base: i64, bytes: &[u8]) -> Result<Vec<AbortedTransaction>, LogError> {
        let entries = bytes.chunks(ENTRY_BYTES).map(AbortedTransaction::parse);
        let invalid = || self.invalid_txn_index(base, "invalid transaction index entry".to_owned());
        entries.collect::<Option<_>>().ok_or_else(invalid)
    }

    pub(super) fn invalid_txn_index(self, base: i64, reason: String) -> LogError {
        LogError::Corrupt { file: self.log.path(base, FileKind::TxnIndex), position: 0, reason }
    }

    /// Fails if a closed segment is a placeholder, or if segments are missing after it.
    async fn verify_segment_end(self, base: i64) -> Result<(), LogError> {
        let (segment, place) = {
            let inner = self.log.inner.borrow();
            let Some(segment) = inner.closed_segment(base).filter(|it| !it.is_end_verified) else {
                return Ok(());
            };
            (*segment, inner.place_of(inner.end_of(segment) - 1))
        };
        let last = place.end_offset - 1;
        if segment.is_placeholder() {
            return Err(SegmentReader::of(self.log).ends_before(&place, last));
        }
        match SegmentReader::of(self.log).scan_from(&place, last, SEARCH_BYTES).await {
            Ok(None) => return Err(SegmentReader::of(self.log).ends_before(&place, last)),
            Err(error) if !error.is_corruption() => return Err(error),
            // Corrupt batches do not affect the index.
            Ok(Some(_)) | Err(_) => {}
        }
        let mut inner = self.log.inner.borrow_mut();
        let closed = inner.closed.as_deref_mut().unwrap_or_default();
        if let Ok(at) = closed.binary_search_by_key(&base, |it| it.base_offset) {
            closed[at].is_end_verified = true;
        }
        Ok(())
    }
}
