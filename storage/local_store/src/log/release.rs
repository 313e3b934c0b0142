//! Gives up a log without touching its files, so that another shard can open them.

use super::error::LogError;
use super::partition_log::Log;

impl Log {
    /// Whether compaction, retention or a repair is changing closed segments.
    pub fn is_under_maintenance(&self) -> bool {
        self.maintenance.try_acquire(1).is_none()
    }

    /// Fails all later operations with [`LogError::Deleted`], waits for the writes in progress, and
    /// closes the descriptors. The files are then in a state that a killed process could have left.
    pub async fn release(&self) {
        self.inner.borrow_mut().failed = Some(LogError::Deleted { dir: self.dir().to_path_buf() });
        let _maintenance = self.maintenance.acquire(1).await;
        let _permit = self.mutation.acquire(1).await;
        self.store.files.close_log(self.id);
    }
}
