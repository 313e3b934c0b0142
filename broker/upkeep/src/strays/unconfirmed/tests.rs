//! Strays of partition 0 on one shard, whose records are numbered by their timestamps.

use bytes::Bytes;
use cluster::ClusterShard;
use local_store::log::UNCONFIRMED_DIR_SUFFIX;
use record::BatchBuilder;
use replica::OnlineLog;
use replica::fixture::{Bench, TOPIC, on_a_shard};

use super::*;
use crate::Upkeep;

fn batch(base_offset: i64, timestamps: &[i64]) -> Bytes {
    let mut batch = BatchBuilder::new().base_offset(base_offset);
    for timestamp in timestamps {
        batch.push(*timestamp, None, Some(b"v"), &[]).unwrap();
    }
    Bytes::copy_from_slice(batch.finish().unwrap())
}

/// Commits one record, and leaves a stray with those that were to follow it.
async fn stray_after_a_record(bench: &Bench, timestamps: &[i64]) -> PathBuf {
    bench.write(0, 10).await;
    bench.shard.flusher.flush().await.unwrap();
    let data_dir = &bench.shard.shard.node.config.data_dir;
    let dir = data_dir.join(format!("t-0.0123{UNCONFIRMED_DIR_SUFFIX}"));
    fs::create_dir_all(&dir).await.unwrap();
    let owner = fs::read(data_dir.join("t-0").join(PARTITION_METADATA)).await.unwrap();
    fs::write_atomic(dir.join(PARTITION_METADATA), &owner).await.unwrap();
    let batches: Vec<Bytes> = (1..).zip(timestamps).map(|(at, it)| batch(at, &[*it])).collect();
    let bytes: Vec<u8> = batches.concat();
    fs::write_atomic(dir.join("00000000000000000001.log"), &bytes).await.unwrap();
    dir
}

async fn is_resolved(upkeep: &Upkeep, dir: &Path) -> bool {
    upkeep.stray_counter.unconfirmed.resolve(dir, &mut Progress::default()).await.unwrap()
}

async fn strays(bench: &Bench) -> Vec<String> {
    let listed = crate::list_strays(&bench.shard.shard.node.config.data_dir).await.unwrap();
    listed.iter().map(|it| it.path.file_name().unwrap().to_string_lossy().into_owned()).collect()
}

#[test]
fn a_stray_is_deleted_once_the_replica_has_all_its_batches_again() {
    on_a_shard(|bench| async move {
        let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
        let dir = stray_after_a_record(&bench, &[11, 12]).await;
        for timestamp in [11, 12] {
            assert!(!is_resolved(&upkeep, &dir).await);
            bench.write(0, timestamp).await;
        }
        assert!(is_resolved(&upkeep, &dir).await);
        assert_eq!(strays(&bench).await, [] as [String; 0]);
    });
}

#[test]
fn a_stray_stays_for_good_once_another_batch_has_taken_its_first_offset() {
    on_a_shard(|bench| async move {
        let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
        let dir = stray_after_a_record(&bench, &[11, 12]).await;
        bench.write(0, 99).await;
        assert!(is_resolved(&upkeep, &dir).await);
        assert_eq!(strays(&bench).await, ["t-0.0123-stray"]);
    });
}

#[test]
fn a_stray_waits_while_the_replica_has_a_hole_among_its_offsets() {
    on_a_shard(|bench| async move {
        let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
        let dir = stray_after_a_record(&bench, &[11, 12, 13]).await;
        for timestamp in [11, 12, 13] {
            bench.write(0, timestamp).await;
        }
        bench.shard.flusher.flush().await.unwrap();
        let own = bench.shard.partitions.get(PartitionId { topic: TOPIC, index: 0 }).unwrap().dir();
        let placeholder = own.join("00000000000000000002.log");
        fs::write_atomic(&placeholder, &[0]).await.unwrap();
        assert!(!is_resolved(&upkeep, &dir).await);
        fs::remove_file(&placeholder).await.unwrap();
        assert!(is_resolved(&upkeep, &dir).await);
        assert_eq!(strays(&bench).await, [] as [String; 0]);
    });
}

