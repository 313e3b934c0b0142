//! Reassignment plans that drain a node or change a replication factor (`balance.rs` balances
//! load).
//!
//! Pure functions from the live nodes and current assignments to the replica lists that change. A
//! plan moves as little as possible, never puts two replicas of a partition on one node, and
//! follows the rule of racks (`brokers.rs`). The first replica in a list is the preferred leader. A node's load
//! is its replica count and ties go to the smaller id, so plans are deterministic.

use client::Assigned;
use std::collections::BTreeMap;

use crate::brokers::Brokers;
use crate::majority::InMaintenance;
use crate::pins::Pins;

/// The reason why no plan exists, as a message for the user.
#[derive(Debug, PartialEq, Eq)]
pub struct NoPlan(pub String);

/// One list of replicas that changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub topic: String,
    pub partition: i32,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
}

impl Step {
    /// The target assignment to submit to the cluster.
    pub fn wanted(&self) -> Assigned {
        let (topic, partition) = (self.topic.clone(), self.partition);
        Assigned { topic, partition, replicas: self.to.clone() }
    }
}

/// Replica and preferred leader counts per node, updated as the plan is built.
pub(crate) struct Counts<'a> {
    nodes: &'a Brokers,
    replicas: BTreeMap<i32, usize>,
    leaders: BTreeMap<i32, usize>,
}

