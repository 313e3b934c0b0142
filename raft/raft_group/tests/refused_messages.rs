//! Messages that a replica rejects before `raft` sees them.

use crate::node::*;
use raft::eraftpb::MessageType;
use raft_group::*;

#[test]
fn messages_that_no_replica_sends_are_errors() {
    let mut cluster = Cluster::new(3, 1);
    cluster.elect(1);
    cluster.at(1).append("a");
    cluster.run(1);
    let good = cluster.network.iter().find(|m| !m.entries.is_empty()).unwrap().clone();
    let target = good.to;
    let bad: [&dyn Fn(&mut Message); 12] = [
        &|m| m.to = 9,
        &|m| m.from = 0,
        &|m| m.term = 0,
        &|m| m.term = u64::MAX,
        &|m| m.log_term = 0,
        &|m| {
            (m.index, m.log_term, m.commit) = (1000, 0, 1000);
            m.entries.clear();
        },
        &|m| m.entries[0].index += 1,
        &|m| m.entries[0].term = m.term + 1,
        &|m| m.entries[0].context = vec![77].into(),
        &|m| m.entries[0].context = vec![5].into(),
        &|m| m.set_msg_type(raft::eraftpb::MessageType::MsgHup),
        &|m| m.index = u64::MAX,
    ];
    for change in bad {
        let mut message = good.clone();
        change(&mut message);
        let result = cluster.at(target).shard.step(GROUP, message);
        assert!(matches!(result, Err(StepError::Malformed { .. })), "{result:?}");
    }
    let mut message = good.clone();
    message.index = 1;
    message.log_term = 1;
    message.entries[0].index = 2;
    message.entries[0].term = 1;
    let result = cluster.at(target).shard.step(GROUP, message);
    assert!(matches!(result, Err(StepError::Malformed { .. })), "{result:?}");
    assert_eq!(cluster.at(target).shard.step(GROUP, good), Ok(()));
}

#[test]
fn a_non_member_cannot_depose_an_active_leader() {
    let mut cluster = Cluster::new(3, 1);
    cluster.elect(1);
    for target in [1, 2] {
        let mut heartbeat = Message { from: 9, to: target, term: 50, ..Message::default() };
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        let result = cluster.at(target).shard.step(GROUP, heartbeat);
        assert!(matches!(result, Err(StepError::NotMember { .. })), "{result:?}");
    }
    cluster.at(1).append("a");
    cluster.settle();
    assert_eq!(cluster.at(2).applied_text(), ["a"]);
}

#[test]
fn a_follower_keeps_accepting_a_leader_that_it_does_not_know_as_a_member() {
    let mut cluster = Cluster::new(3, 1);
    cluster.settle();
    let follower = cluster.at(1);
    let mut heartbeat = Message { from: 9, to: 1, term: 5, ..Message::default() };
    heartbeat.set_msg_type(MessageType::MsgHeartbeat);
    assert_eq!(follower.shard.step(GROUP, heartbeat), Ok(()));
    let wanted = append((9, 5), (1, 1), &[(5, "a"), (5, "b")], 3);
    assert_eq!(follower.shard.step(GROUP, wanted), Ok(()));
    follower.finish();
    assert_eq!(follower.applied_text(), ["a", "b"]);
}
