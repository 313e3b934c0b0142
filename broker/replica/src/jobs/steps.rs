//! Work on an online log that takes many steps. Each step fails once the handle is stale.

use std::ops::Range;
use std::sync::Arc;

use context::drives::{Drive, DriveLease};
use local_store::log::{LogError, Relocation, Repair, RepairChunk, ScrubStep, SegmentScrub};
use runtime::fs::IoClass;

use crate::handles::maintenance::MaintenanceLock;
use crate::jobs::online_log::{OnlineLog, Operation};

/// The verification of one segment.
pub struct LogScrub<'a> {
    pub(super) log: &'a OnlineLog,
    pub(super) segment: SegmentScrub<'a>,
}

impl LogScrub<'_> {
    /// The offset at which the scrub of the next segment begins.
    pub fn end_offset(&self) -> i64 {
        self.segment.end_offset()
    }

    /// Verifies the next bytes.
    pub fn step(&mut self) -> Operation<'_, ScrubStep> {
        self.log.run(self.segment.step())
    }

    /// Verifies the rest of the segment without a pause.
    pub async fn finish(mut self) -> Result<(), LogError> {
        while !self.step().await?.is_done {
            runtime::task::yield_if_needed().await;
        }
        Ok(())
    }
}

/// The replacement of corrupt segments. Until it is dropped, compaction and retention wait.
#[must_use]
pub struct LogRepair<'a> {
    pub(super) log: &'a OnlineLog,
    pub(super) repair: Repair<'a>,
}

impl LogRepair<'_> {
    /// The offsets of the segments that it rewrites.
    pub fn offsets(&self) -> Range<i64> {
        self.repair.offsets()
    }

    /// Rewrites the segments from `source`, as [`Repair::run`] describes. Returns the bytes written.
    pub async fn run<E: From<LogError>>(
        self,
        mut source: impl AsyncFnMut(Range<i64>) -> Result<RepairChunk, E>,
    ) -> Result<u64, E> {
        let LogRepair { log, repair } = self;
        let checked = async |offsets| {
            let chunk = source(offsets).await;
            log.check()?;
            chunk
        };
        repair.run(checked).await
    }
}

/// A copy of the log on another drive. It ends with a switch, [`LogRelocation::keep`] or
/// [`LogRelocation::abort`].
#[must_use]
pub struct LogRelocation<'a> {
    pub(super) log: &'a OnlineLog,
    pub(super) to: Arc<Drive>,
    pub(super) copy: Relocation,
}

impl LogRelocation<'_> {
    /// The bytes of batches that the copy holds.
    pub fn copied_bytes(&self) -> u64 {
        self.copy.copied_bytes()
    }

    /// Begins a pass, and returns the bytes that it has to copy.
    pub fn begin_pass(&mut self) -> Operation<'_, u64> {
        self.log.run(self.copy.begin_pass())
    }

    /// Copies the next bytes, and returns their number; `None` at the end of the pass.
    pub fn step(&mut self) -> Operation<'_, Option<u64>> {
        self.log.run(self.copy.step())
    }

    /// Copies the rest and assigns the replica to the drive. Returns false, and changes nothing,
    /// while another job changes closed segments, or if more than `bytes_max` are left.
    pub fn switch<'a>(&'a mut self, _: &'a MaintenanceLock, bytes_max: u64) -> Operation<'a, bool> {
        Box::pin(async move {
            self.log.check()?;
            // Producers may be waiting for the locks.
            let has_switched = IoClass::Ingest.run(self.copy.finish(bytes_max)).await?;
            // The log is on that drive now, whatever else has happened to the replica.
            if has_switched {
                let partition = self.log.partition();
                partition.assign_drive(DriveLease::new(self.to.clone(), partition.id.topic));
            }
            Ok(has_switched)
        })
    }

    /// Whether the copy has zeros for a block of batches that could not be read.
    pub fn has_met_bad_sector(&self) -> bool {
        self.copy.has_met_bad_sector()
    }

    /// Keeps the unfinished copy as a stray, because its source has failed.
    pub async fn keep(self) -> Result<(), LogError> {
        self.copy.keep().await
    }

    /// Removes the unfinished copy.
    pub async fn abort(self) {
        self.copy.abort().await;
    }
}
