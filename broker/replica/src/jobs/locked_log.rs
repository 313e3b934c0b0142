//! A job's handle for extending a follower by committed batches that bypass the Raft log.
//!
//! Lives on: the shard that owns the partition. The handle holds the maintenance lock, and the
//! replica was flushed when it was made, so the batches continue its segments or its spill log.

use std::rc::Rc;

use bytes::Bytes;
use local_store::log::{AbortedTransaction, append_copied};
use record::BatchHeader;
use runtime::time::wall_clock_ms;

use crate::flush::flusher::Flusher;
use crate::handles::backlog::Backlog;
use crate::handles::maintenance::{Maintenance, MaintenanceLock};
use crate::jobs::online_log::Operation;
use crate::partitions::partition::Partition;
use crate::producers::limiter::ProducerLimiter;
use crate::spill::spills::Spills;

/// Makes [`LockedLog`]s.
pub struct LogLocks {
    pub(crate) maintenance: Maintenance,
    pub(crate) backlog: Rc<Backlog>,
    pub(crate) spills: Rc<Spills>,
    pub(crate) producers: Rc<ProducerLimiter>,
    pub(crate) flusher: Rc<Flusher>,
}

impl LogLocks {
    /// Takes the maintenance lock, and flushes the replica.
    pub fn lock<'a>(&'a self, partition: &'a Rc<Partition>) -> Operation<'a, LockedLog<'a>> {
        Box::pin(async move {
            let lock = self.maintenance.lock().await;
            if partition.state().tail().is_dirty() || partition.is_offline() {
                self.flusher.flush_to_segments(&lock).await?;
            }
            partition.check_owned()?;
            Ok(LockedLog { parts: self, partition, lock })
        })
    }
}

/// The log that a replica is flushed to, while nothing else writes to it.
pub struct LockedLog<'a> {
    parts: &'a LogLocks,
    partition: &'a Rc<Partition>,
    lock: MaintenanceLock,
}

impl LockedLog<'_> {
    /// The lock that it holds.
    pub fn lock(&self) -> &MaintenanceLock {
        &self.lock
    }

    /// Appends the batches and makes them readable, also those that were stored before an error.
    /// Returns the bytes written. The tail cache restarts after them: no reader waits for them at the
    /// log end, and they would evict batches that are being read.
    pub fn append<'a>(
        &'a self,
        batches: Vec<(BatchHeader, Bytes)>,
        aborted: &'a [AbortedTransaction],
    ) -> Operation<'a, u64> {
        Box::pin(async move {
            let (partition, LogLocks { backlog, producers, .. }) = (self.partition, self.parts);
            partition.check_owned()?;
            let (headers, batches): (Vec<BatchHeader>, Vec<Bytes>) = batches.into_iter().unzip();
            let log = partition.flush_log();
            let stored = append_copied(&log, &batches, aborted).await;
            partition.check_owned()?;
            let end = log.end_offset();
            let headers = headers.iter().take_while(|batch| batch.last_offset() < end);
            let written = headers.zip(batches.iter().map(|batch| &batch[..]));
            let now_ms = producers.clock_ms();
            let freed = partition
                .change_offsets(|state| state.commit_stored(written, aborted, end, now_ms));
            producers.bound_copied_producers(partition);
            partition.tail.shrank(freed);
            backlog.schedule_checkpoint();
            Ok(stored?.bytes)
        })
    }

    /// Appends the offsets of `gap`, a batch without records, as missing. Returns false, and
    /// changes nothing, if Raft entries have advanced the partition meanwhile.
    pub fn append_missing<'a>(&'a self, gap: &'a BatchHeader) -> Operation<'a, bool> {
        Box::pin(async move {
            let (partition, end) = (self.partition, gap.next_offset());
            if let Some(spill) = partition.spill() {
                // The skip sets the spill log aside, and no checkpoint syncs it after that.
                spill.log.sync().await?;
            }
            partition.check_owned()?;
            if partition.state().high_watermark() != gap.base_offset {
                return Ok(false);
            }
            if partition.is_offline() {
                self.parts.spills.skip_to(&self.lock, partition, end);
                return Ok(true);
            }
            partition.log.append_missing(gap.base_offset..end).await?;
            partition.check_owned()?;
            let (written, now_ms) = ([(gap, &[][..])], wall_clock_ms());
            let freed =
                partition.change_offsets(|state| state.commit_stored(written, &[], end, now_ms));
            partition.tail.shrank(freed);
            self.parts.backlog.schedule_checkpoint();
            Ok(true)
        })
    }
}
