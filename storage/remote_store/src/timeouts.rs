//! Timeouts that tell a slow store from one that hangs.
//!
//! A download or deletion fails only when it has made no progress for the whole timeout. The
//! progress of a write cannot be observed: the client library does not report it, and socket
//! buffers would hide megabytes of it. A write therefore gets the time that its size needs at the
//! speed of the previous one, and twice as much after a timeout.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

/// The duration of a smaller write is mostly latency, and says nothing about the speed.
const MEASURED_BYTES_MIN: usize = 64 << 10;
/// A write may take this many times as long as the speed of the previous one suggests.
const SLACK: u32 = 3;
/// The slowest write that is waited for: 4 kB/s.
const NANOS_PER_BYTE_MAX: u64 = 250_000;

/// Lets a request postpone its timeout.
#[derive(Clone, Default)]
pub(crate) struct Progress(Arc<Notify>);

impl Progress {
    pub fn note(&self) {
        self.0.notify_one();
    }

    /// The output of `request`, or `None` once it has noted no progress for `limit`.
    pub async fn watch<T>(&self, limit: Duration, request: impl Future<Output = T>) -> Option<T> {
        let stalled =
            async { while tokio::time::timeout(limit, self.0.notified()).await.is_ok() {} };
        match futures_util::future::select(pin!(request), pin!(stalled)).await {
            futures_util::future::Either::Left((output, _)) => Some(output),
            futures_util::future::Either::Right(_) => None,
        }
    }
}

/// The time that the writes of a node are given per byte.
#[derive(Default)]
pub(crate) struct WriteSpeed {
    nanos_per_byte: AtomicU64,
}

impl WriteSpeed {
    pub fn time_limit(&self, bytes: usize) -> Duration {
        Duration::from_nanos(self.nanos_per_byte.load(Ordering::Relaxed) * bytes as u64)
    }

    pub fn note_success(&self, bytes: usize, took: Duration) {
        self.allow(bytes, took * SLACK);
    }

    pub fn note_timeout(&self, bytes: usize, limit: Duration) {
        self.allow(bytes, limit * 2);
    }

    fn allow(&self, bytes: usize, time: Duration) {
        if bytes >= MEASURED_BYTES_MIN {
            let nanos = (time.as_nanos() / bytes as u128).min(NANOS_PER_BYTE_MAX.into());
            self.nanos_per_byte.store(nanos as u64, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_writes_grows_until_they_succeed_and_shrinks_when_the_store_recovers() {
        let (speed, bytes, second) = (WriteSpeed::default(), 1_000_000, Duration::from_secs(1));
        let limit = || speed.time_limit(bytes).max(30 * second);
        let after_timeouts = [(); 4].map(|()| {
            speed.note_timeout(bytes, limit());
            limit().as_secs()
        });
        assert_eq!(after_timeouts, [60, 120, 240, 250]);
        speed.note_success(bytes, 50 * second);
        speed.note_success(100, second / 100);
        assert_eq!(limit(), 150 * second, "a small write changes nothing");
        speed.note_success(bytes, second);
        assert_eq!(limit(), 30 * second);
    }
}
