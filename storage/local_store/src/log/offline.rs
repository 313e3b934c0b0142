//! Taking a log offline when its files fail, and reopening it.
//!
//! An offline log rejects every write. It reopens at its last synced state, exactly as it would
//! after a crash: anything written later is truncated, and the caller appends it again. That also
//! makes a failed sync recoverable, because no page whose fate is unknown is trusted.

use super::error::LogError;
use super::partition_log::Log;
use super::state::LogState;

impl Log {
    /// Closes the log's files and fails every write with [`LogError::Offline`] until
    /// [`Log::reopen`].
    pub fn take_offline(&self) {
        self.inner.borrow_mut().failed = Some(LogError::Offline { dir: self.dir().to_path_buf() });
        self.forget_files();
    }

    /// Whether the log is between [`Log::take_offline`] and [`Log::reopen`].
    pub fn is_offline(&self) -> bool {
        matches!(self.inner.borrow().failed, Some(LogError::Offline { .. }))
    }

    /// The newest state that is known to be durable in the log's files.
    pub fn synced_state(&self) -> LogState {
        self.inner.borrow().synced
    }

    /// The end offset in the last durable checkpoint.
    pub fn checkpointed_end(&self) -> i64 {
        self.inner.borrow().checkpointed_end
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
        let (dir, state) = (self.dir().to_path_buf(), self.synced_state());
        let old = Log::open(&self.store, dir, self.topic_id(), self.config(), state);
        self.inner.swap(&old.inner);
        self.forget_files();
        {
            let (old, mut inner) = (old.inner.borrow(), self.inner.borrow_mut());
            // Reads in flight retry. An odd generation would mean a replacement in progress.
            inner.generation = (old.generation | 1) + 1;
            inner.began_dir = old.began_dir;
            inner.surplus_from = old.surplus_from;
            inner.is_surplus_replicated = old.is_surplus_replicated;
            inner.are_extents_ruled_out = old.are_extents_ruled_out;
            inner.replayed = old.replayed.clone();
        }
        self.delete_before(old.log_start_offset());
    }
}
