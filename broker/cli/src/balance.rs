//! Balances replicas and leaders across the nodes, both in total and per topic.
//!
//! Pure, like `plan.rs`. Majorities in one rack are broken up first. Then replicas move until no node has two more than another. They are chosen by
//! topic, so that a topic does not end up on one node. Topics that are still skewed are then evened
//! out by swapping with other topics. Leaders are balanced by the same rule among the existing
//! replicas, which moves no data. No move puts a replica of a pinned topic into a less preferred
//! rack.

use std::collections::BTreeMap;

use client::{Assigned, Node};

use crate::brokers::Brokers;
use crate::pins::Pins;
use crate::plan::{Counts, Step, step};

/// The maximum number of moves in one plan.
const MOVES_MAX: usize = 100_000;

/// The number of replicas or leaders on each node, in total and per topic.
struct Load {
    total: BTreeMap<i32, usize>,
    of_topic: Vec<BTreeMap<i32, usize>>,
}

impl Load {
    fn new(nodes: &[Node], topics: usize) -> Load {
        let none: BTreeMap<i32, usize> = nodes.iter().map(|node| (node.id, 0)).collect();
        Load { total: none.clone(), of_topic: vec![none; topics] }
    }

    /// Offline nodes are not counted: they are neither sources nor targets of a move.
    fn change(&mut self, topic: usize, node: i32, by: isize) {
        for counts in [&mut self.total, &mut self.of_topic[topic]] {
            if let Some(count) = counts.get_mut(&node) {
                *count = count.saturating_add_signed(by);
            }
        }
    }

    /// How much the topic's count on `source` exceeds that on `target`.
    fn excess(&self, topic: usize, source: i32, target: i32) -> isize {
        let of = |node| self.of_topic[topic].get(&node).map_or(0, |count| *count as isize);
        of(source) - of(target)
    }

    /// Pairs of nodes where the first has at least two more than the second, largest first.
    fn uneven(&self) -> impl Iterator<Item = (i32, i32)> + use<> {
        let mut by_load: Vec<(usize, i32)> =
            self.total.iter().map(|(id, count)| (*count, *id)).collect();
        by_load.sort_unstable();
        let busiest_first = by_load.clone().into_iter().rev();
        busiest_first.flat_map(move |(much, source)| {
            let target: Vec<_> =
                by_load.iter().take_while(|(little, _)| little + 2 <= much).collect();
            target.into_iter().map(|(_, target)| (source, *target)).collect::<Vec<_>>()
        })
    }

    /// The nodes with the highest and lowest count of a topic, if the counts differ by at least two
    /// and the first node's total is not the smaller one.
    fn uneven_in(&self, topic: usize) -> Option<(i32, i32)> {
        let load = |(id, count): (&i32, &usize)| (*count, self.total[id], *id);
        let source = self.of_topic[topic].iter().map(load).max()?;
        let target = self.of_topic[topic].iter().map(load).min()?;
        (source.0 >= target.0 + 2 && source.1 >= target.1).then_some((source.2, target.2))
    }
}

struct Balance<'a> {
    counts: Counts<'a>,
    nodes: &'a Brokers,
    assigned: &'a [Assigned],
    pins: &'a Pins,
    lists: Vec<Vec<i32>>,
    /// The indexes of each topic's partitions in `lists`.
    topics: Vec<Vec<usize>>,
    replica_load: Load,
    leaders: Load,
}

/// Balances replicas, then preferred leaders, until nodes differ by at most one or nothing can be
/// moved. Partitions without a majority of live replicas are left unchanged.
pub fn balance(nodes: &Brokers, assigned: &[Assigned]) -> Vec<Step> {
    balance_pinned(nodes, assigned, &Pins::default())
}

