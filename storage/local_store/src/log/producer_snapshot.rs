//! Producer state in the format of Kafka's `.snapshot` files (`ProducerStateManager`).
//!
//! Pure. Only the last batch of each producer is kept; the broker deduplicates against the last
//! five. A snapshot at offset N describes the log before N and is stored next to the segment with
//! base offset N, so that a broker that starts on the files need not read older segments.

use std::collections::BTreeMap;

use record::{BatchError, BatchView, EndTxnMarker};

const VERSION: i16 = 1;
/// Version, checksum, count.
const HEADER_BYTES: usize = 2 + 4 + 4;
const ENTRY_BYTES: usize = 8 + 2 + 4 + 8 + 4 + 8 + 4 + 8;
/// The checksum covers from the count to the end.
const CHECKED_FROM: usize = 6;

/// The maximum number of producers per log in a snapshot. The least recently active are evicted.
pub const PRODUCERS_MAX: usize = 100_000;
/// The number of producers evicted at once, since selecting them scans all producers.
const EVICTION_BATCH: usize = PRODUCERS_MAX / 16;

/// The snapshot entry of one producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    pub producer_id: i64,
    pub epoch: i16,
    /// The last sequence of the last batch; -1 if there is none in this epoch.
    pub last_sequence: i32,
    pub last_offset: i64,
    pub offset_delta: i32,
    pub timestamp: i64,
    pub coordinator_epoch: i32,
    /// First offset of the transaction that is open, or -1.
    pub current_txn_first_offset: i64,
}

/// The producers of one log, by producer id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerEntries {
    entries: BTreeMap<i64, ProducerEntry>,
}

impl ProducerEntries {
    pub fn iter(&self) -> impl Iterator<Item = &ProducerEntry> {
        self.entries.values()
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Applies the next batch of the log.
    pub fn apply(&mut self, batch: &BatchView<'_>) -> Result<(), BatchError> {
        let header = &batch.header;
        if !header.has_producer_id() {
            return Ok(());
        }
        let entry = self.entry_in_epoch(header.producer_id, header.producer_epoch);
        if !header.is_control() {
            entry.last_sequence = header.last_sequence();
            entry.last_offset = header.last_offset();
            entry.offset_delta = header.last_offset_delta;
            entry.timestamp = header.max_timestamp;
            if header.is_transactional() && entry.current_txn_first_offset < 0 {
                entry.current_txn_first_offset = header.base_offset;
            }
        } else if let Some(record) = batch.records()?.next() {
            let record = record?;
            let marker = record.key.zip(record.value);
            if let Some(marker) = marker.and_then(|(key, value)| EndTxnMarker::parse(key, value)) {
                entry.coordinator_epoch = marker.coordinator_epoch;
                entry.current_txn_first_offset = -1;
                entry.timestamp = header.max_timestamp;
            }
        }
        self.bound();
        Ok(())
    }

    fn entry_in_epoch(&mut self, producer_id: i64, epoch: i16) -> &mut ProducerEntry {
        let fresh = ProducerEntry {
            producer_id,
            epoch,
            last_sequence: -1,
            last_offset: -1,
            offset_delta: 0,
            timestamp: -1,
            coordinator_epoch: -1,
            current_txn_first_offset: -1,
        };
        let entry = self.entries.entry(producer_id).or_insert(fresh);
        if entry.epoch != epoch {
            entry.epoch = epoch;
            entry.last_sequence = -1;
            entry.last_offset = -1;
            entry.offset_delta = 0;
        }
        entry
    }

    fn bound(&mut self) {
        if self.entries.len() > PRODUCERS_MAX {
            // Open transactions are evicted last.
            let age = |it: &ProducerEntry| {
                (it.current_txn_first_offset >= 0, it.timestamp, it.producer_id)
            };
            let mut ages: Vec<_> = self.entries.values().map(age).collect();
            let oldest_kept = *ages.select_nth_unstable(EVICTION_BATCH).1;
            self.entries.retain(|_, entry| age(entry) >= oldest_kept);
        }
    }

    /// Forgets producers whose last batch is older than `before_ms`, except in open transactions.
    pub fn expire(&mut self, before_ms: i64) {
        self.entries
            .retain(|_, entry| entry.timestamp >= before_ms || entry.current_txn_first_offset >= 0);
    }

    /// The content of a snapshot file; producers in order of their ids.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER_BYTES + self.entries.len() * ENTRY_BYTES);
        out.extend_from_slice(&VERSION.to_be_bytes());
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&(self.entries.len() as i32).to_be_bytes());
        for entry in self.entries.values() {
            out.extend_from_slice(&entry.producer_id.to_be_bytes());
            out.extend_from_slice(&entry.epoch.to_be_bytes());
            out.extend_from_slice(&entry.last_sequence.to_be_bytes());
            out.extend_from_slice(&entry.last_offset.to_be_bytes());
            out.extend_from_slice(&entry.offset_delta.to_be_bytes());
            out.extend_from_slice(&entry.timestamp.to_be_bytes());
            out.extend_from_slice(&entry.coordinator_epoch.to_be_bytes());
            out.extend_from_slice(&entry.current_txn_first_offset.to_be_bytes());
        }
        let checksum = record::crc32c(&out[CHECKED_FROM..]);
        out[2..6].copy_from_slice(&checksum.to_be_bytes());
        out
    }

    /// Decodes a snapshot file; `None` if it is corrupt or has another version.
    pub fn decode(bytes: &[u8]) -> Option<ProducerEntries> {
        let header: &[u8; HEADER_BYTES] = bytes.get(..HEADER_BYTES)?.try_into().ok()?;
        let checksum = u32::from_be_bytes(header[2..6].try_into().expect("4 bytes"));
        let count = i32::from_be_bytes(header[6..10].try_into().expect("4 bytes"));
        let body = &bytes[HEADER_BYTES..];
        if i16::from_be_bytes([header[0], header[1]]) != VERSION
            || record::crc32c(&bytes[CHECKED_FROM..]) != checksum
            || usize::try_from(count).ok()?.checked_mul(ENTRY_BYTES)? != body.len()
        {
            return None;
        }
        let entries = body.as_chunks::<ENTRY_BYTES>().0.iter().map(|entry| {
            let i64_at =
                |at: usize| i64::from_be_bytes(entry[at..at + 8].try_into().expect("8 bytes"));
            let i32_at =
                |at: usize| i32::from_be_bytes(entry[at..at + 4].try_into().expect("4 bytes"));
            let entry = ProducerEntry {
                producer_id: i64_at(0),
                epoch: i16::from_be_bytes([entry[8], entry[9]]),
                last_sequence: i32_at(10),
                last_offset: i64_at(14),
                offset_delta: i32_at(22),
                timestamp: i64_at(26),
                coordinator_epoch: i32_at(34),
                current_txn_first_offset: i64_at(38),
            };
            (entry.producer_id, entry)
        });
        Some(ProducerEntries { entries: entries.collect() })
    }
}

