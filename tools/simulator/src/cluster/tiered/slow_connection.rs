//! A slow connection to the store that the writes of parts share, and that drops some of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use runtime::time::{Instant, sleep};

/// `millrace.remote.request.timeout.ms` of the nodes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
/// One part takes less than half of the timeout, and three at a time take more than all of it.
const BYTES_PER_TICK: u64 = 100;
const TICK: Duration = Duration::from_millis(100);
/// Every so many writes one fails, so that no upload of more parts succeeds at the first attempt.
const FAILURE_PERIOD: u64 = 5;

/// Each write in progress holds a clone.
#[derive(Clone, Debug, Default)]
pub struct NarrowLink {
    writes: Arc<AtomicU64>,
}

impl NarrowLink {
    /// Returns whether the bytes arrived in time.
    pub async fn carry(self, bytes: usize) -> bool {
        let (began, mut left) = (Instant::now(), bytes as u64);
        let nth = self.writes.fetch_add(1, Ordering::Relaxed) + 1;
        while left > 0 && began.elapsed() < REQUEST_TIMEOUT {
            sleep(TICK).await;
            let sharing = Arc::strong_count(&self.writes) as u64 - 1;
            left = left.saturating_sub(BYTES_PER_TICK / sharing.max(1));
        }
        left == 0 && !nth.is_multiple_of(FAILURE_PERIOD)
    }
}
