//! Replicas free entries that all members have, and skip redundant responses.

use crate::node::*;
use raft_group::*;

fn led_by_one() -> Cluster {
    let mut cluster = Cluster::new(3, 1);
    cluster.elect(1);
    cluster
}

fn heartbeats(cluster: &mut Cluster) {
    for _ in 0..4 {
        cluster.tick();
        cluster.settle();
    }
}

fn commit(cluster: &mut Cluster, payload: &str) -> RaftIndex {
    cluster.at(1).append(payload);
    heartbeats(cluster);
    cluster.at(1).shard.status(GROUP).unwrap().delivered
}

#[test]
fn replicas_release_fully_replicated_entries_and_keep_those_a_member_lacks() {
    let mut cluster = led_by_one();
    let everywhere = commit(&mut cluster, "a");
    cluster.cut[2] = true;
    let lacked = commit(&mut cluster, "b");
    for replica in [1, 2] {
        let shard = &cluster.at(replica).shard;
        shard.release_payloads(GROUP, lacked);
        assert_eq!(shard.entry(GROUP, everywhere), None);
        assert_eq!(shard.entry(GROUP, lacked).as_deref(), Some(&b"b"[..]));
    }
    cluster.cut = vec![true, false, false];
    (0..20).for_each(|_| heartbeats(&mut cluster));
    assert_eq!(cluster.at(3).applied_text(), ["a", "b"], "from the new leader, without a snapshot");
}

/// Delivers the in-flight messages, but not the messages that they trigger.
fn one_hop(cluster: &mut Cluster) {
    (0..cluster.network.len()).for_each(|_| cluster.deliver(0));
}

/// All replicas have written an entry, and both followers' responses are in flight.
fn written_by_all() -> Cluster {
    let mut cluster = led_by_one();
    cluster.at(1).append("a");
    cluster.run(1);
    one_hop(&mut cluster);
    (1..=3).for_each(|replica| cluster.write(replica));
    cluster
}

#[test]
fn followers_learn_of_a_commit_immediately_and_do_not_respond() {
    let mut cluster = written_by_all();
    one_hop(&mut cluster);
    one_hop(&mut cluster);
    assert!(cluster.nodes.iter().all(|node| node.applied_text() == ["a"]));
    assert_eq!(cluster.network, []);
}

#[test]
fn a_leader_that_missed_a_response_gets_another_one() {
    let mut cluster = written_by_all();
    cluster.network.retain(|response| response.from != 3);
    cluster.settle();
    heartbeats(&mut cluster);
    let status = cluster.at(1).shard.status(GROUP).unwrap();
    assert!(status.matched.contains(&(ReplicaId(3), status.committed)));
}

#[test]
fn entries_appended_during_a_snapshot_copy_are_retained() {
    let mut cluster = led_by_one();
    let before = commit(&mut cluster, "a");
    cluster.at(1).shard.release_payloads(GROUP, before);
    let learner = Node::with(options(4, 1), MemoryWal::stepped());
    learner.shard.create_group(GROUP, Membership::of_voters((1..=3).map(ReplicaId))).unwrap();
    cluster.nodes.push(learner);
    cluster.cut.push(false);
    let change = ConfChange { changes: vec![MemberChange::AddLearner(ReplicaId(4))] };
    cluster.at(1).shard.propose_conf_change(GROUP, &change).unwrap();
    heartbeats(&mut cluster);
    let meanwhile = commit(&mut cluster, "b");
    // The learner gets newer offers, but finishes the copy that it started.
    for _ in 0..30 {
        heartbeats(&mut cluster);
        cluster.at(1).shard.release_payloads(GROUP, meanwhile);
    }
    assert!(cluster.at(1).shard.entry(GROUP, meanwhile).is_some());
}
