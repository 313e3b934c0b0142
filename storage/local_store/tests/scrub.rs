//! Missing and corrupt segments: the scrubber finds them, and no other operation skips them.

use std::path::Path;
use std::rc::Rc;

use local_store::log::{CompactionBounds, HoleKind, Log, LogConfig, LogError, LogState};
use record::{BatchHeader, Codec};

use crate::model::{Model, NOW, check, everything, open, read_from, small, store};
use crate::scratch::{Image, Scratch, put_image, take_image};

/// A log of several segments, each batch with three records of one key.
struct Written {
    scratch: Scratch,
    model: Model,
    state: LogState,
    image: Image,
    bases: Vec<i64>,
}

impl Written {
    async fn new() -> Written {
        let scratch = Scratch::new();
        let log = open(&store(), &scratch.path().join("t-0"), small(), LogState::new(0, NOW));
        let mut model = Model::default();
        for nth in 0..35 {
            log.append(&[model.append(&[nth; 3], 100, Codec::None)], &[]).await.unwrap();
        }
        let (state, image) = (log.sync().await.unwrap(), take_image(&log.dir()).await);
        let bases = image.keys().filter_map(|name| name.strip_suffix(".log")?.parse().ok());
        Written { bases: bases.collect(), scratch, model, state, image }
    }

    fn name(&self, nth: usize, extension: &str) -> String {
        format!("{:020}.{extension}", self.bases[nth])
    }

    /// Opens a copy of the log after `change` was applied to its files.
    async fn open(&self, change: impl FnOnce(&mut Image)) -> Rc<Log> {
        let (dir, mut image) = (self.scratch.path().join("t-0"), self.image.clone());
        change(&mut image);
        put_image(&dir, &image).await;
        open(&store(), &dir, small(), self.state)
    }

    /// Opens a copy of the log without one segment, removed before or after the log is first used.
    async fn open_without(&self, nth: usize, extensions: &[&str], is_running: bool) -> Rc<Log> {
        let log = self.open(|_| ()).await;
        if is_running {
            log.append(&[], &[]).await.unwrap();
        }
        for extension in extensions {
            runtime::fs::remove_file(log.dir().join(self.name(nth, extension))).await.unwrap();
        }
        log
    }
}

/// The offsets of the segments that no replica could make up for.
pub async fn unrepairable(log: &Log) -> Vec<std::ops::Range<i64>> {
    log.load_holes().await.unwrap().of(HoleKind::Unrepairable).collect()
}

/// Base offsets of the corrupt segments, and how many segments had their indexes rebuilt.
async fn scrub(log: &Log) -> (Vec<i64>, usize) {
    let (mut offset, mut corrupt, mut rebuilt) = (0, Vec::new(), 0);
    while let Some(mut scrub) = log.scrub(offset).await.unwrap() {
        offset = scrub.end_offset();
        loop {
            match scrub.step().await {
                Ok(step) if !step.is_done => continue,
                Ok(step) => rebuilt += usize::from(step.rebuilt_indexes),
                Err(error) => corrupt.push(error.corrupt_segment().expect("a corruption error")),
            }
            break;
        }
    }
    (corrupt, rebuilt)
}

fn is_corrupt<T>(result: Result<T, LogError>) -> bool {
    result.is_err_and(|error| error.corrupt_segment().is_some())
}

async fn empty_batches(dir: &Path) -> Vec<BatchHeader> {
    let image = take_image(dir).await;
    let segments = image.iter().filter(|(name, _)| name.ends_with(".log"));
    let batches = segments.flat_map(|(_, bytes)| record::batches(bytes));
    batches.map(|batch| batch.unwrap().header).filter(|it| it.records_count == 0).collect()
}

#[test]
fn a_missing_segment_fails_reads_lookups_and_scrubs_even_after_compaction() {
    runtime::block_on(async {
        let written = Written::new().await;
        let files: [&[&str]; 2] = [&["log"], &["log", "index", "timeindex"]];
        for nth in [0, 1, 2] {
            for (files, is_running) in files.into_iter().flat_map(|it| [(it, false), (it, true)]) {
                let case = format!("segment {nth}, {files:?}, running: {is_running}");
                let log = written.open_without(nth, files, is_running).await;
                let (first, end) = (written.bases[nth], written.bases[nth + 1]);
                assert!(is_corrupt(log.offset_for_timestamp(first / 3 + 1).await), "{case}");
                assert_eq!(scrub(&log).await.0.len(), 1, "{case}");
                log.set_config(Rc::new(LogConfig { compact: true, ..small() }));
                for _ in 0..2 {
                    log.compact(NOW, CompactionBounds::NONE, 1 << 20).await.unwrap();
                }
                assert!(log.known_holes().first_uncleanable().is_some(), "{case}");
                assert_eq!(log.log_start_offset(), 0, "{case}");
                for offset in [first, end - 1] {
                    assert!(is_corrupt(log.read(everything(offset)).await), "{case}");
                }
                log.delete_before(end);
                assert_eq!(scrub(&log).await, (vec![], 0), "{case}");
            }
        }
    });
}

