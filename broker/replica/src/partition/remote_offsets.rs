//! The remote part of a partition's state. Pure.

use remote_log::RemoteLog;

use crate::partition::PartitionState;

impl PartitionState {
    /// The remote log, if it has segments.
    pub fn remote_segments(&self) -> Option<&RemoteLog> {
        self.remote.as_deref().filter(|remote| remote.end().is_some())
    }

    /// The log start offset that clients see: the first offset in either tier.
    pub fn earliest_offset(&self) -> i64 {
        // A replica that is catching up may know a start beyond its own end.
        let remote = self.remote_segments().map(|it| it.start().min(self.high_watermark()));
        remote.unwrap_or(self.log_start_offset())
    }

    /// The offset after the last uploaded record, if any is retained.
    pub fn remote_end(&self) -> Option<i64> {
        self.remote.as_ref()?.end()
    }

    /// See [`RemoteLog::begun_end`].
    pub fn begun_end(&self) -> Option<i64> {
        self.remote.as_ref()?.begun_end()
    }

    /// Whether the partition has remote segments or may get some. Its log start offset then moves
    /// only through the Raft log, even on a sole replica.
    pub fn is_tiered(&self) -> bool {
        self.config.tiering.is_enabled || self.remote_end().is_some()
    }

    /// The number of committed changes of the remote log.
    pub fn remote_version(&self) -> u64 {
        self.remote.as_ref().map_or(0, |remote| remote.version())
    }
}
