//! Reads referenced batches back from their segments at startup, so that the replay applies them
//! like inline ones.
//!
//! Opening a partition protects its extents from truncation and starts reading them. Until all are
//! read, the Raft groups' entries are deferred from the first reference on (`leadership.rs`).
//!
//! A batch that is missing or corrupt keeps its offsets and its producer's sequence, and reads of it
//! fail as in any corrupt segment. A file that cannot be read stops the start, as a WAL file does:
//! the records may be intact, and continuing without them would make the loss permanent.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use context::Sharded;
use local_store::log::{Extents, LogError};
use metadata::{PartitionId, RaftGroupId};
use raft_group::{Committed, EntryKind, RecoveredGroup};
use record::{BatchHeader, BatchView};
use runtime::sync::Semaphore;
use runtime::task::Class;

use super::reference::ExtentRef;
use crate::pace::Pace;
use crate::shard::{Partition, ReplicaShard};

/// The most partitions whose extents are read at a time.
const CONCURRENT_READS_MAX: usize = 16;

/// Why the batches that the WAL refers to cannot be recovered.
#[derive(Debug, thiserror::Error)]
#[error(
    "failed to recover acknowledged records from a segment ({0}); make the file accessible again, or \
     remove it to continue without its records"
)]
pub struct UnreadableExtent(LogError);

/// The progress of a shard's replay.
pub(super) struct ReplayState {
    /// The references in the recovered Raft logs, until their partition is opened.
    references: RefCell<BTreeMap<(PartitionId, RaftGroupId), Vec<ExtentRef>>>,
    /// The number of partitions whose extents are not read yet.
    loading: Cell<usize>,
    reads: Semaphore,
    failure: Cell<Option<LogError>>,
    has_corrupt_batches: Cell<bool>,
}

impl Default for ReplayState {
    fn default() -> ReplayState {
        ReplayState {
            references: RefCell::default(),
            loading: Cell::new(0),
            reads: Semaphore::new(CONCURRENT_READS_MAX),
            failure: Cell::new(None),
            has_corrupt_batches: Cell::new(false),
        }
    }
}

/// Recovers the batches that the WAL refers to.
#[derive(Clone, Copy)]
pub struct ExtentReplay<'a> {
    pub(crate) shard: &'a Rc<ReplicaShard>,
}

impl ExtentReplay<'_> {
    /// Collects the references of a recovered group.
    pub(crate) fn collect(self, group: &RecoveredGroup) {
        let mut references = self.shard.extents.replay.references.borrow_mut();
        for (.., payload) in group.entries().filter(|(_, kind, _)| *kind == EntryKind::ExtentRef) {
            let reference = ExtentRef::decode(payload)
                .unwrap_or_else(|e| panic!("{e}: written by another version?"));
            references.entry((reference.partition, group.raft_group)).or_default().push(reference);
        }
    }

    /// Whether the recovered log of `group` refers to batches of a partition that is not open yet.
    pub(crate) fn refers_to(self, id: PartitionId, group: RaftGroupId) -> bool {
        self.shard.extents.replay.references.borrow().contains_key(&(id, group))
    }

    /// Starts reading the extents of a partition that was just opened.
    pub(crate) fn partition_opened(self, partition: &Rc<Partition>) {
        let replay = &self.shard.extents.replay;
        let (group, end) = {
            let state = partition.state.borrow();
            (state.group(), state.high_watermark())
        };
        let mut references =
            replay.references.borrow_mut().remove(&(partition.id, group)).unwrap_or_default();
        references.retain(|reference| reference.end_offset() > end);
        let Some(last) = references.last() else { return };
        Extents::of(&partition.log).restore(last.end(), last.end_offset());
        replay.loading.update(|count| count + 1);
        let partition = partition.clone();
        self.shard.spawn(Class::Latency, |shard| async move {
            let replay = &shard.extents.replay;
            match shard.extent_replay().load(&partition, &references).await {
                Err(error) if shard.still_has(&partition) => replay.failure.set(Some(error)),
                _ => replay.loading.update(|count| count - 1),
            }
            if replay.loading.get() == 0 {
                shard.leadership().apply_held();
            }
            shard.extents.progress.notify_waiters();
        });
    }

    async fn load(
        self,
        partition: &Rc<Partition>,
        references: &[ExtentRef],
    ) -> Result<(), LogError> {
        let _read = self.shard.extents.replay.reads.acquire(1).await;
        if !partition.drive().is_online() {
            return Err(LogError::Offline { dir: partition.log.dir().to_path_buf() });
        }
        let (mut corrupt, end) = (Vec::new(), partition.state.borrow().high_watermark());
        for reference in references {
            let mut rest =
                Extents::of(&partition.log).read(reference.start, reference.bytes()).await?;
            if !self.shard.still_has(partition) {
                return Ok(());
            }
            for (header, header_bytes) in &reference.headers {
                let mut batch = rest.split_to(header.size.min(rest.len()));
                if header.base_offset < end {
                    continue;
                }
                if !is_intact(&batch, header) {
                    corrupt.push(header);
                    batch = with_header(header_bytes, &batch, header.size);
                }
                self.shard.extent_queues().keep_referenced(partition, header.base_offset, batch);
            }
            runtime::task::yield_if_needed().await;
        }
        if let (Some(first), Some(last)) = (corrupt.first(), corrupt.last())
            && self.shard.still_has(partition)
        {
            tracing::error!(
                dir = %partition.log.dir().display(), batches = corrupt.len(),
                offsets = ?(first.base_offset..last.next_offset()),
                "acknowledged batches are missing or corrupt; reads of them fail with CORRUPT_MESSAGE"
            );
            self.shard.extents.replay.has_corrupt_batches.set(true);
        }
        Ok(())
    }

    /// Whether an entry must wait for batches that are being read.
    pub(crate) fn blocks(self, committed: &Committed) -> bool {
        committed.kind == EntryKind::ExtentRef && self.shard.extents.replay.loading.get() > 0
    }

    /// Waits until the extents of all opened partitions are read.
    ///
    /// # Errors
    /// A segment cannot be read. The node must not start.
    pub async fn wait_loaded(self) -> Result<(), UnreadableExtent> {
        let replay = &self.shard.extents.replay;
        while replay.loading.get() > 0 {
            if let Some(error) = replay.failure.take() {
                return Err(UnreadableExtent(error));
            }
            self.shard.extents.progress.notified().await;
        }
        Ok(())
    }

    /// Ends the replay, once the groups have applied their entries. Corrupt batches leave the tail
    /// cache, whose reads verify no checksum.
    ///
    /// # Errors
    /// They cannot be flushed.
    pub async fn finish(self) -> Result<(), UnreadableExtent> {
        let replay = &self.shard.extents.replay;
        replay.references.take();
        if replay.has_corrupt_batches.take() {
            let _lock = self.shard.maintenance.acquire(1).await;
            self.shard.flusher().flush_to_segments(Pace::Urgent).await.map_err(UnreadableExtent)?;
            self.shard.flusher().evict_to(0);
        }
        Ok(())
    }
}

fn is_intact(batch: &[u8], header: &BatchHeader) -> bool {
    BatchView::parse(batch).is_ok_and(|it| it.header == *header && it.verify_crc().is_ok())
}

/// A batch of `size` bytes with this header and what was found of its records.
fn with_header(header: &[u8], found: &[u8], size: usize) -> Bytes {
    let mut batch = found.to_vec();
    batch.resize(size, 0);
    batch[..header.len()].copy_from_slice(header);
    batch.into()
}
