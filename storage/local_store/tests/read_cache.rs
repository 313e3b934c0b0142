//! Reads through the cache give the bytes of the log, load them once, and never give corrupt ones.

use std::path::Path;
use std::rc::Rc;

use local_store::log::{
    CompactionBounds, Log, LogConfig, LogState, LogStore, LogStoreOptions, ReadRequest,
};
use record::{Codec, layout};

use crate::model::{Model, NOW, batch, everything, open, read_from, small};
use crate::scratch::{Scratch, put_image, take_image};

const MIB: usize = 1 << 20;
const FIRST: &str = "00000000000000000000.log";
const SIZES: [usize; 8] = [10, 300_000, 10, 70_000, 262_070, 10, 600_000, 10];

fn store(capacity: usize) -> Rc<LogStore> {
    let store = LogStore::new(LogStoreOptions::default());
    store.read_cache.capacity.set_limits(capacity, capacity);
    store
}

/// A log with one record in each batch.
async fn written(
    store: &Rc<LogStore>,
    dir: &Path,
    config: LogConfig,
    sizes: &[usize],
) -> (Rc<Log>, Model) {
    let (log, mut model) = (open(store, dir, config, LogState::new(0, NOW)), Model::default());
    for bytes in sizes {
        log.append(&[model.append(&[NOW], *bytes, Codec::None)], &[]).await.unwrap();
    }
    (log, model)
}

/// The bytes from offset 0 to the end or the first error, and whether all were cached.
async fn consume(log: &Rc<Log>, bytes_max: usize) -> (Vec<u8>, bool) {
    let (mut bytes, mut offset, mut is_hit) = (Vec::new(), 0, true);
    while let Some(read) = log.read_cached(ReadRequest { bytes_max, ..everything(offset) }).await {
        read.pieces.iter().for_each(|piece| bytes.extend_from_slice(&piece.bytes));
        (offset, is_hit) = (read.pieces.last().unwrap().next_offset, is_hit && read.is_hit);
    }
    (bytes, is_hit)
}

/// All batches that the limits allow.
fn expected(model: &Model, request: ReadRequest) -> Vec<u8> {
    let mut bytes = Vec::new();
    for batch in &model.batches[request.offset as usize..] {
        let is_first = bytes.is_empty() && request.min_one_batch;
        let fits = is_first || bytes.len() + batch.bytes.len() <= request.bytes_max;
        if !fits || batch.base_offset >= request.offset_end {
            break;
        }
        bytes.extend_from_slice(&batch.bytes);
    }
    bytes
}

#[test]
fn a_read_fills_its_limits_whatever_earlier_reads_have_cached() {
    runtime::block_on(async {
        let sizes = [&SIZES[..], &[10; 700], &SIZES].concat();
        for capacity in [0, MIB, 64 * MIB] {
            let (scratch, store) = (Scratch::new(), store(capacity));
            let (log, model) =
                written(&store, &scratch.path().join("t-0"), LogConfig::default(), &sizes).await;
            for nth in 0..420 {
                let offset =
                    (nth * 179 + nth / 4 % 9 * (nth % 4 * 31 + 1)) as i64 % model.end_offset;
                let request = ReadRequest {
                    offset,
                    bytes_max: [1, 200_000, 500, MIB, 30_000, 4 * MIB, 81 * 128][nth % 7],
                    min_one_batch: nth % 3 == 0,
                    offset_end: offset + [1, 3, 128, 300, 1_000][nth % 5],
                };
                let pieces = log.read_cached(request).await.unwrap().pieces;
                let bytes = Vec::from_iter(pieces.into_iter().map(|piece| piece.bytes)).concat();
                assert!(bytes == expected(&model, request), "{request:?} with {capacity}");
                assert!(store.read_cache.bytes() <= capacity);
            }
        }
    });
}

#[test]
fn a_scan_stays_within_the_base_and_a_repeated_one_grows_the_cache() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let store = store(0);
        store.read_cache.capacity.set_limits(2 * MIB, 64 * MIB);
        let dir = scratch.path().join("t-0");
        let (log, model) = written(&store, &dir, LogConfig::default(), &[100_000; 100]).await;

        assert!(consume(&log, MIB / 4).await == (model.from(0), false));
        assert_eq!(store.read_cache.capacity.bytes(), 2 * MIB);

        assert!(consume(&log, MIB / 4).await == (model.from(0), false));
        assert!(store.read_cache.capacity.bytes() < 2 * MIB + log.bytes() as usize);
        assert!(consume(&log, MIB / 4).await == (model.from(0), true));
    });
}

