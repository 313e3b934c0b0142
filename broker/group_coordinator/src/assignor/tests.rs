//! Properties of the assignors, for arbitrary subscriptions and previous assignments.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::movement_tests::{count, fewest_gains};
use super::*;

const TOPICS: usize = 4;
const TASKS: usize = 12;

fn spec(subscriptions: usize) -> impl Strategy<Value = Spec> {
    let member = (0..subscriptions, vec((0..TOPICS, -1..9), 0..8))
        .prop_map(|(subscription, previous)| MemberSpec { subscription, previous });
    let topics = btree_set(0..TOPICS, 0..=TOPICS).prop_map(Vec::from_iter);
    (vec(0..8, TOPICS), vec(topics, subscriptions), vec(member, 1..9)).prop_map(
        |(partitions, subscriptions, members)| Spec { partitions, subscriptions, members },
    )
}

fn is_subscribed(spec: &Spec, member: usize, topic: usize) -> bool {
    spec.subscriptions[spec.members[member].subscription].contains(&topic)
}

/// Checks that exactly the subscribed partitions are assigned, and only to subscribers.
fn owners(spec: &Spec, assigned: &[Vec<Partition>]) -> BTreeMap<Partition, Vec<usize>> {
    let mut owners: BTreeMap<Partition, Vec<usize>> = BTreeMap::new();
    for (member, partitions) in assigned.iter().enumerate() {
        for partition in partitions {
            assert!(is_subscribed(spec, member, partition.0));
            owners.entry(*partition).or_default().push(member);
        }
    }
    let subscribed = (0..TOPICS)
        .filter(|topic| (0..assigned.len()).any(|member| is_subscribed(spec, member, *topic)))
        .flat_map(|topic| (0..spec.partitions[topic]).map(move |partition| (topic, partition)));
    assert!(owners.keys().copied().eq(subscribed));
    owners
}

fn with_previous(spec: &Spec, assigned: &[Vec<Partition>]) -> Spec {
    let mut next = spec.clone();
    for (member, partitions) in next.members.iter_mut().zip(assigned) {
        member.previous.clone_from(partitions);
    }
    next
}

fn task_spec() -> impl Strategy<Value = TaskSpec> {
    let member = (0..4usize, vec(0..TASKS, 0..5), vec(0..TASKS, 0..5));
    (vec(any::<bool>(), TASKS), 0..3usize, vec(member, 1..8)).prop_map(
        |(is_stateful, standby_replicas, members)| {
            let used: BTreeSet<usize> = members.iter().map(|member| member.0).collect();
            let member = |(process, active, standby)| TaskMember {
                process: used.range(..process).count(),
                previous: Tasks { active, standby },
            };
            let members = members.into_iter().map(member).collect();
            let subtopologies = (0..TASKS).map(|task| task / 5).collect();
            TaskSpec { is_stateful, subtopologies, standby_replicas, members, reports: Vec::new() }
        },
    )
}

