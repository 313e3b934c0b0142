//! A job's handle to the segments and the spill log of an offline replica.
//!
//! Lives on: the shard that owns the partition. The segments are closed until a rebuild reopens them.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use context::drives::DriveLease;
use local_store::log::{
    AbortedTransaction, LogError, Probe, Proof, RenameReason, Retained, append_copied,
};
use runtime::Mutant;
use runtime::time::wall_clock_ms;

use crate::handles::maintenance::MaintenanceLock;
use crate::jobs::online_log::Operation;
use crate::partitions::files::Spill;
use crate::partitions::partition::Partition;
use crate::partitions::proof::{Discard, Obsolete, SpillObsolete};
use crate::spill::spills::Spills;

/// The synced segments have every batch of the spill log.
struct Rebuilt;

impl Proof for Rebuilt {}

/// The logs of an offline replica.
pub struct OfflineLog {
    partition: Rc<Partition>,
    /// The generation of the replica's files when the handle was made.
    generation: u64,
}

impl OfflineLog {
    /// `None` unless the shard owns the replica and it is offline.
    pub fn of(partition: &Rc<Partition>) -> Option<OfflineLog> {
        let generation = partition.files.generation();
        let log = OfflineLog { partition: partition.clone(), generation };
        log.spill().ok().map(|_| log)
    }

    /// The replica.
    pub fn partition(&self) -> &Rc<Partition> {
        &self.partition
    }

    /// The current spill log. Fails if the replica has been removed, replaced or online since the
    /// handle was made.
    pub fn spill(&self) -> Result<Spill, LogError> {
        let files = &self.partition.files;
        self.partition.check_owned()?;
        let spill = files.spill().filter(|_| files.generation() == self.generation);
        spill.ok_or_else(|| LogError::Deleted { dir: self.partition.dir().to_path_buf() })
    }