/// Like [`balance`], for a cluster in which topics may be pinned to racks.
pub(crate) fn balance_pinned(nodes: &Brokers, assigned: &[Assigned], pins: &Pins) -> Vec<Step> {
    let mut of_name: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (at, partition) in assigned.iter().enumerate() {
        of_name.entry(&partition.topic).or_default().push(at);
    }
    let topics: Vec<Vec<usize>> = of_name.into_values().collect();
    let load = || Load::new(nodes, topics.len());
    let mut balance = Balance {
        counts: Counts::new(nodes, assigned),
        nodes,
        assigned,
        pins,
        lists: assigned.iter().map(|partition| partition.replicas.clone()).collect(),
        replica_load: load(),
        leaders: load(),
        topics,
    };
    for topic in 0..balance.topics.len() {
        for at in balance.topics[topic].clone() {
            balance.count(topic, at, 1);
        }
    }
    for topic in 0..balance.topics.len() {
        for at in balance.topics[topic].clone() {
            while let Some(to) = balance.with_one_more_rack(at) {
                balance.replace(topic, at, to);
            }
        }
    }
    balance.spread(|balance| &balance.replica_load, Balance::move_replica);
    balance.spread(|balance| &balance.leaders, Balance::move_leader);
    let changed = assigned.iter().zip(balance.lists);
    let changed = changed.filter(|(partition, to)| partition.replicas != *to);
    changed.map(|(partition, to)| step(partition, to)).collect()
}