impl<'a> Counts<'a> {
    pub(crate) fn new(nodes: &'a Brokers, assigned: &[Assigned]) -> Counts<'a> {
        let mut counts = Counts {
            nodes,
            replicas: nodes.iter().map(|node| (node.id, 0)).collect(),
            leaders: nodes.iter().map(|node| (node.id, 0)).collect(),
        };
        assigned.iter().for_each(|partition| counts.count(&partition.replicas, true));
        counts
    }

    fn count(&mut self, list: &[i32], add: bool) {
        let step = |count: &mut usize| match add {
            true => *count += 1,
            false => *count = count.saturating_sub(1),
        };
        list.iter().for_each(|node| step(self.replicas.entry(*node).or_default()));
        list.first().into_iter().for_each(|node| step(self.leaders.entry(*node).or_default()));
    }

    fn replace(&mut self, old: &[i32], new: &[i32]) {
        self.count(old, false);
        self.count(new, true);
    }

    /// The best node for a replica in addition to those in `list`, excluding `but`.
    fn best(&self, list: &[i32], but: Option<i32>) -> Option<i32> {
        self.best_by(list, but.as_slice(), |_| 0)
    }

    /// Like [`Counts::best`], where a lower `rank` counts for more than the load.
    fn best_by(&self, list: &[i32], but: &[i32], rank: impl Fn(i32) -> usize) -> Option<i32> {
        self.nodes.choose(list, but, |id| (rank(id), self.replicas[&id], id))
    }

    /// Whether a majority of these nodes is alive.
    pub(crate) fn has_majority(&self, list: &[i32]) -> bool {
        controller::has_majority(list, |id| self.nodes.is_live(id))
    }

    /// Moves the node with the fewest preferred leaderships to the front of the list.
    fn led_by_least(&self, mut list: Vec<i32>) -> Vec<i32> {
        let led = |id: &i32| self.leaders.get(id).copied().unwrap_or(usize::MAX);
        if let Some(at) = (0..list.len()).min_by_key(|at| (led(&list[*at]), *at)) {
            list[..=at].rotate_right(1);
        }
        list
    }
}

pub(crate) fn step(partition: &Assigned, to: Vec<i32>) -> Step {
    let (topic, from) = (partition.topic.clone(), partition.replicas.clone());
    Step { topic, partition: partition.partition, from, to }
}

/// A partition can be reassigned only while a majority of its replicas is alive.
fn check_majority(counts: &Counts<'_>, partition: &Assigned) -> Result<(), NoPlan> {
    if counts.has_majority(&partition.replicas) {
        return Ok(());
    }
    let is_dead = |id: &&i32| !counts.nodes.is_live(**id);
    let dead: Vec<i32> = partition.replicas.iter().filter(is_dead).copied().collect();
    let (replica_count, nodes) =
        (partition.replicas.len(), if dead.len() == 1 { "node" } else { "nodes" });
    Err(NoPlan(format!(
        "{}-{} cannot be moved: only {} of its {replica_count} replicas are on live nodes, and a majority \
         is required; start {nodes} {dead} again, or continue from what survives with \
         `millrace cluster recover --lost-nodes {dead}`",
        partition.topic,
        partition.partition,
        replica_count - dead.len(),
        dead = crate::output::list(&dead)
    )))
}

/// Plans to move all replicas off a node.
pub fn drain(nodes: &Brokers, assigned: &[Assigned], node: i32) -> Result<Vec<Step>, NoPlan> {
    drain_to(nodes, assigned, node, None, &Pins::default(), &InMaintenance::default())
}

/// Like [`drain`]. A `successor` takes the node's place in every list that does not have it yet.
pub(crate) fn drain_to(
    nodes: &Brokers,
    assigned: &[Assigned],
    node: i32,
    successor: Option<i32>,
    pins: &Pins,
    maintenance: &InMaintenance,
) -> Result<Vec<Step>, NoPlan> {
    let live: Vec<i32> = nodes.iter().map(|it| it.id).collect();
    let mut counts = Counts::new(nodes, assigned);
    let mut steps = Vec::new();
    for partition in assigned.iter().filter(|partition| partition.replicas.contains(&node)) {
        check_majority(&counts, partition)?;
        let rest: Vec<i32> = partition.replicas.iter().copied().filter(|id| *id != node).collect();
        let successor = successor.filter(|id| !rest.contains(id));
        if let Some(id) = successor.filter(|id| !nodes.is_live(*id)) {
            return Err(NoPlan(format!(
                "node {id} cannot take the replicas of node {node}: it is not a running broker"
            )));
        }
        let name = format!("{}-{}", partition.topic, partition.partition);
        let check = |id: i32| {
            let to: Vec<i32> = rest.iter().copied().chain([id]).collect();
            maintenance.check(&name, &live, &partition.replicas, &to)
        };
        let unfit = maintenance.0.iter().copied().filter(|id| check(*id).is_err());
        let unfit: Vec<i32> = unfit.chain([node]).collect();
        let rank = |id: i32| pins.rank(&partition.topic, nodes, id);
        // If only an unfit node is left, its check explains why there is no plan.
        let best =
            || counts.best_by(&rest, &unfit, rank).or_else(|| counts.best(&rest, Some(node)));
        let replacement = successor.or_else(best).ok_or_else(|| {
            let others = nodes.iter().filter(|other| other.id != node).count();
            NoPlan(format!(
                "node {node} cannot be drained: {}-{} has {} replicas and only {others} other \
                 nodes are alive; add a node or lower the topic's replication factor",
                partition.topic,
                partition.partition,
                partition.replicas.len()
            ))
        })?;
        check(replacement)?;
        let replace = |id: &i32| if *id == node { replacement } else { *id };
        let mut to: Vec<i32> = partition.replicas.iter().map(replace).collect();
        if partition.replicas[0] == node && successor.is_none() {
            to = counts.led_by_least(to);
        }
        let to = pins.order(&partition.topic, nodes, to);
        counts.replace(&partition.replicas, &to);
        steps.push(step(partition, to));
    }
    Ok(steps)
}

/// Plans to give one partition exactly these replicas.
pub(crate) fn move_to(nodes: &Brokers, partition: &Assigned, to: Vec<i32>) -> Result<Step, NoPlan> {
    let counts = Counts::new(nodes, &[]);
    // The present replicas need no copy and no majority: that cancels a reassignment.
    if to != partition.replicas {
        check_majority(&counts, partition)?;
        let mut added = to.iter().filter(|id| !partition.replicas.contains(id));
        if let Some(id) = added.find(|id| !nodes.is_live(**id)) {
            return Err(NoPlan(format!(
                "node {id} is not a running broker; `millrace cluster nodes` lists them"
            )));
        }
    }
    match (1..to.len()).find(|at| to[..*at].contains(&to[*at])) {
        Some(at) => Err(NoPlan(format!("node {} is named twice", to[at]))),
        None => Ok(step(partition, to)),
    }
}

/// Plans to give every partition of a topic this replication factor.
pub(crate) fn replicate(
    nodes: &Brokers,
    assigned: &[Assigned],
    topic: &str,
    replica_count: usize,
    maintenance: &InMaintenance,
) -> Result<Vec<Step>, NoPlan> {
    if replica_count > nodes.len() {
        return Err(NoPlan(format!(
            "topic {topic} cannot have {replica_count} replicas: only {} nodes are alive",
            nodes.len()
        )));
    }
    let live: Vec<i32> = nodes.iter().map(|it| it.id).collect();
    let mut counts = Counts::new(nodes, assigned);
    let mut steps = Vec::new();
    for partition in assigned.iter().filter(|partition| partition.topic == topic) {
        let mut to = partition.replicas.clone();
        while to.len() > replica_count {
            let dead = to.iter().position(|id| !live.contains(id));
            if let Some(at) = dead.or_else(|| to.iter().position(|id| maintenance.0.contains(id))) {
                to.remove(at);
                continue;
            }
            // Of the fullest rack, drop the most loaded replica, and the preferred leader last.
            let load = |at: &usize| counts.replicas.get(&to[*at]).copied();
            let key = |at: &usize| (nodes.count_beside(to[*at], &to), *at > 0, load(at), *at);
            let Some(at) = (0..to.len()).max_by_key(key) else { break };
            to.remove(at);
        }
        while to.len() < replica_count {
            let rank = |id| usize::from(maintenance.0.contains(&id));
            let Some(node) = counts.best_by(&to, &[], rank) else { break };
            to.push(node);
        }
        if to != partition.replicas {
            check_majority(&counts, partition)?;
            let name = format!("{topic}-{}", partition.partition);
            maintenance.check(&name, &live, &partition.replicas, &to)?;
            counts.replace(&partition.replicas, &to);
            steps.push(step(partition, to));
        }
    }
    Ok(steps)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::balance::balance;
    use std::collections::BTreeSet;

    pub(crate) fn nodes(racks: &[&str]) -> Brokers {
        let node = |(id, rack): (i32, &&str)| client::Node {
            id,
            address: String::new(),
            rack: (!rack.is_empty()).then(|| (*rack).to_owned()),
        };
        let live = Vec::from_iter((1..).zip(racks).map(node));
        let racks =
            live.iter().map(|it| (metadata::NodeId(it.id), it.rack.clone().map(Into::into)));
        Brokers { racks: racks.collect(), live }
    }

    fn without(nodes: &Brokers, away: i32) -> Brokers {
        let mut nodes = nodes.clone();
        nodes.live.retain(|node| node.id != away);
        nodes
    }

    fn topic(lists: &[&[i32]]) -> Vec<Assigned> {
        (0..)
            .zip(lists)
            .map(|(partition, list)| Assigned {
                topic: "t".to_owned(),
                partition,
                replicas: list.to_vec(),
            })
            .collect()
    }

    pub(crate) fn after(assigned: &[Assigned], steps: &[Step]) -> Vec<Assigned> {
        let mut after = assigned.to_vec();
        for step in steps {
            let is_it =
                |a: &&mut Assigned| (&a.topic, a.partition) == (&step.topic, step.partition);
            let there = after.iter_mut().find(is_it).expect("known");
            assert_eq!(there.replicas, step.from);
            there.replicas.clone_from(&step.to);
            let distinct: BTreeSet<i32> = step.to.iter().copied().collect();
            assert_eq!(distinct.len(), step.to.len(), "{step:?}");
        }
        after
    }

    pub(crate) fn spread(nodes: &Brokers, assigned: &[Assigned]) -> (usize, usize) {
        let counts = Counts::new(nodes, assigned);
        let range = |of: &BTreeMap<i32, usize>| {
            let all = || nodes.iter().map(|node| of[&node.id]);
            all().max().unwrap_or(0) - all().min().unwrap_or(0)
        };
        (range(&counts.replicas), range(&counts.leaders))
    }

    #[test]
    fn a_drained_nodes_replicas_are_spread_over_the_others() {
        let nodes = nodes(&["", "", "", ""]);
        let assigned = topic(&[&[1, 2], &[1, 3], &[2, 1], &[3, 1], &[2, 3]]);
        let steps = drain(&nodes, &assigned, 1).expect("there is room");
        assert_eq!(steps.len(), 4);
        let after = after(&assigned, &steps);
        assert!(after.iter().all(|p| !p.replicas.contains(&1) && p.replicas.len() == 2));
        assert!(spread(&without(&nodes, 1), &after).0 <= 1, "{after:?}");
        assert_eq!(drain(&nodes, &after, 1), Ok(Vec::new()), "nothing is left to do");
    }

    #[test]
    fn a_successor_takes_the_place_of_a_node_in_every_list_that_lacks_it() {
        let (nodes, pins) = (nodes(&["", "", "", ""]), Pins::default());
        let assigned = topic(&[&[1, 2], &[2, 1], &[1, 4]]);
        let steps = drain_to(&nodes, &assigned, 1, Some(4), &pins, &InMaintenance::default())
            .expect("there is room");
        let targets: Vec<&[i32]> = steps.iter().map(|step| &step.to[..]).collect();
        assert_eq!(targets, [[4, 2], [2, 4], [3, 4]]);
        let NoPlan(sentence) =
            drain_to(&nodes, &assigned, 1, Some(5), &pins, &InMaintenance::default())
                .expect_err("dead");
        assert!(sentence.starts_with("node 5 cannot take the replicas"), "{sentence}");
    }

    #[test]
    fn a_drain_keeps_a_pinned_leader_in_its_rack() {
        let nodes = nodes(&["a", "b", "c", "a"]);
        let pins = Pins([("t".to_owned(), vec!["a".to_owned()])].into());
        let assigned = topic(&[&[1, 2], &[4, 3], &[4, 2]]);
        let steps = drain_to(&nodes, &assigned, 1, None, &pins, &InMaintenance::default())
            .expect("there is room");
        assert_eq!(steps[0].to, [4, 2], "although node 3 has fewer replicas, and 2 leads fewer");
    }

    #[test]
    fn a_drain_puts_no_majority_on_nodes_in_maintenance() {
        let (nodes, pins) = (nodes(&["", "", "", "", ""]), Pins::default());
        let (assigned, maintenance) = (topic(&[&[1, 2, 3]]), InMaintenance(vec![3, 4]));
        let steps = drain_to(&nodes, &assigned, 2, None, &pins, &maintenance).expect("node 5");
        assert_eq!(steps[0].to, [1, 5, 3]);
        let NoPlan(sentence) =
            drain_to(&without(&nodes, 5), &assigned, 2, None, &pins, &maintenance)
                .expect_err("node 4");
        assert!(sentence.contains("in maintenance (3,4)"), "{sentence}");
    }

    #[test]
    fn a_node_whose_replicas_fit_nowhere_is_not_drained() {
        let nodes = nodes(&["", "", ""]);
        let NoPlan(sentence) = drain(&nodes, &topic(&[&[1, 2, 3]]), 3).expect_err("no room");
        assert!(sentence.contains("t-0 has 3 replicas and only 2 other nodes"), "{sentence}");
    }

    #[test]
    fn a_dead_node_is_drained_too() {
        let alive = without(&nodes(&["", "", ""]), 2);
        let four = without(&nodes(&["", "", "", ""]), 2);
        let steps = drain(&four, &topic(&[&[2, 1, 3], &[3, 1]]), 2).expect("there is room");
        assert_eq!(steps.len(), 1);
        assert_eq!(steps[0].to.iter().collect::<BTreeSet<_>>(), BTreeSet::from([&1, &3, &4]));
        // One of two replicas is not a majority, so the partition cannot be reassigned.
        let NoPlan(sentence) = drain(&alive, &topic(&[&[2, 1]]), 2).expect_err("one of two");
        assert!(sentence.contains("only 1 of its 2 replicas"), "{sentence}");
        let NoPlan(sentence) = drain(&alive, &topic(&[&[2]]), 2).expect_err("the last replica");
        assert!(sentence.contains("0 of its 1") && sentence.contains("start node 2"), "{sentence}");
        assert_eq!(balance(&alive, &topic(&[&[2, 1], &[2, 1], &[2, 1]])), []);
    }

    #[test]
    fn a_new_node_gets_its_share_of_replicas_and_of_leaders() {
        let nodes = nodes(&["", "", "", ""]);
        let lists: Vec<Vec<i32>> =
            (0..24).map(|i| vec![i % 3 + 1, (i + 1) % 3 + 1, (i + 2) % 3 + 1]).collect();
        let lists: Vec<&[i32]> = lists.iter().map(Vec::as_slice).collect();
        let assigned = topic(&lists);
        let steps = balance(&nodes, &assigned);
        let after = after(&assigned, &steps);
        let (replica_count, leaders) = spread(&nodes, &after);
        assert!(replica_count <= 1 && leaders <= 1, "{replica_count} {leaders}");
        let moved: usize = steps
            .iter()
            .map(|step| step.to.iter().filter(|node| !step.from.contains(node)).count())
            .sum();
        assert_eq!(moved, 18, "no more than the new node's share is copied");
        assert_eq!(balance(&nodes, &after), [], "a balanced cluster stays as it is");
    }

    #[test]
    fn replicas_stay_in_different_racks() {
        let nodes = nodes(&["a", "a", "b", "b"]);
        let assigned = topic(&[&[1, 3], &[1, 3], &[3, 1], &[1, 3]]);
        let after = after(&assigned, &balance(&nodes, &assigned));
        let rack = |id: &i32| nodes[*id as usize - 1].rack.clone();
        assert!(after.iter().all(|p| rack(&p.replicas[0]) != rack(&p.replicas[1])), "{after:?}");
        assert!(spread(&nodes, &after).0 <= 1);
    }

    #[test]
    fn a_lower_replication_factor_drops_the_replicas_of_dead_nodes_first() {
        let assigned = topic(&[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]]);
        let steps = replicate(&nodes(&["", ""]), &assigned, "t", 2, &InMaintenance::default())
            .expect("a majority is alive");
        let lists: Vec<Vec<i32>> = steps.into_iter().map(|step| step.to).collect();
        assert_eq!(lists, [[1, 2], [2, 1], [1, 2]]);
    }

