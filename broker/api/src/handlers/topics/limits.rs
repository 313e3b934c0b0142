//! Size and time limits for requests that create partitions.

use std::time::Duration;

/// Maximum number of partitions that one request may create.
pub const NEW_PARTITIONS_MAX: usize = 10_000;

/// Maximum time that a response waits for the leaders of new partitions. New Raft groups elect a
/// leader in a fraction of it, unless a majority is offline.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(1);

/// How long a request with this timeout waits for the leaders of new partitions.
pub fn leader_wait_timeout(timeout_ms: i32) -> Duration {
    LEADER_WAIT_MAX.min(Duration::from_millis(timeout_ms.max(0) as u64))
}
