//! Reads referenced batches back from their segments at startup, so that the replay applies them
//! like inline ones. The extents of groups with several voters differ (`run_replay.rs`).
//!
//! Opening a partition protects its extents from truncation and starts reading them. Until all are
//! read, the Raft groups' entries are deferred from the first reference on
//! (`leadership/tracker.rs`).
//!
//! A batch that is missing or corrupt keeps its offsets and its producer's sequence, and reads of
//! it fail as in any corrupt segment. From format version 13 on, it is a lost range.
//!
//! A file that cannot be read may be intact. It stops the start, as a WAL file does, unless the node
//! has several drives and can record a lost range. The log then protects the file's batches.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use local_store::log::{LogError, LostRange, read_extent};
use metadata::{FormatVersion, Image, PartitionId, RaftGroupId};
use raft_group::{EntryKind, RecoveredGroup};
use runtime::sync::{Notify, Semaphore};
use runtime::task::{self, Class};

use crate::apply::applier::Applier;
use crate::apply::run_replay::{CONCURRENT_READS_MAX, RecoveredRuns, RunReplay};
use crate::extents::queue::ExtentQueues;
use crate::flush::flusher::Flusher;
use crate::format::extent_ref::ExtentRef;
use crate::handles::maintenance::Maintenance;
use crate::partitions::partition::Partition;

/// Why the batches that the WAL refers to cannot be recovered.
#[derive(Debug, thiserror::Error)]
#[error(
    "failed to recover acknowledged records from a segment ({0}); make the file accessible again, or \
     move it aside to continue without its records"
)]
pub struct UnreadableExtent(LogError);

/// What a recovered Raft log refers to in one partition: both, if its group has lost voters.
#[derive(Default)]
struct Referenced {
    runs: RecoveredRuns,
    extents: Vec<ExtentRef>,
}

/// The progress of a shard's replay.
pub(crate) struct ReplayState {
    /// The references in the recovered Raft logs, until their partition is opened.
    references: RefCell<BTreeMap<(PartitionId, RaftGroupId), Referenced>>,
    /// Notified when the reads of a partition have ended.
    progress: Notify,
    reads: Semaphore,
    failure: Cell<Option<LogError>>,
    has_corrupt_batches: Cell<bool>,
}

impl Default for ReplayState {
    fn default() -> ReplayState {
        ReplayState {
            references: RefCell::default(),
            progress: Notify::new(),
            reads: Semaphore::new(CONCURRENT_READS_MAX),
            failure: Cell::new(None),
            has_corrupt_batches: Cell::new(false),
        }
    }
}

/// Recovers the batches that the WAL refers to.
pub struct ExtentReplay {
    pub(crate) maintenance: Maintenance,
    pub(crate) extent_queues: Rc<ExtentQueues>,
    pub(crate) flusher: Rc<Flusher>,
    pub(crate) applier: Rc<Applier>,
    pub(crate) run_replay: Rc<RunReplay>,
    pub(crate) state: ReplayState,
}

impl ExtentReplay {
    /// Collects the references of a recovered group, and reads its runs.
    pub(crate) async fn collect(&self, group: &mut RecoveredGroup) -> Result<(), UnreadableExtent> {
        let recovered = self.run_replay.load(group).await.map_err(UnreadableExtent)?;
        let mut references = self.state.references.borrow_mut();
        for (id, runs) in recovered {
            references.entry((id, group.raft_group)).or_default().runs = runs;
        }
        for (.., payload) in group.entries().filter(|(_, kind, _)| *kind == EntryKind::ExtentRef) {
            let reference = ExtentRef::decode(payload)
                .unwrap_or_else(|e| panic!("{e}: written by another version?"));
            let referenced = references.entry((reference.partition, group.raft_group)).or_default();
            referenced.extents.push(reference);
        }
        Ok(())
    }

    /// Prepares a recovered group for its start with `image`.
    pub(crate) fn group_starts(&self, group: &mut RecoveredGroup, image: &Image) {
        if self.run_replay.settle_lost(group, image) {
            self.state.has_corrupt_batches.set(true);
        }
    }

    /// Whether the recovered log of `group` refers to batches of a partition that is not open yet.
    pub(crate) fn refers_to(&self, id: PartitionId, group: RaftGroupId) -> bool {
        self.state.references.borrow().contains_key(&(id, group))
    }

