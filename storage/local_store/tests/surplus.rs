//! Records in a log's directory that are newer than its checkpoint and the WAL.

use std::path::Path;
use std::rc::Rc;

use local_store::log::{CompactionBounds, Log, LogConfig, LogState, STRAY_DIR_SUFFIX};
use record::Codec;
use runtime::fs;

use crate::compacted::{MAP_BYTES, NOW, open};
use crate::model::{self, batch};
use crate::scratch::{Scratch, take_image};
use crate::transactions::Writer;

/// Larger than the default interval of the index.
const LARGE_BYTES: usize = 5_000;

/// The base offsets of the batches with records in the strays below `parent`.
pub async fn kept_offsets(parent: &Path) -> Vec<i64> {
    let mut offsets = Vec::new();
    for entry in fs::read_dir(parent).await.unwrap() {
        if entry.name.ends_with(STRAY_DIR_SUFFIX) {
            let image = take_image(&parent.join(&entry.name)).await;
            for (_, bytes) in image.iter().filter(|(name, _)| name.ends_with(".log")) {
                let headers = record::batches(bytes).map(|batch| batch.unwrap().header);
                offsets.extend(headers.filter(|it| it.records_count > 0).map(|it| it.base_offset));
            }
        }
    }
    offsets
}

#[test]
fn a_newer_record_that_compaction_has_moved_into_an_older_segment_is_kept_as_a_stray() {
    runtime::block_on(async {
        let mut writer = Writer::new();
        let backup = writer.fill().await;
        writer.record(-1, "newer").await;
        // The first pass shrinks the segments, and the second merges them.
        for _ in 0..2 {
            writer.fill().await;
            writer.log.compact(NOW, CompactionBounds::NONE, MAP_BYTES).await.unwrap();
        }
        let log = open(&writer.log.dir(), backup);
        log.surplus_begins_at(backup.end_offset, &[]);
        log.append(&[], &[]).await.unwrap();
        assert!(kept_offsets(&writer.scratch.path()).await.contains(&backup.end_offset));
    });
}

/// A replica with large batches, which crashes and starts from an earlier state.
struct Replica {
    scratch: Scratch,
    log: Rc<Log>,
}

impl Replica {
    fn new(config: LogConfig) -> Replica {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        Replica { log: model::open(&model::store(), &dir, config, LogState::new(0, NOW)), scratch }
    }

    /// Appends large batches, and syncs the log as a checkpoint does.
    async fn commit(&self, batches: usize) -> LogState {
        for _ in 0..batches {
            self.log.append(&[self.next_batch()], &[]).await.unwrap();
        }
        self.log.sync().await.unwrap()
    }

    async fn write_ahead(&self) {
        assert!(self.log.write_extent(&[], self.next_batch(), |_| true).await.unwrap());
    }

    fn next_batch(&self) -> bytes::Bytes {
        batch(self.log.end_offset(), &[NOW], LARGE_BYTES, Codec::None)
    }

    /// Starts at `state` with a WAL that has nothing newer. Returns the offsets in the strays.
    async fn restart(&self, state: LogState, declare: fn(&Log)) -> Vec<i64> {
        let store = model::store();
        store.expect_extents(LARGE_BYTES);
        let log = model::open(&store, &self.log.dir(), (*self.log.config()).clone(), state);
        log.surplus_may_begin_at(state.end_offset, &[]);
        declare(&log);
        log.append(&[], &[]).await.unwrap();
        let segment = fs::read(log.dir().join(format!("{:020}.log", state.active.base_offset)))
            .await
            .unwrap();
        assert_eq!(segment.len(), state.active.log_bytes as usize, "the segment is truncated");
        assert_eq!(log.bytes(), state.closed_bytes + segment.len() as u64);
        kept_offsets(&self.scratch.path()).await
    }
}

#[test]
fn an_extent_that_was_never_committed_is_truncated_unless_extents_are_ruled_out() {
    for committed in [0, 2] {
        for is_ruled_out in [false, true] {
            runtime::block_on(async move {
                let replica = Replica::new(LogConfig { compact: true, ..LogConfig::default() });
                let state = replica.commit(committed).await;
                replica.write_ahead().await;
                let declare: fn(&Log) = if is_ruled_out { Log::rule_out_extents } else { |_| () };
                let expected = Vec::from_iter(is_ruled_out.then_some(state.end_offset));
                assert_eq!(replica.restart(state, declare).await, expected);
            });
        }
    }
}

#[test]
fn extents_that_were_flushed_after_the_last_checkpoint_are_kept() {
    runtime::block_on(async {
        let replica = Replica::new(LogConfig::default());
        let checkpointed = replica.commit(2).await;
        for _ in 0..2 {
            replica.write_ahead().await;
            replica.log.append(&[replica.next_batch()], &[]).await.unwrap();
            replica.log.sync_batches().await.unwrap();
        }
        assert_eq!(replica.restart(checkpointed, |_| ()).await, [2, 3]);
    });
}

