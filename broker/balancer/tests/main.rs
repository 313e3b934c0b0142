//! Properties of the planner on random clusters, and its choices on a few simple ones.

use std::collections::BTreeSet;

use balancer::{
    Disk, Goal, Limits, Loads, Model, Move, Node, Partition, Planner, ReplicaList, plan,
};

const LIMITS: Limits =
    Limits { threshold: 0.1, moves_max: 16, copy_bytes_per_second: 50e6, disk_reserve_percent: 10 };
const SEEDS: u64 = 60;
const GIB: u64 = 1 << 30;

/// xorshift64*, so that a seed determines a case.
struct Dice(u64);

impl Dice {
    fn new(seed: u64) -> Dice {
        Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) as usize % bound
    }
}

/// Nodes in a ring, with every rotation of `replicas` neighbours as a list.
fn ring(nodes: usize, shards: usize, replicas: usize) -> Model {
    let disk = Some(Disk { capacity_bytes: 1_000 * GIB, available_bytes: 900 * GIB });
    let mut lists = BTreeSet::new();
    for (first, leader) in (0..nodes).flat_map(|first| (0..replicas).map(move |at| (first, at))) {
        let mut list: Vec<usize> = (0..replicas).map(|step| (first + step) % nodes).collect();
        list.rotate_left(leader);
        lists.insert(list);
    }
    let list =
        |nodes| ReplicaList { nodes, positions: (0..shards as u64).collect(), is_open: true };
    Model {
        nodes: vec![
            Node { rack: None, shards, disk, replicas_free: 1_000, is_drained: false };
            nodes
        ],
        lists: lists.into_iter().map(list).collect(),
        partitions: Vec::new(),
        pins: Vec::new(),
    }
}

fn partition(list: usize, position: u64, bytes_per_second: f64, size_bytes: u64) -> Partition {
    let (bytes_in_per_second, bytes_out_per_second) = (bytes_per_second, bytes_per_second);
    Partition {
        list,
        position,
        bytes_in_per_second,
        bytes_out_per_second,
        size_bytes,
        is_movable: true,
        pin: None,
    }
}

#[test]
fn pinned_leaders_are_evened_out_only_within_their_rack() {
    let mut model = ring(3, 1, 3);
    model.lists.push(ReplicaList { nodes: vec![1, 0, 2], positions: vec![0], is_open: true });
    model.partitions = vec![partition(0, 0, 0.0, 0); 12];
    let leaders = |model: &Model| -> BTreeSet<usize> {
        plan(model.clone(), LIMITS).iter().map(|step| model.lists[step.list].nodes[0]).collect()
    };
    assert_eq!(leaders(&model), [1, 2].into());
    model.pins = vec![vec![0, 0, 1]];
    model.partitions.iter_mut().for_each(|partition| partition.pin = Some(0));
    assert_eq!(leaders(&model), [1].into());
}

/// A cluster with uneven racks, shards and disks, and a load that is skewed in every way.
fn random(seed: u64) -> Model {
    let mut dice = Dice::new(seed);
    let (nodes, shards) = (1 + dice.below(6), 1 + dice.below(4));
    let mut model = ring(nodes, shards, 1 + dice.below(nodes.min(3)));
    let racks = 1 + dice.below(3);
    for node in &mut model.nodes {
        node.rack = Some(dice.below(racks).to_string());
        node.shards = if dice.below(4) == 0 { 1 + dice.below(shards) } else { shards };
        node.replicas_free = [1_000, 1_000, 1_000, 1][dice.below(4)];
        node.is_drained = dice.below(12) == 0;
        let available_bytes = [900, 900, 110, 50][dice.below(4)] * GIB;
        node.disk = Some(Disk { capacity_bytes: 1_000 * GIB, available_bytes });
    }
    model.lists.iter_mut().for_each(|list| list.is_open = dice.below(8) > 0);
    let (lists, slots) = (1 + dice.below(model.lists.len()), 1 + dice.below(shards));
    for _ in 0..dice.below(60) {
        let rate = [0.0, 1e3, 1e5, 1e6, 4e7][dice.below(5)] * (1 + dice.below(3)) as f64;
        let size_bytes = [0, 1 << 20, GIB, 8 * GIB][dice.below(4)];
        let placed = partition(dice.below(lists), dice.below(slots) as u64, rate, size_bytes);
        model.partitions.push(Partition { is_movable: dice.below(10) > 0, ..placed });
    }
    model
}

