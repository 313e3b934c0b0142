//! Rebuilds the transaction index of one segment from the batches (Kafka's `LogSegment.recover`).
//!
//! A transaction may begin in an earlier segment, so the rebuild starts at the nearest point whose
//! open transactions are known: a producer snapshot, the end of the previous rebuild, or the log
//! start. Stored entries that agree with the batches are kept, because they also cover batches that
//! compaction has removed here and that another replica may still serve.
//!
//! Reads and appends continue meanwhile. The new file replaces the old one atomically, and after a
//! crash it is verified like any other (`txn_verification.rs`).

use std::ops::Range;

use runtime::fs;

use super::corruption::read_small;
use super::error::LogError;
use super::file_names::FileKind;
use super::open_transactions::OpenTransactions;
use super::partition_log::Log;
use super::producer_snapshot::ProducerEntries;
use super::replacement::Replacement;
use super::stretch::{Content, Stretch, batches_of};
use super::txn_index::{AbortedTransaction, ENTRY_BYTES};
use super::txn_index_check::{Mismatch, TxnIndexCheck};

/// The transactions after the batches at `offsets`.
pub(super) struct Replay {
    offsets: Range<i64>,
    check: TxnIndexCheck,
}

/// Rebuilds the index of segment `base`, which is closed first if it is active. Returns whether
/// the file was replaced; it is not if the log has left `generation`.
pub(super) async fn rebuild_txn_index(
    log: &Log,
    base: i64,
    mismatch: Mismatch,
    generation: u64,
) -> Result<bool, LogError> {
    let _rebuilding = log.rebuilding.acquire(1).await;
    let Some(end) = close_segment(log, base, generation).await? else { return Ok(false) };
    let path = log.dir.file(base, FileKind::TxnIndex);
    let stored = read_small(&path).await?.unwrap_or_default();
    let mut listed: Vec<_> =
        stored.chunks(ENTRY_BYTES).filter_map(AbortedTransaction::parse).collect();
    listed.sort_by_key(|entry| entry.last_offset);

    let mut replay = Replay::before(log, base, mismatch.evidence_from).await?;
    replay.run(log, base, &[]).await?;
    let mut rebuilt = Vec::new();
    replay.run(log, end, &listed).await?.iter().for_each(|entry| entry.push_to(&mut rebuilt));

    let _permit = log.lock().await?;
    let known_bytes = log.inner.borrow().segments.get(base).map(|it| it.txn_index_bytes);
    let is_current =
        log.inner.borrow().segments.generation() == generation && known_bytes.is_some();
    if !is_current || (stored == rebuilt && known_bytes == Some(rebuilt.len() as u64)) {
        return Ok(false);
    }
    {
        // The state changes first: whichever file an interrupted write leaves is then verified.
        let inner = &mut *log.inner.borrow_mut();
        inner.segments.set_txn_index_bytes(base, rebuilt.len() as u64);
        inner.indexes.trust.distrust_before(end);
    }
    let replacement = Replacement::of_one_file(log);
    let written = fs::write_atomic(&path, &rebuilt).await;
    log.dir.close_segment(base);
    drop(replacement);
    written.map_err(LogError::io("write", &path))?;
    let indexes = &mut log.inner.borrow_mut().indexes;
    indexes.trust.carry_over(generation, generation + 2);
    indexes.last_rebuild = Some(Box::new(replay));
    tracing::warn!(file = %path.display(), "rebuilt a missing or invalid transaction index");
    Ok(true)
}

/// Returns the offset at which segment `base` ends, once it is closed.
async fn close_segment(log: &Log, base: i64, generation: u64) -> Result<Option<i64>, LogError> {
    let _permit = log.lock_prepared().await?;
    if log.inner.borrow().segments.generation() != generation {
        return Ok(None);
    }
    let active = log.state().active;
    if active.base_offset == base && active.log_bytes > 0 {
        log.roll_now().await?;
    }
    let inner = log.inner.borrow();
    Ok(inner.segments.get(base).map(|segment| inner.segments.end_of(segment.base_offset)))
}

impl Replay {
    /// The nearest known state at or before segment `base` that began by `evidence_from`. A
    /// snapshot is not relied on for later offsets: it may have missed a transaction.
    async fn before(log: &Log, base: i64, evidence_from: i64) -> Result<Replay, LogError> {
        let log_start = log.log_start_offset();
        let last = log.inner.borrow_mut().indexes.last_rebuild.take();
        let last = last.filter(|it| (log_start..=base).contains(&it.offsets.end));
        let nearest = match last.filter(|it| it.offsets.start <= evidence_from) {
            Some(last) => *last,
            None => Replay { offsets: log_start..log_start, check: TxnIndexCheck::default() },
        };
        let nearer = nearest.offsets.end + 1..=base.min(evidence_from);
        let bases: Vec<i64> =
            log.inner.borrow().segments.closed().iter().map(|it| it.base_offset).collect();
        for offset in bases.into_iter().rev().filter(|offset| nearer.contains(offset)) {
            let snapshot = read_small(&log.dir.file(offset, FileKind::Snapshot)).await?;
            if let Some(producers) = snapshot.and_then(|bytes| ProducerEntries::decode(&bytes)) {
                let mut open = OpenTransactions::default();
                for producer in producers.iter().filter(|it| it.current_txn_first_offset >= 0) {
                    open.begin(producer.producer_id, producer.current_txn_first_offset);
                }
                return Ok(Replay { offsets: offset..offset, check: TxnIndexCheck::after(open) });
            }
        }
        Ok(nearest)
    }

    /// Applies the batches up to `end`, a segment boundary, and returns the entries that they need.
    async fn run(
        &mut self,
        log: &Log,
        end: i64,
        listed: &[AbortedTransaction],
    ) -> Result<Vec<AbortedTransaction>, LogError> {
        let mut entries = Vec::new();
        while self.offsets.end < end {
            let Stretch { offsets, content } = Stretch::read(log, self.offsets.end).await?;
            let position = |offset| listed.partition_point(|entry| entry.last_offset < offset);
            match content {
                Content::Batches(bytes) => {
                    self.check.list(&listed[position(offsets.start)..position(offsets.end)]);
                    let needed = |(header, batch)| self.check.entry_for(&header, batch);
                    entries.extend(batches_of(&bytes).filter_map(needed));
                }
                Content::CorruptData(_) => {}
                // A later marker may belong to another transaction of the same producer.
                Content::Lost(_) => self.check = TxnIndexCheck::default(),
            }
            self.offsets.end = offsets.end;
            runtime::task::yield_if_needed().await;
        }
        Ok(entries)
    }
}