    #[test]
    fn the_replication_factor_goes_up_and_down_and_the_leader_stays() {
        let nodes = nodes(&["", "", ""]);
        let assigned = topic(&[&[1], &[2], &[3]]);
        let steps =
            replicate(&nodes, &assigned, "t", 3, &InMaintenance::default()).expect("three nodes");
        let more = after(&assigned, &steps);
        assert!(more.iter().zip(&assigned).all(|(m, a)| m.replicas[0] == a.replicas[0]));
        assert!(more.iter().all(|p| p.replicas.len() == 3));
        let fewer = after(
            &more,
            &replicate(&nodes, &more, "t", 2, &InMaintenance::default()).expect("fewer"),
        );
        assert!(fewer.iter().all(|p| p.replicas.len() == 2));
        assert!(fewer.iter().zip(&assigned).all(|(m, a)| m.replicas[0] == a.replicas[0]));
        let NoPlan(sentence) = replicate(&nodes, &assigned, "t", 4, &InMaintenance::default())
            .expect_err("three nodes");
        assert!(sentence.contains("only 3 nodes are alive"), "{sentence}");
    }

    #[test]
    fn another_replication_factor_avoids_the_nodes_in_maintenance() {
        let (nodes, maintenance) = (nodes(&["", "", "", ""]), InMaintenance(vec![2, 3]));
        let target = |from: &[i32], factor| {
            let steps = replicate(&nodes, &topic(&[from]), "t", factor, &maintenance);
            steps.map(|mut steps| steps.remove(0).to)
        };
        assert_eq!(target(&[1], 3), Ok(vec![1, 4, 2]));
        assert_eq!(target(&[2, 1, 4], 2), Ok(vec![1, 4]));
        let NoPlan(sentence) = target(&[1], 4).expect_err("two of four");
        assert!(sentence.contains("in maintenance (2,3)"), "{sentence}");
    }
}