fn execute(model: &mut Model, moves: &[Move]) {
    for step in moves {
        let partition = &mut model.partitions[step.partition];
        (partition.list, partition.position) =
            (step.list, model.lists[step.list].positions[step.slot]);
    }
}

/// Plans and executes until the plan is empty. Returns the number of moves.
fn settle(model: &mut Model) -> usize {
    let mut count = 0;
    loop {
        let moves = plan(model.clone(), LIMITS);
        if moves.is_empty() {
            return count;
        }
        execute(model, &moves);
        count += moves.len();
        assert!(count <= 3 * model.partitions.len(), "no end after {count} moves");
    }
}

fn loads(model: &Model) -> Loads {
    Loads::of(model, LIMITS.threshold)
}

#[test]
fn every_plan_respects_racks_disks_holds_and_limits() {
    let mut copies = 0;
    for seed in 0..SEEDS {
        let model = random(seed);
        let moves = plan(model.clone(), LIMITS);
        assert_eq!(moves, plan(model.clone(), LIMITS), "seed {seed}: a plan is deterministic");
        assert!(moves.len() <= LIMITS.moves_max);
        let moved: BTreeSet<usize> = moves.iter().map(|step| step.partition).collect();
        assert_eq!(moved.len(), moves.len(), "seed {seed}: a partition moves twice");
        let (mut copied_bytes, mut added) =
            (vec![0; model.nodes.len()], vec![0; model.nodes.len()]);
        for step in moves {
            let partition = model.partitions[step.partition];
            let (from, to) = (&model.lists[partition.list], &model.lists[step.list]);
            let racks = |list: &ReplicaList| {
                list.nodes
                    .iter()
                    .map(|node| &model.nodes[*node].rack)
                    .collect::<BTreeSet<_>>()
                    .len()
            };
            assert!(partition.is_movable && racks(to) >= racks(from), "seed {seed}: {step:?}");
            for node in to.nodes.iter().filter(|node| !from.nodes.contains(node)) {
                let disk = model.nodes[*node].disk.unwrap();
                copies += 1;
                added[*node] += 1;
                assert!(added[*node] <= model.nodes[*node].replicas_free, "seed {seed}: {step:?}");
                copied_bytes[*node] += partition.size_bytes;
                assert!(to.is_open && !model.nodes[*node].is_drained, "seed {seed}: {step:?}");
                assert!(partition.bytes_in_per_second < LIMITS.copy_bytes_per_second);
                assert!(copied_bytes[*node] + disk.capacity_bytes / 10 <= disk.available_bytes);
            }
        }
    }
    assert!(copies > SEEDS, "the cases are too easy: {copies} copies");
}

#[test]
fn a_node_with_a_nearly_full_disk_gets_replicas_only_under_a_smaller_reserve() {
    let mut model = ring(2, 1, 1);
    model.partitions = vec![partition(0, 0, 0.0, 1); 2];
    model.nodes[1].disk = Some(Disk { capacity_bytes: 1_000 * GIB, available_bytes: 90 * GIB });
    let moves =
        |disk_reserve_percent| plan(model.clone(), Limits { disk_reserve_percent, ..LIMITS }).len();
    assert_eq!([10, 8, 0].map(moves), [0, 1, 1]);
}

