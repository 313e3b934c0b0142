//! Truncated and corrupt log files: the log keeps accepting appends, and reads report the loss.

use std::path::PathBuf;
use std::rc::Rc;

use crate::model::{Model, NOW, check, everything, open, read_from, small, store};
use crate::scratch::{Image, Scratch, put_image, take_image};
use local_store::log::{Log, LogError, LogState, LogStore, ReadRequest};
use record::Codec;

const FIRST: &str = "00000000000000000000";

#[test]
fn lost_indexes_are_rebuilt_as_they_were() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let store = store();
        let dir = scratch.path().join("t-0");
        let log = open(&store, &dir, small(), LogState::new(0, NOW));
        let mut model = Model::default();
        for at in 0..5 {
            let bytes = model.append(&[at * 20], 400, Codec::None);
            log.append(&[bytes], &[]).await.unwrap();
        }
        let state = log.sync().await.unwrap();
        let before = take_image(&dir).await;
        let mut image = before.clone();
        assert!(!image.remove("00000000000000000000.index").unwrap().is_empty());
        image.get_mut("00000000000000000000.timeindex").unwrap().truncate(12);
        put_image(&dir, &image).await;
        let log = open(&store, &dir, small(), state);
        log.append(&[], &[]).await.unwrap();
        check(&log, &model).await;
        assert_eq!(log.sync().await.unwrap(), state);
        assert_eq!(take_image(&dir).await, before);
    });
}

/// A log of six one-record batches in one segment, with its state and files at a checkpoint.
struct Fixture {
    scratch: Scratch,
    store: Rc<LogStore>,
    model: Model,
    state: LogState,
    image: Image,
}

impl Fixture {
    async fn new() -> Fixture {
        let scratch = Scratch::new();
        let store = store();
        let log = open(&store, &scratch.path().join("t-0"), small(), LogState::new(0, NOW));
        let mut model = Model::default();
        for at in 0..6 {
            log.append(&[model.append(&[at], 200, Codec::None)], &[]).await.unwrap();
        }
        let state = log.sync().await.unwrap();
        let image = take_image(&log.dir()).await;
        Fixture { scratch, store, model, state, image }
    }

    fn dir(&self) -> PathBuf {
        self.scratch.path().join("t-0")
    }

    fn file(&mut self, suffix: &str) -> &mut Vec<u8> {
        self.image.get_mut(&format!("{FIRST}{suffix}")).expect("data exists")
    }

    /// Replaces the log's directory with the image and opens the log.
    async fn opened(&self) -> Rc<Log> {
        put_image(&self.dir(), &self.image).await;
        open(&self.store, &self.dir(), small(), self.state)
    }

    /// Appends until segments have been rolled, syncs, and reads from `offset` on.
    async fn check_appends_continue(&mut self, log: &Log, offset: i64) {
        for at in 6..30 {
            log.append(&[self.model.append(&[at], 200, Codec::None)], &[]).await.unwrap();
        }
        assert_eq!(read_from(log, offset, 700).await, self.model.from(offset));
        let state = log.sync().await.unwrap();
        assert!(state.active.base_offset > 0, "a segment was rolled: {state:?}");
        log.close().await.unwrap();
        let log = open(&self.store, &self.dir(), small(), state);
        assert_eq!(read_from(&log, offset, 700).await, self.model.from(offset));
    }
}

#[test]
fn a_truncated_segment_reports_the_loss_and_the_log_accepts_appends() {
    runtime::block_on(async {
        // Truncated after a batch, within a batch, and to zero length.
        for batches in [5, 3, 0] {
            for beyond in [0, 1, 100] {
                let mut fixture = Fixture::new().await;
                let size = fixture.state.active.log_bytes as usize / 6;
                fixture.file(".log").truncate(batches * size + beyond);
                let log = fixture.opened().await;
                log.append(&[], &[]).await.expect("append succeeds");
                for whole in 0..batches as i64 {
                    let request = ReadRequest { bytes_max: 1, ..everything(whole) };
                    let read = log.read(request).await.expect("data exists");
                    assert_eq!(read.bytes, fixture.model.batches[whole as usize].bytes);
                }
                // The truncated batch may still have its header; only its checksum reveals the
                // loss.
                for offset in batches as i64 + i64::from(beyond == 100)..6 {
                    let lost = log.read(everything(offset)).await;
                    assert!(matches!(lost, Err(LogError::Corrupt { .. })), "{lost:?}");
                }
                fixture.check_appends_continue(&log, 6).await;
            }
        }
    });
}

