//! A token bucket that can go into debt, so that work of any size is admitted and paid for later.
//!
//! The rate and the capacity are arguments rather than state: they follow dynamic configs, and a
//! change applies at once, to existing debt too.

use std::time::Duration;

/// The tokens that have been earned and not spent. The default has none.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokenBucket {
    /// Negative while in debt.
    tokens: f64,
    refilled: Option<Duration>,
}

impl TokenBucket {
    /// A bucket that starts with `tokens`.
    pub fn holding(tokens: f64) -> TokenBucket {
        TokenBucket { tokens, refilled: None }
    }

    /// Adds the tokens earned since the last refill, up to `capacity`. With a capacity of zero, idle
    /// time is not saved up.
    pub fn refill(&mut self, per_second: f64, capacity: f64, now: Duration) {
        // Another thread may have read the clock later and refilled earlier.
        let refilled = self.refilled.unwrap_or(now);
        let earned = now.saturating_sub(refilled).as_secs_f64() * per_second;
        self.refilled = Some(refilled.max(now));
        self.tokens = (self.tokens + earned).min(capacity);
    }

    /// The tokens at the last refill, less those spent since. Negative while in debt.
    pub fn tokens(&self) -> f64 {
        self.tokens
    }

    /// Spends tokens, whether or not the bucket has them.
    pub fn take(&mut self, tokens: f64) {
        self.tokens -= tokens;
    }

    /// The time from the last refill until the bucket has `tokens`, to the nearest nanosecond.
    pub fn time_until(&self, tokens: f64, per_second: f64) -> Duration {
        if self.tokens >= tokens {
            return Duration::ZERO;
        }
        Duration::try_from_secs_f64((tokens - self.tokens) / per_second).unwrap_or(Duration::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debt_is_repaid_at_the_rate_and_savings_end_at_the_capacity() {
        let (mut bucket, secs) = (TokenBucket::holding(10.0), Duration::from_secs);
        bucket.refill(10.0, 20.0, secs(100));
        bucket.take(50.0);
        assert_eq!(bucket.time_until(0.0, 10.0), secs(4));
        assert_eq!(bucket.time_until(0.0, 0.0), Duration::MAX);
        // A refill with an earlier time earns nothing, and no second is counted twice.
        for now in [101, 99, 101] {
            bucket.refill(10.0, 20.0, secs(now));
            assert_eq!(bucket.time_until(0.0, 10.0), secs(3));
        }
        bucket.refill(10.0, 20.0, secs(1000));
        assert_eq!([20.0, 30.0].map(|tokens| bucket.time_until(tokens, 10.0)), [secs(0), secs(1)]);
    }
}
