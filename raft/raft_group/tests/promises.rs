//! Leader guarantees beyond the commit (replica acknowledgements above a majority, and leadership
//! confirmation), and fast failover when the leader's connections break.

use crate::node::*;
use raft_group::*;

/// The voter counts that were reported for the entry at `index`.
fn replicated(cluster: &mut Cluster, replica: u64, index: RaftIndex) -> Vec<usize> {
    let heard = cluster.at(replica).heard.borrow();
    let replicated = heard.replicated.iter().filter(|replicated| replicated.index >= index);
    replicated.map(|replicated| replicated.voters).collect()
}

fn last_index(cluster: &mut Cluster, replica: u64) -> RaftIndex {
    cluster.at(replica).shard.status(GROUP).unwrap().last_index
}

#[test]
fn a_leader_reports_when_every_voter_has_an_entry_and_not_before() {
    let mut cluster = Cluster::new(3, 1);
    cluster.elect(1);
    cluster.cut[2] = true;
    cluster.at(1).append("a");
    cluster.settle();
    let index = last_index(&mut cluster, 1);
    cluster.at(1).shard.request_replica_acks(GROUP, index, 3);
    cluster.settle();
    assert_eq!(cluster.at(1).applied_text(), ["a"], "it is committed");
    assert_eq!(replicated(&mut cluster, 1, index), [0; 0], "and one voter lacks it");
    cluster.cut[2] = false;
    while replicated(&mut cluster, 1, index).is_empty() {
        cluster.tick();
        cluster.settle();
    }
    assert_eq!(replicated(&mut cluster, 1, index), [3]);
}

#[test]
fn each_voter_count_is_reported_separately_and_immediately_if_already_met() {
    let mut cluster = Cluster::new(5, 1);
    cluster.elect(1);
    cluster.cut[4] = true;
    cluster.at(1).append("a");
    cluster.settle();
    let index = last_index(&mut cluster, 1);
    for voters in [4, 5, 9] {
        cluster.at(1).shard.request_replica_acks(GROUP, index, voters);
    }
    cluster.settle();
    assert_eq!(replicated(&mut cluster, 1, index), [4]);
    cluster.cut[4] = false;
    while replicated(&mut cluster, 1, index).len() < 3 {
        cluster.tick();
        cluster.settle();
    }
    assert_eq!(replicated(&mut cluster, 1, index)[1..], [5, 9], "9 means all voters");
}

#[test]
fn a_follower_reports_no_replica_acknowledgements() {
    let mut cluster = Cluster::new(3, 1);
    cluster.elect(1);
    let index = last_index(&mut cluster, 2);
    cluster.at(2).shard.request_replica_acks(GROUP, index, 3);
    cluster.settle();
    assert_eq!(replicated(&mut cluster, 2, index), [0; 0]);
}

#[test]
fn leadership_is_confirmed_after_a_round_but_not_on_a_partitioned_leader() {
    let mut cluster = Cluster::new(3, 1);
    cluster.elect(1);
    let shard = cluster.at(1).shard.clone();
    let mut connected = Box::pin(shard.confirm_leadership(GROUP));
    assert_eq!(poll_while_woken(connected.as_mut()), None, "no follower has responded yet");
    cluster.settle();
    assert_eq!(poll_while_woken(connected.as_mut()), Some(true));
    cluster.cut[0] = true;
    let mut cut_off = Box::pin(shard.confirm_leadership(GROUP));
    let leads = loop {
        match poll_while_woken(cut_off.as_mut()) {
            Some(leads) => break leads,
            None => cluster.tick(),
        }
        cluster.settle();
    };
    assert!(!leads);
}

#[test]
fn a_sole_voter_confirms_its_leadership_immediately() {
    let node = Node::ready();
    for _ in 0..2 {
        let mut leads = Box::pin(node.shard.confirm_leadership(GROUP));
        assert_eq!(poll_while_woken(leads.as_mut()), Some(true));
    }
}

