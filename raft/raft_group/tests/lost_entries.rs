//! A follower restarts without entries that it acknowledged.

use std::collections::BTreeMap;

use raft::eraftpb::MessageType;
use raft_group::*;

use crate::node::*;

/// Restarts a replica without its last `frames` frames, which were durable.
fn corrupt_tail(cluster: &mut Cluster, replica: u64, frames: usize) {
    let wal = cluster.at(replica).wal.lose_tail(frames);
    *cluster.at(replica) = Node::restart(options(replica, 1), wal);
}

fn run_ticks(cluster: &mut Cluster, ticks: usize) {
    for _ in 0..ticks {
        cluster.tick();
        cluster.settle();
    }
}

/// Replica 1 leads and has committed "a" and "b" with replica 2 alone, which then lost "b".
fn with_a_lost_entry() -> Cluster {
    let mut cluster = Cluster::new(3, 1);
    cluster.elect(1);
    cluster.cut[2] = true;
    for payload in ["a", "b"] {
        cluster.at(1).append(payload);
        cluster.settle();
    }
    assert_eq!(cluster.at(1).applied_text(), ["a", "b"]);
    corrupt_tail(&mut cluster, 2, 1);
    cluster
}

/// Returns the leader's next heartbeat for replica 2 and drops all other messages.
fn next_heartbeat(cluster: &mut Cluster) -> Message {
    for _ in 0..2 {
        cluster.at(1).shard.tick();
        cluster.run(1);
    }
    let mut sent = std::mem::take(&mut cluster.network).into_iter();
    sent.find(|m| m.to == 2 && m.get_msg_type() == MessageType::MsgHeartbeat).unwrap()
}

#[test]
fn a_follower_of_an_idle_group_gets_its_lost_entries_again_without_an_election() {
    let mut cluster = with_a_lost_entry();
    let term = cluster.at(1).shard.status(GROUP).unwrap().term;
    run_ticks(&mut cluster, 4);
    assert_eq!(cluster.at(2).applied_text(), ["a", "b"]);
    assert_eq!(cluster.at(1).shard.status(GROUP).unwrap().term, term);
    // It takes part in elections again.
    cluster.cut = vec![true, false, false];
    run_ticks(&mut cluster, 60);
    assert_eq!(cluster.ready_leader(), Some(2));
    assert_eq!(cluster.at(3).applied_text(), ["a", "b"]);
}

#[test]
fn no_leader_is_elected_without_the_lost_entries() {
    // Replica 3 has at most the entries that replica 2 still has.
    for third_has_a in [false, true] {
        let mut cluster = Cluster::new(3, 1);
        cluster.elect(1);
        for (payload, is_cut) in [("a", !third_has_a), ("b", true)] {
            cluster.cut[2] = is_cut;
            cluster.at(1).append(payload);
            cluster.settle();
        }
        corrupt_tail(&mut cluster, 2, 1);
        let heartbeat = next_heartbeat(&mut cluster);
        cluster.at(2).shard.step(GROUP, heartbeat).unwrap();
        cluster.cut = vec![true, false, false];
        run_ticks(&mut cluster, 100);
        assert_eq!(cluster.ready_leader(), None);
        cluster.cut[0] = false;
        run_ticks(&mut cluster, 60);
        for node in &cluster.nodes {
            assert_eq!(node.applied_text(), ["a", "b"]);
        }
    }
}

#[test]
fn entries_that_the_lost_write_had_replaced_are_not_committed() {
    for leader_names_the_term in [true, false] {
        let mut cluster = Cluster::new(3, 1);
        cluster.elect(2);
        cluster.cut[1] = true;
        for payload in ["stale", "stale too"] {
            cluster.at(2).append(payload);
            cluster.settle();
        }
        cluster.at(3).shard.suspect(GROUP, ReplicaId(2));
        cluster.elect(1);
        cluster.at(1).append("a");
        cluster.settle();
        cluster.cut[1] = false;
        run_ticks(&mut cluster, 4);
        assert_eq!(cluster.at(2).applied_text(), ["a"]);
        corrupt_tail(&mut cluster, 2, 2);
        let mut heartbeat = next_heartbeat(&mut cluster);
        if !leader_names_the_term {
            (heartbeat.reject_hint, heartbeat.log_term) = (0, 0);
        }
        cluster.network.push(heartbeat);
        cluster.settle();
        assert_eq!(cluster.at(2).applied_text(), ["a"]);
    }
}

#[test]
fn a_lost_acknowledgement_does_not_count_towards_a_commit() {
    let mut cluster = Cluster::new(5, 1);
    cluster.elect(1);
    cluster.cut = vec![false, false, true, true, true];
    cluster.at(1).append("a");
    cluster.settle();
    corrupt_tail(&mut cluster, 2, 1);
    let heartbeat = next_heartbeat(&mut cluster);
    cluster.network.push(heartbeat);
    while cluster.network.first().is_some_and(|message| message.entries.is_empty()) {
        cluster.deliver(0);
    }
    cluster.cut = vec![false, true, false, true, true];
    run_ticks(&mut cluster, 4);
    assert!(cluster.at(1).applied_text().is_empty(), "only two of five have it");
    cluster.cut[1] = false;
    run_ticks(&mut cluster, 2);
    assert_eq!(cluster.at(1).applied_text(), ["a"]);
}

#[test]
fn lost_entries_that_the_leader_has_released_come_as_a_snapshot() {
    let mut cluster = Cluster::new(3, 1);
    cluster.elect(1);
    let index = cluster.at(1).append("a").index;
    cluster.settle();
    let checkpoint = cluster.at(1).shard.checkpoint(&BTreeMap::from([(GROUP, index)])).unwrap();
    cluster.at(1).shard.checkpointed(&checkpoint);
    corrupt_tail(&mut cluster, 2, 1);
    run_ticks(&mut cluster, 4);
    let offer = cluster.at(2).heard.borrow().offers.last().cloned().expect("an offer");
    assert!(cluster.at(2).shard.install_snapshot(GROUP, offer.start).unwrap());
    cluster.at(1).append("b");
    run_ticks(&mut cluster, 4);
    assert_eq!(cluster.at(2).applied_text(), ["b"]);
}