    fn run<'a, T>(
        &'a self,
        operation: impl Future<Output = Result<T, LogError>> + 'a,
    ) -> Operation<'a, T> {
        Box::pin(async move {
            self.spill()?;
            let result = operation.await;
            self.spill().and(result)
        })
    }

    /// Whether the segments may be reopened after the next checkpoint. Reopening truncates extents,
    /// so that checkpoint must cover their batches.
    pub fn may_reopen(&self) -> bool {
        !self.partition.extents.has_unapplied_reference()
    }

    /// Checks that every file of the segments can be written.
    pub fn probe_files(&self) -> Operation<'_, Probe> {
        self.run(self.partition.log.probe_files())
    }

    /// Reopens the segments at their last sync, which a durable checkpoint must hold. Truncates the
    /// files, or creates the directory. Batches of lost ranges first go to a stray.
    pub fn reopen(&self) -> Operation<'_, ()> {
        self.run(async move {
            self.protect_lost_ranges(&self.spill()?);
            self.partition.log.reopen().await;
            self.spill()?;
            self.partition.log.append(&[], &[]).await.map(drop)
        })
    }

    fn protect_lost_ranges(&self, spill: &Spill) {
        let (log, state) = (&self.partition.log, self.partition.state());
        if log.is_offline() {
            // An unreadable sector must not block the rebuild if a peer has sent its batches, or
            // they are deleted.
            log.unprotect(spill.log.log_start_offset()..spill.log.checkpointed_end());
            if !Mutant::ReopenTruncatesLostRange.is_on() {
                state.lost_ranges().iter().for_each(|range| log.protect(range));
            }
            log.unprotect(0..state.log_start_offset());
        }
    }

    /// Closes the segments, which interrupts a rebuild.
    pub fn close(&self) {
        if self.spill().is_ok() {
            self.partition.log.take_offline();
        }
    }

    /// Closes the segments, and looks for them on a drive that has come back.
    pub fn return_to(&self, drive: DriveLease) -> Result<(), LogError> {
        self.spill()?;
        self.partition.log.take_offline();
        self.partition.assign_drive(drive);
        Ok(())
    }

    /// Closes the segments and makes them reopen empty. A checkpoint must come before that.
    ///
    /// # Panics
    /// If the segments contradict the proof.
    pub fn discard(&self, proof: Discard) -> Result<(), LogError> {
        self.spill()?;
        let Partition { id, log, state, .. } = &*self.partition;
        match proof {
            Discard::Empty { restart_at } => {
                assert_eq!(log.bytes(), 0, "{id:?}: discarding segments that are not empty");
                log.discard_until(restart_at);
            }
            Discard::Expired { restart_at } => {
                let (end, start) = (log.end_offset(), state.borrow().log_start_offset());
                assert!(
                    end.max(restart_at) <= start,
                    "{id:?}: restarting segments that end at {end} at {restart_at}, but the log \
                     start offset is {start}"
                );
                log.discard_until(restart_at);
            }
            Discard::Stale => {
                log.discard_until(0);
                log.all_may_be_surplus();
            }
        }
        Ok(())
    }

    /// Restarts the segments on another drive, at the end of `proof`, and leaves their old
    /// directory alone. A checkpoint must come before they reopen.
    pub fn restart_on(&self, drive: DriveLease, proof: &dyn Obsolete) -> Result<(), LogError> {
        self.spill()?;
        let log = &self.partition.log;
        let restart_at = proof.end_offset();
        self.partition.change_offsets(|state| state.advance_log_start(restart_at));
        log.delete_before(restart_at);
        log.discard_until(restart_at);
        self.partition.assign_drive(drive);
        Ok(())
    }

    /// Appends copied batches to the reopened segments.
    pub fn append<'a>(
        &'a self,
        batches: &'a [Bytes],
        aborted: &'a [AbortedTransaction],
    ) -> Operation<'a, ()> {
        self.run(async move {
            self.partition.note_copy_from(self.partition.log.end_offset());
            append_copied(&self.partition.log, batches, aborted).await.map(drop)
        })
    }

    /// Appends a placeholder for offsets that no replica can supply.
    pub fn append_missing(&self, offsets: Range<i64>) -> Operation<'_, ()> {
        self.run(self.partition.log.append_missing(offsets))
    }

    /// Syncs the reopened segments.
    pub fn sync(&self) -> Operation<'_, ()> {
        self.run(async move { self.partition.log.sync().await.map(drop) })
    }

    /// Syncs the segments, and directs further flushes to them. The spill log is deleted after the
    /// next checkpoint.
    ///
    /// # Panics
    /// If the segments end before the spill log.
    pub fn go_online<'a>(
        &'a self,
        _: &'a MaintenanceLock,
        spills: &'a Spills,
    ) -> Operation<'a, ()> {
        Box::pin(async move {
            let Partition { id, log, state, .. } = &*self.partition;
            self.sync().await?;
            let epochs = log.leader_epochs().await?;
            let (end, spill_end) = (log.end_offset(), self.spill()?.log.end_offset());
            assert!(end >= spill_end, "{id:?}: rebuilt up to {end}, but spilled up to {spill_end}");
            state.borrow_mut().merge_epochs(&epochs);
            spills.detach(&self.partition, RenameReason::deletion(Rebuilt));
            Ok(())
        })
    }

    /// Deletes the front of the spill log, up to the log start offset or the end of `proof`, unless
    /// a rebuild is reading it.
    pub fn trim_spill(&self, proof: Option<&dyn SpillObsolete>) -> Operation<'_, Retained> {
        let stored = proof.map_or(0, SpillObsolete::end_offset);
        self.run(async move {
            let (spill, deleted) = (self.spill()?, self.partition.state().log_start_offset());
            let offset = deleted.max(stored);
            let offset = offset.max(spill.log.log_start_offset()).min(spill.log.end_offset());
            // A rebuild may restart the segments where the spill log starts, and a log start offset
            // may lie within a batch.
            if let Ok(start) = spill.batch_start(offset).await
                && self.partition.log.is_offline()
            {
                self.partition.log.unprotect(spill.log.log_start_offset()..start);
                spill.log.delete_before(start);
            }
            spill.log.apply_retention(wall_clock_ms()).await
        })
    }

    /// Gives up the first batches of a spill log, even of one that cannot be read.
    pub fn give_up_spill(&self, spill: &Spill, proof: &dyn SpillObsolete) {
        let (id, end, spill_end) = (self.partition.id, proof.end_offset(), spill.log.end_offset());
        assert!(
            end <= spill_end,
            "{id:?}: giving up {end} of a spill log that ends at {spill_end}"
        );
        spill.log.delete_before(end);
    }
}
