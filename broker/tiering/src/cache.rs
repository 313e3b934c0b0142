//! A bounded cache of objects that are loaded in the background. Pure; the caller passes the time.
//!
//! A reader polls: it asks for an entry, leaves if that is still loading, and asks again. An entry
//! is therefore protected from eviction between its load and its first use, or readers that
//! outnumber the cache would evict each other's entries for ever.
//!
//! Invariant: `bytes <= capacity`, unless the cache holds a single entry.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::PartitionId;
use runtime::time::Instant;

/// An entry that is not requested in this time loses its protection.
const ABANDONED_AFTER: Duration = Duration::from_secs(5);
/// An entry that is not requested in this time is dropped.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// How long a failure is remembered, which is also the pause between two attempts.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Entries are charged at least this fraction of the capacity, which bounds an eviction's scan.
const ENTRIES_MAX: usize = 1024;
/// An entry that may be wrong is kept for this long, and for this many times its load's duration.
const DOUBTED_KEPT_MIN: Duration = Duration::from_secs(5);
const DOUBTED_KEPT_FACTOR: u32 = 10;

/// A partition, the id of one of its segments, and the end offset and size of a block. Its number
/// would not do: a rebuilt index may divide the segment differently.
pub(crate) type Key = (PartitionId, u64, i64, u32);

/// Why an object is not at hand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Miss {
    /// It is being loaded, or will be once the cache has room.
    Pending,
    /// The store failed.
    Failed,
    /// The store does not have it.
    Missing,
    Corrupt,
}

/// What an entry is still good for; the lowest is evicted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    /// A reader has reached its end.
    Consumed,
    /// A reader has used a part of it.
    Used,
    /// It was loaded ahead of a reader.
    Ahead,
    /// A reader waits for it.
    Awaited,
}

struct Entry<T> {
    value: Result<T, Miss>,
    bytes: usize,
    need: Need,
    /// When it was last asked for, or else when its load ended.
    used_at: Instant,
    /// The number of blocks to load ahead of a reader that gets here.
    depth: usize,
    /// When its load began, and once that has ended, from when on [`Cache::doubt`] drops it.
    dated: Instant,
}

impl<T> Entry<T> {
    fn is_loading(&self) -> bool {
        matches!(self.value, Err(Miss::Pending))
    }

    fn need_at(&self, now: Instant) -> Need {
        let is_useless = self.value.is_err() || now - self.used_at >= ABANDONED_AFTER;
        if is_useless && !self.is_loading() { Need::Consumed } else { self.need }
    }
}

/// The result of asking for an entry.
pub(crate) struct Lookup<T> {
    pub value: Result<T, Miss>,
    /// The caller must load the entry and call [`Cache::finish`].
    pub must_load: bool,
    pub depth: usize,
}

pub(crate) struct Cache<T> {
    entries: BTreeMap<Key, Entry<T>>,
    bytes: usize,
    capacity: usize,
}

impl<T: Clone> Cache<T> {
    pub fn new(capacity: usize) -> Cache<T> {
        Cache { entries: BTreeMap::new(), bytes: 0, capacity }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Asks for an entry of about `bytes`, with `need` either `Ahead` or `Awaited`.
    pub fn get(
        &mut self,
        key: Key,
        bytes: usize,
        need: Need,
        depth: usize,
        now: Instant,
    ) -> Lookup<T> {
        if let Some(entry) = self.entries.get_mut(&key) {
            let has_failed = entry.value.is_err() && !entry.is_loading();
            if !has_failed {
                (entry.used_at, entry.depth) = (now, entry.depth.max(depth));
                entry.need = match (need, entry.is_loading()) {
                    (Need::Awaited, true) => Need::Awaited,
                    (Need::Awaited, false) => Need::Used,
                    _ if entry.need == Need::Consumed => Need::Used,
                    _ => entry.need,
                };
            }
            // A failure waits for its reader, which may come back later than the retry is due.
            let is_unseen = entry.need == Need::Awaited && need == Need::Awaited && has_failed;
            if is_unseen {
                entry.need = Need::Used;
            }
            if !has_failed || is_unseen || now - entry.used_at < RETRY_AFTER {
                return Lookup { value: entry.value.clone(), must_load: false, depth: entry.depth };
            }
            self.remove(key);
        }
        let bytes = bytes.max(self.capacity / ENTRIES_MAX);
        let must_load = self.make_room(bytes, need, now);
        if must_load {
            self.bytes += bytes;
            let value = Err(Miss::Pending);
            self.entries.insert(key, Entry { value, bytes, need, used_at: now, depth, dated: now });
        }
        Lookup { value: Err(Miss::Pending), must_load, depth }
    }

    /// Stores the outcome of a load. Returns whether a reader waits for it.
    pub fn finish(&mut self, key: Key, value: Result<T, Miss>, now: Instant) -> bool {
        let Some(entry) = self.entries.get_mut(&key) else { return false };
        (entry.value, entry.used_at) = (value, now);
        entry.dated = now + DOUBTED_KEPT_MIN.max((now - entry.dated) * DOUBTED_KEPT_FACTOR);
        entry.need == Need::Awaited
    }

    /// Drops an entry that has led a reader to an error, unless it was loaded recently. A reader
    /// that keeps retrying would otherwise keep it for ever.
    pub fn doubt(&mut self, key: Key, now: Instant) {
        if self.entries.get(&key).is_some_and(|entry| !entry.is_loading() && entry.dated <= now) {
            self.remove(key);
        }
    }

    /// Makes an entry the first to be evicted.
    pub fn mark_consumed(&mut self, key: Key) {
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.need = Need::Consumed;
        }
    }

