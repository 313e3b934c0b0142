//! Membership changes: their effect on commits, and the limit on group size.

use std::collections::BTreeMap;

use crate::node::*;
use raft_group::*;

#[test]
fn entries_waiting_only_for_a_removed_member_are_applied_immediately() {
    let mut cluster = Cluster::new(2, 1);
    cluster.elect(1);
    let removal = ConfChange { changes: vec![MemberChange::Remove(ReplicaId(2))] };
    cluster.at(1).shard.propose_conf_change(GROUP, &removal).unwrap();
    cluster.run(1);
    cluster.at(1).append("a");
    cluster.write(1);
    cluster.write(1);
    // The follower receives its removal, but no later entries.
    cluster.network.truncate(1);
    cluster.deliver(0);
    cluster.write(2);
    cluster.deliver(0);
    assert_eq!(cluster.at(1).applied_text(), [""; 0], "the commit index is on its way to the disk");
    cluster.write(1);
    assert_eq!(cluster.at(1).applied_text(), ["a"]);
}

fn learners(replicas: impl Iterator<Item = u64>) -> ConfChange {
    ConfChange { changes: replicas.map(|it| MemberChange::AddLearner(ReplicaId(it))).collect() }
}

/// Restarts the node from a checkpoint of the group.
fn start_again(node: Node) -> Node {
    let applied = node.shard.status(GROUP).unwrap().delivered;
    let checkpoint = node.shard.checkpoint(&BTreeMap::from([(GROUP, applied)])).unwrap();
    let stored = checkpoint.groups.iter().map(GroupCheckpoint::encode);
    let read = stored.map(|bytes| GroupCheckpoint::decode(&bytes).expect("it can be read"));
    let mut again = Node::restart_from(options(1, 0), node.wal.crash(0), read.collect());
    again.finish();
    again
}

#[test]
fn a_group_grows_up_to_its_limit_and_is_read_again_with_all_its_members() {
    const MAX: u64 = MEMBERS_MAX as u64;
    let mut node = Node::ready();
    node.shard.propose_conf_change(GROUP, &learners(2..=MAX)).unwrap();
    node.finish();
    let full = ProposeError::TooManyMembers {
        raft_group: GROUP,
        count: MEMBERS_MAX,
        count_max: MEMBERS_MAX,
    };
    assert_eq!(node.shard.propose_conf_change(GROUP, &learners(MAX + 1..=MAX + 1)), Err(full));
    let mut replaced = learners(MAX + 1..=MAX + 1);
    replaced.changes.push(MemberChange::Remove(ReplicaId(2)));
    node.shard.propose_conf_change(GROUP, &replaced).unwrap();
    node.finish();
    let again = start_again(node);
    let members = again.shard.status(GROUP).unwrap().membership;
    assert_eq!(members.learners, (3..=MAX + 1).map(ReplicaId).collect::<Vec<_>>());
}

#[test]
fn a_group_that_has_too_many_members_is_read_and_gets_fewer() {
    const HAS: u64 = MEMBERS_MAX as u64 + 9;
    let mut node = Node::new();
    let learners_there = (2..=HAS).map(ReplicaId).collect();
    let members = Membership { learners: learners_there, ..Membership::of_voters([ME]) };
    node.shard.create_group(GROUP, members).unwrap();
    node.finish();
    let mut again = start_again(node);
    assert!(again.shard.propose_conf_change(GROUP, &learners(HAS + 1..=HAS + 1)).is_err());
    let removal = ConfChange { changes: vec![MemberChange::Remove(ReplicaId(HAS))] };
    again.shard.propose_conf_change(GROUP, &removal).unwrap();
    again.finish();
    let members = again.shard.status(GROUP).unwrap().membership;
    assert_eq!(members.learners.len() as u64, HAS - 2);
}

/// If it forgot both changes, it would campaign among the original five and win with two
/// ex-members.
#[test]
fn a_second_membership_change_implies_the_first_after_any_torn_write() {
    let mut cluster = Cluster::new(5, 1);
    cluster.elect(1);
    cluster.cut[2] = true;
    for gone in [5, 4] {
        let removal = ConfChange { changes: vec![MemberChange::Remove(ReplicaId(gone))] };
        cluster.at(1).shard.propose_conf_change(GROUP, &removal).unwrap();
        cluster.settle();
    }
    cluster.cut[2] = false;
    let end = |node: &Node| node.shard.status(GROUP).unwrap().last_index;
    let both = end(cluster.at(1));
    while end(cluster.at(3)) < both {
        cluster.tick();
        while !cluster.network.is_empty() {
            cluster.deliver(0);
        }
        [1, 2].into_iter().for_each(|replica| cluster.write(replica));
    }
    let wal = cluster.at(3).wal.clone();
    let restarts = (0..=wal.undurable()).map(|torn| {
        let mut node = Node::restart(options(3, 1), wal.crash(torn));
        node.finish();
        node
    });
    let with_both: Vec<Node> = restarts.filter(|node| end(node) == both).collect();
    assert!(!with_both.is_empty());
    for node in with_both {
        let voters = node.shard.status(GROUP).unwrap().membership.voters;
        assert!(!voters.contains(&ReplicaId(5)), "{voters:?}");
    }
}

#[test]
fn a_learner_forgets_a_leader_that_has_gone_silent() {
    let mut cluster = Cluster::new(2, 1);
    cluster.elect(1);
    let demotion = ConfChange { changes: vec![MemberChange::AddLearner(ReplicaId(2))] };
    cluster.at(1).shard.propose_conf_change(GROUP, &demotion).unwrap();
    let mut leader_after_30_ticks = |is_cut| {
        cluster.cut[0] = is_cut;
        for _ in 0..30 {
            cluster.tick();
            cluster.settle();
        }
        cluster.at(2).shard.status(GROUP).unwrap().leadership.leadership
    };
    assert_eq!(leader_after_30_ticks(false), Leadership::Following(Some(ReplicaId(1))));
    assert_eq!(leader_after_30_ticks(true), Leadership::Following(None));
    assert_eq!(leader_after_30_ticks(false), Leadership::Following(Some(ReplicaId(1))));
}
