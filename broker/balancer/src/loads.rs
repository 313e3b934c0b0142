//! The load of every node and shard, and the cost of its difference from the fair share.
//!
//! A *bin* is a node or a shard. Its load is free of cost within a tolerance around its fair share,
//! and beyond that costs the square of the excess, measured in tolerances. Moves keep every total,
//! so the fair shares do not depend on the placement, and neither does the meaning of the cost.

use std::ops::Range;

use crate::model::{Goal, Model, Partition};

/// One value for each of [`Goal::ALL`].
pub type Load = [f64; 3];

/// Smaller differences are never worth a move: half a leader, 16 KiB/s and 8 MiB.
const TOLERANCE_MIN: Load = [0.5, 16_384.0, 8_388_608.0];

/// The part of the load and of the cost that a move shifts which it must also gain. A partition
/// thus stays where it is if moving it would mostly carry the imbalance to another place.
const INERTIA: f64 = 0.1;

/// The error that measured values are assumed to have. Two partitions that differ by less are equal,
/// and swapping them would only follow the noise.
const ERROR: Load = [0.0, 0.05, 0.05];

/// How much evenness within the tolerance counts in the choice between moves.
const EVENNESS_WEIGHT: f64 = 0.01;

#[derive(Clone, Debug)]
struct Bin {
    load: Load,
    fair: Load,
    tolerance: Load,
    /// The shards of a node weigh as much together as the node.
    weight: f64,
}

impl Bin {
    /// The difference from the fair share in tolerances, after `shift` is added.
    fn deviation(&self, goal: usize, shift: f64) -> f64 {
        (self.load[goal] + shift - self.fair[goal]) / self.tolerance[goal]
    }

    fn cost(&self, goal: usize, shift: f64) -> f64 {
        self.weight * (self.deviation(goal, shift).abs() - 1.0).max(0.0).powi(2)
    }
}

/// The change of each bin that a move or a swap affects.
#[derive(Default)]
pub(crate) struct Shift {
    bins: Vec<(usize, Load)>,
    /// In a swap, the part of the first bins that is due to the first move.
    first_move: Vec<Load>,
}

impl Shift {
    pub fn clear(&mut self) {
        self.bins.clear();
    }

    fn add(&mut self, bin: usize, load: Load) {
        match self.bins.iter_mut().find(|(other, _)| *other == bin) {
            Some((_, sum)) => sum.iter_mut().zip(load).for_each(|(sum, more)| *sum += more),
            None => self.bins.push((bin, load)),
        }
    }
}

/// The loads of all nodes and shards.
#[derive(Clone, Debug)]
pub struct Loads {
    /// The nodes, then the shards of each node.
    bins: Vec<Bin>,
    shards: Vec<Range<usize>>,
}

impl Loads {
    /// Sums the load of the model's partitions. `threshold` is that of [`Limits`](crate::Limits).
    pub fn of(model: &Model, threshold: f64) -> Loads {
        let mut end = model.nodes.len();
        let shards = model.nodes.iter().map(|node| {
            end += node.shards;
            end - node.shards..end
        });
        let shards = shards.collect();
        let empty = Bin { load: [0.0; 3], fair: [0.0; 3], tolerance: TOLERANCE_MIN, weight: 1.0 };
        let mut loads = Loads { bins: vec![empty; end], shards };
        let mut shift = Shift::default();
        for partition in &model.partitions {
            shift.clear();
            loads.contribute(model, partition, 1.0, &mut shift);
            loads.apply(&shift);
        }
        let capacities = capacities(model);
        for goal in 0..Goal::ALL.len() {
            let total: f64 = (0..model.nodes.len()).map(|node| loads.node(node)[goal]).sum();
            let capacity: f64 = capacities.iter().map(|capacity| capacity[goal]).sum();
            for (node, shards) in loads.shards.iter().enumerate() {
                let of_node = total * capacities[node][goal] / capacity.max(1.0);
                let parts = shards.clone().map(|bin| (bin, 1.0 / shards.len() as f64));
                for (bin, part) in parts.chain([(node, 1.0)]) {
                    let bin = &mut loads.bins[bin];
                    bin.fair[goal] = of_node * part;
                    bin.tolerance[goal] = TOLERANCE_MIN[goal].max(threshold * bin.fair[goal]);
                    bin.weight = part;
                }
            }
        }
        loads
    }

    /// The load of a node.
    pub fn node(&self, node: usize) -> Load {
        self.bins[node].load
    }

    /// The load of each shard of a node.
    pub fn shards(&self, node: usize) -> impl Iterator<Item = Load> {
        self.bins[self.shards[node].clone()].iter().map(|bin| bin.load)
    }

    /// The cost of all bins; 0 if every load is within its tolerance.
    pub fn cost(&self) -> f64 {
        let of_bin = |bin: &Bin| (0..Goal::ALL.len()).map(|goal| bin.cost(goal, 0.0)).sum::<f64>();
        self.bins.iter().map(of_bin).sum()
    }

