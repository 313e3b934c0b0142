//! Back-pressure from in-sync followers that lag.

use std::collections::BTreeMap;

use crate::node::*;
use raft_group::*;

const PAYLOAD_BYTES: usize = 100_000;
const LAG_BYTES_MAX: u64 = 3_000_000;
const SLOW: u64 = 3;

fn with_all_in_sync() -> Cluster {
    let mut cluster = Cluster::new(3, 1);
    // The leader keeps next to nothing for followers that are not in sync.
    let options = RaftOptions { peer_log_bytes_max: 1, ..options(1, 1) };
    *cluster.at(1) = Node::with(options, MemoryWal::stepped());
    let voters = Membership::of_voters([1, 2, 3].map(ReplicaId));
    cluster.at(1).shard.create_group(GROUP, voters).unwrap();
    cluster.elect(1);
    cluster.at(1).shard.set_in_sync(GROUP, vec![ReplicaId(2), ReplicaId(SLOW)], LAG_BYTES_MAX);
    cluster
}

/// Commits one entry without the slow follower's disk; false under back-pressure.
fn commit_one(cluster: &mut Cluster) -> bool {
    match cluster.at(1).shard.open_window(GROUP, Durability::Disk) {
        Ok(mut window) => window.append(&[b'x'; PAYLOAD_BYTES]).unwrap(),
        Err(ProposeError::Backlog { .. }) => return false,
        Err(error) => panic!("{error}"),
    };
    cluster.run(1);
    while !cluster.network.is_empty() || [1, 2].iter().any(|at| cluster.at(*at).wal.is_writing()) {
        while !cluster.network.is_empty() {
            cluster.deliver(0);
        }
        cluster.write(1);
        cluster.write(2);
    }
    true
}

fn commit_until_delayed(cluster: &mut Cluster) -> usize {
    (0..100).take_while(|_| commit_one(cluster)).count()
}

fn slow_follower(cluster: &mut Cluster) -> FollowerLag {
    cluster.at(1).shard.report_lag(GROUP).unwrap().followers[1]
}

#[test]
fn a_saturating_producer_advances_at_the_pace_of_the_slowest_in_sync_follower() {
    let mut cluster = with_all_in_sync();
    for _ in 0..3 {
        assert_eq!(commit_until_delayed(&mut cluster), 30);
        assert!(!commit_one(&mut cluster));
        let report = cluster.at(1).shard.report_lag(GROUP).unwrap();
        let [fast, slow] = report.followers[..] else { panic!("two followers") };
        assert_eq!((report.waits, fast.bytes, fast.is_bottleneck), (1, Some(0), false));
        assert!(slow.is_bottleneck);
        assert!(slow.bytes.unwrap() < LAG_BYTES_MAX + PAYLOAD_BYTES as u64);
        cluster.settle();
        assert_eq!(slow_follower(&mut cluster).bytes, Some(0));
    }
}

#[test]
fn a_follower_that_is_not_in_sync_slows_no_one() {
    let mut cluster = with_all_in_sync();
    commit_until_delayed(&mut cluster);
    cluster.at(1).shard.set_in_sync(GROUP, vec![ReplicaId(2)], LAG_BYTES_MAX);
    assert_eq!(commit_until_delayed(&mut cluster), 100);
    assert!(!slow_follower(&mut cluster).is_bottleneck);
}

#[test]
fn a_checkpoint_keeps_the_entries_that_an_in_sync_follower_lacks() {
    let mut cluster = with_all_in_sync();
    commit_until_delayed(&mut cluster);
    let matched = slow_follower(&mut cluster).matched;
    let leader = &cluster.at(1).shard;
    let committed = leader.status(GROUP).unwrap().committed;
    let log_start_after_checkpoint = || {
        leader.checkpointed(&leader.checkpoint(&BTreeMap::from([(GROUP, committed)])).unwrap());
        leader.status(GROUP).unwrap().log_start
    };
    assert_eq!(log_start_after_checkpoint(), matched);
    leader.set_in_sync(GROUP, vec![ReplicaId(2)], LAG_BYTES_MAX);
    assert_eq!(log_start_after_checkpoint(), committed);
}

#[test]
fn the_limit_ends_with_the_term() {
    let mut cluster = with_all_in_sync();
    for (from, to) in [(1, 2), (2, 1)] {
        cluster.at(from).shard.transfer_leadership(GROUP, ReplicaId(to)).unwrap();
        cluster.settle();
        assert_eq!(cluster.at(from).shard.report_lag(GROUP), None);
    }
    assert_eq!(commit_until_delayed(&mut cluster), 100);
}