proptest! {
    #[test]
    fn uniform_leaves_no_subscriber_two_partitions_below_an_owner(spec in spec(3)) {
        let assigned = uniform(&spec);
        for ((topic, _), owners) in owners(&spec, &assigned) {
            prop_assert_eq!(owners.len(), 1);
            for other in (0..assigned.len()).filter(|other| is_subscribed(&spec, *other, topic)) {
                prop_assert!(assigned[owners[0]].len() <= assigned[other].len() + 1);
            }
        }
    }

    #[test]
    fn range_keeps_topics_of_one_size_co_partitioned(spec in spec(1)) {
        let mut by_number = BTreeMap::new();
        for ((topic, partition), owners) in owners(&spec, &range(&spec)) {
            prop_assert_eq!(owners.len(), 1);
            let first = by_number.entry((spec.partitions[topic], partition)).or_insert(owners[0]);
            prop_assert_eq!(*first, owners[0]);
        }
    }

    #[test]
    fn simple_leaves_no_subscriber_idle(spec in spec(3)) {
        let assigned = simple(&spec);
        for (topic, _) in owners(&spec, &assigned).into_keys() {
            for (member, partitions) in assigned.iter().enumerate() {
                prop_assert!(!is_subscribed(&spec, member, topic) || !partitions.is_empty());
            }
        }
    }

    #[test]
    fn an_unchanged_group_keeps_its_assignment(spec in spec(3)) {
        for assignor in [uniform, range, simple] {
            let first = assignor(&spec);
            let second = assignor(&with_previous(&spec, &first));
            prop_assert_eq!(owners(&spec, &first), owners(&spec, &second));
        }
    }

    #[test]
    fn partitions_move_only_to_a_new_member(spec in spec(1)) {
        for (assignor, may_need_more) in [uniform, range].into_iter().zip([true, false]) {
            let first = assignor(&spec);
            let mut grown = with_previous(&spec, &first);
            grown.members.push(MemberSpec { subscription: 0, previous: Vec::new() });
            let mut gains = 0;
            for (before, after) in first.iter().zip(assignor(&grown)) {
                gains += after.iter().filter(|partition| !before.contains(partition)).count();
            }
            // The exception is a move without which no assignment spreads each topic.
            prop_assert!(gains == 0 || may_need_more && gains == fewest_gains(&grown, first.len()));
        }
    }

    #[test]
    fn members_with_one_subscription_divide_each_topic_evenly(spec in spec(3)) {
        let members = with_previous(&spec, &uniform(&spec)).members;
        for (one, topic) in members.iter().flat_map(|it| (0..TOPICS).map(move |at| (it, at))) {
            for other in members.iter().filter(|it| it.subscription == one.subscription) {
                prop_assert!(count(&one.previous, topic) <= count(&other.previous, topic) + 1);
            }
        }
    }

    #[test]
    fn tasks_are_balanced_and_their_replicas_are_on_different_processes(spec in task_spec()) {
        let assigned = sticky_tasks(&spec);
        let processes = spec.members.iter().map(|member| member.process + 1).max().unwrap();
        for task in 0..TASKS {
            let (mut active, mut hosts) = (0, Vec::new());
            for (member, tasks) in spec.members.iter().zip(&assigned) {
                active += tasks.active.iter().filter(|held| **held == task).count();
                let held = tasks.active.iter().chain(&tasks.standby).filter(|held| **held == task);
                hosts.extend(held.map(|_| member.process));
            }
            let standbys = if spec.is_stateful[task] { spec.standby_replicas } else { 0 };
            prop_assert_eq!((active, hosts.len()), (1, processes.min(standbys + 1)));
            prop_assert_eq!(BTreeSet::from_iter(&hosts).len(), hosts.len());
        }
        for tasks in &assigned {
            prop_assert!(tasks.active.len().abs_diff(TASKS / assigned.len()) <= 1);
        }
        let mut again = spec.clone();
        for (member, tasks) in again.members.iter_mut().zip(&assigned) {
            member.previous = tasks.clone();
        }
        for (before, after) in assigned.iter().zip(sticky_tasks(&again)) {
            prop_assert_eq!(BTreeSet::from_iter(&before.active), BTreeSet::from_iter(&after.active));
        }
    }
}

#[test]
fn a_first_range_assignment_is_contiguous() {
    let members = vec![MemberSpec { subscription: 0, previous: Vec::new() }; 2];
    let spec = Spec { partitions: vec![3], subscriptions: vec![vec![0]], members };
    assert_eq!(range(&spec), [vec![(0, 0), (0, 1)], vec![(0, 2)]]);
}

#[test]
fn the_task_of_a_departed_member_goes_to_its_standby() {
    let member =
        |process, active, standby| TaskMember { process, previous: Tasks { active, standby } };
    let members = vec![member(0, vec![0], vec![1]), member(1, vec![1], vec![2])];
    let spec = TaskSpec {
        is_stateful: vec![true; 4],
        subtopologies: vec![0; 4],
        standby_replicas: 1,
        reports: Vec::new(),
        members,
    };
    let active: Vec<_> = sticky_tasks(&spec).into_iter().map(|tasks| tasks.active).collect();
    assert_eq!(active, [[0, 3], [1, 2]]);
}
