//! Compaction of a corrupt log: corrupt segments are left unchanged and later ones are compacted.

use crate::compacted::{KEPT_MS, MAP_BYTES, NOW, open};
use crate::scratch::{Image, Scratch, put_image, take_image};
use bytes::Bytes;
use local_store::log::{
    AbortedTransaction, CompactionBounds, Log, LogError, LogState, ReadRequest,
};
use record::{BatchBuilder, BatchHeader, Codec, EndTxnMarker, ProducerFields};

fn record(key: &str, value: Option<&str>, producer: Option<i64>) -> Vec<u8> {
    let mut builder = BatchBuilder::new().codec(Codec::None);
    if let Some(producer_id) = producer {
        let producer = ProducerFields { producer_id, producer_epoch: 0, base_sequence: 0 };
        builder = builder.producer(producer).transactional(true);
    }
    builder.push(NOW, Some(key.as_bytes()), value.map(str::as_bytes), &[]).unwrap();
    builder.finish().unwrap().to_vec()
}

/// Appends one batch of one record.
async fn append(log: &Log, mut batch: Vec<u8>, aborted: &[AbortedTransaction]) {
    record::stamp(&mut batch, log.end_offset(), 0);
    log.append(&[Bytes::from(batch)], aborted).await.unwrap();
}

async fn checkpoint(log: &Log) -> LogState {
    let state = log.sync().await.unwrap();
    log.mark_checkpointed(&state);
    state
}

/// The bytes of the segments that begin before `offset`, by name.
fn before(image: &Image, offset: i64) -> Image {
    let is_before = |name: &str| {
        let base = name.strip_suffix(".log").and_then(|base| base.parse::<i64>().ok());
        base.is_some_and(|base| base < offset)
    };
    image.iter().filter(|(name, _)| is_before(name)).map(|(n, b)| (n.clone(), b.clone())).collect()
}

/// The base offsets of the segments.
fn bases(image: &Image) -> Vec<i64> {
    image.keys().filter_map(|name| name.strip_suffix(".log")?.parse().ok()).collect()
}

/// The headers of the non-empty batches from `offset` on.
async fn batches(log: &Log, mut offset: i64) -> Vec<BatchHeader> {
    let mut found = Vec::new();
    while offset < log.end_offset() {
        let request =
            ReadRequest { offset, bytes_max: 1, min_one_batch: true, offset_end: i64::MAX };
        let read = log.read(request).await.unwrap();
        let headers = record::batches(&read.bytes).map(|batch| batch.unwrap().header);
        found.extend(headers.filter(|header| header.records_count > 0));
        offset = read.next_offset;
    }
    found
}

#[test]
fn a_deleted_key_does_not_return_after_a_corrupt_segment_is_restored() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let log = open(&dir, LogState::new(0, NOW));
        append(&log, record("deleted later", Some("v"), None), &[]).await;
        for at in 1..120 {
            let (key, value) = if at == 80 { ("deleted later", None) } else { ("a", Some("v")) };
            append(&log, record(key, value, None), &[]).await;
        }
        let state = checkpoint(&log).await;
        drop(log);

        let mut image = take_image(&dir).await;
        let name = format!("{:020}.log", bases(&image)[2]);
        let intact = image[&name].clone();
        *image.get_mut(&name).unwrap().last_mut().unwrap() ^= 0x01;
        put_image(&dir, &image).await;

        let log = open(&dir, state);
        log.compact(NOW, CompactionBounds::NONE, MAP_BYTES).await.unwrap();
        assert!(log.compacted_end() > 80);
        assert_eq!(log.cleaned_offset(), 0, "the tombstone has not taken effect");
        assert_eq!(log.dirty(NOW).await.unwrap().bytes, 0);
        let state = checkpoint(&log).await;
        drop(log);

        let mut image = take_image(&dir).await;
        image.insert(name, intact);
        put_image(&dir, &image).await;

        let log = open(&dir, state);
        for round in 1..=2 {
            let now_ms = NOW + round * 10 * KEPT_MS;
            log.compact(now_ms, CompactionBounds::NONE, MAP_BYTES).await.unwrap();
        }
        let left = Vec::from_iter(batches(&log, 0).await.iter().map(|it| it.base_offset));
        assert!(!left.contains(&80), "the tombstone has expired: {left:?}");
        assert!(!left.contains(&0), "the deleted value is back: {left:?}");
    });
}