#[test]
fn responses_that_predate_a_request_do_not_confirm_it() {
    let mut cluster = Cluster::new(3, 1);
    cluster.elect(1);
    let shard = cluster.at(1).shard.clone();
    let mut first = Box::pin(shard.confirm_leadership(GROUP));
    assert_eq!(poll_while_woken(first.as_mut()), None);
    cluster.run(1);
    while let Some(to_follower) = cluster.network.iter().position(|message| message.to != 1) {
        cluster.deliver(to_follower);
    }
    let responses = cluster.network.len();
    assert!(responses >= 2);
    let mut second = Box::pin(shard.confirm_leadership(GROUP));
    assert_eq!(poll_while_woken(second.as_mut()), None);
    (0..responses).for_each(|_| cluster.deliver(0));
    assert_eq!(poll_while_woken(first.as_mut()), Some(true));
    assert_eq!(poll_while_woken(second.as_mut()), None, "its round has only begun");
    cluster.settle();
    assert_eq!(poll_while_woken(second.as_mut()), Some(true));
}

/// The number of ticks until a replica other than `old` leads.
fn ticks_until_another_leads(cluster: &mut Cluster, old: u64) -> usize {
    for ticks in 0..60 {
        if cluster.ready_leader().is_some_and(|leader| leader != old) {
            return ticks;
        }
        cluster.tick();
        cluster.settle();
    }
    panic!("nobody took over");
}

#[test]
fn a_leader_whose_connections_broke_is_replaced_within_a_few_ticks() {
    for seed in 0..20 {
        let mut cluster = Cluster::new(3, seed);
        cluster.elect(1);
        cluster.cut[0] = true;
        for follower in [2, 3] {
            cluster.at(follower).shard.suspect(GROUP, ReplicaId(1));
        }
        let ticks = ticks_until_another_leads(&mut cluster, 1);
        assert!(ticks <= 3, "it took {ticks} ticks");
    }
}

#[test]
fn a_leader_whose_followers_wait_for_their_disks_stays() {
    let mut cluster = Cluster::new(3, 1);
    cluster.elect(1);
    cluster.at(1).append("a");
    for _ in 0..60 {
        cluster.tick();
        while !cluster.network.is_empty() {
            cluster.deliver(0);
        }
        assert_eq!(cluster.ready_leader(), Some(1));
    }
    assert!(cluster.at(2).wal.is_writing() && cluster.at(3).wal.is_writing());
    assert_eq!(cluster.at(1).applied_text(), [""; 0], "followers acknowledge only durable entries");
    cluster.settle();
    assert_eq!(cluster.at(1).applied_text(), ["a"]);
}

#[test]
fn the_follower_with_the_longer_log_wins_a_fast_election() {
    for shorter in [2, 3] {
        let mut cluster = Cluster::new(3, 1);
        cluster.elect(1);
        cluster.cut[shorter as usize - 1] = true;
        cluster.at(1).append("a");
        cluster.settle();
        cluster.cut[shorter as usize - 1] = false;
        cluster.cut[0] = true;
        for follower in [2, 3] {
            cluster.at(follower).shard.suspect(GROUP, ReplicaId(1));
        }
        let ticks = ticks_until_another_leads(&mut cluster, 1);
        assert!(ticks <= 5, "it took {ticks} ticks");
        assert_eq!(cluster.at(5 - shorter).applied_text(), ["a"]);
    }
}

#[test]
fn one_replica_that_lost_its_connection_does_not_depose_a_leader_that_others_hear() {
    let mut cluster = Cluster::new(3, 1);
    cluster.elect(1);
    let term = cluster.at(1).shard.status(GROUP).unwrap().term;
    cluster.at(2).shard.suspect(GROUP, ReplicaId(1));
    for _ in 0..60 {
        cluster.tick();
        cluster.settle();
    }
    assert_eq!(cluster.ready_leader(), Some(1));
    assert_eq!(cluster.at(1).shard.status(GROUP).unwrap().term, term);
    let follows = cluster.at(2).shard.status(GROUP).unwrap().leadership.leadership;
    assert_eq!(follows, Leadership::Following(Some(ReplicaId(1))));
}

#[test]
fn suspecting_a_non_leader_or_oneself_changes_nothing() {
    let mut cluster = Cluster::new(3, 1);
    cluster.elect(1);
    cluster.at(2).shard.suspect(GROUP, ReplicaId(3));
    cluster.at(1).shard.suspect(GROUP, ReplicaId(1));
    cluster.settle();
    let follows = cluster.at(2).shard.status(GROUP).unwrap().leadership.leadership;
    assert_eq!(follows, Leadership::Following(Some(ReplicaId(1))));
    assert_eq!(cluster.ready_leader(), Some(1));
}
