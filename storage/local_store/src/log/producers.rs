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
use super::partition_log::Log;
use super::producer_snapshot::ProducerEntries;
use super::segment_scan::SegmentScan;

/// The maximum number of segment bytes read to rebuild a snapshot.
const REBUILD_BYTES_MAX: u64 = 16 << 20;
/// Read size when producers are rebuilt from a segment.
const REBUILD_READ_BYTES: usize = 1 << 20;

/// The producers at the end of a log.
#[derive(Default)]
pub(super) struct Producers {
    entries: ProducerEntries,
    /// Producers last active before this time may be missing; `None` if the state is complete.
    missing_before_ms: Option<i64>,
}

impl Producers {
    /// The state of a log whose existing producers have not been loaded.
    pub fn unknown(now_ms: i64) -> Producers {
        Producers { entries: ProducerEntries::default(), missing_before_ms: Some(now_ms) }
    }

    /// A complete producer state.
    pub fn known(entries: ProducerEntries) -> Producers {
        Producers { entries, missing_before_ms: None }
    }

    /// Applies the next batch of the log.
    pub fn apply(&mut self, batch: &BatchView<'_>) -> Result<(), BatchError> {
        self.entries.apply(batch)
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Drops producers inactive since `before_ms`. The state becomes complete once all missing
    /// producers would have expired too.
    fn expire(&mut self, before_ms: i64) {
        self.entries.expire(before_ms);
        self.missing_before_ms = self.missing_before_ms.filter(|missing| *missing > before_ms);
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
        let mut inner = self.inner.borrow_mut();
        if !inner.producers.is_empty() {
            inner.producers = Producers::unknown(now_ms);
        }
    }

    /// Writes the snapshot for `offset`, the log end offset, if the producer state is complete or
    /// cheap to rebuild. The caller holds the lock.
    pub(super) async fn write_snapshot(&self, offset: i64, now_ms: i64) -> Result<(), LogError> {
        if !self.expire_producers(now_ms) {
            let Some(found) = self.rebuild_producers().await? else { return Ok(()) };
            self.inner.borrow_mut().producers = Producers::known(found);
            self.expire_producers(now_ms);
        }
        self.write_known_producers(offset).await
    }

    /// Like [`Log::write_snapshot`], but never rebuilds the state, which would delay shutdown.
    pub(super) async fn write_last_snapshot(
        &self,
        offset: i64,
        now_ms: i64,
    ) -> Result<(), LogError> {
        match self.expire_producers(now_ms) {
            true => self.write_known_producers(offset).await,
            false => Ok(()),
        }
    }

    /// Applies `producer.id.expiration.ms`. Returns whether the remaining state is complete.
    fn expire_producers(&self, now_ms: i64) -> bool {
        let mut inner = self.inner.borrow_mut();
        let oldest = now_ms.saturating_sub(inner.config.producer_id_expiration_ms);
        inner.producers.expire(oldest);
        inner.producers.missing_before_ms.is_none()
    }

    async fn write_known_producers(&self, offset: i64) -> Result<(), LogError> {
        let bytes = self.inner.borrow().producers.entries.encode();
        let path = self.path(offset, FileKind::Snapshot);
        let file = File::open(&path, &OpenOptions::REPLACE).await;
        let file = file.map_err(LogError::io("create", &path))?;
        let written = file.write_all_at(0, Bytes::from(bytes)).await;
        written.map_err(LogError::io("write", &path))?;
        self.inner.borrow_mut().mark_dirty(offset, FileKind::Snapshot);
        Ok(())
    }

    /// Rebuilds the producer state from the newest snapshot and the segments after it. Returns
    /// `None` if those segments are too large.
    async fn rebuild_producers(&self) -> Result<Option<ProducerEntries>, LogError> {
        let segments = {
            let inner = self.inner.borrow();
            let closed = inner.closed.as_ref().expect("the log is prepared");
            let active = &inner.state.active;
            let closed = closed.iter().map(|segment| (segment.base_offset, segment.bytes));
            closed.chain([(active.base_offset, u64::from(active.log_bytes))]).collect::<Vec<_>>()
        };
        let mut producers = ProducerEntries::default();
        let (mut first, mut bytes) = (0, 0);
        for at in (0..segments.len()).rev() {
            let (base, segment_bytes) = segments[at];
            bytes += segment_bytes;
            if bytes > REBUILD_BYTES_MAX {
                return Ok(None);
            }
            let path = self.path(base, FileKind::Snapshot);
            let Some(snapshot) = read_small(&path).await? else { continue };
            if let Some(decoded) = ProducerEntries::decode(&snapshot) {
                (producers, first) = (decoded, at);
                break;
            }
            tracing::warn!(path = %path.display(), "ignoring corrupt producer snapshot");
        }
        for (base, bytes) in segments[first..].iter().filter(|(_, bytes)| *bytes > 0) {
            let applied = async {
                let (file, path) =
                    (self.open_segment(*base).await?, self.path(*base, FileKind::Log));
                let mut scan = SegmentScan::new(file, path, 0, *bytes, REBUILD_READ_BYTES);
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

    pub(super) async fn remove_loose_snapshot(&self, keep: i64) -> Result<(), LogError> {
        let loose = self.inner.borrow_mut().loose_snapshot.take();
        let Some(offset) = loose.filter(|offset| *offset != keep) else { return Ok(()) };
        let path = self.path(offset, FileKind::Snapshot);
        self.inner.borrow_mut().dirty.remove(&(offset, FileKind::Snapshot));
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
