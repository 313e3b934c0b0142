//! What replicas spare themselves: memory for entries that all have, and answers that say nothing.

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
fn leader_and_follower_let_go_of_what_all_have_and_keep_what_one_lacks() {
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

/// Delivers what is on its way, and nothing that comes of it.
fn one_hop(cluster: &mut Cluster) {
    (0..cluster.network.len()).for_each(|_| cluster.deliver(0));
}

/// All have written an entry; the answers of both followers are on their way.
fn written_by_all() -> Cluster {
    let mut cluster = led_by_one();
    cluster.at(1).append("a");
    cluster.run(1);
    one_hop(&mut cluster);
    (1..=3).for_each(|replica| cluster.write(replica));
    cluster
}

#[test]
fn followers_hear_of_a_commit_at_once_and_do_not_answer() {
    let mut cluster = written_by_all();
    one_hop(&mut cluster);
    one_hop(&mut cluster);
    assert!(cluster.nodes.iter().all(|node| node.applied_text() == ["a"]));
    assert_eq!(cluster.network, []);
}

#[test]
fn a_leader_that_missed_an_answer_gets_another_one() {
    let mut cluster = written_by_all();
    cluster.network.retain(|answer| answer.from != 3);
    cluster.settle();
    heartbeats(&mut cluster);
    let status = cluster.at(1).shard.status(GROUP).unwrap();
    assert!(status.matched.contains(&(ReplicaId(3), status.committed)));
}

#[test]
fn entries_that_come_while_a_member_copies_a_snapshot_stay_for_it() {
    let mut cluster = led_by_one();
    let before = commit(&mut cluster, "a");
    cluster.at(1).shard.release_payloads(GROUP, before);
    let learner = Node::with(options(4, 1), MemoryWal::in_steps());
    learner.shard.create_group(GROUP, Membership::of_voters((1..=3).map(ReplicaId))).unwrap();
    cluster.nodes.push(learner);
    cluster.cut.push(false);
    let change = ConfChange { changes: vec![MemberChange::AddLearner(ReplicaId(4))] };
    cluster.at(1).shard.propose_conf_change(GROUP, &change).unwrap();
    heartbeats(&mut cluster);
    let meanwhile = commit(&mut cluster, "b");
    // It is offered newer ones, but ends the copy that it has begun.
    for _ in 0..30 {
        heartbeats(&mut cluster);
        cluster.at(1).shard.release_payloads(GROUP, meanwhile);
    }
    assert!(cluster.at(1).shard.entry(GROUP, meanwhile).is_some());
}
