//! The transaction index under compaction, repair and scrubbing, and the expiry of markers.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use local_store::log::{
    AbortedTransaction, CompactionBounds, Log, LogConfig, LogError, LogState, OpenTransactions,
    RepairChunk,
};
use record::{BatchBuilder, BatchHeader, EndTxnMarker, ProducerFields};

use crate::compacted::{KEPT_MS, MAP_BYTES, NOW, open};
use crate::model::everything;
use crate::scratch::{Image, Scratch, put_image, take_image};

/// A log, and everything that was written to it.
pub struct Writer {
    pub scratch: Scratch,
    pub log: Rc<Log>,
    open: OpenTransactions,
    pub written: RepairChunk,
}

impl Writer {
    pub fn new() -> Writer {
        let scratch = Scratch::new();
        let log = open(&scratch.path().join("t-0"), LogState::new(0, NOW));
        Writer { scratch, log, open: OpenTransactions::default(), written: RepairChunk::default() }
    }

    async fn append(&mut self, mut batch: Vec<u8>) {
        record::stamp(&mut batch, self.log.end_offset(), 0);
        let header = BatchHeader::parse(&batch).expect("a valid batch");
        let (aborted, batch) = (self.open.apply(&header, &batch), Bytes::from(batch));
        let appended = self.log.append(std::slice::from_ref(&batch), aborted.as_slice()).await;
        appended.expect("append succeeds");
        self.written.batches.push(batch);
        self.written.aborted.extend(aborted);
    }

    /// Writes one record; in a transaction unless `producer_id` is -1.
    pub async fn record(&mut self, producer_id: i64, key: &str) {
        let producer = ProducerFields { producer_id, producer_epoch: 0, base_sequence: 0 };
        let mut batch = BatchBuilder::new().producer(producer).transactional(producer_id >= 0);
        batch.push(NOW, Some(key.as_bytes()), Some(b"v"), &[]).expect("the record fits");
        self.append(batch.finish().expect("a batch").to_vec()).await;
    }

    pub async fn end(&mut self, producer_id: i64, commit: bool) {
        let marker = EndTxnMarker { commit, coordinator_epoch: 0 };
        self.append(marker.batch(producer_id, 1, NOW).expect("a batch")).await;
    }

    /// Writes enough to close the active segment, and checkpoints.
    pub async fn fill(&mut self) -> LogState {
        for _ in 0..20 {
            self.record(-1, "filler").await;
        }
        let state = self.log.sync().await.expect("sync succeeds");
        self.log.mark_checkpointed(&state);
        state
    }

    async fn compact(&mut self, now_ms: i64, purge_offset: i64) {
        self.fill().await;
        let bounds = CompactionBounds { purge_offset, ..CompactionBounds::NONE };
        self.log.compact(now_ms, bounds, MAP_BYTES).await.expect("compaction succeeds");
    }

    /// The offsets below `end` that hold a record or a marker.
    pub async fn offsets(&self, end: i64) -> Vec<i64> {
        let (mut found, mut offset) = (Vec::new(), 0);
        while offset < end {
            let read = self.log.read(everything(offset)).await.expect("read succeeds");
            let headers = record::batches(&read.bytes).map(|it| it.expect("a batch").header);
            let headers = headers.filter(|it| it.records_count > 0 && it.base_offset < end);
            found.extend(headers.map(|it| it.base_offset));
            offset = read.next_offset;
        }
        found
    }

    pub async fn restart_after(&mut self, change: impl FnOnce(&mut Image)) {
        let (state, dir) = (self.fill().await, self.scratch.path().join("t-0"));
        let mut image = take_image(&dir).await;
        change(&mut image);
        put_image(&dir, &image).await;
        self.log = open(&dir, state);
    }

    async fn scrub_first_segment(&self) -> Result<(), LogError> {
        let mut scrub = self.log.scrub(0).await?.expect("the log has a segment");
        while !scrub.step().await?.is_done {}
        Ok(())
    }

    pub async fn repair(&self, base_offset: i64) {
        let repair = self.log.begin_repair(base_offset).await.expect("the log is readable");
        self.log.mark_checkpointed(&self.log.sync().await.expect("sync succeeds"));
        let source = async |at: Range<i64>| {
            let batches = self.written.batches[at.start as usize..at.end as usize].to_vec();
            let mut aborted = self.written.aborted.clone();
            aborted.retain(|entry| at.contains(&entry.last_offset));
            Ok::<_, LogError>(RepairChunk { batches, aborted })
        };
        repair.expect("the segment exists").run(source).await.expect("repair succeeds");
    }
}