#[test]
fn a_stray_waits_while_the_replica_is_known_to_be_corrupt_among_its_offsets() {
    on_a_shard(|bench| async move {
        let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
        let dir = stray_after_a_record(&bench, &[11]).await;
        bench.write(0, 11).await;
        bench.shard.flusher.flush().await.unwrap();
        let partition = bench.shard.partitions.get(PartitionId { topic: TOPIC, index: 0 }).unwrap();
        OnlineLog::of(&partition).unwrap().note_corruption(0);
        assert!(!is_resolved(&upkeep, &dir).await);
    });
}

#[test]
fn a_stray_waits_if_the_only_replica_has_corruption_that_no_reader_has_found() {
    on_a_shard(|bench| async move {
        let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
        let dir = stray_after_a_record(&bench, &[11, 12, 13]).await;
        for timestamp in [11, 12, 13] {
            bench.write(0, timestamp).await;
        }
        bench.shard.flusher.flush().await.unwrap();
        let partition = bench.shard.partitions.get(PartitionId { topic: TOPIC, index: 0 }).unwrap();
        let segment = partition.dir().join("00000000000000000000.log");
        let mut bytes = fs::read(&segment).await.unwrap().to_vec();
        bytes[3 * batch(2, &[12]).len() - 1] ^= 1;
        fs::write_atomic(&segment, &bytes).await.unwrap();
        assert!(!is_resolved(&upkeep, &dir).await);
        assert!(partition.known_holes().overlap(&(2..3)), "the next round reads nothing");
    });
}

#[test]
fn a_stray_waits_while_the_directory_of_the_replica_is_missing() {
    on_a_shard(|bench| async move {
        let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
        let dir = stray_after_a_record(&bench, &[11]).await;
        bench.write(0, 11).await;
        bench.shard.flusher.flush().await.unwrap();
        let own = bench.shard.partitions.get(PartitionId { topic: TOPIC, index: 0 }).unwrap().dir();
        fs::rename(&**own, own.with_extension("moved")).await.unwrap();
        assert!(!is_resolved(&upkeep, &dir).await);
    });
}

#[test]
fn a_stray_stays_for_a_batch_that_differs_between_equal_ones() {
    on_a_shard(|bench| async move {
        let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
        let dir = stray_after_a_record(&bench, &[11, 12, 13]).await;
        for timestamp in [11, 99, 13] {
            bench.write(0, timestamp).await;
        }
        assert!(is_resolved(&upkeep, &dir).await);
        assert_eq!(strays(&bench).await, ["t-0.0123-stray"]);
    });
}

#[test]
fn a_former_spill_log_is_compared_with_its_partition() {
    on_a_shard(|bench| async move {
        let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
        let stray = stray_after_a_record(&bench, &[11]).await;
        let name = format!("spill-{TOPIC}-0-{:016x}.0123{UNCONFIRMED_DIR_SUFFIX}", 7);
        let dir = stray.with_file_name(name);
        fs::rename(&stray, &dir).await.unwrap();
        assert!(!is_resolved(&upkeep, &dir).await);
        bench.write(0, 11).await;
        assert!(is_resolved(&upkeep, &dir).await);
        assert_eq!(strays(&bench).await, [] as [String; 0]);
    });
}

/// Whether a stray stays once the partition has another batch in the place of its own.
async fn stays_when_replaced(bench: Bench, prefix: &str, leader_epoch: i32) -> bool {
    let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
    let made = stray_after_a_record(&bench, &[11]).await;
    let dir = made.with_file_name(format!("{prefix}t-0.4567{UNCONFIRMED_DIR_SUFFIX}"));
    fs::rename(&made, &dir).await.unwrap();
    let mut replaced = batch(1, &[11]).to_vec();
    record::stamp(&mut replaced, 1, leader_epoch);
    fs::write_atomic(dir.join("00000000000000000001.log"), &replaced).await.unwrap();
    bench.write(0, 12).await;
    assert!(is_resolved(&upkeep, &dir).await);
    !strays(&bench).await.is_empty()
}

#[test]
fn only_uncommitted_batches_yield_to_those_of_a_later_leader() {
    on_a_shard(|it| async { assert!(!stays_when_replaced(it, UNCOMMITTED_PREFIX, -1).await) });
    on_a_shard(|it| async { assert!(stays_when_replaced(it, UNCOMMITTED_PREFIX, 99).await) });
    on_a_shard(|it| async { assert!(stays_when_replaced(it, "", -1).await) });
}