#[test]
fn a_scrub_finds_a_changed_offset_length_or_record_in_closed_and_active_segments() {
    runtime::block_on(async {
        let written = Written::new().await;
        assert_eq!(scrub(&*written.open(|_| ()).await).await, (vec![], 0));
        let size = written.model.batches[0].bytes.len();
        for nth in [1, written.bases.len() - 1] {
            for position in [7, 11, 100, size + 7, size + 10, 2 * size - 1] {
                let name = written.name(nth, "log");
                let log = written.open(|it| it.get_mut(&name).unwrap()[position] ^= 1).await;
                assert_eq!(scrub(&log).await.0, [written.bases[nth]], "position {position}");
            }
        }
    });
}

#[test]
fn a_scrub_rebuilds_indexes_that_are_missing_or_corrupt() {
    runtime::block_on(async {
        let written = Written::new().await;
        for name in ["index", "timeindex"].map(|extension| written.name(1, extension)) {
            for is_missing in [true, false] {
                let change = |image: &mut Image| match is_missing {
                    true => _ = image.remove(&name),
                    false => image.get_mut(&name).unwrap()[7] ^= 1,
                };
                let log = written.open(change).await;
                assert_eq!(scrub(&log).await, (vec![], 1), "{name}");
                assert_eq!(take_image(&log.dir()).await, written.image);
                check(&log, &written.model).await;
            }
        }
    });
}

#[test]
fn a_lookup_by_timestamp_rebuilds_a_missing_or_truncated_time_index() {
    runtime::block_on(async {
        let written = Written::new().await;
        let (name, last) = (written.name(1, "timeindex"), written.bases[2] - 3);
        for length in [None, Some(0), Some(12), Some(17)] {
            let change = |image: &mut Image| match length {
                Some(length) => image.get_mut(&name).unwrap().truncate(length),
                None => _ = image.remove(&name),
            };
            let log = written.open(change).await;
            let found = log.offset_for_timestamp(last / 3).await.unwrap();
            assert_eq!(found.map(|hit| hit.offset), Some(last), "{length:?}");
            assert_eq!(take_image(&log.dir()).await, written.image, "{length:?}");
        }
    });
}

#[test]
fn a_corrupt_segment_does_not_expire_by_its_truncated_time_index() {
    runtime::block_on(async {
        let written = Written::new().await;
        let (name, largest) = (written.name(1, "log"), written.bases[2] / 3 - 1);
        let batches = record::batches(&written.image[&name]);
        let last_bytes = batches.last().unwrap().unwrap().header.size;
        let last = written.image[&name].len() - last_bytes;
        for case in ["first record", "last record", "last header", "no last batch"] {
            let change = |image: &mut Image| {
                image.get_mut(&written.name(1, "timeindex")).unwrap().truncate(12);
                let segment = image.get_mut(&name).unwrap();
                match case {
                    "first record" => segment[100] ^= 1,
                    "last record" => segment[last + 100] ^= 1,
                    "last header" => segment[last + 8] = 0x7f,
                    _ => segment.truncate(last),
                }
            };
            let dir = written.open(change).await.dir();
            let log = open(&store(), &dir, LogConfig { retention_ms: 0, ..small() }, written.state);
            assert_eq!(log.expired_until(largest).await.unwrap(), Some(written.bases[1]), "{case}");
            let later = runtime::time::wall_clock_ms() + 60_000;
            assert_eq!(log.expired_until(later).await.unwrap(), Some(log.end_offset()), "{case}");
        }
    });
}

#[test]
fn a_flipped_bit_in_an_offset_index_neither_fails_a_read_nor_skips_a_batch() {
    runtime::block_on(async {
        let written = Written::new().await;
        let name = written.name(1, "index");
        // The offset and the position of the second entry.
        for (byte, bit) in [(8, 128), (11, 8), (11, 16), (12, 1), (14, 1), (15, 1)] {
            let log = written.open(|it| it.get_mut(&name).unwrap()[byte] ^= bit).await;
            for offset in (written.bases[1]..written.bases[2]).rev() {
                let read = log.read(everything(offset)).await.unwrap();
                assert!(written.model.from(offset).starts_with(&read.bytes), "{byte} {offset}");
            }
        }
    });
}

#[test]
fn a_scrub_reports_nothing_for_a_segment_that_compaction_replaces_meanwhile() {
    runtime::block_on(async {
        let written = Written::new().await;
        let log = written.open(|_| ()).await;
        let mut begun = log.scrub(written.bases[1]).await.unwrap().unwrap();
        log.compact(NOW, CompactionBounds::NONE, 1 << 20).await.unwrap();
        assert!(begun.step().await.unwrap().is_done);
        assert_eq!(scrub(&log).await, (vec![], 0));
    });
}

