//! Tracks a log's producers, to write the `.snapshot` files next to its segments.
//!
//! Snapshots are optional, because a broker that starts without one reads the segments instead, so
//! they must not delay writers. After a crash or hibernation, a log knows only the producers seen
//! since. The others are rebuilt from the segments if few bytes must be read; otherwise snapshots
//! are skipped until all unknown producers have expired.

use bytes::Bytes;
use record::{BatchError, BatchView};
use runtime::fs::{File, OpenOptions};

use super::corruption::read_small;
use super::error::LogError;
use super::file_names::FileKind;
use super::log_dir::LogDir;
use super::partition_log::Log;
use super::prepare::REBUILD_READ_BYTES;
use super::producer_snapshot::ProducerEntries;
use super::segment_scan::SegmentScan;
use super::state::LogState;

/// The maximum number of segment bytes read to rebuild a snapshot.
const REBUILD_BYTES_MAX: u64 = 16 << 20;

/// Whether a snapshot of an incomplete producer state is worth reading segments.
#[derive(PartialEq, Eq)]
pub(super) enum Rebuild {
    IfCheap,
    /// It would delay a shutdown.
    Never,
}

/// The producers at the end of a log.
pub(super) struct Producers {
    entries: ProducerEntries,
    /// Producers last active before this time may be missing; `None` if the state is complete.
    missing_before_ms: Option<i64>,
    /// The offset of a snapshot that belongs to no segment, left by a clean shutdown.
    loose_snapshot: Option<i64>,
}

impl Producers {
    /// The state of a log whose existing producers have not been loaded.
    pub fn at(state: &LogState) -> Producers {
        let is_new = state.end_offset == state.active.base_offset && state.closed_bytes == 0;
        let missing_before_ms = (!is_new).then(runtime::time::wall_clock_ms);
        Producers { entries: ProducerEntries::default(), missing_before_ms, loose_snapshot: None }
    }

    /// Loads the snapshot at the end of the log, left by a clean shutdown or the last roll.
    pub fn adopt_snapshot(&mut self, bytes: &[u8], state: &LogState) {
        if let Some(entries) = ProducerEntries::decode(bytes) {
            self.restore(entries);
        }
        if state.end_offset != state.active.base_offset {
            self.loose_snapshot = Some(state.end_offset);
        }
    }

    /// Applies the next batch of the log.
    pub fn apply(&mut self, batch: &BatchView<'_>) -> Result<(), BatchError> {
        self.entries.apply(batch)
    }

    fn restore(&mut self, complete: ProducerEntries) {
        (self.entries, self.missing_before_ms) = (complete, None);
    }

    pub fn evict(&mut self, now_ms: i64) {
        if !self.entries.is_empty() {
            (self.entries, self.missing_before_ms) = (ProducerEntries::default(), Some(now_ms));
        }
    }

    /// Drops producers inactive since `before_ms`. Returns whether the state is complete, as it is
    /// once all missing producers would have expired too.
    fn expire(&mut self, before_ms: i64) -> bool {
        self.entries.expire(before_ms);
        self.missing_before_ms = self.missing_before_ms.filter(|missing| *missing > before_ms);
        self.missing_before_ms.is_none()
    }
}

impl Log {
    /// Forgets producers whose last batch is older than `before_ms`, except in open transactions.
    pub fn forget_producers(&self, before_ms: i64) {
        self.inner.borrow_mut().producers.entries.expire(before_ms);
    }

    /// Drops all producers to free their memory. Snapshots are skipped until those producers have
    /// expired or are rebuilt from the segments.
    pub fn evict_all_producers(&self, now_ms: i64) {
        self.inner.borrow_mut().producers.evict(now_ms);
    }

