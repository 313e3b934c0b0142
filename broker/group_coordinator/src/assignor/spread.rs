//! Spreads rows of items over bins, such as the partitions of several topics over members.
//!
//! A bin's share of `n` items is `n * weight / total weight`. Each bin gets its share of every row,
//! rounded down or up, and [`Remainders`] rounds so that the same holds for the total. Items move
//! only out of bins that have too many. Only small inputs are visited per pair of row and bin.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::remainders::Remainders;

/// Where an item was.
#[derive(Clone, Debug, Default)]
pub(super) struct Item {
    pub(super) owner: Option<usize>,
    /// The bins that it prefers if it has to move.
    pub(super) standbys: Vec<usize>,
}

impl Item {
    /// The owner, or else the standbys.
    pub(super) fn claims(&self) -> &[usize] {
        if self.owner.is_some() { self.owner.as_slice() } else { &self.standbys }
    }
}

/// The bins, with the items that they have received so far.
pub(super) struct Bins {
    weights: Vec<usize>,
    total_weight: usize,
    heaviest_first: Vec<usize>,
    /// How far each bin is above its share of all items, in units of `1 / total_weight` items.
    excess: Vec<i64>,
}

impl Bins {
    pub(super) fn equal(count: usize) -> Bins {
        Bins::weighted(vec![1; count])
    }

    pub(super) fn weighted(weights: Vec<usize>) -> Bins {
        let total_weight = weights.iter().sum();
        assert!(total_weight > 0, "{} bins have no weight", weights.len());
        let mut heaviest_first = Vec::from_iter(0..weights.len());
        heaviest_first.sort_by_key(|bin| Reverse(weights[*bin]));
        Bins { excess: vec![0; weights.len()], weights, total_weight, heaviest_first }
    }

    /// Returns the bin of each item. Items without a history fill the bins in order,
    /// so a first assignment is contiguous. A further call evens out the total of all calls.
    pub(super) fn spread(
        &mut self,
        items: &[Item],
        row_lengths: impl IntoIterator<Item = usize>,
    ) -> Vec<usize> {
        let mut rest = items;
        let rows: Vec<_> =
            row_lengths.into_iter().filter_map(|len| rest.split_off(..len)).collect();
        assert!(rest.is_empty(), "{} items are in no row", rest.len());
        let mut quotas: Vec<_> = rows.iter().map(|row| self.whole_shares(row.len())).collect();
        for (excess, weight) in self.excess.iter_mut().zip(&self.weights) {
            *excess -= (items.len() * weight) as i64;
        }
        for (bin, quota) in quotas.iter().flatten() {
            self.excess[*bin] += (quota * self.total_weight) as i64;
        }
        for (row, bin) in Remainders::new(&rows, &self.weights, &mut self.excess).assign(&quotas) {
            *quotas[row].entry(bin).or_default() += 1;
        }
        rows.iter().zip(quotas).flat_map(|(row, quotas)| place(row, quotas)).collect()
    }

    /// The shares of a row rounded down, by bin, without those of zero.
    fn whole_shares(&self, items: usize) -> BTreeMap<usize, usize> {
        let share = |bin: &usize| (*bin, items * self.weights[*bin] / self.total_weight);
        self.heaviest_first.iter().map(share).take_while(|(_, share)| *share > 0).collect()
    }
}

/// Fills each bin's quota with its own items, then with its standbys, then with any others.
fn place(row: &[Item], mut room: BTreeMap<usize, usize>) -> Vec<usize> {
    let mut take =
        |bin: &usize| room.get_mut(bin).filter(|left| **left > 0).map(|left| *left -= 1).is_some();
    let mut bins: Vec<_> = row.iter().map(|item| item.owner.filter(&mut take)).collect();
    for (bin, item) in bins.iter_mut().zip(row).filter(|(bin, _)| bin.is_none()) {
        *bin = item.standbys.iter().copied().find(&mut take);
    }
    let mut free = room.into_iter().flat_map(|(bin, left)| std::iter::repeat_n(bin, left));
    let bins = bins.into_iter().map(|bin| bin.or_else(|| free.next()));
    bins.map(|bin| bin.expect("the quotas cover the row")).collect()
}
