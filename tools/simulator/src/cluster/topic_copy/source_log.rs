//! The log of another cluster: a start above 0, gaps, empty batches and interleaved transactions.

use std::collections::BTreeMap;

use record::{BatchBuilder, EndTxnMarker, ProducerFields};
use runtime::time::wall_clock_ms;

use crate::cluster::plan::Plan;

const BATCHES: u64 = 60;
const TRANSACTIONAL_PRODUCERS: u64 = 2;
/// Writes outside transactions. A producer of the target cluster later uses the same id.
pub const PLAIN_PRODUCER: i64 = 2;
const KEYS: u64 = 12;

/// A log, and what a `read_committed` consumer must get from a promoted copy of it.
#[derive(Default)]
pub struct SourceLog {
    /// Each batch with the offset after it.
    pub batches: Vec<(i64, Vec<u8>)>,
    pub log_start: i64,
    pub end: i64,
    /// The key of each committed record from the log start on. Its value is its offset.
    pub committed: BTreeMap<i64, u8>,
}

impl SourceLog {
    pub fn draw(plan: &Plan) -> SourceLog {
        let mut draws = 0;
        let mut below = |bound: u64| {
            draws += 1;
            plan.choice(&format!("source log {draws}"), bound)
        };
        let first = [0, 0, 1_000, 5_000_000_000][below(4) as usize];
        let mut log =
            SourceLog { log_start: first + below(3) as i64, end: first, ..SourceLog::default() };
        let mut open: BTreeMap<i64, Vec<(i64, u8)>> = BTreeMap::new();
        for _ in 0..BATCHES {
            let producer_id = below(TRANSACTIONAL_PRODUCERS + 2).min(PLAIN_PRODUCER as u64) as i64;
            let offset = log.end + [0, 0, 0, 1, 50][below(5) as usize];
            if below(2) == 0
                && let Some(records) = open.remove(&producer_id)
            {
                let marker = EndTxnMarker { commit: below(2) == 0, coordinator_epoch: 7 };
                log.committed.extend(records.into_iter().filter(|_| marker.commit));
                log.push(offset, marker.batch(producer_id, 3, wall_clock_ms()).expect("a marker"));
                continue;
            }
            let producer = ProducerFields { producer_id, producer_epoch: 3, base_sequence: 0 };
            let mut batch =
                BatchBuilder::new().producer(producer).transactional(producer_id != PLAIN_PRODUCER);
            let records: Vec<_> =
                (0..below(4) as i64).map(|nth| (offset + 2 * nth, below(KEYS) as u8)).collect();
            for (at, key) in &records {
                let (delta, value) = ((at - offset) as i32, at.to_be_bytes());
                batch
                    .push_at(delta, wall_clock_ms(), Some(&[*key]), Some(&value), &[])
                    .expect("a small record");
            }
            batch.set_last_offset_delta(2 * records.len() as i32);
            log.push(offset, batch.finish().expect("a small batch").to_vec());
            match producer_id {
                PLAIN_PRODUCER => log.committed.extend(records),
                _ => open.entry(producer_id).or_default().extend(records),
            }
        }
        log.end += below(3) as i64;
        log.committed = log.committed.split_off(&log.log_start);
        log
    }

    fn push(&mut self, offset: i64, mut batch: Vec<u8>) {
        record::stamp(&mut batch, offset, 40);
        self.end = record::BatchHeader::parse(&batch).expect("a batch").next_offset();
        self.batches.push((self.end, batch));
    }

    /// Whether compaction may remove the committed record at `offset`.
    pub fn is_superseded(&self, offset: i64) -> bool {
        self.committed.range(offset + 1..).any(|(_, key)| *key == self.committed[&offset])
    }
}
