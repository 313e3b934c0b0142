//! The steps of a checkpoint that concern partitions: syncing their logs, recording their states,
//! and releasing what the durable checkpoint covers.
//!
//! Lives on: every shard, under the maintenance lock. Every loop yields, because a checkpoint may
//! visit all partitions.

use std::rc::Rc;

use local_store::checkpoint::CheckpointError;
use local_store::log::{Leave, Log, LogState};
use runtime::task::yield_if_slice_used;

use crate::checkpoint::checkpointer::{CheckpointFailure, Checkpointer};
use crate::checkpoint::log_state::{log_checkpoint, within_segments};
use crate::checkpoint::update::CheckpointUpdate;
use crate::format::checkpoint::log_name;
use crate::handles::maintenance::MaintenanceLock;
use crate::partitions::partition::Partition;

impl Checkpointer {
    /// Returns the durable state of each partition's log, except for those that fail.
    pub(crate) async fn sync_logs(
        &self,
        lock: &MaintenanceLock,
        partitions: Vec<Rc<Partition>>,
        leave: Leave,
    ) -> Result<Vec<(Rc<Partition>, Rc<Log>, LogState)>, CheckpointFailure> {
        let mut synced = Vec::with_capacity(partitions.len());
        let (mut unsynced, mut logs) = (Vec::new(), Vec::new());
        for partition in partitions {
            let log = partition.flush_log();
            match log.state_if_synced().filter(|_| leave == Leave::Open || !log.needs_closing()) {
                Some(state) => synced.push((partition, log, state)),
                None => {
                    unsynced.push(partition);
                    logs.push(log);
                }
            }
            yield_if_slice_used().await;
        }
        let states = self.log_store.sync_each(&logs, leave).await?;
        for ((partition, log), state) in unsynced.into_iter().zip(logs).zip(states) {
            match state {
                Ok(state) => synced.push((partition, log, state)),
                Err(error) => self.spills.contain_failure(lock, &partition, error)?,
            }
        }
        Ok(synced)
    }

    /// Passes the synced logs and the carried ones to `update`. Returns the former.
    pub(crate) async fn record_logs(
        &self,
        update: &mut CheckpointUpdate<'_>,
        synced: Vec<(Rc<Partition>, Rc<Log>, LogState)>,
    ) -> Result<Vec<(Rc<Partition>, LogState)>, CheckpointError> {
        let mut recorded = Vec::with_capacity(synced.len());
        for (partition, log, state) in synced {
            // The state of a spill log is meaningless without the spill log. A partition is empty
            // again if its leader has stepped down meanwhile, before the first commit.
            if Rc::ptr_eq(&log, &partition.flush_log()) && partition.is_checkpointed() {
                if partition.is_owned.get() {
                    partition.mark.take();
                }
                let entry = log_checkpoint(&partition, state, update.format);
                update.put(log_name(partition.id), entry).await?;
                recorded.push((partition, state));
            }
            yield_if_slice_used().await;
        }
        let carried = self.state.carried_logs.borrow().clone();
        for (name, log) in carried {
            if !update.has(&name) {
                update.put(name, log).await?;
            }
            yield_if_slice_used().await;
        }
        Ok(recorded)
    }

    /// Follows a durable checkpoint that holds `state`. The partition's mark stays set only if the
    /// partition differs from that checkpoint.
    pub(crate) fn log_checkpointed(&self, partition: &Rc<Partition>, state: LogState) {
        if !partition.is_owned.get() {
            return partition.mark.set();
        }
        let (has_changed, start) =
            (partition.mark.take(), partition.state.borrow().log_start_offset());
        partition.flush_log().mark_checkpointed(&within_segments(state));
        // A replica goes online, or moves while online, only under the maintenance lock.
        partition.extents.is_drive_checkpointed.set(!partition.is_offline());
        partition.state.borrow_mut().release_aborted(state.end_offset);
        partition.follow_log_start();
        // An offline replica keeps its mark, because its spill log sets none.
        if !has_changed
            && partition.state.borrow().log_start_offset() == start
            && !partition.is_offline()
            && partition.log.state_if_synced() == Some(state)
        {
            partition.mark.take();
        }
    }
}
