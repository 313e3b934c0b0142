//! [`Remainders`]: decides which bins get their share of a row rounded up, by one extra item.
//!
//! Extras stay with the bins that have the items, and the others go to the least loaded bins. They
//! then move between bins until no bin is a whole item away from its share of the total. Such a
//! rounding exists for bins that start empty (Baranyai's rounding lemma) or have equal weights.
//! Otherwise the rows take precedence, and a total can be off by one more item.
//!
//! Invariant: a bin has at most one extra of a row, and none if its share is a whole number.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::exchanges::{Cost, PAIRS_MAX, Pair, exchange};
use super::spread::Item;

pub(super) struct Remainders<'a> {
    rows: &'a [&'a [Item]],
    weights: &'a [usize],
    /// The total weight, which is one item in the unit of `excess`.
    item: i64,
    /// How far each bin is above its share of the total.
    excess: &'a mut [i64],
    by_excess: BTreeSet<(i64, usize)>,
    /// The row and bin of each extra.
    extras: BTreeSet<(usize, usize)>,
    /// The rows of each bin's extras, in the order in which the bin gives them up.
    queues: Vec<VecDeque<usize>>,
}

impl<'a> Remainders<'a> {
    pub(super) fn new(rows: &'a [&'a [Item]], weights: &'a [usize], excess: &'a mut [i64]) -> Self {
        Remainders {
            rows,
            weights,
            item: weights.iter().sum::<usize>() as i64,
            by_excess: excess.iter().copied().zip(0..).collect(),
            excess,
            extras: BTreeSet::new(),
            queues: vec![VecDeque::new(); weights.len()],
        }
    }

    /// Returns the row and bin of each extra, given each row's shares rounded down.
    pub(super) fn assign(mut self, shares: &[BTreeMap<usize, usize>]) -> BTreeSet<(usize, usize)> {
        let mut owners = Vec::new();
        for (row, items) in self.rows.iter().enumerate() {
            let bins = self.claimants(row, &shares[row], items.iter().flat_map(|it| &it.owner));
            bins.iter().for_each(|bin| self.add(row, *bin));
            owners.push(bins);
        }
        let mut missing = Vec::new();
        for (row, mut bins) in owners.into_iter().enumerate() {
            let count = self.rows[row].len() - shares[row].values().sum::<usize>();
            bins.sort_by_key(|bin| self.excess[*bin]);
            bins.iter().take(count).for_each(|bin| self.queues[*bin].push_front(row));
            bins.iter().skip(count).for_each(|bin| self.remove(row, *bin));
            missing.push(count.saturating_sub(bins.len()));
        }
        for (row, count) in missing.into_iter().enumerate().filter(|(_, count)| *count > 0) {
            self.assign_missing(row, &shares[row], count);
        }
        while let Some(path) = self.improve() {
            for pair in path.windows(2) {
                assert!(self.pass(pair[1], pair[0]), "bin {} has nothing to pass on", pair[1]);
            }
        }
        if self.rows.len() * self.weights.len() > PAIRS_MAX {
            return self.extras;
        }
        let mut pairs = self.pairs(shares);
        exchange(&mut pairs, self.rows.len(), self.excess, self.item);
        pairs.iter().filter(|it| it.has_extra).map(|it| (it.row, it.bin)).collect()
    }

    /// Every possible extra, with its cost.
    fn pairs(&self, shares: &[BTreeMap<usize, usize>]) -> Vec<Pair> {
        let mut cold = vec![Cost::ToNewBin; self.weights.len()];
        let owners = self.rows.iter().copied().flatten().filter_map(|item| item.owner);
        owners.for_each(|bin| cold[bin] = Cost::ToOldBin);
        let mut pairs = Vec::new();
        for (row, items) in self.rows.iter().enumerate() {
            let mut costs = cold.clone();
            over_share(&shares[row], items.iter().flat_map(Item::claims))
                .for_each(|bin| costs[bin] = Cost::ToStandby);
            over_share(&shares[row], items.iter().flat_map(|item| &item.owner))
                .for_each(|bin| costs[bin] = Cost::Kept);
            for (bin, cost) in costs.into_iter().enumerate() {
                let has_extra = self.extras.contains(&(row, bin));
                if has_extra || self.accepts(row, bin) {
                    pairs.push(Pair { row, bin, cost, has_extra });
                }
            }
        }
        pairs
    }

    /// Prefers the bins that have a standby of an item without an owner.
    fn assign_missing(&mut self, row: usize, shares: &BTreeMap<usize, usize>, count: usize) {
        let mut standbys =
            self.claimants(row, shares, self.rows[row].iter().flat_map(Item::claims));
        standbys.retain(|bin| self.excess[*bin] < 0);
        standbys.sort_by_key(|bin| self.excess[*bin]);
        let others = self.by_excess.iter().map(|(_, bin)| *bin).filter(|it| self.accepts(row, *it));
        let mut chosen = BTreeSet::new();
        let bins = standbys.into_iter().chain(others).filter(|bin| chosen.insert(*bin));
        for bin in Vec::from_iter(bins.take(count)) {
            self.add(row, bin);
            self.queues[bin].push_front(row);
        }
    }

    /// The bins that accept an extra and have more claims than their share.
    fn claimants(
        &self,
        row: usize,
        shares: &BTreeMap<usize, usize>,
        claims: impl Iterator<Item = &'a usize>,
    ) -> Vec<usize> {
        over_share(shares, claims).filter(|bin| self.accepts(row, *bin)).collect()
    }

    /// Moves extras from the most to the least loaded bin while that is needed and possible. If
    /// the totals are still uneven, returns another path for one extra.
    fn improve(&mut self) -> Option<Vec<usize>> {
        loop {
            let (&(low, receiver), &(high, donor)) =
                self.by_excess.first().zip(self.by_excess.last())?;
            if high.max(-low) < self.item {
                return None;
            }
            if !self.pass(donor, receiver) {
                return self.find_path(self.item, 1).or_else(|| self.find_path(1, self.item));
            }
        }
    }

    /// Finds a shortest chain of bins that can each pass an extra to the next, from a bin that has
    /// at least `surplus` too much to one that lacks at least `deficit`. The receiver comes first.
    fn find_path(&self, surplus: i64, deficit: i64) -> Option<Vec<usize>> {
        let bins = self.by_excess.iter().map(|(_, bin)| *bin);
        let (mut open, mut unreached): (VecDeque<_>, VecDeque<_>) =
            bins.partition(|bin| self.excess[*bin] >= surplus);
        let (mut donors, mut rows) = (vec![None; self.weights.len()], BTreeSet::new());
        while let Some(bin) = open.pop_front() {
            for row in self.queues[bin].iter().filter(|row| rows.insert(**row)) {
                let mut lacking = unreached.iter().take_while(|it| self.excess[**it] <= -deficit);
                if let Some(&receiver) = lacking.find(|it| self.accepts(*row, **it)) {
                    donors[receiver] = Some(bin);
                    return Some(std::iter::successors(Some(receiver), |it| donors[*it]).collect());
                }
                unreached.retain(|next| {
                    if self.accepts(*row, *next) {
                        donors[*next] = Some(bin);
                        open.push_back(*next);
                    }
                    donors[*next].is_none()
                });
            }
        }
        None
    }

    /// Moves one extra if possible. Unsuitable ones go to the back, so the next call skips them.
    fn pass(&mut self, donor: usize, receiver: usize) -> bool {
        let Some(at) = self.queues[donor].iter().position(|row| self.accepts(*row, receiver))
        else {
            return false;
        };
        self.queues[donor].rotate_left(at);
        let row = self.queues[donor].pop_front().expect("the queue has that position");
        self.remove(row, donor);
        self.add(row, receiver);
        self.queues[receiver].push_front(row);
        true
    }

    fn accepts(&self, row: usize, bin: usize) -> bool {
        let is_fractional = (self.rows[row].len() * self.weights[bin]) as i64 % self.item != 0;
        is_fractional && !self.extras.contains(&(row, bin))
    }

    fn add(&mut self, row: usize, bin: usize) {
        assert!(self.extras.insert((row, bin)), "bin {bin} has two extras of row {row}");
        self.change_excess(bin, self.item);
    }

    fn remove(&mut self, row: usize, bin: usize) {
        assert!(self.extras.remove(&(row, bin)), "bin {bin} has no extra of row {row}");
        self.change_excess(bin, -self.item);
    }

    fn change_excess(&mut self, bin: usize, by: i64) {
        self.by_excess.remove(&(self.excess[bin], bin));
        self.excess[bin] += by;
        self.by_excess.insert((self.excess[bin], bin));
    }
}

/// The bins that have more claims than their share.
fn over_share<'a>(
    shares: &BTreeMap<usize, usize>,
    claims: impl Iterator<Item = &'a usize>,
) -> impl Iterator<Item = usize> {
    let mut counts: BTreeMap<usize, usize> = BTreeMap::new();
    claims.for_each(|bin| *counts.entry(*bin).or_default() += 1);
    counts.retain(|bin, count| Some(&*count) > shares.get(bin));
    counts.into_keys()
}