impl Balance<'_> {
    fn count(&mut self, topic: usize, at: usize, by: isize) {
        let list = &self.lists[at];
        list.iter().for_each(|node| self.replica_load.change(topic, *node, by));
        list.first().into_iter().for_each(|node| self.leaders.change(topic, *node, by));
    }

    fn replace(&mut self, topic: usize, at: usize, to: Vec<i32>) {
        self.count(topic, at, -1);
        self.lists[at] = self.pins.order(&self.assigned[at].topic, self.nodes, to);
        self.count(topic, at, 1);
    }

    /// The partition's list after one replica has left the rack that holds its majority.
    fn with_one_more_rack(&self, at: usize) -> Option<Vec<i32>> {
        let list = &self.lists[at];
        if !self.counts.has_majority(list) {
            return None;
        }

        let load = |id: i32| self.replica_load.total.get(&id).copied().unwrap_or(usize::MAX);
        let crowded =
            (0..list.len()).filter(|at| self.nodes.breaks_rule(list[*at], list, list.len()));
        let place = crowded.max_by_key(|at| (*at > 0, load(list[*at])))?;
        let mut to = list.clone();
        let source = to.remove(place);

        let target = self.nodes.choose(&to, &[source], load)?;
        if self.nodes.breaks_rule(target, &to, list.len()) {
            return None;
        }
        to.insert(place, target);
        Some(to)
    }

    /// Whether the topic's pin prefers the rack of `source` to that of `target`.
    fn is_pinned_to(&self, topic: usize, source: i32, target: i32) -> bool {
        let name = &self.assigned[self.topics[topic][0]].topic;
        self.pins.rank(name, self.nodes, source) < self.pins.rank(name, self.nodes, target)
    }

    /// Evens out a load with moves that each take one partition of a topic to another node.
    fn spread(
        &mut self,
        load: impl Fn(&Self) -> &Load,
        one: impl Fn(&mut Self, usize, i32, i32) -> bool,
    ) {
        let mut moves = 0;
        while moves < MOVES_MAX && self.move_one(&load, &one) {
            moves += 1;
        }
        // Evening out one topic shifts others, so all are checked again. The sum of squares falls
        // each time unless racks prevent it; in that case the move limit ends the loop.
        let moves_max = MOVES_MAX.min(moves + 2 * self.lists.len());
        let mut evened = true;
        while std::mem::take(&mut evened) {
            for topic in 0..self.topics.len() {
                while moves < moves_max
                    && let Some((source, target)) = load(self).uneven_in(topic)
                    && one(self, topic, source, target)
                {
                    (moves, evened) = (moves + 1, true);
                    while moves < moves_max && self.move_one(&load, &one) {
                        moves += 1;
                    }
                }
            }
        }
    }

    /// Makes one move, preferring the topic where the busier node has the largest excess.
    fn move_one(
        &mut self,
        load: &impl Fn(&Self) -> &Load,
        one: &impl Fn(&mut Self, usize, i32, i32) -> bool,
    ) -> bool {
        let uneven = load(self).uneven();
        for (source, target) in uneven {
            let mut topics: Vec<usize> = (0..self.topics.len()).collect();
            topics.sort_by_key(|topic| -load(self).excess(*topic, source, target));
            if topics.into_iter().any(|topic| one(self, topic, source, target)) {
                return true;
            }
        }
        false
    }

    /// Moves a replica of this topic from `source` to `target`, unless that fills a fuller rack.
    fn move_replica(&mut self, topic: usize, source: i32, target: i32) -> bool {
        if self.is_pinned_to(topic, source, target) {
            return false;
        }
        for at in self.topics[topic].clone() {
            let list = &self.lists[at];
            let Some(place) = list.iter().position(|id| *id == source) else { continue };
            let rest: Vec<i32> = list.iter().copied().filter(|id| *id != source).collect();
            let worse =
                self.nodes.count_beside(target, &rest) > self.nodes.count_beside(source, &rest);
            if rest.contains(&target) || worse || !self.counts.has_majority(list) {
                continue;
            }
            let mut to = list.clone();
            to[place] = target;
            self.replace(topic, at, to);
            return true;
        }
        false
    }

    /// Makes `target` the preferred leader of a partition of this topic in place of `source`.
    fn move_leader(&mut self, topic: usize, source: i32, target: i32) -> bool {
        if self.is_pinned_to(topic, source, target) {
            return false;
        }
        for at in self.topics[topic].clone() {
            let list = &self.lists[at];
            if list.first() != Some(&source) || !self.counts.has_majority(list) {
                continue;
            }
            let Some(place) = list.iter().position(|id| *id == target) else { continue };
            let mut to = list.clone();
            to[..=place].rotate_right(1);
            self.replace(topic, at, to);
            return true;
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::{after, nodes, spread};

    fn assigned(topics: &[(&str, &[&[i32]])]) -> Vec<Assigned> {
        let partitions = topics.iter().flat_map(|(topic, lists)| {
            (0..).zip(lists.iter()).map(|(partition, list)| Assigned {
                topic: (*topic).to_owned(),
                partition,
                replicas: list.to_vec(),
            })
        });
        partitions.collect()
    }

    /// The largest difference between nodes in replicas and in leaders of one topic.
    fn spread_of(nodes: &Brokers, assigned: &[Assigned], topic: &str) -> (usize, usize) {
        let of_it = assigned.iter().filter(|partition| partition.topic == topic);
        spread(nodes, &of_it.cloned().collect::<Vec<_>>())
    }

    #[test]
    fn pinned_leaders_are_spread_only_over_their_rack() {
        let nodes = nodes(&["a", "a", "b"]);
        let pins = Pins([("pinned".to_owned(), vec!["a".to_owned()])].into());
        let lists: &[&[i32]] = &[&[1, 2, 3][..]; 6];
        let before = assigned(&[("free", &lists[..2]), ("pinned", lists)]);
        let after = after(&before, &balance_pinned(&nodes, &before, &pins));
        let leaders: Vec<i32> = after.iter().map(|partition| partition.replicas[0]).collect();
        assert_eq!(leaders[..2], [3, 3]);
        assert_eq!(leaders[2..].iter().filter(|id| **id == 1).count(), 3, "{leaders:?}");
        assert!(!leaders[2..].contains(&3), "{leaders:?}");
        assert_eq!(balance_pinned(&nodes, &after, &pins), []);
    }

    #[test]
    fn a_new_node_gets_a_part_of_every_topic() {
        let nodes = nodes(&["", "", "", ""]);
        let one: &[&[i32]] = &[&[1], &[2], &[3], &[1], &[2], &[3], &[1], &[2]];
        let before = assigned(&[("a", one), ("b", one), ("c", one)]);
        let after = after(&before, &balance(&nodes, &before));
        assert!(spread(&nodes, &after).0 <= 1);
        for topic in ["a", "b", "c"] {
            assert!(spread_of(&nodes, &after, topic).0 <= 1, "{after:?}");
        }
        assert_eq!(balance(&nodes, &after), [], "a balanced cluster stays as it is");
    }

    #[test]
    fn topics_on_one_node_each_are_spread_even_if_node_totals_are_equal() {
        let nodes = nodes(&["", "", ""]);
        let on = |node: &'static [i32]| [node; 6];
        let before =
            assigned(&[("a", &on(&[1])), ("b", &on(&[2])), ("c", &on(&[3])), ("d", &[&[1]])]);
        let after = after(&before, &balance(&nodes, &before));
        assert!(spread(&nodes, &after).0 <= 1, "{after:?}");
        for topic in ["a", "b", "c"] {
            assert!(spread_of(&nodes, &after, topic).0 <= 1, "{after:?}");
        }
    }
}
