//! A greedy search: take the most overloaded node or shard, and make the best move of one of its
//! partitions. If every move harms one goal as much as it helps another, swap two partitions. Moves
//! that copy no data are preferred.
//!
//! Invariants:
//! - Every move or swap lowers [`Loads::cost`]. Under a steady load no placement can recur, so
//!   repeated planning ends and does not oscillate.
//! - A partition moves at most once in a plan, keeps its replication factor, and never ends in
//!   fewer racks.
//! - A pinned partition gets only lists in the order of its pin, and no rank in its list worsens.
//! - A copy leaves the target's disk reserve free, and the target within its limit on replicas.

use std::collections::BTreeSet;

use crate::loads::{Loads, Shift};
use crate::model::{Goal, Limits, Model, Move, Partition};

/// The partitions of a bin that are tried, from its smallest to its largest.
const CANDIDATES_MAX: usize = 24;
/// The partitions that are tried for a swap: this many on the same nodes, and as many anywhere.
const PARTNERS_MAX: usize = 48;
/// The search ends after this many overloaded bins had no useful move.
const EXHAUSTED_MAX: usize = 128;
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
        let candidates = self.candidates(bin, goal);
        let has_moved = self.best_move(&candidates, goal).is_some_and(|best| self.try_moves(&best))
            || self.best_swap(&candidates, goal).is_some_and(|best| self.try_moves(&best));
        if !has_moved {
            self.exhausted.insert((bin, goal));
        }
        true
    }

    /// Adds one move or the two of a swap, such as those of an earlier plan, if that is allowed and
    /// useful under this load.
    pub fn try_moves(&mut self, wanted: &[Move]) -> bool {
        let mut shift = Shift::default();
        let fits = self.moves.len() + wanted.len() <= self.limits.moves_max;
        if !fits || self.score(wanted, &mut shift).is_none() {
            return false;
        }
        self.loads.apply(&shift);
        for step in wanted {
            let from = self.model.partitions[step.partition];
            // The space of removed replicas is not counted: it is freed long after the copies end.
            for node in self.added_nodes(&from, step.list).collect::<Vec<_>>() {
                self.model.nodes[node].replicas_free -= 1;
                if let Some(disk) = &mut self.model.nodes[node].disk {
                    disk.available_bytes -= from.size_bytes;
                }
            }
            self.model.partitions[step.partition] =
                Partition { is_movable: false, ..self.placed(step) };
        }
        self.moves.extend(wanted);
        true
    }

    /// The merit of these moves for their effort; `None` if they are useless or not allowed. Sets
    /// `shift` to their effect.
    fn score(&self, moves: &[Move], shift: &mut Shift) -> Option<f64> {
        let mut cost = 0.0;
        shift.clear();
        for step in moves {
            let from = Some(&self.model.partitions[step.partition]).filter(|it| it.is_movable)?;
            cost += self.cost_of(from, step.list)?;
            self.loads.shift(&self.model, from, &self.placed(step), shift);
        }
        Some(self.loads.merit(shift)? / cost)
    }

    fn best_of<const N: usize>(&self, all: impl Iterator<Item = [Move; N]>) -> Option<[Move; N]> {
        let mut shift = Shift::default();
        let scored = all.filter_map(|moves| Some((self.score(&moves, &mut shift)?, moves)));
        scored.min_by(|(one, _), (other, _)| other.total_cmp(one)).map(|(_, moves)| moves)
    }

    fn best_move(&self, candidates: &[usize], goal: Goal) -> Option<[Move; 1]> {
        let lists = self.model.lists.iter().enumerate();
        let slots =
            lists.flat_map(|(list, it)| (0..it.positions.len()).map(move |slot| (list, slot)));
        self.best_of(candidates.iter().flat_map(|&partition| {
            slots
                .clone()
                .map(move |(list, slot)| [Move { partition, list, slot, goal, begins_swap: false }])
        }))
    }

    fn best_swap(&self, candidates: &[usize], goal: Goal) -> Option<[Move; 2]> {
        let (partitions, lists) = (&self.model.partitions, &self.model.lists);
        let first = &partitions[*candidates.first()?];
        let is_near: Vec<bool> =
            (0..lists.len()).map(|list| self.added_nodes(first, list).next().is_none()).collect();
        let movable = (0..partitions.len()).filter(|index| partitions[*index].is_movable);
        let (near, far): (Vec<usize>, Vec<usize>) =
            movable.partition(|index| is_near[partitions[*index].list]);
        let partners: Vec<usize> =
            sample(&near, PARTNERS_MAX).chain(sample(&far, PARTNERS_MAX)).copied().collect();
        let to_place_of = |partition, other: usize, begins_swap| {
            let Partition { list, position, .. } = partitions[other];
            let slot = (position % lists[list].positions.len() as u64) as usize;
            Move { partition, list, slot, goal, begins_swap }
        };
        let pairs = candidates.iter().flat_map(|one| partners.iter().map(|other| (*one, *other)));
        let pairs = pairs.filter(|(one, other)| one != other);
        self.best_of(
            pairs.map(|(one, other)| {
                [to_place_of(one, other, true), to_place_of(other, one, false)]
            }),
        )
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
        let sampled = sample(others, CANDIDATES_MAX - largest.len());
        largest.iter().chain(sampled).map(|(_, index)| *index).collect()
    }

    /// The effort of giving a partition this list; `None` if that is not allowed.
    fn cost_of(&self, partition: &Partition, list: usize) -> Option<f64> {
        let (from, to) = (&self.model.lists[partition.list], &self.model.lists[list]);
        if from.nodes.len() != to.nodes.len() || self.racks[list] < self.racks[partition.list] {
            return None;
        }
        if let Some(ranks) = partition.pin.map(|pin| &self.model.pins[pin]) {
            let is_worse = |(now, then): (&usize, &usize)| ranks[*then] > ranks[*now];
            if !to.nodes.is_sorted_by_key(|node| ranks[*node])
                || from.nodes.iter().zip(&to.nodes).any(is_worse)
            {
                return None;
            }
        }
        let can_catch_up = 2.0 * partition.bytes_in_per_second <= self.limits.copy_bytes_per_second;
        let mut cost = 1.0;
        for node in self.added_nodes(partition, list).map(|node| &self.model.nodes[node]) {
            let has_space = node.disk.is_none_or(|disk| {
                disk.has_space_for(partition.size_bytes, self.limits.disk_reserve_percent)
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

    /// The partition after a move.
    fn placed(&self, step: &Move) -> Partition {
        let position = self.model.lists[step.list].positions[step.slot];
        Partition { list: step.list, position, ..self.model.partitions[step.partition] }
    }
}

/// At most `count` items at even distances, starting with the last.
fn sample<T>(items: &[T], count: usize) -> impl Iterator<Item = &T> {
    items.iter().rev().step_by(items.len().div_ceil(count).max(1))
}