#[test]
fn every_move_lowers_the_cost_and_repeated_planning_ends() {
    for seed in 0..SEEDS {
        let mut model = random(seed);
        for step in plan(model.clone(), LIMITS).chunk_by(|one, _| one.begins_swap) {
            let before = loads(&model).cost();
            execute(&mut model, step);
            assert!(loads(&model).cost() < before, "seed {seed}: {step:?}");
        }
        settle(&mut model);
    }
}

#[test]
fn noise_in_the_measurements_does_not_keep_partitions_moving() {
    let (mut late_moves, mut first_moves) = (0, 0);
    for seed in 0..SEEDS / 3 {
        let (mut model, mut dice) = (random(seed), Dice::new(!seed));
        first_moves += settle(&mut model);
        for round in 0..12 {
            let mut measured = model.clone();
            for partition in &mut measured.partitions {
                let error = 0.97 + dice.below(60) as f64 / 1e3;
                partition.bytes_in_per_second *= error;
                partition.bytes_out_per_second *= error;
            }
            let moves = plan(measured, LIMITS);
            execute(&mut model, &moves);
            late_moves += if round >= 8 { moves.len() } else { 0 };
        }
    }
    assert!(20 * late_moves < first_moves, "{late_moves} moves for noise, {first_moves} for load");
}

#[test]
fn many_similar_partitions_end_within_the_threshold_on_every_node_and_shard() {
    for (nodes, shards, replicas) in [(1, 4, 1), (3, 2, 1), (3, 2, 3), (5, 2, 3)] {
        let (mut model, mut dice) = (ring(nodes, shards, replicas), Dice::new(7));
        for _ in 0..30 * nodes * shards {
            let scale = 1 + dice.below(3) as u64;
            model.partitions.push(partition(0, 0, 1e5 * scale as f64, scale * GIB / 8));
        }
        settle(&mut model);
        for goal in Goal::ALL {
            let imbalance = loads(&model).imbalance(goal);
            assert!(imbalance < 1.2 * LIMITS.threshold, "{nodes} nodes, {goal:?}: {imbalance}");
        }
    }
}

#[test]
fn two_busy_partitions_on_one_shard_are_separated_and_a_single_one_stays() {
    let mut model = ring(1, 2, 1);
    let placed = [(0, 1e6), (0, 1e6), (1, 0.0), (1, 0.0)];
    model.partitions = placed.map(|(shard, rate)| partition(0, shard, rate, 0)).into();
    assert_eq!(settle(&mut model), 2, "an idle partition takes the place of the busy one");
    assert_eq!(loads(&model).cost(), 0.0);
    model.partitions = vec![partition(0, 0, 1e6, GIB)];
    assert_eq!(plan(model, LIMITS), []);
}

#[test]
fn leaders_move_among_the_replicas_before_any_data_is_copied() {
    let mut model = ring(4, 1, 2);
    let list = |nodes: [usize; 2]| model.lists.iter().position(|it| it.nodes == nodes).unwrap();
    model.partitions =
        [[0, 1], [2, 3]].repeat(4).into_iter().map(|it| partition(list(it), 0, 0.0, 0)).collect();
    let moves = plan(model.clone(), LIMITS);
    assert_eq!(moves.len(), 4);
    for step in moves {
        let from = &model.lists[model.partitions[step.partition].list].nodes;
        assert_eq!(model.lists[step.list].nodes, [from[1], from[0]]);
    }
}

#[test]
fn a_move_for_a_spike_that_has_passed_is_not_confirmed() {
    let mut model = ring(2, 1, 1);
    model.partitions = (0..40).map(|index| partition(index % 2, 0, 1e5, 0)).collect();
    let mut spike = model.clone();
    spike.partitions[0].bytes_out_per_second = 2e6;
    let moves = plan(spike, LIMITS);
    let mut planner = Planner::new(model, LIMITS);
    assert!(
        !moves.is_empty()
            && moves.chunk_by(|one, _| one.begins_swap).all(|step| !planner.try_moves(step))
    );
}
