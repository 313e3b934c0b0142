//! A log tail that a later leader overwrites is ignored by recovery, whenever the node crashes.

use std::collections::BTreeMap;

use crate::node::*;
use raft_group::*;

/// One of three replicas, which has written the uncommitted `tail` from the leader of term 2.
fn with_tail(tail: &[(u64, &str)]) -> Node {
    let mut node = Node::with(options(ME.0, 0), MemoryWal::stepped());
    let voters = Membership::of_voters([1, 2, 3].map(ReplicaId));
    node.shard.create_group(GROUP, voters).unwrap();
    node.shard.step(GROUP, append((2, 2), (1, 1), tail, 1)).unwrap();
    node.finish();
    node
}

/// The entries that are applied immediately after a restart.
fn applied_after_crash(node: &Node, torn: usize, checkpoint: Vec<GroupCheckpoint>) -> Vec<String> {
    let mut node = Node::restart_from(options(ME.0, 0), node.wal.crash(torn), checkpoint);
    node.finish();
    node.applied_text()
}

#[test]
fn a_commit_index_is_not_durable_before_the_entries_that_it_covers() {
    let mut node = with_tail(&[(2, "old"), (2, "old")]);
    let replacement = append((3, 3), (1, 1), &[(3, "new"), (3, "new")], 3);
    node.shard.step(GROUP, replacement).unwrap();
    node.run();
    for torn in 0..=node.wal.undurable() {
        let applied = applied_after_crash(&node, torn, Vec::new());
        assert!(!applied.contains(&"old".to_owned()), "{applied:?} after {torn} frames");
    }
    // The next term's hard state has a commit index whose entries are not on this disk yet.
    node.shard.step(GROUP, append((2, 4), (3, 3), &[], 3)).unwrap();
    let checkpoint = node.shard.checkpoint(&BTreeMap::new()).unwrap();
    assert_eq!(applied_after_crash(&node, 0, checkpoint.groups), [""; 0]);
    node.finish();
    assert_eq!(applied_after_crash(&node, 0, Vec::new()), ["new", "new"]);
}

#[test]
fn a_replay_that_starts_inside_a_replaced_tail_finds_no_gap() {
    let mut node = with_tail(&[(2, "old"), (2, "old"), (2, "old")]);
    let tail = node.wal.frames().into_iter().filter(|frame| &frame.payload[..] == b"old");
    let tail: Vec<_> = tail.map(|frame| frame.position).collect();
    // The later leader has a term 1 entry there, which is committed and flushed to segments before
    // this WAL has it.
    node.shard.step(GROUP, append((3, 3), (1, 1), &[(1, "new")], 2)).unwrap();
    node.run();
    let checkpoint = node.shard.checkpoint(&[(GROUP, RaftIndex(2))].into()).unwrap();
    let undurable = node.wal.undurable();
    for from in tail {
        for torn in 0..=undurable {
            let groups = checkpoint.groups.clone();
            let found = replay(0, &node.wal.crash(torn), groups, Some(from)).unwrap();
            assert_eq!(found[0].start.index, RaftIndex(2));
            if torn == undurable {
                assert_eq!(found[0].last(), (Term(1), RaftIndex(2)), "nothing follows");
            }
        }
    }
}

#[test]
fn a_tail_replaced_during_its_write_leaves_no_gap() {
    let mut node = with_tail(&[(2, "old")]);
    node.shard.step(GROUP, append((2, 2), (2, 2), &[(2, "in flight")], 1)).unwrap();
    node.run();
    node.shard.step(GROUP, append((3, 3), (1, 1), &[(3, "new")], 1)).unwrap();
    let checkpoint = node.shard.checkpoint(&BTreeMap::new()).unwrap();
    for torn in 0..=node.wal.undurable() {
        let (wal, groups) = (node.wal.crash(torn), checkpoint.groups.clone());
        replay(0, &wal, groups, Some(checkpoint.release_before)).unwrap();
    }
}
