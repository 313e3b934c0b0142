//! What checkpoints write and visit, and what a replica keeps when it is opened from one.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use context::{checkpoint_path, stream_dir};
use local_store::checkpoint::{Checkpoint, LogCheckpoint};
use local_store::log::{
    ActiveState, CompactionBounds, LogState, UNCOMMITTED_PREFIX, end_offset_in,
};
use metadata::{FormatVersion, MetadataRecord, PartitionId, PartitionRecord, RaftGroupId, TopicId};
use record::BatchBuilder;
use runtime::fs;

use crate::checkpoint::log_state::{log_checkpoint, within_segments};
use crate::fixture::{Before, Bench, TOPIC, on_a_shard};
use crate::format::checkpoint::{log_name, parse_log_name};
use crate::format::empty_batch::without_records;
use crate::format::partition_extra::PartitionExtra;
use crate::jobs::offline_log::OfflineLog;
use crate::partitions::partition::Partition;
use crate::startup::recovered_logs::{RecoveredLog, newest_logs};

const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };

/// The newest logs, if each entry is in a stream of its own.
fn newest_of(
    entries: impl IntoIterator<Item = (String, LogCheckpoint)>,
) -> BTreeMap<PartitionId, RecoveredLog> {
    newest_logs((0..).zip(entries.into_iter().map(|entry| BTreeMap::from([entry]))))
}

async fn checkpoint(bench: &Bench) -> Checkpoint {
    bench.run_with(bench.shard.checkpointer.checkpoint_now()).await.unwrap();
    let path = checkpoint_path(&bench.shard.shard.node.config.data_dir, 0);
    Checkpoint::load(&path).await.unwrap().unwrap()
}

/// The total size of the journals, if there are any.
async fn journal_bytes(bench: &Bench) -> Option<usize> {
    let (dir, mut total) = (stream_dir(&bench.shard.shard.node.config.data_dir, 0), None);
    for entry in fs::read_dir(&dir).await.unwrap() {
        if entry.name.ends_with(".journal") {
            *total.get_or_insert(0) += fs::read(dir.join(entry.name)).await.unwrap().len();
        }
    }
    total
}

#[test]
fn from_version_5_on_a_checkpoint_visits_and_writes_only_the_partition_that_changed() {
    on_a_shard(|bench| async move {
        let partitions = vec![PartitionRecord { group: RaftGroupId(1), epoch_base: 0 }; 5_000];
        let (topic, name) = (TopicId([8; 16]), "idle".to_owned());
        let create = MetadataRecord::CreateTopic { topic, name, partitions, configs: vec![] };
        bench.change(&[create]).await;
        bench.shard.checkpointer.drop_carried();
        bench.write(0, 1).await;
        bench.write(1, 1).await;
        assert_eq!((checkpoint(&bench).await.logs.len(), journal_bytes(&bench).await), (2, None));

        bench.change(&[MetadataRecord::FinalizeFormat { version: FormatVersion::V5 }]).await;
        checkpoint(&bench).await;
        let before = journal_bytes(&bench).await.unwrap();
        bench.write(1, 2).await;
        metadata::visits::take();
        let stored = checkpoint(&bench).await;
        let visited = metadata::visits::take();
        assert!(visited < 10, "{visited} partitions were visited");
        let end =
            |index| stored.logs[&log_name(PartitionId { topic: TOPIC, index })].state.end_offset;
        assert_eq!((end(0), end(1)), (1, 2));
        let after = journal_bytes(&bench).await.unwrap();
        assert!((100..200).contains(&(after - before)), "{before} bytes grew to {after}");
        checkpoint(&bench).await;
        assert_eq!(journal_bytes(&bench).await, Some(after), "nothing has changed");

        bench.change(&[MetadataRecord::DeleteTopic { topic: TOPIC }]).await;
        assert!(checkpoint(&bench).await.logs.is_empty());
    });
}

#[test]
fn a_checkpoint_has_no_log_that_starts_after_its_end() {
    let deleted = LogState { log_start_offset: 63, ..LogState::new(0, 0) };
    assert_eq!(within_segments(deleted).log_start_offset, 0);
    let whole = LogState { end_offset: 70, ..deleted };
    assert_eq!(within_segments(whole), whole);
}

