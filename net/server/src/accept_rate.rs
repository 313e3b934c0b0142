//! Limits the new connections per second on a shard. Sans-I/O: the caller passes the time.
//!
//! A token bucket that holds one second's worth, so a client that opens a pool of connections at
//! once is not slowed, while a storm of reconnects waits in the kernel's backlog instead of taking
//! the shard's time. Source: Kafka's `max.connection.creation.rate`, which delays in the same way.

use std::time::Duration;

use limiter::TokenBucket;
use runtime::time::Instant;

/// A token bucket of connections.
#[derive(Debug)]
pub struct AcceptRate {
    per_second: u32,
    /// In seconds; one connection costs `1 / per_second`.
    credit: TokenBucket,
}

impl AcceptRate {
    /// Starts full. `per_second` of 0 is read as 1: a rate never closes a listener for good.
    pub fn new(per_second: u32) -> AcceptRate {
        AcceptRate { per_second: per_second.max(1), credit: TokenBucket::holding(1.0) }
    }

    /// Changes the rate; credit earned at the old rate is kept.
    pub fn set_per_second(&mut self, per_second: u32) {
        self.per_second = per_second.max(1);
    }

    /// Takes one connection's credit, or returns how long to wait for it.
    pub fn take(&mut self, now: Instant) -> Result<(), Duration> {
        self.credit.refill(1.0, 1.0, now.since_origin());
        let cost = 1.0 / f64::from(self.per_second);
        let pause = self.credit.time_until(cost, 1.0);
        if !pause.is_zero() {
            return Err(pause);
        }
        self.credit.take(cost);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_of_connections_at_once_passes_and_then_they_are_spaced_evenly() {
        let start = Instant::from_nanos(7);
        let mut rate = AcceptRate::new(500);
        for _ in 0..500 {
            assert_eq!(rate.take(start), Ok(()));
        }
        assert_eq!(rate.take(start), Err(Duration::from_millis(2)));
        let later = start + Duration::from_millis(2);
        assert_eq!(rate.take(later), Ok(()));
        assert_eq!(rate.take(later), Err(Duration::from_millis(2)));
    }

    #[test]
    fn a_changed_rate_applies_from_the_next_connection() {
        let start = Instant::from_nanos(7);
        let mut rate = AcceptRate::new(2);
        assert_eq!((rate.take(start), rate.take(start)), (Ok(()), Ok(())));
        assert_eq!(rate.take(start), Err(Duration::from_millis(500)));
        rate.set_per_second(10);
        assert_eq!(rate.take(start), Err(Duration::from_millis(100)));
    }

    #[test]
    fn a_long_pause_earns_one_second_of_connections_and_no_more() {
        let start = Instant::from_nanos(7);
        let mut rate = AcceptRate::new(3);
        assert_eq!(rate.take(start), Ok(()));
        let later = start + Duration::from_secs(3600);
        let admitted = (0..10).filter(|_| rate.take(later).is_ok()).count();
        assert_eq!(admitted, 3);
    }
}