    /// Drops the entries that have been idle for long.
    pub fn expire(&mut self, now: Instant) {
        self.entries.retain(|_, entry| entry.is_loading() || now - entry.used_at < IDLE_MAX);
        self.bytes = self.entries.values().map(|entry| entry.bytes).sum();
    }

    fn remove(&mut self, key: Key) {
        self.bytes -= self.entries.remove(&key).map_or(0, |entry| entry.bytes);
    }

    /// Read-ahead evicts only what is consumed, and leaves half of the cache to waiting readers.
    fn make_room(&mut self, bytes: usize, need: Need, now: Instant) -> bool {
        let mut evicts_up_to = Need::Ahead;
        if need == Need::Ahead {
            let unread = self.entries.values().filter(|entry| entry.need_at(now) >= Need::Ahead);
            if unread.map(|entry| entry.bytes).sum::<usize>() + bytes > self.capacity / 2 {
                return false;
            }
            evicts_up_to = Need::Consumed;
        }
        while self.bytes + bytes > self.capacity && !self.entries.is_empty() {
            let loaded = self.entries.iter().filter(|(_, entry)| !entry.is_loading());
            match loaded.map(|(key, entry)| (entry.need_at(now), entry.used_at, *key)).min() {
                Some((need, _, key)) if need <= evicts_up_to => self.remove(key),
                _ => return false,
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;

    use super::*;

    const NOW: Instant = Instant::from_nanos(0);

    fn key(block: usize) -> Key {
        (PartitionId { topic: TopicId([1; 16]), index: 0 }, 0, block as i64, 10)
    }

    /// Asks for a block of 10 bytes, and loads it if asked to.
    fn poll(
        cache: &mut Cache<usize>,
        block: usize,
        need: Need,
        now: Instant,
    ) -> Result<usize, Miss> {
        let found = cache.get(key(block), 10, need, 1, now);
        if found.must_load {
            cache.finish(key(block), Ok(block), now);
        }
        assert!(cache.bytes() <= 40);
        found.value
    }

    #[test]
    fn more_readers_than_entries_are_all_served() {
        let (mut cache, mut waiting) = (Cache::new(40), Vec::from_iter(0..20));
        for _ in 0..10 {
            waiting.retain(|block| poll(&mut cache, *block, Need::Awaited, NOW) != Ok(*block));
        }
        assert!(waiting.is_empty(), "{waiting:?}");
    }

    #[test]
    fn read_ahead_takes_half_of_the_cache_and_idle_entries_expire() {
        let mut cache = Cache::new(40);
        (0..9).for_each(|block| _ = poll(&mut cache, block, Need::Ahead, NOW));
        assert_eq!(cache.bytes(), 20);
        assert_eq!(poll(&mut cache, 1, Need::Awaited, NOW), Ok(1));
        cache.expire(NOW + IDLE_MAX);
        assert_eq!(cache.bytes(), 0);
    }

    #[test]
    fn a_doubted_entry_is_loaded_again_once_it_has_paid_for_its_load() {
        let (mut cache, took) = (Cache::new(40), Duration::from_secs(2));
        assert!(cache.get(key(0), 10, Need::Awaited, 1, NOW).must_load);
        cache.finish(key(0), Ok(7), NOW + took);
        for (after, expected) in [(10, Ok(7)), (11, Err(Miss::Pending))] {
            cache.doubt(key(0), NOW + took * after);
            assert_eq!(poll(&mut cache, 0, Need::Awaited, NOW + took * after), expected);
        }
    }

    #[test]
    fn a_failure_reaches_its_reader_and_is_retried_after_a_pause() {
        let mut cache = Cache::new(40);
        assert!(cache.get(key(0), 10, Need::Awaited, 1, NOW).must_load);
        assert!(cache.finish(key(0), Err(Miss::Corrupt), NOW));
        let later = NOW + RETRY_AFTER;
        assert_eq!(poll(&mut cache, 0, Need::Awaited, later), Err(Miss::Corrupt));
        assert_eq!(poll(&mut cache, 0, Need::Awaited, later), Err(Miss::Pending));
        assert_eq!(poll(&mut cache, 0, Need::Awaited, later), Ok(0));
    }
}
