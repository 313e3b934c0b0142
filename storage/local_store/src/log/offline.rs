//! Taking a log offline when its files fail, reopening it, and releasing it to another shard.
//!
//! An offline log rejects every write. It reopens at its last synced state, exactly as it would
//! after a crash: anything written later is truncated, and the caller appends it again. That also
//! makes a failed sync recoverable, because no page whose fate is unknown is trusted.

use super::partition_log::{Inner, Log};
use super::state::LogState;

impl Log {
    /// Closes the log's files and fails every write with `LogError::Offline` until [`Log::reopen`].
    pub fn take_offline(&self) {
        self.dir.take_offline();
    }

    /// Whether the log is between [`Log::take_offline`] and [`Log::reopen`].
    pub fn is_offline(&self) -> bool {
        self.dir.is_offline()
    }

    /// The newest state that is known to be durable in the log's files.
    pub fn synced_state(&self) -> LogState {
        self.inner.borrow().synced
    }

    /// The end offset in the last durable checkpoint.
    pub fn checkpointed_end(&self) -> i64 {
        self.inner.borrow().checkpointed.end_offset()
    }

    /// Takes the log offline and makes it reopen empty at `offset`. The caller must checkpoint
    /// [`Log::synced_state`] before it reopens the log, which removes the old segments.
    pub fn discard_until(&self, offset: i64) {
        self.take_offline();
        self.inner.borrow_mut().synced = LogState::new(offset, runtime::time::wall_clock_ms());
    }

    /// Reopens an offline log at [`Log::synced_state`], which a durable checkpoint must hold.
    /// Touches no file, and does nothing if the log is not offline.
    pub async fn reopen(&self) {
        let _maintenance = self.maintenance.acquire(1).await;
        let _permit = self.mutation.acquire(1).await;
        if !self.is_offline() {
            return;
        }
        let start = self.log_start_offset();
        self.dir.reopen();
        {
            let mut inner = self.inner.borrow_mut();
            let new = Inner::new(inner.config.clone(), inner.segments.reopened_at(inner.synced));
            let protected = std::mem::take(&mut inner.protected);
            let compacted_end = inner.compacted_end.max(new.compacted_end);
            *inner = Inner { surplus: inner.surplus.take(), protected, compacted_end, ..new };
        }
        self.delete_before(start);
    }

    /// Whether compaction, retention or a repair is changing closed segments.
    pub fn is_under_maintenance(&self) -> bool {
        self.maintenance.try_acquire(1).is_none()
    }

    /// Fails all later operations with `LogError::Deleted`, waits for the writes in progress, and
    /// closes the descriptors. The files are then in a state that a killed process could have left.
    pub async fn release(&self) {
        self.dir.mark_deleted();
        let _maintenance = self.maintenance.acquire(1).await;
        let _permit = self.mutation.acquire(1).await;
        self.dir.close_files();
    }
}