/// Writes three segments, and compacts them after the first has become corrupt.
async fn compact_after_a_corrupt_segment(bench: &Bench) -> Rc<Partition> {
    let partition = bench.shard.partitions.get(ID).unwrap();
    for _ in 0..3 {
        bench.write(ID.index, 1_000).await;
        checkpoint(bench).await;
        partition.log.roll_active(1_000).await.unwrap();
    }
    checkpoint(bench).await;

    let first = partition.log.dir().join(format!("{:020}.log", 0));
    let file = fs::File::open(&first, &fs::OpenOptions::READ_WRITE_CREATE).await.unwrap();
    file.write_all_at(40, Bytes::from_static(&[0xff; 8])).await.unwrap();
    let compacted = partition.log.compact(1_000, CompactionBounds::NONE, 1 << 20).await;
    assert!(compacted.unwrap().segments_before > 0);
    assert_eq!(partition.cleaned_or_purged_offset(), 0, "the first segment was skipped");

    partition.log.sync().await.unwrap();
    partition
}

fn reopen(bench: &Bench, entry: LogCheckpoint) -> Rc<Partition> {
    let recovered = newest_of([(log_name(ID), entry)]).remove(&ID);
    let image = bench.shard.images.current();
    let (topic, placement) = (image.topic_by_id(TOPIC).unwrap(), image.placement_by_id(ID));
    bench.shard.logs.open_from(topic, &placement.unwrap(), false, recovered)
}

#[test]
fn compaction_after_a_corrupt_segment_is_still_known_after_a_restart() {
    on_a_shard(|bench| async move {
        let partition = compact_after_a_corrupt_segment(&bench).await;
        let entry = log_checkpoint(&partition, partition.log.synced_state(), FormatVersion::V15);

        let reopened = reopen(&bench, entry).log_summary();
        assert_eq!(reopened.cleaned_offset, 0, "the keys are mapped again");
        assert_eq!(reopened.compacted_end, 3);
    });
}

#[test]
fn an_offline_replica_still_knows_of_its_compaction_after_a_restart() {
    on_a_shard(|bench| async move {
        let partition = compact_after_a_corrupt_segment(&bench).await;
        let lock = bench.shard.maintenance.lock().await;
        assert!(bench.shard.spills.begin(&lock, &partition));
        let spilled = partition.flush_log().synced_state();
        let entry = log_checkpoint(&partition, spilled, FormatVersion::V15);

        assert_eq!(reopen(&bench, entry).log_summary().compacted_end, 3);
    });
}

#[test]
fn an_idle_partition_gets_the_fields_of_a_format_version_once_it_is_finalized() {
    on_a_shard(|bench| async move {
        bench.change(&[MetadataRecord::FinalizeFormat { version: FormatVersion::V14 }]).await;
        bench.shard.checkpointer.drop_carried();
        let partition = compact_after_a_corrupt_segment(&bench).await;
        let stored_end = async || {
            let stored = checkpoint(&bench).await;
            PartitionExtra::decode(&stored.logs[&log_name(ID)].blob).unwrap().compacted_end
        };
        assert_eq!(stored_end().await, None);
        assert!(!partition.mark.is_set());

        bench.change(&[MetadataRecord::FinalizeFormat { version: FormatVersion::V15 }]).await;
        assert_eq!(stored_end().await, Some(3));
    });
}

/// Takes a replica with one record offline, whose segment then ends with a lost run at offset 1.
async fn offline_with_a_lost_run(bench: &Bench) -> Rc<Partition> {
    let partition = bench.shard.partitions.get(ID).unwrap();
    bench.write(ID.index, 1_000).await;
    checkpoint(bench).await;

    let mut run = BatchBuilder::new().base_offset(1).leader_epoch(1);
    run.push(1_001, None, Some(b"v"), &[]).unwrap();
    let segment = partition.log.dir().join(format!("{:020}.log", 0));
    let bytes = [&fs::read(&segment).await.unwrap(), run.finish().unwrap()].concat();
    fs::write_atomic(&segment, &bytes).await.unwrap();
    partition.log.protect((1, 2, 1).into());

    assert!(bench.shard.spills.begin(&bench.shard.maintenance.lock().await, &partition));
    partition
}

async fn offline_after_skipping_a_lost_run(bench: &Bench) -> Rc<Partition> {
    let partition = offline_with_a_lost_run(bench).await;
    let _ = partition.state.borrow_mut().become_follower();
    bench.shard.spills.skip_to(&bench.shard.maintenance.lock().await, &partition, 5);
    partition
}