#[test]
fn readers_share_one_copy_until_it_is_evicted() {
    runtime::block_on(async {
        let (scratch, store) = (Scratch::new(), store(64 * MIB));
        let (log, model) =
            written(&store, &scratch.path().join("t-0"), LogConfig::default(), &[150_000; 40])
                .await;
        let both = futures_util::future::join(consume(&log, MIB / 4), consume(&log, MIB / 4)).await;
        assert!(both.0 == (model.from(0), false) && both.1.0 == model.from(0));
        assert!(store.read_cache.bytes() < log.bytes() as usize / 10 * 11);
        log.sync().await.unwrap();
        log.hibernate().await.unwrap();
        assert!(consume(&log, MIB).await == (model.from(0), true));
        store.read_cache.shrink_to(0).await;
        assert!(consume(&log, MIB).await == (model.from(0), false));
    });
}

#[test]
fn readers_get_copies_while_responses_keep_evicted_memory_alive() {
    runtime::block_on(async {
        // Buffers on the heap, and slabs.
        for capacity in [3 * MIB, 64 * MIB] {
            let (scratch, store) = (Scratch::new(), store(capacity));
            let (log, model) =
                written(&store, &scratch.path().join("t-0"), LogConfig::default(), &[90_000; 10])
                    .await;
            let first_batch = async || {
                let request = ReadRequest { bytes_max: 1, ..everything(0) };
                log.read_cached(request).await.unwrap().pieces.remove(0).bytes
            };
            let (mut unsent, mut shared) = (Vec::new(), 0);
            for _ in 0..12 {
                store.read_cache.shrink_to(0).await;
                consume(&log, MIB).await;
                let response = first_batch().await;
                assert!(response == model.batches[0].bytes);
                shared += usize::from(response.as_ptr() == first_batch().await.as_ptr());
                unsent.push(response);
            }
            assert_eq!(shared, 5, "with {capacity}");
            unsent.clear();
            let response = first_batch().await;
            assert_eq!(response.as_ptr(), first_batch().await.as_ptr());
        }
    });
}

#[test]
fn compacted_truncated_and_deleted_batches_are_not_served_from_the_cache() {
    runtime::block_on(async {
        let (scratch, config) = (Scratch::new(), LogConfig { compact: true, ..small() });
        let (log, model) =
            written(&store(MIB), &scratch.path().join("t-0"), config, &[200; 40]).await;
        log.mark_checkpointed(&log.sync().await.unwrap());
        assert_eq!(consume(&log, 700).await.0, model.from(0));
        log.compact(NOW, CompactionBounds::NONE, MIB).await.unwrap();
        let compacted = read_from(&log, 0, 700).await;
        assert!(compacted.len() < model.from(0).len());
        assert_eq!(consume(&log, 700).await.0, compacted);

        log.mark_checkpointed(&log.sync().await.unwrap());
        for timestamp in [NOW, NOW + 1] {
            log.take_offline();
            assert!(log.read_cached(everything(0)).await.is_none());
            log.reopen().await;
            let last = [batch(40, &[timestamp], 10, Codec::None)];
            log.append(&last, &[]).await.unwrap();
            assert_eq!(consume(&log, 700).await.0, [&compacted[..], &last[0]].concat());
        }
        log.delete_before(40);
        assert!(log.read_cached(everything(39)).await.is_none());
    });
}

#[test]
fn a_read_ends_before_a_batch_with_a_wrong_base_offset_length_or_content() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let (log, model) = written(&store(0), &dir, LogConfig::default(), &SIZES).await;
        let (state, intact) = (log.sync().await.unwrap(), take_image(&dir).await);
        let mut position = 0;
        for batch in &model.batches {
            for at in [7, 11, layout::CRC, layout::ATTRIBUTES + 1, batch.bytes.len() - 1] {
                let mut image = intact.clone();
                image.get_mut(FIRST).unwrap()[position + at] ^= 16;
                put_image(&dir, &image).await;
                let log = open(&store(8 * MIB), &dir, LogConfig::default(), state);
                for bytes_max in [MIB / 2, 1, 4 * MIB] {
                    let (bytes, _) = consume(&log, bytes_max).await;
                    assert!(bytes == intact[FIRST][..position], "byte {at} after {position}");
                }
            }
            position += batch.bytes.len();
        }
    });
}

#[test]
fn a_read_from_the_start_of_a_segment_opens_no_index() {
    runtime::block_on(async {
        let (scratch, store) = (Scratch::new(), store(64 * MIB));
        let dir = scratch.path().join("t-0");
        let (log, model) = written(&store, &dir, LogConfig::default(), &SIZES).await;
        log.sync().await.unwrap();
        log.hibernate().await.unwrap();
        assert!(consume(&log, 1).await.0 == model.from(0));
        assert_eq!(store.open_files(), 1);
    });
}