#[test]
fn a_segment_with_a_zeroed_tail_is_rolled_and_the_log_accepts_appends() {
    runtime::block_on(async {
        // The number of intact batches, with and without an index that leads to the last one.
        for batches in [5, 3, 0] {
            for indexed in [true, false] {
                let mut fixture = Fixture::new().await;
                let size = fixture.state.active.log_bytes as usize / 6;
                fixture.file(".log")[batches * size..].fill(0);
                if !indexed {
                    fixture.file(".index").fill(0);
                }
                let log = fixture.opened().await;
                fixture.check_appends_continue(&log, 6).await;
                for offset in batches as i64..6 {
                    let lost = log.read(everything(offset)).await;
                    assert!(matches!(lost, Err(LogError::Corrupt { .. })), "{lost:?}");
                }
            }
        }
    });
}

#[test]
fn a_missing_partition_directory_is_recreated_at_the_log_end_offset() {
    runtime::block_on(async {
        let mut fixture = Fixture::new().await;
        fixture.image.clear();
        let dir = fixture.dir();
        runtime::fs::remove_dir_all(&dir).await.unwrap();
        let log = open(&fixture.store, &dir, small(), fixture.state);
        log.append(&[], &[]).await.expect("append succeeds");
        let lost = log.read(everything(0)).await;
        assert!(matches!(lost, Err(LogError::Corrupt { .. })), "{lost:?}");
        fixture.check_appends_continue(&log, 6).await;
    });
}

#[test]
fn a_truncated_or_missing_closed_segment_is_not_skipped() {
    runtime::block_on(async {
        let mut fixture = Fixture::new().await;
        let log = fixture.opened().await;
        fixture.check_appends_continue(&log, 0).await;
        let state = log.sync().await.unwrap();
        let image = take_image(&fixture.dir()).await;
        let logs = image.keys().filter_map(|name| name.strip_suffix(".log")?.parse().ok());
        let bases: Vec<i64> = logs.collect();
        assert!(bases.len() > 2, "{bases:?}");
        let second = format!("{:020}.log", bases[1]);
        // Removes the last batch, all batches, or the file.
        let whole = image[&second].len();
        let size = whole / (bases[2] - bases[1]) as usize;
        for bytes in [Some(whole - size), Some(0), None] {
            let mut image = image.clone();
            match bytes {
                Some(bytes) => image.get_mut(&second).unwrap().truncate(bytes),
                None => drop(image.remove(&second)),
            }
            put_image(&fixture.dir(), &image).await;
            let log = open(&fixture.store, &fixture.dir(), small(), state);
            let lost = log.read(everything(bases[2] - 1)).await;
            assert!(matches!(lost, Err(LogError::Corrupt { .. })), "{bytes:?}: {lost:?}");
            assert_eq!(read_from(&log, bases[2], 700).await, fixture.model.from(bases[2]));
        }
    });
}

#[test]
fn a_corrupt_batch_does_not_prevent_a_roll() {
    runtime::block_on(async {
        let mut fixture = Fixture::new().await;
        let size = fixture.state.active.log_bytes as usize / 6;
        // Corrupts the length of the third batch.
        fixture.file(".log")[2 * size + 9] ^= 0x40;
        let log = fixture.opened().await;
        fixture.check_appends_continue(&log, 6).await;
        let lost = log.read(everything(2)).await;
        assert!(
            matches!(lost, Err(LogError::Corrupt { position, .. }) if position == 2 * size as u64)
        );
    });
}

#[test]
fn indexes_of_a_corrupt_segment_are_rebuilt_up_to_the_corruption() {
    runtime::block_on(async {
        let mut fixture = Fixture::new().await;
        let size = fixture.state.active.log_bytes as usize / 6;
        fixture.file(".log")[4 * size + 9] ^= 0x40;
        fixture.file(".index").clear();
        fixture.file(".timeindex").clear();
        let log = fixture.opened().await;
        log.append(&[], &[]).await.expect("append succeeds");
        let first = log.read(everything(3)).await.expect("earlier batches are readable");
        assert!(fixture.model.from(3).starts_with(&first.bytes));
        fixture.check_appends_continue(&log, 6).await;
    });
}

#[test]
fn an_unreadable_leader_epoch_checkpoint_is_reset() {
    runtime::block_on(async {
        let mut fixture = Fixture::new().await;
        fixture.image.insert("leader-epoch-checkpoint".to_owned(), b"0\nfour\n".to_vec());
        let log = fixture.opened().await;
        assert!(log.leader_epochs().await.expect("a list").entries().is_empty());
        fixture.check_appends_continue(&log, 0).await;
        check(&log, &fixture.model).await;
        assert_eq!(take_image(&fixture.dir()).await["leader-epoch-checkpoint"], b"0\n0\n");
    });
}
