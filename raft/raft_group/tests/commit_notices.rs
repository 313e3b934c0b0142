//! The messages that an entry takes with three replicas, and when followers learn of its commit.

use std::time::Duration;

use crate::node::*;
use raft_group::*;

/// Runs `test` on a shard, which the delay needs for its timer.
fn with_three(delay: Duration, test: impl FnOnce(Cluster) + 'static) {
    runtime::block_on(async move {
        let mut cluster = Cluster::new(3, 1);
        for replica in 1..=3 {
            let options = RaftOptions { commit_notice_delay: delay, ..options(replica, 1) };
            *cluster.at(replica) = Node::with(options, MemoryWal::stepped());
            let voters = Membership::of_voters([1, 2, 3].map(ReplicaId));
            cluster.at(replica).shard.create_group(GROUP, voters).unwrap();
        }
        cluster.elect(1);
        test(cluster);
    });
}

/// Commits an entry, and returns the number of messages.
fn commit(cluster: &mut Cluster, payload: &str) -> usize {
    let before = cluster.delivered;
    cluster.at(1).append(payload);
    cluster.settle();
    cluster.delivered - before
}

fn applied(cluster: &mut Cluster) -> [String; 3] {
    [1, 2, 3].map(|replica| cluster.at(replica).applied_text().concat())
}

#[test]
fn a_small_entry_takes_four_messages_and_one_more_for_a_follower_with_readers() {
    with_three(Duration::MAX, |mut cluster| {
        assert_eq!(["a", "b"].map(|word| commit(&mut cluster, word)), [4, 4]);
        assert_eq!(applied(&mut cluster), ["ab", "a", "a"]);
        cluster.at(2).shard.note_reader(GROUP);
        commit(&mut cluster, "c");
        assert_eq!(commit(&mut cluster, "d"), 5);
        assert_eq!(applied(&mut cluster), ["abcd", "abcd", "abc"]);
        assert_eq!(commit(&mut cluster, &"e".repeat(40_000)), 6);
    });
}

#[test]
fn a_new_reader_gets_its_first_entry_promptly_whichever_follower_responds_first() {
    for follower in [2, 3] {
        with_three(Duration::MAX, move |mut cluster| {
            commit(&mut cluster, "a");
            cluster.at(follower).shard.note_reader(GROUP);
            commit(&mut cluster, "b");
            assert_eq!(cluster.at(follower).applied_text().concat(), "ab");
        });
    }
}

#[test]
fn followers_that_allow_no_delay_are_notified_of_each_commit() {
    with_three(Duration::ZERO, |mut cluster| {
        assert_eq!(commit(&mut cluster, "a"), 6);
        assert_eq!(applied(&mut cluster), ["a", "a", "a"]);
    });
}

#[test]
fn the_last_commit_reaches_the_followers_without_a_heartbeat() {
    with_three(Duration::from_nanos(1), |mut cluster| {
        commit(&mut cluster, "a");
        let mut rounds = 0..1_000_000;
        while applied(&mut cluster) != ["a", "a", "a"] {
            rounds.next().expect("the notices are sent");
            cluster.settle();
        }
    });
}