#[cfg(test)]
mod tests {
    use record::{BatchBuilder, ProducerFields};

    use super::*;

    fn data(producer: ProducerFields, offset: i64, transactional: bool) -> Vec<u8> {
        let mut builder =
            BatchBuilder::new().producer(producer).base_offset(offset).transactional(transactional);
        builder.push(1000 + offset, Some(b"k"), Some(b"v"), &[]).unwrap();
        builder.push(1000 + offset, Some(b"k"), Some(b"v"), &[]).unwrap();
        builder.finish().unwrap().to_vec()
    }

    #[test]
    fn a_snapshot_round_trips_and_every_bit_flip_is_detected() {
        let mut entries = ProducerEntries::default();
        let first = ProducerFields { producer_id: 7, producer_epoch: 1, base_sequence: 10 };
        for batch in
            [data(first, 0, true), data(ProducerFields { producer_id: 9, ..first }, 2, false)]
        {
            entries.apply(&BatchView::parse(&batch).unwrap()).unwrap();
        }
        let entry = *entries.iter().next().unwrap();
        assert_eq!((entry.last_sequence, entry.last_offset, entry.offset_delta), (11, 1, 1));
        assert_eq!(entry.current_txn_first_offset, 0);
        let bytes = entries.encode();
        assert_eq!(ProducerEntries::decode(&bytes), Some(entries));
        for bit in 0..bytes.len() * 8 {
            let mut corrupted = bytes.clone();
            corrupted[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(ProducerEntries::decode(&corrupted), None, "bit {bit}");
        }
    }

    /// This test would not finish if every new producer caused a scan of all producers.
    #[test]
    fn the_most_recent_producers_are_kept_when_the_limit_is_exceeded() {
        let mut entries = ProducerEntries::default();
        let count = 5 * PRODUCERS_MAX as i64;
        for producer_id in 0..count {
            let producer = ProducerFields { producer_id, producer_epoch: 0, base_sequence: 0 };
            let batch = data(producer, producer_id, false);
            entries.apply(&BatchView::parse(&batch).unwrap()).unwrap();
        }
        let stay: Vec<i64> = entries.iter().map(|entry| entry.producer_id).collect();
        assert!((PRODUCERS_MAX - EVICTION_BATCH..=PRODUCERS_MAX).contains(&stay.len()));
        assert!(stay.into_iter().eq(count - entries.len() as i64..count));
    }

    #[test]
    fn a_new_epoch_forgets_the_sequence_and_expiry_spares_open_transactions() {
        let mut entries = ProducerEntries::default();
        let old = ProducerFields { producer_id: 7, producer_epoch: 1, base_sequence: 10 };
        let new = ProducerFields { producer_id: 7, producer_epoch: 2, base_sequence: 0 };
        for batch in [data(old, 0, true), data(new, 2, true)] {
            entries.apply(&BatchView::parse(&batch).unwrap()).unwrap();
        }
        let entry = *entries.iter().next().unwrap();
        assert_eq!((entry.epoch, entry.last_sequence, entry.current_txn_first_offset), (2, 1, 0));
        entries.expire(1 << 40);
        assert_eq!(entries.len(), 1);
    }
}
