//! Transitional: wires the features that have not left this crate. Each owner deletes their lines.

use std::rc::{Rc, Weak};

use bytes::Bytes;
use record::BatchHeader;

use crate::copy_buffer::CopyBuffer;
use crate::copy_error::CopyError;
use crate::drives::space::isolates_full_drive;
use crate::observers::ReplicaObserver;
use crate::pace::Pace;
use crate::shard::{Partition, ReplicaShard};

pub(crate) struct PendingFeatures(pub Weak<ReplicaShard>);

impl ReplicaObserver for PendingFeatures {
    fn hosting_started(self: Rc<Self>) {
        let Some(shard) = &self.0.upgrade() else { return };
        crate::offline::start(shard);
        crate::stray_list::start_counting(shard);
        crate::drives::start_drive_tasks(shard);
    }

    fn partition_created(self: Rc<Self>, partition: &Rc<Partition>) {
        self.config_changed(partition);
    }

    fn config_changed(self: Rc<Self>, partition: &Rc<Partition>) {
        let Some(shard) = self.0.upgrade() else { return };
        shard.tiering().track(&partition.state.borrow());
    }

    fn remote_change_committed(self: Rc<Self>, partition: &Rc<Partition>, change: &[u8]) {
        let Some(shard) = self.0.upgrade() else { return };
        shard.tiering().apply(partition, change);
    }
}

impl ReplicaShard {
    /// Starts the background tasks that live as long as the shard.
    pub fn start_pending_features(self: &Rc<Self>) {
        self.observers.add(self);
        self.retention().run_retention();
        self.compactor().run_compaction();
        self.transactions.run_gauges();
        crate::scrubber::Scrubber::spawn(self);
    }

    /// Writes committed batches that bypassed the Raft log directly to the segments, and drops the
    /// older batches from the tail cache. They are not cached: no reader waits for them at the log
    /// end, and they would evict batches that are being read.
    pub async fn store_copied(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        copied: &mut CopyBuffer,
    ) -> Result<(), CopyError> {
        let aborted = self.aborts().for_copy(partition, copied).await;
        let batches = copied.drain();
        if batches.is_empty() {
            return Ok(());
        }
        let _lock = self.maintenance.acquire(1).await;
        if partition.state.borrow().tail().is_dirty() || partition.is_offline() {
            self.flusher.flush_to_segments(Pace::Throttled).await?;
        }
        let (headers, batches): (Vec<BatchHeader>, Vec<Bytes>) = batches.into_iter().unzip();
        let log = partition.flush_log();
        let stored = local_store::log::append_copied(&log, &batches, &aborted).await;
        // The append may have stored only some of the batches.
        let end = log.end_offset();
        let headers = headers.iter().take_while(|batch| batch.last_offset() < end);
        let written = headers.zip(batches.iter().map(|batch| &batch[..]));
        let now_ms = self.producers.clock_ms();
        let freed = partition.state.borrow_mut().commit_stored(written, &aborted, end, now_ms);
        self.producers().bound_copied_producers(partition);
        self.tail_shrank(freed);
        self.segment_flush.schedule_checkpoint();
        match stored {
            Ok(stored) => {
                self.metrics.destaged_bytes.add(stored.bytes);
                Ok(())
            }
            Err(error) => {
                if error.is_disk_full() && !isolates_full_drive(self, partition) {
                    self.disk.found_disk_full();
                } else if error.is_file_failure() || error.is_disk_full() {
                    self.offline().take_offline(partition, &error);
                }
                Err(error.into())
            }
        }
    }

    /// Finishes the deletions that a previous run began; once per node, before startup has settled.
    pub async fn resume_deletions(self: &Rc<Self>) {
        for drive in self.node.drives.online() {
            crate::drives::remove_future_dirs(self, &drive.path).await;
        }
    }
}
