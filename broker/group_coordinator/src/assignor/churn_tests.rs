//! One property of all assignors: after any joins and leaves, each topic or subtopology is spread
//! evenly, and little moves.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

/// The partitions of each member, by member id.
type Group = BTreeMap<usize, Vec<Partition>>;

/// Member ids that are equal after division by this are threads of one process.
const THREADS: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Uniform,
    Range,
    Simple,
    Tasks,
}

fn is_stateful(topic: usize) -> bool {
    topic % 2 == 1
}

fn assign(kind: Kind, counts: &[i32], group: &Group) -> Group {
    let members = group.values().cloned().map(|previous| MemberSpec { subscription: 0, previous });
    let subscriptions = vec![(0..counts.len()).collect()];
    let spec = Spec { partitions: counts.to_vec(), subscriptions, members: members.collect() };
    let mut assigned = match kind {
        Kind::Uniform => uniform(&spec),
        Kind::Range => range(&spec),
        Kind::Simple => simple(&spec),
        Kind::Tasks => active_tasks(&spec.pools(|_| 0)[0].partitions, group),
    };
    assigned.iter_mut().for_each(|partitions| partitions.sort_unstable());
    group.keys().copied().zip(assigned).collect()
}

fn active_tasks(tasks: &[Partition], group: &Group) -> Vec<Vec<Partition>> {
    let processes: BTreeSet<usize> = group.keys().map(|id| id / THREADS).collect();
    let members = group.iter().map(|(id, held)| {
        let active = held.iter().map(|task| tasks.binary_search(task).unwrap()).collect();
        let process = processes.range(..id / THREADS).count();
        TaskMember { process, previous: Tasks { active, standby: Vec::new() } }
    });
    let assigned = sticky_tasks(&TaskSpec {
        is_stateful: tasks.iter().map(|(topic, _)| is_stateful(*topic)).collect(),
        subtopologies: tasks.iter().map(|(topic, _)| *topic).collect(),
        standby_replicas: 0,
        reports: Vec::new(),
        members: members.collect(),
    });
    assigned.iter().map(|it| it.active.iter().map(|task| tasks[*task]).collect()).collect()
}

/// Whether each process of up to `threads` members has its share of some topics, rounded.
fn is_even(group: &Group, threads: usize, is_counted: impl Fn(usize) -> bool) -> bool {
    let mut processes: BTreeMap<usize, (usize, usize)> = BTreeMap::new();
    for (id, partitions) in group {
        let (members, held) = processes.entry(id / threads).or_default();
        *members += 1;
        *held += partitions.iter().filter(|(topic, _)| is_counted(*topic)).count();
    }
    let total: usize = processes.values().map(|(_, held)| held).sum();
    processes.values().all(|(size, held)| (held * group.len()).abs_diff(total * size) < group.len())
}

proptest! {
    #[test]
    fn joins_and_leaves_keep_each_topic_spread_and_move_little(
        counts in vec(prop_oneof![1..4, 1..40], 1..7),
        joins_and_leaves in vec(1..4 * THREADS, 1..24),
    ) {
        for kind in [Kind::Uniform, Kind::Range, Kind::Simple, Kind::Tasks] {
            let mut group = assign(kind, &counts, &Group::from([(0, Vec::new())]));
            for id in &joins_and_leaves {
                let released = group.remove(id);
                group.extend(released.is_none().then_some((*id, Vec::new())));
                let next = assign(kind, &counts, &group);
                let threads = if kind == Kind::Tasks { THREADS } else { 1 };
                for size in [1, threads] {
                    for topic in 0..counts.len() {
                        prop_assert!(is_even(&next, size, |it| it == topic), "{kind:?} {next:?}");
                    }
                    prop_assert!(kind != Kind::Tasks || is_even(&next, size, is_stateful));
                }
                let ids = Vec::from_iter(next.keys().copied());
                let processes = ids.chunk_by(|one, next| one / threads == next / threads);
                let are_alike = BTreeSet::from_iter(processes.map(<[_]>::len)).len() == 1;
                let totals = || next.values().map(Vec::len);
                let gap = totals().max().unwrap() - totals().min().unwrap();
                prop_assert!(kind == Kind::Range || gap <= if are_alike { 1 } else { 2 }, "{kind:?}");
                prop_assert_eq!(&assign(kind, &counts, &next), &next, "{:?}", kind);

                // Beyond the partitions of the member that joined or left, only roundings move.
                let gained = |(id, held): (&usize, &Vec<Partition>)| {
                    held.iter().filter(|it| !group[id].contains(it)).count()
                };
                let moved: usize = next.iter().map(gained).sum();
                let needed = released.map_or_else(|| next[id].len(), |it| it.len());
                prop_assert!(moved <= needed + 2 * counts.len(), "{kind:?} {group:?} {next:?}");
                group = next;
            }
        }
    }
}