#[test]
fn the_first_batch_of_an_emptied_log_is_kept_only_if_it_was_committed() {
    for (is_committed, is_reopened) in [(false, false), (false, true), (true, false), (true, true)]
    {
        runtime::block_on(async move {
            let mut replica = Replica::new(LogConfig::default());
            replica.commit(2).await;
            replica.log.delete_before(2);
            replica.log.apply_retention(NOW).await.unwrap();
            let emptied = replica.commit(0).await;
            assert_eq!(emptied.active.base_offset, 2);
            replica.log.mark_checkpointed(&emptied);
            if is_reopened {
                let dir = replica.log.dir();
                replica.log = model::open(&model::store(), &dir, LogConfig::default(), emptied);
            }
            match is_committed {
                true => assert_eq!(replica.commit(1).await.active.index_bytes, 0),
                false => replica.write_ahead().await,
            }
            let kept = replica.restart(emptied, |_| ()).await;
            assert_eq!(kept, Vec::from_iter(is_committed.then_some(2)), "reopened: {is_reopened}");
        });
    }
}

#[test]
fn a_committed_first_batch_is_kept_if_the_records_before_it_were_deleted_before_their_flush() {
    runtime::block_on(async {
        let replica = Replica::new(LogConfig::default());
        replica.commit(1).await;
        replica.log.delete_before(2);
        replica.commit(1).await;
        replica.log.apply_retention(NOW).await.unwrap();
        let emptied = replica.commit(0).await;
        assert_eq!(replica.commit(1).await.active.index_bytes, 0);
        assert_eq!(replica.restart(emptied, |_| ()).await, [2]);
    });
}

#[test]
fn protected_batches_of_the_right_epoch_are_kept_whatever_is_corrupt_before_them() {
    // The corrupt byte of the batch at offset 2: its base offset, length, magic and records.
    for (byte, bits) in [(7, 1), (7, 2), (0, 0x7f), (10, 1), (8, 1), (16, 4), (100, 1)] {
        runtime::block_on(async move {
            let replica = Replica::new(LogConfig::default());
            let state = replica.commit(1).await;
            let path = replica.log.dir().join("00000000000000000000.log");
            let mut segment = fs::read(&path).await.unwrap().to_vec();
            for offset in 1..7 {
                let mut batch = batch(offset, &[NOW], LARGE_BYTES, Codec::None).to_vec();
                record::stamp(&mut batch, offset, 7);
                batch[byte] ^= if offset == 2 { bits } else { 0 };
                segment.extend(batch);
            }
            fs::write_atomic(&path, &segment).await.unwrap();
            let declare: fn(&Log) = |log| {
                log.surplus_may_begin_at(i64::MAX, &[]);
                log.protect((1, 5, 7).into());
                log.protect((5, 6, 8).into());
            };
            assert_eq!(replica.restart(state, declare).await, [1, 3, 4], "byte {byte}");
        });
    }
}

#[test]
fn a_committed_first_batch_is_kept_although_it_has_no_index_entry() {
    runtime::block_on(async {
        let replica = Replica::new(LogConfig::default());
        let backup = replica.commit(0).await;
        assert_eq!(replica.commit(1).await.active.index_bytes, 0);
        assert_eq!(replica.restart(backup, |_| ()).await, [0]);
    });
}

#[test]
fn a_committed_batch_after_a_small_one_is_kept_if_a_clean_stop_wrote_no_snapshot() {
    runtime::block_on(async {
        let mut replica = Replica::new(LogConfig::default());
        replica.log.append(&[batch(0, &[NOW - 1], 10, Codec::None)], &[]).await.unwrap();
        let backup = replica.commit(0).await;
        // After a crash the log does not know its producers.
        replica.log =
            model::open(&model::store(), &replica.log.dir(), LogConfig::default(), backup);
        replica.commit(1).await;
        assert_eq!(replica.log.close().await.unwrap().active.index_bytes, 0);
        let files = take_image(&replica.log.dir()).await;
        assert!(!files.keys().any(|name| name.ends_with(".snapshot")));
        assert_eq!(replica.restart(backup, |_| ()).await, [1]);
    });
}

#[test]
fn committed_batches_are_kept_if_their_index_is_missing() {
    runtime::block_on(async {
        let replica = Replica::new(LogConfig::default());
        let backup = replica.commit(2).await;
        replica.commit(2).await;
        fs::remove_file(replica.log.dir().join("00000000000000000000.index")).await.unwrap();
        assert_eq!(replica.restart(backup, |_| ()).await, [2, 3]);
    });
}

#[test]
fn committed_batches_are_kept_if_their_index_is_sparse() {
    runtime::block_on(async {
        let replica =
            Replica::new(LogConfig { index_interval_bytes: 1 << 20, ..LogConfig::default() });
        let backup = replica.commit(2).await;
        replica.commit(2).await;
        assert_eq!(replica.restart(backup, |_| ()).await, [2, 3]);
    });
}

#[test]
fn a_stale_replica_keeps_everything_whatever_its_cleanup_policy_is_by_now() {
    runtime::block_on(async {
        let replica = Replica::new(LogConfig::default());
        replica.commit(1).await;
        fs::remove_file(replica.log.dir().join("leader-epoch-checkpoint")).await.unwrap();
        assert_eq!(replica.restart(LogState::new(0, NOW), Log::all_may_be_surplus).await, [0]);
    });
}
