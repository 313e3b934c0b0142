//! Reads never return corrupt data, and a corrupt segment is rewritten from another replica.

use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use crate::model;
use crate::model::{Model, NOW, check, everything, open, small, store};
use crate::scratch::{Image, Scratch, put_image, take_image};
use bytes::Bytes;
use local_store::log::{
    CompactionBounds, Log, LogConfig, LogError, LogState, ReadRequest, RepairChunk,
};
use record::{Codec, layout};

const FIRST: &str = "00000000000000000000.log";

/// Writes `batches` batches of one to three records. Returns the model, state and files.
async fn written(dir: &Path, batches: i64) -> (Model, LogState, Image) {
    let (log, mut model) = (open(&store(), dir, small(), LogState::new(0, NOW)), Model::default());
    for nth in 0..batches {
        let timestamps = &[nth; 3][..1 + nth as usize % 3];
        log.append(&[model.append(timestamps, 60, Codec::None)], &[]).await.unwrap();
    }
    (model, log.sync().await.unwrap(), take_image(dir).await)
}

async fn reopen(dir: &Path, image: &Image, state: LogState) -> Rc<Log> {
    put_image(dir, image).await;
    open(&store(), dir, small(), state)
}

/// Reads from `offset` on, each batch as it was written, up to the end or the first error.
async fn read_on(log: &Log, model: &Model, mut offset: i64, bytes_max: usize) -> Option<LogError> {
    while offset < model.end_offset {
        match log.read(ReadRequest { bytes_max, ..everything(offset) }).await {
            Ok(read) => {
                assert!(model.from(offset).starts_with(&read.bytes), "other bytes at {offset}");
                assert!(read.next_offset > offset);
                offset = read.next_offset;
            }
            Err(error) => return Some(error),
        }
    }
    None
}

/// The batches that another replica would send for `offsets`.
fn piece(model: &Model, offsets: Range<i64>) -> Result<Vec<Bytes>, LogError> {
    let wanted = model.batches.iter().filter(|batch| offsets.contains(&(batch.next_offset() - 1)));
    Ok(wanted.take(3).map(|batch| batch.bytes.clone()).collect())
}

async fn repair(
    log: &Log,
    base_offset: i64,
    mut source: impl FnMut(Range<i64>) -> Result<Vec<Bytes>, LogError>,
) -> Result<LogState, LogError> {
    let repair = log.begin_repair(base_offset).await?.expect("the segment is there");
    let state = log.sync().await?;
    log.mark_checkpointed(&state);
    let chunk = |batches| RepairChunk { batches, aborted: Vec::new() };
    repair.run(async |offsets| source(offsets).map(chunk)).await.map(|_| state)
}

#[test]
fn no_reader_gets_or_skips_a_batch_with_a_wrong_base_offset_length_or_content() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let (model, state, intact) = written(&dir, 10).await;
        let of_base_offset = [(0, 128), (3, 1), (7, 1), (7, 2), (7, 4), (7, 8), (7, 16)];
        let others = [(11, 1), (layout::MAGIC, 1), (26, 1), (layout::BATCH_OVERHEAD + 20, 1)];
        let mut position = 0;
        for batch in &model.batches {
            for (byte, bit) in of_base_offset.into_iter().chain(others) {
                let mut image = intact.clone();
                image.get_mut(FIRST).unwrap()[position + byte] ^= bit;
                let log = reopen(&dir, &image, state).await;
                for (offset, bytes_max) in (0..model.end_offset).flat_map(|at| [(at, 1), (at, 700)])
                {
                    let failed = read_on(&log, &model, offset, bytes_max).await;
                    assert!(failed.is_some() || offset >= batch.next_offset());
                    assert!(failed.is_none_or(|error| error.corrupt_segment() == Some(0)));
                }
            }
            position += batch.bytes.len();
        }
    });
}

