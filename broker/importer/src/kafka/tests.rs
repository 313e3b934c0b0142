//! Replicas that crashes and bad disks leave, built batch by batch.

use std::ops::Range;
use std::path::Path;

use record::{BatchBuilder, EndTxnMarker};
use tempfile::TempDir;

use super::cluster_metadata::KafkaPartition;
use super::coordinators::OpenTransactions;
use super::log_dirs::ReplicaDir;
use super::partition_reader::PartitionFiles;
use super::replica_choice::choose;
use crate::error::ImportError;

const BATCH_BYTES: usize = 69;

/// One batch per offset.
fn batches(offsets: Range<i64>, epoch: i32) -> Vec<u8> {
    let batch = |offset| {
        let mut batch = BatchBuilder::new().base_offset(offset).leader_epoch(epoch);
        batch.push(1, None, Some(b"v"), &[]).unwrap();
        batch.finish().unwrap().to_vec()
    };
    offsets.flat_map(batch).collect()
}

fn replica(root: &Path, broker: i32, high_watermark: i64, files: &[(&str, Vec<u8>)]) -> ReplicaDir {
    let path = root.join(broker.to_string());
    std::fs::create_dir_all(&path).unwrap();
    files.iter().for_each(|(name, bytes)| std::fs::write(path.join(name), bytes).unwrap());
    ReplicaDir { path, broker, is_future: false, log_start: 0, high_watermark }
}

/// A partition that broker 1 led last, in epoch 5.
fn partition(in_sync: &[i32], dirs: Vec<ReplicaDir>) -> (PartitionFiles, Vec<String>) {
    let in_sync = in_sync.to_vec();
    let partition =
        KafkaPartition { in_sync, last_leader: 1, leader_epoch: 5, ..Default::default() };
    let (mut found, (markers, warnings)) = (Vec::new(), Default::default());
    let (name, replicas) = ("t-0".to_owned(), choose("t-0", &partition, dirs, &mut found).unwrap());
    (
        PartitionFiles {
            name,
            replicas,
            is_compacted: false,
            allows_loss: false,
            markers,
            warnings,
        },
        found,
    )
}

fn offsets(files: &PartitionFiles, from: i64) -> Result<Vec<i64>, ImportError> {
    let mut reader = files.read_from(from);
    std::iter::from_fn(|| reader.read().transpose()).map(|it| Ok(it?.0.base_offset)).collect()
}

fn corrupt(mut bytes: Vec<u8>, at: usize) -> Vec<u8> {
    bytes[at] ^= 0x40;
    bytes
}

#[test]
fn a_log_ends_at_its_last_whole_batch_wherever_it_is_torn() {
    let (root, whole) = (TempDir::new().unwrap(), batches(0..3, 0));
    assert_eq!(whole.len(), 3 * BATCH_BYTES);
    for (length, zeros) in (0..whole.len()).flat_map(|length| [(length, 0), (length, 500)]) {
        // The last byte of a batch is zero.
        let complete = (length + zeros.min(1)) / BATCH_BYTES;
        let torn = [&whole[..length], &vec![0; zeros]].concat();
        let (files, _) = partition(&[1], vec![replica(root.path(), 1, 0, &[("0.log", torn)])]);
        assert_eq!(offsets(&files, 0).unwrap(), Vec::from_iter(0..complete as i64), "{length}");
    }
}

#[test]
fn the_uncommitted_tail_of_a_deposed_leader_is_not_imported() {
    let root = TempDir::new().unwrap();
    let leader = replica(root.path(), 1, 4, &[("0.log", batches(0..4, 3))]);
    let deposed =
        replica(root.path(), 2, 4, &[("0.log", [batches(0..4, 3), batches(4..9, 4)].concat())]);
    assert_eq!(partition(&[1], vec![deposed, leader]).0.end(), 4);
}

