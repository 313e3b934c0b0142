//! One shard whose partition 0 loses its directory at a chosen moment.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::checkpoint_path;
use futures_util::FutureExt;
use local_store::checkpoint::Checkpoint;
use local_store::log::ReadRequest;
use metadata::{FormatVersion, MetadataRecord, PartitionId, UncleanRecord};
use record::BatchBuilder;
use runtime::fs;

use cluster::ClusterShard;
use replica::fixture::{
    Before, Bench, TOPIC, change_state, evict_cache, log_of, on_a_shard, reassigned_away,
};
use replica::{
    AppendError, AppendPart, Discard, OfflineCheckpoint, OfflineLog, OnlineLog, Origin, Partition,
};

use super::Rebuilder;
use crate::Recovery;

const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };

async fn replace_dir_by_file(partition: &Partition) {
    let dir = partition.dir();
    fs::rename(&**dir, dir.with_extension("moved")).await.unwrap();
    fs::write_atomic(&**dir, b"").await.unwrap();
}

async fn restore_dir(partition: &Partition) {
    let dir = partition.dir();
    fs::remove_file(&**dir).await.unwrap();
    fs::rename(dir.with_extension("moved"), &**dir).await.unwrap();
}

async fn checkpoint(bench: &Bench) {
    bench.run_with(bench.shard.checkpointer.checkpoint_now()).await.unwrap();
}

async fn rebuild(bench: &Bench, recovery: &Recovery, partition: &Rc<Partition>) {
    let log = OfflineLog::of(partition).unwrap();
    bench.run_with(recovery.part::<Rebuilder>().rebuild(&log)).await.unwrap();
}

async fn append(bench: &Bench, time_limit: Duration) -> AppendError {
    let mut batch = BatchBuilder::new();
    batch.push(1, None, Some(b"v"), &[]).unwrap();
    let records = Bytes::copy_from_slice(batch.finish().unwrap());
    let part = AppendPart { slot: 0, partition: ID, records, missing: None };
    let origin = Origin::Client { api_version: 9, all: true, sender: replica::Sender::NODE };
    let mut responses = bench.shard.appender.append(vec![part], origin, Some(time_limit)).await;
    responses.remove(0).1.unwrap_err().error
}

/// The timestamps of all batches, which the tests use as record numbers.
async fn timestamps(bench: &Bench, partition: &Rc<Partition>) -> Vec<i64> {
    evict_cache(partition);
    let bytes = bench.shard.reader.read_committed_batches(ID, 0, 1 << 20).await.unwrap().concat();
    record::batches(&bytes).map(|batch| batch.unwrap().header.max_timestamp).collect()
}

#[test]
fn unsynced_batches_that_left_the_cache_are_recovered_from_the_wal() {
    on_a_shard(|bench| async move {
        let recovery = Recovery::new(&ClusterShard::new(&bench.shard));
        let (shard, partition) = (&bench.shard, bench.shard.partitions.get(ID).unwrap());
        bench.write(0, 10).await;
        checkpoint(&bench).await;
        for timestamp in [11, 12] {
            bench.write(0, timestamp).await;
            bench.write(1, 99).await;
        }
        shard.flusher.flush().await.unwrap();
        assert_eq!(timestamps(&bench, &partition).await, [10, 11, 12]);
        bench.write(0, 13).await;
        replace_dir_by_file(&partition).await;

        checkpoint(&bench).await;
        let spill = partition.spill().unwrap();
        assert_eq!((spill.summary().start_offset, spill.summary().end_offset), (1, 4));
        assert!(matches!(append(&bench, Duration::ZERO).await, AppendError::Offline));
        let stored = Checkpoint::load(&checkpoint_path(&shard.shard.node.config.data_dir, 0)).await;
        let logs = stored.unwrap().unwrap().logs.into_values();
        let ends = logs.map(|log| (log.state.end_offset, OfflineCheckpoint::matches(&log.blob)));
        assert_eq!(ends.collect::<Vec<_>>(), [(4, true), (2, false)]);

        assert!(log_of(&partition).probe_files().await.is_err());
        restore_dir(&partition).await;
        rebuild(&bench, &recovery, &partition).await;
        assert!(!partition.is_offline());
        assert_eq!(timestamps(&bench, &partition).await, [10, 11, 12, 13]);
        assert!(fs::exists(&**spill.dir()).await.unwrap(), "the last checkpoint needs it");
        checkpoint(&bench).await;
        assert!(!fs::exists(&**spill.dir()).await.unwrap());
    });
}