#[test]
fn an_entry_records_the_last_stable_offset_after_its_marker() {
    runtime::block_on(async {
        let mut writer = Writer::new();
        for producer_id in [1, 2, 1] {
            writer.record(producer_id, "k").await;
        }
        for producer_id in [1, 9, 2] {
            writer.end(producer_id, false).await;
        }
        let entry = |producer_id, first_offset, last_offset, last_stable_offset| {
            AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset }
        };
        assert_eq!(writer.written.aborted, [entry(1, 0, 3, 1), entry(2, 1, 5, 6)]);
    });
}

#[test]
fn a_marker_expires_after_its_transaction_and_only_if_no_replica_needs_it() {
    runtime::block_on(async {
        let mut writer = Writer::new();
        for (producer_id, key, commit) in [(1, "kept", true), (2, "kept", false), (3, "old", true)]
        {
            writer.record(producer_id, key).await;
            writer.end(producer_id, commit).await;
        }
        writer.record(-1, "old").await;
        writer.compact(NOW, i64::MAX).await;
        assert_eq!(writer.offsets(7).await, [0, 1, 3, 5, 6], "an abort supersedes nothing");
        writer.compact(NOW, i64::MAX).await;
        writer.compact(NOW + KEPT_MS - 1, i64::MAX).await;
        writer.compact(NOW + KEPT_MS, 3).await;
        assert_eq!(writer.offsets(7).await, [0, 1, 3, 5, 6]);
        assert_eq!(writer.log.aborted_transactions(0, 7).await.unwrap(), writer.written.aborted);
        writer.compact(NOW + KEPT_MS, i64::MAX).await;
        assert_eq!(writer.offsets(7).await, [0, 1, 6]);
        writer.restart_after(|_| {}).await;
        assert_eq!(writer.log.aborted_transactions(0, 7).await.unwrap(), []);
        writer.scrub_first_segment().await.unwrap();
    });
}

#[test]
fn the_scrubber_rebuilds_a_wrong_index() {
    const INDEX: &str = "00000000000000000000.txnindex";
    runtime::block_on(async {
        // The last bytes of the producer id, the first offset and the last offset; or no file.
        for byte in [Some(9), Some(17), Some(25), None] {
            let mut writer = Writer::new();
            writer.record(1, "k").await;
            writer.end(1, false).await;
            let corrupt = |image: &mut Image| match byte {
                Some(byte) => image.get_mut(INDEX).unwrap()[byte] ^= 1,
                None => drop(image.remove(INDEX)),
            };
            writer.restart_after(corrupt).await;
            writer.scrub_first_segment().await.unwrap();
            let rebuilt = take_image(&writer.log.dir()).await.remove(INDEX).unwrap();
            let fields = [1_i64, 0, 1, 2].map(i64::to_be_bytes).concat();
            assert_eq!(rebuilt, [&[0, 0], &fields[..]].concat(), "{byte:?}");
        }
    });
}

#[test]
fn a_search_fails_if_the_segment_with_the_marker_is_missing() {
    runtime::block_on(async {
        let mut writer = Writer::new();
        writer.record(1, "k").await;
        writer.fill().await;
        writer.end(1, false).await;
        let base = format!("{:020}", writer.log.sync().await.unwrap().active.base_offset);
        writer.restart_after(|image| image.retain(|name, _| !name.starts_with(&base))).await;
        let error = writer.log.aborted_transactions(0, 1).await.unwrap_err();
        writer.repair(error.corrupt_segment().unwrap()).await;
        assert_eq!(writer.log.aborted_transactions(0, 1).await.unwrap(), writer.written.aborted);
    });
}

#[test]
fn aborted_transactions_are_found_across_segments_and_restarts() {
    runtime::block_on(async {
        let mut writer = Writer::new();
        for producer_id in 0..20 {
            writer.record(producer_id, "k").await;
            writer.end(producer_id, false).await;
        }
        let expected = writer.written.aborted.clone();
        assert_eq!(writer.log.aborted_transactions(0, 40).await.unwrap(), expected);
        assert_eq!(writer.log.aborted_transactions(9, 20).await.unwrap(), expected[4..10]);
        writer.restart_after(|_| {}).await;
        assert_eq!(writer.log.aborted_transactions(30, 40).await.unwrap(), expected[15..]);
    });
}

#[test]
fn any_range_of_a_large_index_is_found() {
    runtime::block_on(async {
        let mut writer = Writer::new();
        writer.log.set_config(Rc::new(LogConfig::default()));
        for producer_id in 0..700 {
            writer.record(producer_id, "k").await;
            writer.end(producer_id, false).await;
        }
        for (first, count) in [(0, 700), (0, 1), (349, 3), (351, 300), (699, 1)] {
            let found = writer.log.aborted_transactions(2 * first, 2 * (first + count)).await;
            assert_eq!(found.unwrap(), writer.written.aborted[first as usize..][..count as usize]);
        }
    });
}
