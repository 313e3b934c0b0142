//! A greedy search: take the most overloaded node or shard, and make the best move of one of its
//! partitions. Moves that copy no data are preferred.
//!
//! Invariants:
//! - Every move lowers [`Loads::cost`]. Under a steady load no placement can recur, so repeated
//!   planning ends and does not oscillate.
//! - A partition moves at most once in a plan, keeps its replication factor, and never ends in
//!   fewer racks.
//! - A copy leaves a tenth of the target's disk free, and the target within its limit on replicas.

use std::collections::BTreeSet;

use crate::loads::{Loads, Shift};
use crate::model::{Goal, Limits, Model, Move, Partition};

/// The partitions of a bin that are tried, from its smallest to its largest.
const CANDIDATES_MAX: usize = 24;
/// The search ends after this many overloaded bins had no useful move.
const EXHAUSTED_MAX: usize = 128;
/// The part of a disk that copies leave free, as a divisor.
const DISK_RESERVE_SHARE: u64 = 10;
/// A copy costs as much as this many moves without one, and one more for each of these bytes.
const COPY_COST: f64 = 2.0;
const COPY_COST_BYTES: f64 = (1 << 30) as f64;

/// Plans the moves for a model.
pub fn plan(model: Model, limits: Limits) -> Vec<Move> {
    let mut planner = Planner::new(model, limits);
    while planner.step() {}
    planner.moves
}

/// A plan in the making, for callers that must bound the duration of each piece of work.
pub struct Planner {
    /// With the moves so far applied.
    model: Model,
    limits: Limits,
    loads: Loads,
    /// The number of racks of each list.
    racks: Vec<usize>,
    exhausted: BTreeSet<(usize, Goal)>,
    moves: Vec<Move>,
}

impl Planner {
    /// An empty plan.
    pub fn new(model: Model, limits: Limits) -> Planner {
        let racks = model.lists.iter().map(|list| {
            list.nodes.iter().map(|node| &model.nodes[*node].rack).collect::<BTreeSet<_>>().len()
        });
        let (racks, loads) = (racks.collect(), Loads::of(&model, limits.threshold));
        Planner { model, limits, loads, racks, exhausted: BTreeSet::new(), moves: Vec::new() }
    }

    /// The model after the moves so far.
    pub fn model(&self) -> &Model {
        &self.model
    }

    /// The loads after the moves so far.
    pub fn loads(&self) -> &Loads {
        &self.loads
    }

    /// The moves so far.
    pub fn moves(&self) -> &[Move] {
        &self.moves
    }

    /// Searches one overloaded bin for a move. Returns false once the plan is complete.
    pub fn step(&mut self) -> bool {
        if self.moves.len() >= self.limits.moves_max || self.exhausted.len() >= EXHAUSTED_MAX {
            return false;
        }
        let mut sources = self.loads.sources().into_iter();
        let Some((bin, goal)) = sources.find(|source| !self.exhausted.contains(source)) else {
            return false;
        };
        if !self.best_move(bin, goal).is_some_and(|best| self.try_move(best)) {
            self.exhausted.insert((bin, goal));
        }
        true
    }

    /// Adds a move, such as one of an earlier plan, if it is allowed and useful under this load.
    pub fn try_move(&mut self, wanted: Move) -> bool {
        let from = self.model.partitions[wanted.partition];
        let to = Partition { is_movable: false, ..self.placed(&from, wanted.list, wanted.slot) };
        let mut shift = Shift::default();
        self.loads.shift(&self.model, &from, &to, &mut shift);
        let is_allowed = from.is_movable && self.cost_of(&from, wanted.list).is_some();
        if !is_allowed
            || self.moves.len() >= self.limits.moves_max
            || self.loads.merit(&shift).is_none()
        {
            return false;
        }
        // The space of removed replicas is not counted: it is freed long after the copies end.
        for node in self.added_nodes(&from, wanted.list).collect::<Vec<_>>() {
            self.model.nodes[node].replicas_free -= 1;
            if let Some(disk) = &mut self.model.nodes[node].disk {
                disk.available_bytes -= from.size_bytes;
            }
        }
        self.loads.apply(&shift);
        self.model.partitions[wanted.partition] = to;
        self.moves.push(wanted);
        true
    }

    fn best_move(&self, bin: usize, goal: Goal) -> Option<Move> {
        let (mut best, mut shift) = (None::<(f64, Move)>, Shift::default());
        for partition in self.candidates(bin, goal) {
            let from = &self.model.partitions[partition];
            for (list, target) in self.model.lists.iter().enumerate() {
                let Some(cost) = self.cost_of(from, list) else { continue };
                for slot in 0..target.positions.len() {
                    self.loads.shift(&self.model, from, &self.placed(from, list, slot), &mut shift);
                    if let Some(score) = self.loads.merit(&shift).map(|merit| merit / cost)
                        && best.is_none_or(|(best, _)| score > best)
                    {
                        best = Some((score, Move { partition, list, slot, goal }));
                    }
                }
            }
        }
        best.map(|(_, best)| best)
    }

    /// Movable partitions that load a bin: the largest, and a sample of all sizes. In the sample of
    /// partitions that weigh the same, such as leaders, the other goals vary.
    fn candidates(&self, bin: usize, goal: Goal) -> Vec<usize> {
        let movable = self.model.partitions.iter().enumerate().filter(|(_, it)| it.is_movable);
        let shares =
            movable.map(|(index, it)| (self.loads.share(&self.model, it, bin, goal), index));
        let mut shares: Vec<(f64, usize)> = shares.filter(|(share, _)| *share > 0.0).collect();
        shares.sort_by(|(one, _), (other, _)| other.total_cmp(one));
        let (largest, others) = shares.split_at(shares.len().min(CANDIDATES_MAX / 3));
        let stride = others.len().div_ceil(CANDIDATES_MAX - largest.len()).max(1);
        largest.iter().chain(others.iter().rev().step_by(stride)).map(|(_, index)| *index).collect()
    }

    /// The effort of giving a partition this list; `None` if that is not allowed.
    fn cost_of(&self, partition: &Partition, list: usize) -> Option<f64> {
        let (from, to) = (&self.model.lists[partition.list], &self.model.lists[list]);
        if from.nodes.len() != to.nodes.len() || self.racks[list] < self.racks[partition.list] {
            return None;
        }
        let can_catch_up = 2.0 * partition.bytes_in_per_second <= self.limits.copy_bytes_per_second;
        let mut cost = 1.0;
        for node in self.added_nodes(partition, list).map(|node| &self.model.nodes[node]) {
            let has_space = node.disk.is_none_or(|disk| {
                disk.available_bytes
                    >= partition.size_bytes + disk.capacity_bytes / DISK_RESERVE_SHARE
            });
            if !to.is_open
                || !can_catch_up
                || !has_space
                || node.replicas_free == 0
                || node.is_drained
            {
                return None;
            }
            cost += COPY_COST + partition.size_bytes as f64 / COPY_COST_BYTES;
        }
        Some(cost)
    }

    fn added_nodes(&self, partition: &Partition, list: usize) -> impl Iterator<Item = usize> {
        let present = &self.model.lists[partition.list].nodes;
        self.model.lists[list].nodes.iter().copied().filter(|node| !present.contains(node))
    }

    fn placed(&self, partition: &Partition, list: usize, slot: usize) -> Partition {
        Partition { list, position: self.model.lists[list].positions[slot], ..*partition }
    }
}