#[test]
fn a_repaired_closed_or_active_segment_equals_the_original() {
    runtime::block_on(async {
        type Corruption = fn(&mut Vec<u8>);
        let corruptions: [Corruption; 3] =
            [|it| it[700] ^= 1, |it| it[512..1024].fill(0), |it| it.truncate(600)];
        for (corruption, batches) in corruptions.into_iter().flat_map(|it| [(it, 10), (it, 40)]) {
            let scratch = Scratch::new();
            let dir = scratch.path().join("t-0");
            let (mut model, state, intact) = written(&dir, batches).await;
            let mut image = intact.clone();
            corruption(image.get_mut(FIRST).unwrap());
            let log = reopen(&dir, &image, state).await;
            let corrupted = read_on(&log, &model, 0, 700).await.unwrap().corrupt_segment().unwrap();
            let state = repair(&log, corrupted, |offsets| piece(&model, offsets)).await.unwrap();
            check(&log, &model).await;
            let repaired = take_image(&dir).await;
            for name in [FIRST, "00000000000000000000.index"] {
                assert_eq!(repaired[name], intact[name], "{name}");
            }
            // Reopens from a checkpoint taken before the repair.
            let log = open(&store(), &dir, small(), state);
            log.append(&[model.append(&[99], 60, Codec::None)], &[]).await.unwrap();
            check(&log, &model).await;
        }
    });
}

#[test]
fn a_repair_does_not_request_offsets_before_the_log_start() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let (mut model, state, image) = written(&dir, 40).await;
        let log = reopen(&dir, &image, state).await;
        // within a batch
        model.log_start_offset = log.delete_before(4);
        let source = |offsets: Range<i64>| {
            assert!(offsets.start >= 4);
            piece(&model, offsets)
        };
        repair(&log, 0, source).await.unwrap();
        check(&log, &model).await;
    });
}

#[test]
fn a_source_that_skips_repeats_or_ends_early_changes_nothing() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let (model, state, image) = written(&dir, 40).await;
        let log = reopen(&dir, &image, state).await;
        type Lie = fn(Range<i64>) -> Range<i64>;
        let lies: [Lie; 3] = [|it| it.start + 3..it.end, |it| 0..it.end, |it| it.start..10];
        for lie in lies {
            let repaired = repair(&log, 0, |offsets| piece(&model, lie(offsets))).await;
            assert!(matches!(repaired, Err(LogError::Gap { .. })), "{repaired:?}");
            assert_eq!(take_image(&dir).await, image);
        }
    });
}

#[test]
fn repair_of_a_compacted_log_rewrites_all_closed_segments_and_the_corrupt_one_last() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let (model, state, mut image) = written(&dir, 70).await;
        image.get_mut(FIRST).unwrap()[700] ^= 1;
        let log = reopen(&dir, &image, state).await;
        log.set_config(Rc::new(LogConfig { compact: true, ..small() }));
        let later = log.compact(NOW, CompactionBounds::NONE, 1 << 20).await.unwrap();
        assert!(later.bytes_after < later.bytes_before);
        assert_eq!(log.known_holes().first_uncleanable(), Some(0));

        let mut ends = Vec::new();
        let source = |offsets: Range<i64>| {
            ends.push(offsets.end);
            piece(&model, offsets)
        };
        let state = repair(&log, 0, source).await.unwrap();
        assert_eq!(ends.last(), ends.iter().min());
        assert_eq!((log.known_holes().first_uncleanable(), state.cleaned_offset), (None, 0));
        check(&log, &model).await;

        log.compact(NOW, CompactionBounds::NONE, 1 << 20).await.unwrap();
        let left = model::read_from(&log, 0, 700).await;
        let headers = record::batches(&left).map(|batch| batch.unwrap().header);
        let closed = headers.filter(|header| header.base_offset < state.active.base_offset);
        assert_eq!(closed.map(|header| header.records_count).sum::<i32>(), 1, "one key");
    });
}

