//! Token buckets that measure usage against quotas, shared by all shards of a node.
//!
//! A bucket fills at its quota's rate up to a burst, and may go into debt: a request is served in
//! full, and its client is then throttled until the debt is repaid (KIP-219). Sharing makes a quota
//! hold per node, however connections spread over shards. It costs one short lock, and only for
//! requests that have a quota.
//!
//! As in Kafka, usage is forgotten after the quota window, so a debt that the window's usage does
//! not explain is dropped. Mutations are the exception there too (KIP-599).
//!
//! Buckets are keyed by a randomly keyed hash, so that long client ids take no memory. A bucket that
//! is full equals a new one and can be dropped. If a stripe has no room even so, a user's further
//! client ids share one bucket, which throttles more but never less.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use limiter::{TokenBucket, name_pattern};

use super::{Quota, QuotaKind};

const STRIPES: usize = 16;
const STRIPE_BUCKETS_MAX: usize = 8192;
/// Minimum time between two searches of a stripe for full buckets.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The longest throttle time that a response can carry.
const THROTTLE_MAX: Duration = Duration::from_millis(i32::MAX as u64);

/// The time of a burst is divided into this many samples; one more is being filled.
const SAMPLES: u32 = 10;

/// The state of a quota after a charge.
#[derive(Clone, Copy, Debug)]
pub struct Balance {
    /// What can be used now without a throttle.
    pub available: f64,
    /// The time until the debt is repaid.
    pub debt: Duration,
}

#[derive(Debug, Default)]
struct QuotaBucket {
    /// The pattern of its user, or else of its client id; or its address.
    holder: Box<str>,
    tokens: TokenBucket,
    full_at: Duration,
    /// The limit at the last charge.
    limit: f64,
    /// The usage within the window, newest first, and the number of the newest sample.
    samples: [f64; SAMPLES as usize + 1],
    sample: u64,
}

impl QuotaBucket {
    fn charge(
        &mut self,
        quota: &Quota<'_>,
        amount: f64,
        burst: Duration,
        now: Duration,
    ) -> Balance {
        let capacity = (quota.limit * burst.as_secs_f64()).min(f64::MAX);
        let forgets = quota.kind != QuotaKind::ControllerMutationRate;
        self.tokens.refill(quota.limit, capacity, now);
        let recent = self.usage_in_window(burst, now);
        let is_raised = quota.limit > std::mem::replace(&mut self.limit, quota.limit);
        // The margin keeps a client that returns slightly early from getting a new burst.
        let is_outdated = -self.tokens.tokens() > recent + capacity / f64::from(SAMPLES);
        if is_raised || (forgets && is_outdated) {
            self.tokens.take(self.tokens.tokens() - (capacity - recent));
        }
        // A refund beyond the capacity is dropped by the next refill.
        self.tokens.take(amount);
        self.samples[0] += amount;
        let time_until = |tokens| self.tokens.time_until(tokens, quota.limit).min(THROTTLE_MAX);
        let remembered = if forgets { burst.saturating_mul(2) } else { Duration::MAX };
        self.full_at = now + time_until(capacity).min(remembered);
        Balance { available: self.tokens.tokens().max(0.0), debt: time_until(0.0) }
    }

    fn usage_in_window(&mut self, burst: Duration, now: Duration) -> f64 {
        let sample = now.div_duration_f64(burst / SAMPLES) as u64;
        let passed = (sample.saturating_sub(self.sample) as usize).min(self.samples.len());
        self.sample = self.sample.max(sample);
        self.samples.rotate_right(passed);
        self.samples[..passed].fill(0.0);
        self.samples.iter().sum::<f64>().max(0.0)
    }
}

#[derive(Debug, Default)]
struct Stripe {
    buckets: BTreeMap<u64, QuotaBucket>,
    next_sweep: Duration,
}

impl Stripe {
    fn has_room(&mut self, now: Duration) -> bool {
        self.count(STRIPE_BUCKETS_MAX, now) < STRIPE_BUCKETS_MAX
    }

    /// Counts the buckets. From `swept_min` on, it first drops the full ones.
    fn count(&mut self, swept_min: usize, now: Duration) -> usize {
        if self.buckets.len() >= swept_min && now >= self.next_sweep {
            self.next_sweep = now + SWEEP_INTERVAL;
            self.buckets.retain(|_, bucket| bucket.full_at > now);
        }
        self.buckets.len()
    }
}

/// The usage of all quotas on one node.
#[derive(Debug, Default)]
pub struct QuotaBuckets {
    stripes: [Mutex<Stripe>; STRIPES],
    hasher: RandomState,
}

