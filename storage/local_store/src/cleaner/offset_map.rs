//! The newest offset of each key, in a table of fixed size.
//!
//! An entry takes 24 bytes, as in Kafka's `SkimpyOffsetMap`. A short key is stored as it is, and a
//! longer one as a 127-bit hash whose seed clients cannot know. The table never grows, because
//! rehashing millions of entries would stall the shard.

use std::hash::{BuildHasher as _, DefaultHasher, Hasher};

use runtime::collections::BuildHasher;

/// The two halves of a fingerprint, and the offset plus one; zero in an empty slot.
type Slot = [u64; 3];
type Fingerprint = [u64; 2];

const SLOT_BYTES: usize = size_of::<Slot>();
/// The most slots in use, in percent; Kafka's default `log.cleaner.io.buffer.load.factor`.
const LOAD_PERCENT_MAX: usize = 90;
/// The slots that are initialized between two yields.
const SLOTS_PER_STEP: usize = 4096;

/// Keys and their newest offsets, up to a number of bytes.
pub struct OffsetMap {
    slots: Vec<Slot>,
    len: usize,
    hasher: BuildHasher,
    seeds: [u64; 2],
    /// The offset after the last record that was added.
    end_offset: i64,
}

fn slot_count(bytes: usize) -> usize {
    (bytes / SLOT_BYTES).max(2)
}

impl OffsetMap {
    /// The size of a map that holds this many keys with room to spare.
    pub fn bytes_for(keys: u64) -> usize {
        let keys = usize::try_from(keys).unwrap_or(usize::MAX);
        keys.saturating_add(keys / 4).saturating_add(16).saturating_mul(SLOT_BYTES)
    }

    /// An empty map of `bytes` bytes, which holds at least one key.
    pub fn new(bytes: usize) -> OffsetMap {
        OffsetMap::of(vec![Slot::default(); slot_count(bytes)])
    }

    /// Like [`OffsetMap::new`], but takes the page faults now, in slices. They would otherwise all
    /// fall on the first few batches.
    pub async fn allocate(bytes: usize) -> OffsetMap {
        let count = slot_count(bytes);
        let mut slots = Vec::with_capacity(count);
        while slots.len() < count {
            slots.resize(count.min(slots.len() + SLOTS_PER_STEP), Slot::default());
            runtime::task::yield_if_slice_used().await;
        }
        OffsetMap::of(slots)
    }

    fn of(slots: Vec<Slot>) -> OffsetMap {
        let hasher = BuildHasher::default();
        let seeds = [0u64, 1].map(|half| hasher.hash_one(half));
        OffsetMap { slots, len: 0, hasher, seeds, end_offset: 0 }
    }

    /// The memory that the map takes.
    pub fn bytes(&self) -> usize {
        self.slots.len() * SLOT_BYTES
    }

    /// Records that `key` was written at `offset`. The highest offset of a key wins. Returns false
    /// if the key is new and the map is full.
    pub fn insert(&mut self, key: &[u8], offset: i64) -> bool {
        let fingerprint = self.fingerprint(key);
        let at = self.find(fingerprint);
        let known = self.slots[at][2];
        if known == 0 {
            if self.len >= self.slots.len() * LOAD_PERCENT_MAX / 100 {
                return false;
            }
            self.len += 1;
        }
        self.slots[at] = [fingerprint[0], fingerprint[1], known.max(offset.max(0) as u64 + 1)];
        true
    }

    /// Marks all records before `offset` as added.
    pub fn set_end(&mut self, offset: i64) {
        self.end_offset = offset;
    }

    /// The first offset that the map does not cover.
    pub fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// The newest offset of a key.
    pub fn newest(&self, key: &[u8]) -> Option<i64> {
        self.slots[self.find(self.fingerprint(key))][2].checked_sub(1).map(|offset| offset as i64)
    }

    /// The number of distinct keys.
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The last byte is the length of a short key, and has its top bit set for a hash.
    fn fingerprint(&self, key: &[u8]) -> Fingerprint {
        let mut short = [0; 16];
        if key.len() < short.len() {
            short[..key.len()].copy_from_slice(key);
            short[15] = key.len() as u8;
            let whole = u128::from_le_bytes(short);
            return [whole as u64, (whole >> 64) as u64];
        }
        let [low, high] = self.seeds.map(|seed| {
            let mut hasher = DefaultHasher::new();
            hasher.write_u64(seed);
            hasher.write(key);
            hasher.finish()
        });
        [low, high | 1 << 63]
    }

    /// The slot with this fingerprint, or the empty one where it belongs. One is always empty.
    fn find(&self, [low, high]: Fingerprint) -> usize {
        // Linear probing clusters on similar keys unless their hashes are mixed twice.
        let hash = self.hasher.hash_one(self.hasher.hash_one((low, high)));
        let mut at = ((u128::from(hash) * self.slots.len() as u128) >> 64) as usize;
        loop {
            let slot = &self.slots[at];
            if slot[2] == 0 || (slot[0] == low && slot[1] == high) {
                return at;
            }
            at = if at + 1 == self.slots.len() { 0 } else { at + 1 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_differ_only_in_length_are_distinct() {
        let mut map = OffsetMap::new(OffsetMap::bytes_for(40));
        assert!((0..40).all(|len| map.insert(&vec![0; len], len as i64)));
        assert!((0..40).all(|len| map.newest(&vec![0; len]) == Some(len as i64)));
        assert_eq!((map.len(), map.newest(&[0; 40])), (40, None));
    }

    #[test]
    fn a_full_map_rejects_new_keys_and_updates_known_ones() {
        let mut map = OffsetMap::new(100 * SLOT_BYTES);
        let added = (0..100u8).take_while(|key| map.insert(&[*key], 5)).count();
        assert_eq!((added, map.newest(&[90])), (90, None));
        assert!(map.insert(&[0], 9) && map.insert(&[0], 7));
        assert_eq!(map.newest(&[0]), Some(9));
    }
}