    /// The largest fraction by which a node or shard exceeds its fair share. Differences that are
    /// never worth a move do not count.
    pub fn imbalance(&self, goal: Goal) -> f64 {
        let goal = goal as usize;
        let counts = |bin: &&Bin| {
            bin.fair[goal] > 0.0 && bin.load[goal] - bin.fair[goal] > TOLERANCE_MIN[goal]
        };
        let excess = |bin: &Bin| bin.load[goal] / bin.fair[goal] - 1.0;
        self.bins.iter().filter(counts).map(excess).fold(0.0, f64::max)
    }

    /// The bins above their fair share of a goal that some bin misses, the most loaded first.
    pub(crate) fn sources(&self) -> Vec<(usize, Goal)> {
        let mut sources = Vec::new();
        for goal in Goal::ALL {
            let deviations = self.bins.iter().map(|bin| bin.deviation(goal as usize, 0.0));
            if deviations.clone().any(|deviation| deviation.abs() > 1.0) {
                let above = deviations.enumerate().filter(|(_, deviation)| *deviation > 0.0);
                sources.extend(above.map(|(bin, deviation)| (deviation, bin, goal)));
            }
        }
        sources.sort_by(|(one, ..), (other, ..)| other.total_cmp(one));
        sources.into_iter().map(|(_, bin, goal)| (bin, goal)).collect()
    }

    /// The part of a bin's load that is due to a partition.
    pub(crate) fn share(
        &self,
        model: &Model,
        partition: &Partition,
        bin: usize,
        goal: Goal,
    ) -> f64 {
        let mut replicas = self.replicas(model, partition);
        let found = replicas.find(|(bins, _)| bins.contains(&bin));
        found.map_or(0.0, |(_, load)| load[goal as usize])
    }

    /// Adds to `shift` the effect of placing `from` like `to`.
    pub(crate) fn shift(&self, model: &Model, from: &Partition, to: &Partition, shift: &mut Shift) {
        shift.first_move.clear();
        shift.first_move.extend(shift.bins.iter().map(|(_, load)| *load));
        self.contribute(model, from, -1.0, shift);
        self.contribute(model, to, 1.0, shift);
    }

    /// How desirable a shift is; `None` unless it clearly lowers the cost.
    pub(crate) fn merit(&self, shift: &Shift) -> Option<f64> {
        let (mut gain, mut inertia, mut evenness) = (0.0, 1e-9, 0.0);
        for (position, (bin, load)) in shift.bins.iter().enumerate() {
            let bin = &self.bins[*bin];
            let first = shift.first_move.get(position).copied().unwrap_or_default();
            for (goal, by) in load.iter().enumerate().filter(|(_, by)| **by != 0.0) {
                let cancelled = first[goal].abs() + (by - first[goal]).abs() - by.abs();
                let error = ERROR[goal] * cancelled;
                let before = bin.cost(goal, 0.0);
                let after = bin.cost(goal, by + error).max(bin.cost(goal, by - error));
                gain += before - after;
                if before + after > 0.0 {
                    let load = bin.weight * (by / bin.tolerance[goal]).powi(2);
                    inertia += INERTIA * (load + (before - after).abs());
                }
                let [before, after] = [0.0, *by].map(|by| bin.deviation(goal, by).powi(2));
                evenness += bin.weight * (before - after);
            }
        }
        (gain > inertia).then_some(gain + EVENNESS_WEIGHT * evenness)
    }

    pub(crate) fn apply(&mut self, shift: &Shift) {
        for (bin, load) in &shift.bins {
            self.bins[*bin].load.iter_mut().zip(load).for_each(|(sum, more)| *sum += more);
        }
    }

    fn contribute(&self, model: &Model, partition: &Partition, sign: f64, shift: &mut Shift) {
        for (bins, load) in self.replicas(model, partition) {
            bins.into_iter().for_each(|bin| shift.add(bin, load.map(|value| sign * value)));
        }
    }

    /// The node and the shard of each replica, and its load.
    fn replicas(
        &self,
        model: &Model,
        partition: &Partition,
    ) -> impl Iterator<Item = ([usize; 2], Load)> {
        model.lists[partition.list].nodes.iter().enumerate().map(|(rank, node)| {
            let shards = &self.shards[*node];
            let shard = shards.start + (partition.position % shards.len() as u64) as usize;
            let leads = if rank == 0 { 1.0 } else { 0.0 };
            let traffic = partition.bytes_in_per_second + leads * partition.bytes_out_per_second;
            ([*node, shard], [leads, traffic, partition.size_bytes as f64])
        })
    }
}

/// What each node's fair shares are proportional to. Disks count as equal unless all are known.
fn capacities(model: &Model) -> Vec<Load> {
    let knows_disks = model.nodes.iter().all(|node| node.disk.is_some());
    let nodes = model.nodes.iter().map(|node| {
        let disk = node.disk.filter(|_| knows_disks).map_or(1.0, |it| it.capacity_bytes as f64);
        if node.is_drained { [0.0; 3] } else { [node.shards as f64, node.shards as f64, disk] }
    });
    nodes.collect()
}