#[test]
fn a_leader_that_lost_its_tail_gives_way_to_a_replica_that_has_it() {
    for (in_sync, high_watermark) in [(&[1, 2][..], 0), (&[1][..], 7)] {
        let root = TempDir::new().unwrap();
        let leader = replica(root.path(), 1, 0, &[("0.log", batches(0..4, 5))]);
        let follower = replica(root.path(), 2, high_watermark, &[("0.log", batches(0..7, 5))]);
        assert_eq!(partition(in_sync, vec![leader, follower]).0.end(), 7);
    }
}

#[test]
fn a_replica_that_was_out_of_sync_is_used_with_a_warning() {
    let root = TempDir::new().unwrap();
    let (files, warnings) =
        partition(&[1], vec![replica(root.path(), 2, 1, &[("0.log", batches(0..3, 5))])]);
    assert_eq!(files.end(), 3);
    assert!(warnings[0].contains("may lack the newest records"), "{warnings:?}");
}

#[test]
fn replicas_make_up_for_each_others_corruption_and_lost_segments() {
    let root = TempDir::new().unwrap();
    for at in 0..BATCH_BYTES {
        // Neither a checksum nor a neighbour reveals a wrong leader epoch, and it is replaced anyway.
        let first =
            [("0.log", corrupt(batches(0..4, 5), BATCH_BYTES + at)), ("8.log", batches(8..10, 5))];
        let second = [("0.log", corrupt(batches(0..10, 5), 3 * BATCH_BYTES + 30))];
        let dirs = vec![replica(root.path(), 1, 0, &first), replica(root.path(), 2, 0, &second)];
        assert_eq!(offsets(&partition(&[1, 2], dirs).0, 0).unwrap(), Vec::from_iter(0..10), "{at}");
    }
}

#[test]
fn corruption_on_the_only_replica_is_an_error_unless_loss_is_allowed() {
    let root = TempDir::new().unwrap();
    let log = [("0.log", corrupt(batches(0..4, 5), BATCH_BYTES + 30))];
    let (mut files, _) = partition(&[1], vec![replica(root.path(), 1, 0, &log)]);
    assert!(matches!(offsets(&files, 0), Err(ImportError::Corrupt { position: 69, .. })));
    assert_eq!(offsets(&files, 2).unwrap(), [2, 3]);
    files.allows_loss = true;
    assert_eq!(offsets(&files, 0).unwrap(), [0, 2, 3]);
    assert_eq!(files.take_warnings().len(), 1);
}

#[test]
fn an_interrupted_compaction_is_completed() {
    let root = TempDir::new().unwrap();
    let log = [
        ("0.log", batches(0..3, 5)),
        ("3.log", batches(3..6, 5)),
        ("0.log.swap", [batches(1..2, 5), batches(5..6, 5)].concat()),
        ("6.log", batches(6..8, 5)),
        ("6.log.cleaned", batches(7..8, 5)),
    ];
    let (files, _) = partition(&[1], vec![replica(root.path(), 1, 0, &log)]);
    assert_eq!(offsets(&files, 0).unwrap(), [1, 5, 6, 7]);
}

#[test]
fn a_decided_commit_gets_its_marker() {
    let root = TempDir::new().unwrap();
    // Version 0: producer 7 in epoch 2, a timeout, PrepareCommit, partition t-0, and two times.
    let head = [&[0, 0][..], &7i64.to_be_bytes(), &[0, 2, 0, 0, 0, 9, 2]].concat();
    let value = [&head[..], b"\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0", &[0; 16]].concat();
    let mut state = BatchBuilder::new();
    state.push(1, Some(b"\0\0\0\x02id"), Some(&value), &[]).unwrap();
    let state = replica(root.path(), 2, 0, &[("0.log", state.finish().unwrap().to_vec())]);
    let mut transactions = OpenTransactions::default();
    transactions.load(&partition(&[2], vec![state]).0).unwrap();

    let (mut files, _) =
        partition(&[1], vec![replica(root.path(), 1, 0, &[("0.log", batches(0..2, 5))])]);
    transactions.complete(&("t".to_owned(), 0), &mut files);
    assert_eq!(offsets(&files, 0).unwrap(), [0, 1, 2]);
    let (header, marker) = &files.markers[0];
    assert_eq!((header.producer_id, EndTxnMarker::of(marker).unwrap().commit), (7, true));
}