#[test]
fn compaction_leaves_no_empty_batch_between_segments_that_it_can_merge() {
    runtime::block_on(async {
        let written = Written::new().await;
        let log = written.open(|_| ()).await;
        log.compact(NOW, CompactionBounds::NONE, 1 << 20).await.unwrap();
        assert_eq!(empty_batches(&log.dir()).await, []);
    });
}

#[test]
fn reading_resumes_at_the_first_valid_batch_after_corruption() {
    runtime::block_on(async {
        let written = Written::new().await;
        let size = written.model.batches[0].bytes.len();
        for nth in [1, written.bases.len() - 1] {
            let (name, second) = (written.name(nth, "log"), written.bases[nth] + 3);
            // Its length, its magic byte and a record; then it and its successor as a whole.
            let cases = [(10..11, 1), (16..17, 1), (100..101, 1), (0..2 * size, 2)];
            for (bytes, lost_batches) in cases {
                let range = size + bytes.start..size + bytes.end;
                let log = written.open(|it| it.get_mut(&name).unwrap()[range].fill(0xee)).await;
                let point = log.resume_point(second).await.unwrap();
                assert_eq!(point.offset, second + 3 * lost_batches, "{bytes:?}");
                let rest = read_from(&log, point.read_offset, 700).await;
                assert_eq!(rest, written.model.from(point.offset));
            }
        }
        let log = written.open_without(1, &["log"], false).await;
        assert_eq!(log.resume_point(written.bases[1]).await.unwrap().offset, written.bases[2]);
        assert_eq!(log.resume_point(4).await.unwrap().offset, 4, "nothing is corrupt there");
    });
}

#[test]
fn a_skipped_segment_stays_unrepairable_after_a_restart_until_it_is_deleted() {
    runtime::block_on(async {
        let written = Written::new().await;
        let (name, offsets) = (written.name(1, "log"), written.bases[1]..written.bases[2]);
        let log = written.open(|it| it.get_mut(&name).unwrap()[8] = 0x7f).await;
        log.resume_point(0).await.unwrap();
        assert_eq!(unrepairable(&log).await, []);
        log.resume_point(offsets.start).await.unwrap();

        let log = open(&store(), &log.dir(), small(), written.state);
        assert_eq!(unrepairable(&log).await, std::slice::from_ref(&offsets));
        let holes = log.known_holes();
        assert_eq!(holes.first(), Some(offsets.start), "the replica is no copy of these records");
        assert_eq!(Vec::from_iter(holes.segments_to_repair()), [offsets.start]);
        log.delete_before(offsets.end);
        log.mark_checkpointed(&log.sync().await.unwrap());
        log.delete_segments(NOW, &[]).await.unwrap();
        assert!(take_image(&log.dir()).await.keys().all(|name| !name.ends_with(".unrepairable")));
        assert!(log.known_holes().is_empty());
    });
}

#[test]
fn an_appended_missing_range_is_an_error_after_a_restart_and_gone_without_a_checkpoint() {
    runtime::block_on(async {
        let written = Written::new().await;
        let (log, mut model) = (written.open(|_| ()).await, written.model.clone());
        let missing = model.end_offset..model.end_offset + 10;
        log.append_missing(missing.start + 1..missing.end).await.unwrap_err();
        log.append_missing(missing.clone()).await.unwrap();
        let log = open(&store(), &log.dir(), small(), written.state);
        assert_eq!(scrub(&log).await, (vec![], 0));

        log.append_missing(missing.clone()).await.unwrap();
        model.end_offset = missing.end;
        log.append(&[model.append(&[99], 10, Codec::None)], &[]).await.unwrap();
        let log = open(&store(), &log.dir(), small(), log.sync().await.unwrap());
        assert!(is_corrupt(log.read(everything(missing.end - 1)).await));
        assert_eq!(log.known_holes().first_uncleanable(), Some(missing.start));
        assert_eq!(read_from(&log, missing.end, 700).await, model.from(missing.end));
    });
}

#[test]
fn a_placeholder_does_not_keep_expired_segments_from_retention() {
    runtime::block_on(async {
        let written = Written::new().await;
        let log = written.open_without(0, &["log", "index", "timeindex"], false).await;
        log.set_config(Rc::new(LogConfig { retention_ms: 3_600_000, ..small() }));
        log.apply_retention(runtime::time::wall_clock_ms()).await.unwrap();
        assert_eq!(log.sync().await.unwrap().log_start_offset, written.model.end_offset);
    });
}

#[test]
fn a_segment_is_overdue_when_its_first_batch_exceeds_the_maximum_compaction_lag() {
    runtime::block_on(async {
        let written = Written::new().await;
        let log = written.open(|_| ()).await;
        log.set_config(Rc::new(LogConfig { max_compaction_lag_ms: 100, ..small() }));
        assert!(!log.dirty(100).await.unwrap().overdue);
        assert!(log.dirty(101).await.unwrap().overdue);
    });
}
