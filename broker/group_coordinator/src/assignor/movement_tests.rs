//! How much moves: compared with an exhaustive search, and after the failure of a Streams instance.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

pub(super) fn count(partitions: &[Partition], topic: usize) -> usize {
    partitions.iter().filter(|it| it.0 == topic).count()
}

/// The fewest partitions that the first `counted` members gain in any assignment that spreads each
/// topic and the total. The group has one subscription and a valid previous assignment.
pub(super) fn fewest_gains(spec: &Spec, counted: usize) -> usize {
    let members = spec.members.len();
    // The fewest gains so far, by how often each member's share was rounded up.
    let mut fewest = BTreeMap::from([(vec![0; members], 0)]);
    for &topic in &spec.subscriptions[0] {
        let (size, mut next) = (spec.partitions[topic] as usize, BTreeMap::new());
        for set in (0..1usize << members).filter(|it| it.count_ones() as usize == size % members) {
            let extra = |member: usize| (set >> member) & 1;
            let held = |member: usize| count(&spec.members[member].previous, topic);
            let gained = |member| (size / members + extra(member)).saturating_sub(held(member));
            let gained: usize = (0..counted).map(gained).sum();
            for (extras, gains) in &fewest {
                let extras = Vec::from_iter((0..members).map(|it| extras[it] + extra(it)));
                let least = next.entry(extras).or_insert(usize::MAX);
                *least = (*least).min(gains + gained);
            }
        }
        fewest = next;
    }
    fewest.retain(|it, _| it.iter().max().unwrap() - it.iter().min().unwrap() <= 1);
    fewest.into_values().min().unwrap()
}

/// Runs `uniform`, keeps the result as the previous assignment, and returns the number of moves.
fn rebalance(spec: &mut Spec) -> usize {
    let mut moved = 0;
    for (next, member) in uniform(spec).into_iter().zip(&mut spec.members) {
        moved += next.iter().filter(|it| !member.previous.contains(it)).count();
        member.previous = next;
    }
    moved
}

fn joining(subscription: usize) -> MemberSpec {
    MemberSpec { subscription, previous: Vec::new() }
}

proptest! {
    #[test]
    fn a_join_or_leave_moves_the_fewest_partitions_that_keep_each_topic_spread(
        partitions in vec(prop_oneof![1..3, 1..12], 1..6),
        leavers in vec(0..10usize, 1..10),
    ) {
        let subscriptions = vec![(0..partitions.len()).collect()];
        let mut spec = Spec { partitions, subscriptions, members: Vec::new() };
        for leaver in leavers {
            match spec.members.len() {
                len @ 2.. if leaver < len || len == 5 => drop(spec.members.remove(leaver % len)),
                _ => spec.members.push(joining(0)),
            }
            let fewest = fewest_gains(&spec, spec.members.len());
            prop_assert_eq!(rebalance(&mut spec), fewest);
        }
    }
}

#[test]
fn a_member_with_another_subscription_does_not_keep_topics_from_being_spread() {
    let whole = |topic| Vec::from_iter((0..6).map(|partition| (topic, partition)));
    for [first, second] in [[[whole(0), whole(1)].concat(), Vec::new()], [whole(0), whole(1)]] {
        let members = [(0, first), (0, second), (1, whole(2))]
            .map(|(subscription, previous)| MemberSpec { subscription, previous });
        let subscriptions = vec![vec![0, 1], vec![2]];
        let mut spec = Spec { partitions: vec![6; 3], subscriptions, members: members.into() };
        assert_eq!(rebalance(&mut spec), 6);
        assert_eq!([0, 1].map(|topic| count(&spec.members[0].previous, topic)), [3, 3]);
    }
}

/// Like [`rebalance`]. Counts the tasks that become active on a member without their state.
fn restored_tasks(spec: &mut TaskSpec) -> usize {
    spec.members.iter_mut().enumerate().for_each(|(index, member)| member.process = index);
    let mut restored = 0;
    for (next, member) in sticky_tasks(spec).into_iter().zip(&mut spec.members) {
        let Tasks { active, standby } = &member.previous;
        let is_cold = |task: &&usize| !active.contains(task) && !standby.contains(task);
        restored += next.active.iter().filter(is_cold).count();
        member.previous = next;
    }
    restored
}

#[test]
fn a_failover_restores_no_task_if_the_shares_are_whole_numbers() {
    for (processes, size) in [(2, 4), (3, 6), (3, 12), (4, 12), (5, 20)] {
        for subtopologies in 1..5 {
            let mut spec = TaskSpec {
                is_stateful: vec![true; size * subtopologies],
                subtopologies: (0..size * subtopologies).map(|task| task / size).collect(),
                standby_replicas: 1,
                reports: Vec::new(),
                members: Vec::new(),
            };
            for process in 0..processes {
                spec.members.push(TaskMember { process, previous: Tasks::default() });
                restored_tasks(&mut spec);
            }
            for failed in 0..processes {
                let mut spec = spec.clone();
                spec.members.remove(failed);
                assert_eq!(restored_tasks(&mut spec), 0, "{processes}, {subtopologies} x {size}");
            }
        }
    }
}