#[test]
fn a_replica_that_fails_again_before_the_next_checkpoint_loses_nothing() {
    on_a_shard(|bench| async move {
        let recovery = Recovery::new(&ClusterShard::new(&bench.shard));
        let partition = bench.shard.partitions.get(ID).unwrap();
        for timestamp in 0..3 {
            bench.write(0, timestamp).await;
            bench.shard.flusher.flush().await.unwrap();
            replace_dir_by_file(&partition).await;
            checkpoint(&bench).await;
            assert!(partition.is_offline());
            restore_dir(&partition).await;
            rebuild(&bench, &recovery, &partition).await;
        }
        assert_eq!(timestamps(&bench, &partition).await, [0, 1, 2]);
    });
}

#[test]
fn an_offline_replica_that_skips_unavailable_offsets_keeps_the_batches_it_had_spilled() {
    on_a_shard(|bench| async move {
        let _recovery = Recovery::new(&ClusterShard::new(&bench.shard));
        let partition = bench.shard.partitions.get(ID).unwrap();
        bench.write(0, 10).await;
        bench.shard.flusher.flush().await.unwrap();
        replace_dir_by_file(&partition).await;
        checkpoint(&bench).await;
        let spilled = partition.spill().unwrap().summary().bytes;
        assert!(partition.is_offline() && spilled > 0);

        let _ = change_state(&partition, |state| state.become_follower());
        bench.shard.spills.skip_to(&bench.shard.maintenance.lock().await, &partition, 5);
        checkpoint(&bench).await;
        let strays = upkeep::list_strays(&bench.shard.shard.node.config.data_dir).await.unwrap();
        assert!(matches!(&strays[..], [kept] if kept.bytes >= spilled), "{strays:?}");
    });
}

/// Takes partition 0 offline with three records, and abandons the spill log that has the last two,
/// as when its drive fails. Returns that log's segment.
async fn abandon_spill_log(bench: &Bench, partition: &Rc<Partition>) -> PathBuf {
    bench.write(0, 10).await;
    checkpoint(bench).await;
    bench.write(0, 11).await;
    bench.write(0, 12).await;
    replace_dir_by_file(partition).await;
    checkpoint(bench).await;
    let segment = partition.spill().unwrap().dir().join(format!("{:020}.log", 1));
    bench.shard.spills.abandon(&bench.shard.maintenance.lock().await, partition, 3);
    checkpoint(bench).await;
    restore_dir(partition).await;
    segment
}

/// Returns the drive of an abandoned spill log, and the records after the rebuild.
async fn rebuild_with_returned_drive(bench: &Bench, recovery: &Recovery) -> Vec<i64> {
    let (shard, partition) = (&bench.shard, bench.shard.partitions.get(ID).unwrap());
    bench.join_a_cluster();
    recovery.leftovers.clean_returned_drive(&shard.shard.node.config.data_dir).await;
    bench.run_with(shard.log_store.strays_changed()).await;
    if partition.is_offline() {
        rebuild(bench, recovery, &partition).await;
    }
    timestamps(bench, &partition).await.into_iter().filter(|it| *it > 0).collect()
}

#[test]
fn a_single_replica_takes_its_gap_from_the_spill_log_of_a_returned_drive() {
    on_a_shard(|bench| async move {
        let recovery = Recovery::new(&ClusterShard::new(&bench.shard));
        let partition = bench.shard.partitions.get(ID).unwrap();
        abandon_spill_log(&bench, &partition).await;
        // The rebuild may run before the spill log has become a stray.
        let log = OfflineLog::of(&partition).unwrap();
        let _too_early = bench.run_with(recovery.part::<Rebuilder>().rebuild(&log)).await;
        assert_eq!(rebuild_with_returned_drive(&bench, &recovery).await, [10, 11, 12]);
    });
}

#[test]
fn a_single_replica_skips_only_the_part_of_its_gap_that_no_stray_has() {
    on_a_shard(|bench| async move {
        let recovery = Recovery::new(&ClusterShard::new(&bench.shard));
        let segment = abandon_spill_log(&bench, &bench.shard.partitions.get(ID).unwrap()).await;
        let mut bytes = fs::read(&segment).await.unwrap().to_vec();
        bytes[record::layout::BATCH_OVERHEAD] ^= 1;
        fs::write_atomic(&segment, &bytes).await.unwrap();
        assert_eq!(rebuild_with_returned_drive(&bench, &recovery).await, [10, 12]);
    });
}

