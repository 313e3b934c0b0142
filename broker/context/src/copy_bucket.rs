//! A token bucket of the replication throttle, which all shards of a node share.
//!
//! Copied bytes add debt, the rate pays it off, and copying stops while the debt exceeds what is paid
//! before the next round. A chunk may therefore exceed one second's quota, and a rate change takes
//! effect at once. A shard takes the lock once per chunk of a throttled copy.

use std::sync::{Mutex, MutexGuard, PoisonError};

use limiter::TokenBucket;
use runtime::time::Instant;

/// The copied bytes of one side that the rate has not paid off yet.
#[derive(Debug, Default)]
pub struct CopyBucket(Mutex<TokenBucket>);

impl CopyBucket {
    /// In seconds. A throttled round ends, and the next one begins about this much later. Allowing
    /// less debt would leave part of the rate unused.
    pub const UNTIL_NEXT_ROUND: f64 = 0.1;

    /// Whether more bytes may be copied now.
    pub fn has_tokens(&self, rate: f64, now: Instant) -> bool {
        let mut bucket = self.lock();
        bucket.refill(rate, 0.0, now.since_origin());
        bucket.time_until(-rate * Self::UNTIL_NEXT_ROUND, rate).is_zero()
    }

    /// Charges copied bytes.
    pub fn add(&self, bytes: usize) {
        self.lock().take(bytes as f64);
    }

    fn lock(&self) -> MutexGuard<'_, TokenBucket> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::CopyBucket;
    use runtime::time::Instant;

    #[test]
    fn the_bucket_refills_at_the_rate_and_a_new_rate_applies_at_once() {
        let (bucket, start) = (CopyBucket::default(), Instant::now());
        assert!(bucket.has_tokens(1000.0, start));
        bucket.add(5000);
        assert!(!bucket.has_tokens(1000.0, start + Duration::from_secs(4)));
        assert!(bucket.has_tokens(1000.0, start + Duration::from_secs(5)));
        bucket.add(5000);
        assert!(
            !bucket.has_tokens(0.0, start + Duration::from_secs(1000)),
            "nothing may be copied"
        );
        assert!(bucket.has_tokens(5000.0, start + Duration::from_secs(1001)));
    }

    #[test]
    fn rounds_with_pauses_between_them_use_the_whole_rate() {
        const PIECE: usize = 128 << 10;
        let (rate, bucket, start) = (50e6, CopyBucket::default(), Instant::now());
        let mut copied = 0;
        for round in 0..100 {
            while bucket.has_tokens(rate, start + Duration::from_millis(100 * round)) {
                bucket.add(PIECE);
                copied += PIECE;
            }
        }
        assert!((480e6..520e6).contains(&(copied as f64)), "{copied} bytes in ten seconds");
    }

    #[test]
    fn idle_time_is_not_saved_up() {
        let (bucket, start) = (CopyBucket::default(), Instant::now());
        assert!(bucket.has_tokens(1000.0, start));
        assert!(bucket.has_tokens(1000.0, start + Duration::from_secs(60)));
        bucket.add(1000);
        assert!(!bucket.has_tokens(1000.0, start + Duration::from_millis(60_500)));
    }
}