/// A replica that has lost the files of these segments, counted from the oldest.
async fn replica_without(
    dir: &Path,
    intact: &Image,
    state: LogState,
    gone: Range<usize>,
) -> Rc<Log> {
    let bases: Vec<&str> = intact.keys().filter_map(|name| name.strip_suffix(".log")).collect();
    let mut image = intact.clone();
    image.retain(|name, _| !bases[gone.clone()].iter().any(|base| name.starts_with(base)));
    put_image(dir, &image).await;
    open_replica(dir, state)
}

fn open_replica(dir: &Path, state: LogState) -> Rc<Log> {
    open(&store(), dir, LogConfig { has_replicas: true, ..small() }, state)
}

#[test]
fn missing_segments_are_not_skipped_and_are_restored_unchanged() {
    runtime::block_on(async {
        for gone in [0..1, 0..3, 1..3] {
            let scratch = Scratch::new();
            let dir = scratch.path().join("t-0");
            let (model, state, intact) = written(&dir, 90).await;
            let log = replica_without(&dir, &intact, state, gone).await;
            assert_eq!(read_on(&log, &model, 0, 700).await.unwrap().corrupt_segment(), Some(0));
            repair(&log, 0, |offsets| piece(&model, offsets)).await.unwrap();
            check(&log, &model).await;
            let repaired = take_image(&dir).await;
            for (name, bytes) in intact.iter().filter(|(name, _)| name.ends_with(".log")) {
                assert_eq!(repaired.get(name), Some(bytes), "{name}");
            }
        }
    });
}

#[test]
fn a_multi_segment_repair_resumes_after_a_restart_and_timestamp_lookups_fail_until_then() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let (mut model, state, intact) = written(&dir, 90).await;
        // within a batch
        model.log_start_offset = 4;
        let state = LogState { log_start_offset: 4, ..state };
        let log = replica_without(&dir, &intact, state, 0..3).await;
        assert_eq!(log.offset_for_timestamp(5).await.unwrap_err().corrupt_segment(), Some(0));
        let half = |offsets: Range<i64>| piece(&model, offsets.start..offsets.end / 2);
        repair(&log, 0, half).await.unwrap_err();

        let log = open_replica(&dir, state);
        log.apply_retention(0).await.unwrap();
        let rest = log.known_holes().first_uncleanable().expect("detected without a read");
        assert!(rest > 4);
        repair(&log, rest, |offsets| piece(&model, offsets)).await.unwrap();
        assert_eq!(log.known_holes().first_uncleanable(), None);
        check(&log, &model).await;
    });
}

#[test]
fn a_repair_does_not_request_offsets_that_other_replicas_have_deleted() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let (mut model, state, intact) = written(&dir, 90).await;
        let log = replica_without(&dir, &intact, state, 0..3).await;
        model.log_start_offset = 30;
        log.request_log_start(30);
        assert_eq!(log.log_start_offset(), 0, "not checkpointed yet");
        repair(&log, 0, |offsets| piece(&model, offsets.start.max(30)..offsets.end)).await.unwrap();
        check(&log, &model).await;
    });
}

#[test]
fn a_repair_fails_if_its_log_goes_offline_before_the_checkpoint() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let (_, state, image) = written(&dir, 3).await;
        let log = reopen(&dir, &image, state).await;
        let repair = log.begin_repair(0).await.unwrap().expect("the segment is there");
        log.take_offline();
        let repaired = repair.run::<LogError>(async |_| panic!("nothing can be written")).await;
        assert!(matches!(repaired, Err(LogError::Offline { .. })), "{repaired:?}");
    });
}

#[test]
fn the_repair_of_the_active_segment_is_retried_until_its_extents_are_committed_or_discarded() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let (mut model, state, image) = written(&dir, 3).await;
        let log = reopen(&dir, &image, state).await;
        let extent = model.append(&[9], 60, Codec::None);
        assert!(log.write_extent(&[], extent, |_| true).await.unwrap());
        assert!(log.begin_repair(0).await.is_err());
        log.discard_uncommitted_extents();
        assert!(log.begin_repair(0).await.unwrap().is_some());
        assert_eq!(take_image(&dir).await[FIRST], image[FIRST]);
    });
}