/// The end offset of the stray that a rebuild begins with after a restart, if there is one.
async fn end_of_stray_after_a_restart(bench: &Bench, partition: &Rc<Partition>) -> Option<i64> {
    let spilled = partition.flush_log().synced_state();
    let reopened = reopen(bench, log_checkpoint(partition, spilled, FormatVersion::V15));
    reopened.log.reopen().await;
    reopened.log.append(&[], &[]).await.unwrap();
    end_of_stray(bench).await
}

async fn end_of_stray(bench: &Bench) -> Option<i64> {
    let data_dir = &bench.shard.shard.node.config.data_dir;
    let mut dirs = fs::read_dir(data_dir).await.unwrap().into_iter();
    let stray = dirs.find(|it| it.name.starts_with(UNCOMMITTED_PREFIX))?;
    end_offset_in(&data_dir.join(stray.name)).await.unwrap()
}

#[test]
fn a_lost_run_that_an_offline_replica_has_skipped_is_kept_after_a_restart() {
    on_a_shard(|bench| async move {
        let partition = offline_after_skipping_a_lost_run(&bench).await;

        assert_eq!(end_of_stray_after_a_restart(&bench, &partition).await, Some(2));
    });
}

async fn end_of_stray_after_deleting(
    bench: &Bench,
    partition: &Rc<Partition>,
    before: i64,
) -> Option<i64> {
    partition.delete_records(&Before(before));
    OfflineLog::of(partition).unwrap().reopen().await.unwrap();
    end_of_stray(bench).await
}

#[test]
fn a_skipped_run_is_kept_if_only_earlier_records_are_deleted() {
    on_a_shard(|bench| async move {
        let partition = offline_after_skipping_a_lost_run(&bench).await;

        assert_eq!(end_of_stray_after_deleting(&bench, &partition, 1).await, Some(2));
    });
}

#[test]
fn a_skipped_run_is_not_kept_once_its_records_are_deleted() {
    on_a_shard(|bench| async move {
        let partition = offline_after_skipping_a_lost_run(&bench).await;

        assert_eq!(end_of_stray_after_deleting(&bench, &partition, 2).await, None);
    });
}

#[test]
fn a_lost_range_is_not_kept_once_its_records_are_deleted() {
    on_a_shard(|bench| async move {
        let partition = offline_after_skipping_a_lost_run(&bench).await;
        partition.state.borrow_mut().add_lost((1, 2, 1).into());

        assert_eq!(end_of_stray_after_deleting(&bench, &partition, 2).await, None);
    });
}

#[test]
fn a_lost_run_is_not_kept_once_it_has_been_trimmed_from_the_spill_log() {
    on_a_shard(|bench| async move {
        let partition = offline_with_a_lost_run(&bench).await;
        let spill_log = partition.flush_log();
        for offset in 1..3 {
            spill_log.append(&[without_records(offset, 1, 1)], &[]).await.unwrap();
        }
        OfflineLog::of(&partition).unwrap().trim_spill(Some(&Before(2))).await.unwrap();
        spill_log.sync().await.unwrap();
        assert_eq!(spill_log.synced_state().log_start_offset, 2);

        assert_eq!(end_of_stray_after_a_restart(&bench, &partition).await, None);
    });
}

#[test]
fn a_log_name_round_trips_and_the_later_of_two_states_wins() {
    let id = PartitionId { topic: TopicId([0xfe; 16]), index: 12 };
    assert_eq!(parse_log_name(&log_name(id)), Some(id));
    assert_eq!(parse_log_name("orders-3"), None);
    let log = |end| {
        let state = LogState { end_offset: end, ..LogState::new(0, 0) };
        (log_name(id), LogCheckpoint { state, blob: Bytes::new() })
    };
    let newest = newest_of([log(5), log(9), log(7), ("x".to_owned(), log(1).1)]);
    assert_eq!(newest.len(), 1);
    assert_eq!((newest[&id].state.end_offset, newest[&id].sole_stream), (9, None));
    assert_eq!(newest_of([("x".to_owned(), log(1).1), log(5)])[&id].sole_stream, Some(1));
}

#[test]
fn of_two_states_with_the_same_end_the_one_with_a_rolled_segment_wins() {
    let id = PartitionId { topic: TopicId([7; 16]), index: 0 };
    let before = LogState { end_offset: 56, ..LogState::new(0, 0) };
    let rolled = LogState { active: ActiveState::new(56, 0), closed_bytes: 15_900, ..before };
    let log = |state| (log_name(id), LogCheckpoint { state, blob: Bytes::new() });
    for all in [[log(before), log(rolled)], [log(rolled), log(before)]] {
        assert_eq!(newest_of(all)[&id].state, rolled);
    }
}