#[test]
fn an_offline_replica_that_an_unclean_election_replaced_keeps_its_spill_log() {
    on_a_shard(|bench| async move {
        let _recovery = Recovery::new(&ClusterShard::new(&bench.shard));
        bench.join_a_cluster();
        let partition = bench.shard.partitions.get(ID).unwrap();
        bench.write(0, 10).await;
        bench.shard.flusher.flush().await.unwrap();
        replace_dir_by_file(&partition).await;
        checkpoint(&bench).await;
        let spills = partition.spill().unwrap().dir().parent().unwrap().to_owned();

        bench.change(&[MetadataRecord::FinalizeFormat { version: FormatVersion::V9 }]).await;
        let mut records = reassigned_away();
        records.push(MetadataRecord::Unclean(UncleanRecord::Ended { topic: TOPIC }));
        bench.change(&records).await;
        checkpoint(&bench).await;
        let strays = upkeep::list_strays(&bench.shard.shard.node.config.data_dir).await.unwrap();
        assert!(strays.iter().any(|it| it.path.starts_with(&spills)), "{strays:?}");
    });
}

/// Rebuilds a replica whose spill log an earlier version has trimmed to an offset within a batch.
async fn rebuild_from_within_a_batch(bench: Bench, has_restarted_segments: bool) {
    let recovery = Recovery::new(&ClusterShard::new(&bench.shard));
    let partition = bench.shard.partitions.get(ID).unwrap();
    let mut batch = BatchBuilder::new();
    (0..3).for_each(|_| batch.push(10, None, Some(b"v"), &[]).unwrap());
    let records = Bytes::copy_from_slice(batch.finish().unwrap());
    let part = AppendPart { slot: 0, partition: ID, records, missing: None };
    let origin = Origin::Client { api_version: 9, all: true, sender: replica::Sender::NODE };
    bench.shard.appender.append(vec![part], origin, None).await.remove(0).1.unwrap();
    bench.write(0, 11).await;
    bench.shard.flusher.flush().await.unwrap();
    replace_dir_by_file(&partition).await;
    checkpoint(&bench).await;
    assert!(partition.is_offline());
    change_state(&partition, |state| state.advance_log_start(1));
    log_of(&partition).delete_before(1);
    OfflineLog::of(&partition).unwrap().give_up_spill(&partition.spill().unwrap(), &Before(1));
    if has_restarted_segments {
        log_of(&partition).discard_until(1);
    }

    restore_dir(&partition).await;
    // One round may restart the segments, and the next fills them.
    for _ in 0..2 {
        if partition.is_offline() {
            checkpoint(&bench).await;
            rebuild(&bench, &recovery, &partition).await;
        }
    }
    assert!(!partition.is_offline());
    let request = ReadRequest { offset: 1, bytes_max: 1 << 20, min_one_batch: true, offset_end: 4 };
    let read = log_of(&partition).read(request).await.unwrap();
    let batches = record::batches(&read.bytes).map(|batch| batch.unwrap().header.base_offset);
    assert_eq!((log_of(&partition).log_start_offset(), batches.collect()), (1, vec![0, 3]));
}

#[test]
fn a_replica_is_rebuilt_from_a_spill_log_that_starts_within_a_batch() {
    on_a_shard(|bench| rebuild_from_within_a_batch(bench, false));
}

#[test]
fn a_replica_whose_segments_were_restarted_within_a_batch_is_rebuilt() {
    on_a_shard(|bench| rebuild_from_within_a_batch(bench, true));
}

#[test]
fn a_handle_from_before_a_rebuild_is_stale_afterwards() {
    on_a_shard(|bench| async move {
        let recovery = Recovery::new(&ClusterShard::new(&bench.shard));
        let partition = bench.shard.partitions.get(ID).unwrap();
        let online = OnlineLog::of(&partition).unwrap();
        bench.write(0, 10).await;
        bench.shard.flusher.flush().await.unwrap();
        replace_dir_by_file(&partition).await;
        checkpoint(&bench).await;
        let offline = OfflineLog::of(&partition).unwrap();
        assert!(OnlineLog::of(&partition).is_err());
        restore_dir(&partition).await;
        rebuild(&bench, &recovery, &partition).await;

        assert!(online.roll().await.unwrap_err().is_closed());
        assert!(offline.discard(Discard::Stale).unwrap_err().is_closed());
        offline.close();
        OnlineLog::of(&partition).unwrap().roll().await.unwrap();
        assert_eq!(timestamps(&bench, &partition).await, [10]);
    });
}

#[test]
fn an_operation_fails_if_its_replica_is_reassigned_away_while_it_waits() {
    on_a_shard(|bench| async move {
        let partition = bench.shard.partitions.get(ID).unwrap();
        bench.write(0, 10).await;
        let (log, lock) =
            (OnlineLog::of(&partition).unwrap(), bench.shard.maintenance.lock().await);
        let mut locking = bench.shard.log_locks.lock(&partition);
        assert!((&mut locking).now_or_never().is_none());
        bench.change(&reassigned_away()).await;
        drop(lock);
        assert!(locking.await.is_err_and(|error| error.is_closed()));
        assert!(log.dirty().await.unwrap_err().is_closed());
    });
}