    /// The offset after the extents of a partition that is not open yet, or 0.
    pub(crate) fn referenced_end(&self, id: PartitionId, group: RaftGroupId) -> i64 {
        let references = self.state.references.borrow();
        references
            .get(&(id, group))
            .and_then(|it| it.extents.last())
            .map_or(0, ExtentRef::end_offset)
    }

    /// Starts reading the extents of a partition that was just opened.
    pub(crate) fn partition_opened(self: &Rc<Self>, partition: &Rc<Partition>) {
        let replay = &self.state;
        let (group, end) = {
            let state = partition.state.borrow();
            (state.group(), state.high_watermark())
        };
        let Referenced { runs, extents: mut references } =
            replay.references.borrow_mut().remove(&(partition.id, group)).unwrap_or_default();
        runs.restore(partition, &self.extent_queues.state);
        references.retain(|reference| reference.end_offset() > end);
        let Some(last) = references.last() else { return };
        partition.log.restore_extent(last.end(), last.end_offset());
        self.applier.begin_loading_extents();
        let (replay, partition) = (self.clone(), partition.clone());
        let load = async move {
            match replay.load(&partition, &references).await {
                Err(error) if partition.is_owned.get() => replay.state.failure.set(Some(error)),
                _ => replay.applier.end_loading_extents(),
            }
            replay.state.progress.notify_waiters();
        };
        task::spawn(Class::Latency, load).detach();
    }

    async fn load(
        &self,
        partition: &Rc<Partition>,
        references: &[ExtentRef],
    ) -> Result<(), LogError> {
        let _read = self.state.reads.acquire(1).await;
        let Applier { shard, images, observers, .. } = &*self.applier;
        let has_ranges = images.current().format_version() >= FormatVersion::V13;
        let (mut corrupt, end) = (Vec::new(), partition.state.borrow().high_watermark());
        for reference in references {
            let dir = partition.log.dir();
            let read = match partition.drive().is_online() {
                true => read_extent(&dir, reference.start, reference.bytes()).await,
                false => Err(LogError::Offline { dir: dir.to_path_buf() }),
            };
            let found = match read {
                Err(_) if has_ranges && shard.node.drives.is_several() => Bytes::new(),
                read => read?,
            };
            if !partition.is_owned.get() {
                return Ok(());
            }
            for (header, batch, is_intact) in reference.batches(found) {
                if header.base_offset < end {
                    continue;
                }
                if !is_intact {
                    corrupt.push(header);
                    if has_ranges {
                        partition.log.protect(LostRange::of(header));
                        observers.records_lost(partition, LostRange::of(header));
                    }
                }
                self.extent_queues.keep_referenced(partition, header.base_offset, batch);
            }
            runtime::task::yield_if_needed().await;
        }
        if let (Some(first), Some(last)) = (corrupt.first(), corrupt.last())
            && partition.is_owned.get()
        {
            tracing::error!(
                dir = %partition.log.dir().display(), batches = corrupt.len(),
                offsets = ?(first.base_offset..last.next_offset()),
                "acknowledged batches are missing or corrupt; reads of them fail until they are restored"
            );
            self.state.has_corrupt_batches.set(true);
        }
        Ok(())
    }

    /// Waits until the extents of all opened partitions are read.
    ///
    /// # Errors
    /// A segment cannot be read. The node must not start.
    pub async fn wait_loaded(&self) -> Result<(), UnreadableExtent> {
        let replay = &self.state;
        while self.applier.loading_extents() > 0 {
            if let Some(error) = replay.failure.take() {
                return Err(UnreadableExtent(error));
            }
            replay.progress.notified().await;
        }
        Ok(())
    }

    /// Ends the replay, once the groups have applied their entries. Corrupt batches leave the tail
    /// cache, whose reads verify no checksum.
    ///
    /// # Errors
    /// They cannot be flushed.
    pub async fn finish(&self) -> Result<(), UnreadableExtent> {
        let replay = &self.state;
        replay.references.take();
        if replay.has_corrupt_batches.take() {
            let lock = self.maintenance.lock().await;
            self.flusher.flush_to_segments(&lock).await.map_err(UnreadableExtent)?;
            self.flusher.evict_all().await;
        }
        Ok(())
    }
}
