//! Token buckets that measure usage against quotas, shared by all shards of a node.
//!
//! A bucket fills at its quota's rate up to a burst, and may go into debt: a request is served in
//! full, and its client is then throttled until the debt is repaid (KIP-219). Sharing makes a quota
//! hold per node, however connections spread over shards. It costs one short lock, and only for
//! requests that have a quota.
//!
//! Buckets are keyed by a randomly keyed hash, so that long client ids take no memory. A bucket that
//! is full equals a new one and can be dropped. If a stripe has no room even so, a user's further
//! client ids share one bucket, which throttles more but never less.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use limiter::TokenBucket;

use super::{Quota, QuotaKind};

const STRIPES: usize = 16;
const STRIPE_BUCKETS_MAX: usize = 8192;
/// Minimum time between two searches of a stripe for full buckets.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The longest throttle time that a response can carry.
const THROTTLE_MAX: Duration = Duration::from_millis(i32::MAX as u64);

#[derive(Debug)]
struct QuotaBucket {
    tokens: TokenBucket,
    full_at: Duration,
}

#[derive(Debug, Default)]
struct Stripe {
    buckets: BTreeMap<u64, QuotaBucket>,
    next_sweep: Duration,
}

impl Stripe {
    fn has_room(&mut self, now: Duration) -> bool {
        if self.buckets.len() >= STRIPE_BUCKETS_MAX && now >= self.next_sweep {
            self.next_sweep = now + SWEEP_INTERVAL;
            self.buckets.retain(|_, bucket| bucket.full_at > now);
        }
        self.buckets.len() < STRIPE_BUCKETS_MAX
    }
}

/// The usage of all quotas on one node.
#[derive(Debug, Default)]
pub struct QuotaBuckets {
    stripes: [Mutex<Stripe>; STRIPES],
    hasher: RandomState,
}

impl QuotaBuckets {
    /// Adds `amount`, in the unit of the quota times seconds, and returns the time until the debt
    /// is repaid. `burst` is the time for which an idle client can save up; `now` is the time on
    /// the node's monotonic clock. An amount of zero only reads, and a negative one is a refund.
    pub fn charge(
        &self,
        quota: &Quota<'_>,
        amount: f64,
        burst: Duration,
        now: Duration,
    ) -> Duration {
        let key = |client_id, address| -> u64 {
            self.hasher.hash_one::<(QuotaKind, _, Option<&str>, _)>((
                quota.kind, quota.user, client_id, address,
            ))
        };
        let lock = |key: u64| {
            self.stripes[key as usize % STRIPES].lock().unwrap_or_else(PoisonError::into_inner)
        };
        let mut chosen = key(quota.client_id, quota.address);
        let mut stripe = lock(chosen);
        if !stripe.buckets.contains_key(&chosen) && !stripe.has_room(now) {
            drop(stripe);
            chosen = key(None, None);
            stripe = lock(chosen);
        }
        let capacity = (quota.limit * burst.as_secs_f64()).min(f64::MAX);
        let full = QuotaBucket { tokens: TokenBucket::holding(capacity), full_at: now };
        let bucket = stripe.buckets.entry(chosen).or_insert(full);
        bucket.tokens.refill(quota.limit, capacity, now);
        // A refund beyond the capacity is dropped by the next refill.
        bucket.tokens.take(amount);
        let time_until = |tokens| bucket.tokens.time_until(tokens, quota.limit).min(THROTTLE_MAX);
        bucket.full_at = now + time_until(capacity);
        time_until(0.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BURST: Duration = Duration::from_secs(10);

    fn quota(client_id: &str) -> Quota<'_> {
        let (kind, user) = (QuotaKind::ProducerByteRate, Some("alice"));
        Quota { kind, limit: 100.0, user, client_id: Some(client_id), address: None }
    }

    #[test]
    fn a_burst_is_free_and_a_debt_is_repaid_at_the_current_rate() {
        let (buckets, quota, secs) = (QuotaBuckets::default(), quota("a"), Duration::from_secs);
        assert_eq!(buckets.charge(&quota, 1000.0, BURST, secs(0)), secs(0));
        assert_eq!(buckets.charge(&quota, 400.0, BURST, secs(0)), secs(4));
        assert_eq!(buckets.charge(&quota, 0.0, BURST, secs(2)), secs(2));
        let raised = Quota { limit: 200.0, ..quota };
        assert_eq!(buckets.charge(&raised, 0.0, BURST, secs(2)), secs(1));
        assert_eq!(buckets.charge(&quota, 1100.0, BURST, secs(1000)), secs(1));
        assert_eq!(buckets.charge(&self::quota("b"), 1000.0, BURST, secs(1000)), secs(0));
    }

    #[test]
    fn a_flood_of_client_ids_is_bounded_and_throttled_and_later_forgotten() {
        let buckets = QuotaBuckets::default();
        let count = || buckets.stripes.iter().map(|s| s.lock().unwrap().buckets.len()).sum();
        let charge = |id: usize, now| buckets.charge(&quota(&id.to_string()), 1000.0, BURST, now);
        let ids = STRIPES * STRIPE_BUCKETS_MAX + 100;
        let throttled = (0..ids).filter(|id| !charge(*id, Duration::ZERO).is_zero()).count();
        let held: usize = count();
        assert!(held <= STRIPES * STRIPE_BUCKETS_MAX + 1 && throttled >= 99, "{held} {throttled}");
        assert!((ids..ids + 1000).all(|id| charge(id, 2 * BURST).is_zero()));
        assert!(count() < held);
    }
}
