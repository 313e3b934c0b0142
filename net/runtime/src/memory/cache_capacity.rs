//! The one rule by which a shard's caches grow.
//!
//! Fresh memory costs more than reading a batch from the drive again. So a cache fills only its
//! base by itself. Beyond that, it grows by the bytes that readers miss after it has evicted them.
//! It never gets far ahead of its contents, so one scan does not make room for all later writes.
//!
//! Invariant: `bytes() <= bytes_max`.

use std::cell::Cell;

/// Misses raise the capacity above the contents by at most this part of the base.
const HEADROOM_DIVISOR: usize = 4;

/// The capacity of one cache of one shard.
#[derive(Debug, Default)]
pub struct CacheCapacity {
    base_bytes: Cell<usize>,
    bytes_max: Cell<usize>,
    /// What the misses have added to the base.
    grown_bytes: Cell<usize>,
}

impl CacheCapacity {
    /// The bytes that the cache may hold now.
    pub fn bytes(&self) -> usize {
        self.base_bytes.get() + self.grown_bytes.get()
    }

    /// Lets the cache fill `base_bytes`, and grow to `bytes_max`.
    pub fn set_limits(&self, base_bytes: usize, bytes_max: usize) {
        let base_bytes = base_bytes.min(bytes_max);
        self.base_bytes.set(base_bytes);
        self.bytes_max.set(bytes_max);
        self.grown_bytes.update(|grown| grown.min(bytes_max - base_bytes));
    }

    /// Whether a miss would raise the capacity.
    pub fn can_grow(&self) -> bool {
        self.bytes() < self.bytes_max.get()
    }

    /// Records that a reader has missed `bytes` that the cache once held. It holds `cached_bytes`.
    pub fn count_miss(&self, bytes: usize, cached_bytes: usize) {
        let headroom = self.base_bytes.get() / HEADROOM_DIVISOR;
        let bytes_max = self.bytes_max.get().min(cached_bytes + headroom);
        let room = bytes_max.saturating_sub(self.bytes());
        self.grown_bytes.update(|grown| grown + bytes.min(room));
    }

    /// Returns to the base, because the cache's memory goes back to the system.
    pub fn reset(&self) {
        self.grown_bytes.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_misses_raise_the_capacity_and_never_beyond_its_limit() {
        let capacity = CacheCapacity::default();
        capacity.set_limits(100, 1_000);
        assert_eq!(capacity.bytes(), 100);

        capacity.count_miss(300, 400);
        assert_eq!(capacity.bytes(), 400);

        capacity.count_miss(usize::MAX, 1_000);
        assert_eq!((capacity.bytes(), capacity.can_grow()), (1_000, false));

        capacity.reset();
        assert_eq!(capacity.bytes(), 100);
    }

    #[test]
    fn misses_add_little_to_a_cache_that_does_not_fill_meanwhile() {
        let capacity = CacheCapacity::default();
        capacity.set_limits(100, 1_000);
        (0..50).for_each(|_| capacity.count_miss(20, 100));
        assert_eq!(capacity.bytes(), 125);
    }

    #[test]
    fn a_lowered_limit_takes_back_growth_that_a_raised_one_does_not_restore() {
        let capacity = CacheCapacity::default();
        capacity.set_limits(100, 1_000);
        capacity.count_miss(800, 900);

        capacity.set_limits(100, 500);
        capacity.set_limits(100, 1_000);
        assert_eq!(capacity.bytes(), 500);

        capacity.set_limits(100, 50);
        assert_eq!(capacity.bytes(), 50);
    }
}