#[test]
fn compaction_skips_a_corrupt_segment_and_earlier_ones_and_compacts_later_ones() {
    runtime::block_on(async {
        type Corruption = fn(&mut Vec<u8>);
        let corruptions: [(&str, Corruption); 3] = [
            ("a length", |bytes| bytes[9] ^= 0x40),
            ("a bit of a value", |bytes| *bytes.last_mut().unwrap() ^= 0x01),
            ("truncated within a batch", |bytes| bytes.truncate(bytes.len() - 10)),
        ];
        for (what, corruption) in corruptions {
            let scratch = Scratch::new();
            let dir = scratch.path().join("t-0");
            let log = open(&dir, LogState::new(0, NOW));
            append(&log, record("deleted later", Some("v"), None), &[]).await;
            for at in 1..80 {
                append(&log, record(["a", "b", "c"][at % 3], Some("v"), None), &[]).await;
            }
            append(&log, record("deleted later", None, None), &[]).await;
            for at in 81..100 {
                append(&log, record(["a", "b", "c"][at % 3], Some("v"), None), &[]).await;
            }
            let state = checkpoint(&log).await;
            drop(log);
            let mut image = take_image(&dir).await;
            let (corrupted, later) = (bases(&image)[2], bases(&image)[3]);
            corruption(image.get_mut(&format!("{corrupted:020}.log")).unwrap());
            put_image(&dir, &image).await;

            let log = open(&dir, state);
            for round in 0..4 {
                let now_ms = NOW + round * 10 * KEPT_MS;
                let compacted = log.compact(now_ms, CompactionBounds::NONE, MAP_BYTES).await;
                let compacted = compacted.unwrap_or_else(|error| panic!("{what}: {error}"));
                assert!(round > 0 || compacted.bytes_after < compacted.bytes_before, "{what}");
                let now = take_image(&dir).await;
                assert_eq!(before(&now, later), before(&image, later), "{what}: untouched");
            }
            let left = batches(&log, later).await;
            let closed = left.iter().filter(|header| header.base_offset < state.active.base_offset);
            assert!(closed.clone().count() <= 4, "{what}: the newest of each key: {left:?}");
            assert!(closed.clone().any(|header| header.base_offset == 80), "{what}: the tombstone");

            log.delete_before(later);
            append(&log, record("a", Some("v"), None), &[]).await;
            log.compact(NOW + 100 * KEPT_MS, CompactionBounds::NONE, MAP_BYTES).await.unwrap();
            let left = batches(&log, later).await;
            assert!(left.iter().all(|header| header.base_offset != 80), "{what}: expired");
        }
    });
}

#[test]
fn a_corrupt_transaction_index_never_lets_aborted_records_supersede_committed_ones() {
    runtime::block_on(async {
        // The index is truncated after an entry, truncated within one, missing, or invalid.
        for corruption in 0..4 {
            let scratch = Scratch::new();
            let dir = scratch.path().join("t-0");
            let log = open(&dir, LogState::new(0, NOW));
            append(&log, record("a", Some("kept"), None), &[]).await;
            append(&log, record("b", Some("kept"), None), &[]).await;
            for producer_id in 1..3 {
                let first_offset = log.end_offset();
                append(&log, record("a", Some("aborted"), Some(producer_id)), &[]).await;
                let aborted = AbortedTransaction {
                    producer_id,
                    first_offset,
                    last_offset: first_offset + 1,
                    last_stable_offset: first_offset + 2,
                };
                let abort = EndTxnMarker { commit: false, coordinator_epoch: 0 };
                append(&log, abort.batch(producer_id, 0, NOW).unwrap(), &[aborted]).await;
            }
            // A marker without an index entry, from a producer that wrote no records.
            let abort = EndTxnMarker { commit: false, coordinator_epoch: 0 };
            append(&log, abort.batch(9, 0, NOW).unwrap(), &[]).await;
            for _ in 0..30 {
                append(&log, record("b", Some("new"), None), &[]).await;
            }
            let state = checkpoint(&log).await;
            drop(log);
            let mut image = take_image(&dir).await;
            let list = format!("{:020}.txnindex", 0);
            match corruption {
                0 => image.get_mut(&list).unwrap().truncate(34),
                1 => image.get_mut(&list).unwrap().truncate(40),
                2 => drop(image.remove(&list)),
                _ => image.get_mut(&list).unwrap()[0] = 0xff,
            }
            put_image(&dir, &image).await;

            let log = open(&dir, state);
            for _ in 0..2 {
                let compacted = log.compact(NOW, CompactionBounds::NONE, MAP_BYTES).await;
                compacted.unwrap_or_else(|error| panic!("case {corruption}: {error}"));
            }
            let left = batches(&log, 0).await;
            assert!(
                left.iter().any(|header| header.base_offset == 0),
                "case {corruption}: {left:?}"
            );
            assert!(left.len() < 30, "case {corruption}: later segments are compacted: {left:?}");
        }
    });
}

#[test]
fn a_marker_of_a_producer_that_wrote_nothing_is_not_corruption() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let log = open(&scratch.path().join("t-0"), LogState::new(0, NOW));
        let abort = EndTxnMarker { commit: false, coordinator_epoch: 0 };
        append(&log, abort.batch(9, 0, NOW).unwrap(), &[]).await;
        for _ in 0..60 {
            append(&log, record("a", Some("v"), None), &[]).await;
        }
        let state = checkpoint(&log).await;
        let compacted = log.compact(NOW, CompactionBounds::NONE, MAP_BYTES).await.unwrap();
        assert!(compacted.bytes_after < compacted.bytes_before / 4, "{compacted:?} of {state:?}");
        let lost = log.aborted_transactions(0, 1).await;
        assert!(!matches!(lost, Err(LogError::Corrupt { .. })), "{lost:?}");
    });
}