impl QuotaBuckets {
    /// Adds `amount`, in the unit of the quota times seconds. `burst` is the time for which an idle
    /// client can save up; `now` is the time on the node's monotonic clock. An amount of zero only
    /// reads, and a negative one is a refund.
    pub fn charge(
        &self,
        quota: &Quota<'_>,
        amount: f64,
        burst: Duration,
        now: Duration,
    ) -> Balance {
        let key = |client_id, address| -> u64 {
            self.hasher.hash_one::<(QuotaKind, _, Option<&str>, _)>((
                quota.kind, quota.user, client_id, address,
            ))
        };
        let lock = |key: u64| self.stripe(key as usize % STRIPES);
        let mut chosen = key(quota.client_id, quota.address);
        let mut stripe = lock(chosen);
        if !stripe.buckets.contains_key(&chosen) && !stripe.has_room(now) {
            drop(stripe);
            chosen = key(None, None);
            stripe = lock(chosen);
        }
        // A new bucket starts full, because its limit is raised from zero.
        let new = || {
            let name = quota.user.or(quota.client_id).map(name_pattern);
            let holder = name.or_else(|| Some(quota.address?.to_string())).unwrap_or_default();
            QuotaBucket { holder: holder.into(), ..QuotaBucket::default() }
        };
        stripe.buckets.entry(chosen).or_insert_with(new).charge(quota, amount, burst, now)
    }

    /// The number of buckets, and its limit. Near the limit, only the buckets in use count.
    pub fn usage(&self, now: Duration) -> (usize, usize) {
        let counts = (0..STRIPES).map(|it| self.stripe(it).count(STRIPE_BUCKETS_MAX / 4 * 3, now));
        (counts.sum(), STRIPES * STRIPE_BUCKETS_MAX)
    }

    /// Calls `visit` with the holder of each bucket.
    pub fn visit_holders(&self, mut visit: impl FnMut(&str)) {
        for index in 0..STRIPES {
            self.stripe(index).buckets.values().for_each(|it| visit(&it.holder));
        }
    }

    fn stripe(&self, index: usize) -> MutexGuard<'_, Stripe> {
        self.stripes[index].lock().unwrap_or_else(PoisonError::into_inner)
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
        assert_eq!(buckets.charge(&quota, 1000.0, BURST, secs(0)).debt, secs(0));
        assert_eq!(buckets.charge(&quota, 400.0, BURST, secs(0)).debt, secs(4));
        assert_eq!(buckets.charge(&quota, 0.0, BURST, secs(2)).debt, secs(2));
        let raised = Quota { limit: 200.0, ..quota };
        assert_eq!(buckets.charge(&raised, 800.0, BURST, secs(2)).debt, secs(1));
        assert_eq!(buckets.charge(&quota, 1100.0, BURST, secs(1000)).debt, secs(1));
        assert_eq!(buckets.charge(&self::quota("b"), 1000.0, BURST, secs(1000)).debt, secs(0));
    }

    #[test]
    fn a_debt_ends_with_the_window_even_if_light_use_goes_on() {
        let (buckets, quota, secs) = (QuotaBuckets::default(), quota("a"), Duration::from_secs);
        let mutations = Quota { kind: QuotaKind::ControllerMutationRate, ..quota };
        for (quota, end) in [(quota, Some(11)), (mutations, None)] {
            buckets.charge(&quota, 100_000.0, BURST, secs(0));
            let is_free = |at: &u64| buckets.charge(&quota, 1.0, BURST, secs(*at)).debt.is_zero();
            assert_eq!((1..99).find(is_free), end);
        }
    }

    #[test]
    fn a_client_that_waits_out_its_throttles_gets_its_rate_with_requests_of_any_size() {
        for amount in [50, 600, 5000] {
            let (buckets, mut now) = (QuotaBuckets::default(), Duration::ZERO);
            for _ in 0..100 {
                now += buckets.charge(&quota("a"), amount as f64, BURST, now).debt;
            }
            assert_eq!(now + BURST, Duration::from_secs(amount));
        }
    }

    #[test]
    fn a_flood_of_client_ids_is_bounded_and_throttled_and_later_forgotten() {
        let buckets = QuotaBuckets::default();
        let count = || buckets.stripes.iter().map(|s| s.lock().unwrap().buckets.len()).sum();
        let charge =
            |id: usize, now| buckets.charge(&quota(&id.to_string()), 1000.0, BURST, now).debt;
        let ids = STRIPES * STRIPE_BUCKETS_MAX + 100;
        let throttled = (0..ids).filter(|id| !charge(*id, Duration::ZERO).is_zero()).count();
        let held: usize = count();
        assert!(held <= STRIPES * STRIPE_BUCKETS_MAX + 1 && throttled >= 99, "{held} {throttled}");
        assert!((ids..ids + 1000).all(|id| charge(id, 2 * BURST).is_zero()));
        assert!(count() < held);
    }

    #[test]
    fn buckets_count_for_their_user_until_they_are_full_again() {
        let (buckets, mut held) = (QuotaBuckets::default(), 0);
        for id in 0..115_000 {
            buckets.charge(&quota(&id.to_string()), 1000.0, BURST, Duration::ZERO);
        }
        buckets.visit_holders(|it| held += usize::from(it == "alice"));
        assert_eq!((held, buckets.usage(BURST / 2).0), (115_000, 115_000));
        assert_eq!(buckets.usage(BURST).0, 0);
    }
}
