//! A group that cannot reach a majority does not pin the WAL that it shares with other groups.

use std::collections::BTreeMap;

use crate::node::*;
use local_store::wal::WalPosition;
use raft_group::*;

const ALONE: RaftGroupId = RaftGroupId(8);
const WAITING: [&str; 3] = ["a", "b", "c"];

/// The entries of [`GROUP`] that recovery finds in the WAL retained after a checkpoint.
fn found(wal: &MemoryWal, checkpoint: &ShardCheckpoint) -> Vec<String> {
    let from = Some(checkpoint.release_before);
    let groups = replay(0, wal, checkpoint.groups.clone(), from).expect("it can be read");
    let group = groups.iter().find(|group| group.raft_group == GROUP).expect("it is there");
    let entries = group.entries().filter(|(_, kind, _)| *kind == EntryKind::Inline);
    entries.map(|(_, _, payload)| String::from_utf8(payload.to_vec()).unwrap()).collect()
}

/// Checkpoints all applied entries.
fn checkpoint(node: &Node) -> ShardCheckpoint {
    let flushed: BTreeMap<_, _> =
        node.shard.statuses().iter().map(|group| (group.raft_group, group.delivered)).collect();
    let checkpoint = node.shard.checkpoint(&flushed).expect("all of it is applied");
    node.shard.checkpointed(&checkpoint);
    checkpoint
}

fn files_between(from: WalPosition, to: WalPosition) -> u64 {
    to.file - from.file
}

#[test]
fn entries_without_a_majority_are_copied_forward_and_survive_every_crash() {
    let mut cluster = Cluster::new(2, 1);
    cluster.elect(1);
    cluster.cut[1] = true;
    let node = cluster.at(1);
    node.shard.create_group(ALONE, Membership::of_voters([ME])).unwrap();
    node.finish();
    for payload in WAITING {
        node.append(payload);
        node.finish();
    }
    let mut last = checkpoint(node);
    for _ in 0..300 {
        node.append_to(ALONE, "x", Durability::Disk);
        node.run();
        for torn in 0..=node.wal.undurable() {
            assert_eq!(found(&node.wal.crash(torn), &last), WAITING, "{torn} frames arrived");
        }
        node.finish();
        last = checkpoint(node);
        let retained = files_between(last.release_before, node.wal.durable_end());
        assert!(retained <= 4, "{retained} files are kept");
    }
    assert!(last.release_before.file > 10, "many files were written: {last:?}");

    cluster.cut[1] = false;
    for _ in 0..5 {
        cluster.tick();
        cluster.settle();
    }
    for node in &cluster.nodes {
        let applied = node.applied_text();
        let of_group: Vec<_> = applied.iter().filter(|text| *text != "x").collect();
        assert_eq!(of_group, WAITING);
    }
}

#[test]
fn what_commits_while_its_copies_are_written_survives_a_checkpoint_of_any_part_of_it() {
    let mut cluster = Cluster::new(2, 1);
    cluster.elect(1);
    cluster.cut[1] = true;
    let node = cluster.at(1);
    node.shard.create_group(ALONE, Membership::of_voters([ME])).unwrap();
    node.finish();
    let before = node.shard.status(GROUP).unwrap().last_index;
    for payload in WAITING {
        node.append(payload);
        node.finish();
    }
    while node.shard.stats().queued_frames < WAITING.len() {
        node.append_to(ALONE, "x", Durability::Disk);
        node.finish();
        checkpoint(node);
    }

    let last = RaftIndex(before.0 + WAITING.len() as u64);
    cluster.cut[1] = false;
    while cluster.at(1).shard.status(GROUP).unwrap().delivered < last {
        cluster.tick();
        while !cluster.network.is_empty() {
            cluster.deliver(0);
            cluster.write(2);
        }
    }
    let node = cluster.at(1);
    assert!(node.wal.undurable() >= WAITING.len(), "the copies are still on their way");
    let alone = node.shard.status(ALONE).unwrap().delivered;
    for flushed in before.0..=last.0 {
        let flushed = BTreeMap::from([(GROUP, RaftIndex(flushed)), (ALONE, alone)]);
        let checkpoint = node.shard.checkpoint(&flushed).unwrap();
        for torn in 0..=node.wal.undurable() {
            let (wal, from) = (node.wal.crash(torn), Some(checkpoint.release_before));
            let groups = replay(0, &wal, checkpoint.groups.clone(), from).unwrap();
            let group = groups.iter().find(|group| group.raft_group == GROUP).unwrap();
            assert!(group.last().1 >= last, "{flushed:?} and {torn} frames: {:?}", group.last());
        }
    }
}