    /// Writes the snapshot for the log end offset if the producer state is complete, and removes
    /// the one of an earlier shutdown. The caller holds the lock.
    pub(super) async fn write_snapshot(
        &self,
        now_ms: i64,
        rebuild: Rebuild,
    ) -> Result<(), LogError> {
        let LogState { end_offset, active, .. } = self.state();
        let expire = || {
            let oldest = now_ms.saturating_sub(self.config().producer_id_expiration_ms);
            self.inner.borrow_mut().producers.expire(oldest)
        };
        let mut is_complete = expire();
        if !is_complete && rebuild == Rebuild::IfCheap {
            let sizes: Vec<_> = {
                let segments = &self.inner.borrow().segments;
                assert!(segments.is_listed(), "the log is prepared");
                let closed = segments.closed().iter().map(|it| (it.base_offset, it.bytes));
                closed.chain([(active.base_offset, active.log_bytes.into())]).collect()
            };
            if let Some(found) = rebuild_producers(&self.dir, &sizes).await? {
                self.inner.borrow_mut().producers.restore(found);
                is_complete = expire();
            }
        }
        if is_complete {
            let bytes = Bytes::from(self.inner.borrow().producers.entries.encode());
            let path = self.dir.file(end_offset, FileKind::Snapshot);
            let file = File::open(&path, &OpenOptions::REPLACE).await;
            let file = file.map_err(LogError::io("create", &path))?;
            file.write_all_at(0, bytes).await.map_err(LogError::io("write", &path))?;
            self.dir.update_dirty(|dirty| dirty.mark(end_offset, FileKind::Snapshot));
        }
        let loose = self.inner.borrow_mut().producers.loose_snapshot.take();
        let Some(loose) = loose.filter(|offset| *offset != end_offset) else { return Ok(()) };
        let path = self.dir.file(loose, FileKind::Snapshot);
        self.dir.update_dirty(|dirty| {
            dirty.forget(|base, kind| (base, kind) == (loose, FileKind::Snapshot))
        });
        match runtime::fs::remove_file(&path).await {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(LogError::io("delete", &path)),
        }
    }
}

/// Applies the remaining batches of `scan` to `producers`.
async fn apply_batches(
    scan: &mut SegmentScan,
    producers: &mut ProducerEntries,
) -> Result<(), LogError> {
    while let Some((header, bytes)) = scan.next().await? {
        if header.has_producer_id() {
            let applied = BatchView::parse(&bytes).and_then(|batch| producers.apply(&batch));
            applied.map_err(|error| scan.corrupt(error.to_string()))?;
        }
        runtime::task::yield_if_needed().await;
    }
    Ok(())
}

/// Rebuilds the producer state from the newest snapshot and the segments after it. Returns
/// `None` if those are too large. `segments` are the base offsets and sizes of all.
async fn rebuild_producers(
    dir: &LogDir,
    segments: &[(i64, u64)],
) -> Result<Option<ProducerEntries>, LogError> {
    let mut producers = ProducerEntries::default();
    let (mut first, mut bytes) = (0, 0);
    for at in (0..segments.len()).rev() {
        let (base, segment_bytes) = segments[at];
        bytes += segment_bytes;
        if bytes > REBUILD_BYTES_MAX {
            return Ok(None);
        }
        let path = dir.file(base, FileKind::Snapshot);
        let Some(snapshot) = read_small(&path).await? else { continue };
        if let Some(decoded) = ProducerEntries::decode(&snapshot) {
            (producers, first) = (decoded, at);
            break;
        }
        tracing::warn!(path = %path.display(), "ignoring corrupt producer snapshot");
    }
    for (base, bytes) in segments[first..].iter().filter(|(_, bytes)| *bytes > 0) {
        let applied = async {
            let mut scan = dir.scan(*base, 0..*bytes, REBUILD_READ_BYTES).await?;
            apply_batches(&mut scan, &mut producers).await
        };
        match applied.await {
            Err(error) if error.is_corruption() => {
                tracing::error!(%error, "skipping rest of corrupt segment for producer state");
            }
            applied => applied?,
        }
    }
    Ok(Some(producers))
}
