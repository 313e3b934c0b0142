//! [`NestedBins`]: equal bins in sets, such as the threads of processes. Items are spread over the
//! sets in proportion to their sizes, and then over the bins of each set.

use std::collections::BTreeMap;

use super::spread::{Bins, Item};

pub(super) struct NestedBins<'a> {
    sets: &'a [Vec<usize>],
    /// The set of each bin, and the bin's position there.
    places: Vec<(usize, usize)>,
    outer: Bins,
    inner: Vec<Bins>,
}

impl<'a> NestedBins<'a> {
    /// Bins are numbered from zero, and each is in one of the sets. No set is empty.
    pub(super) fn new(sets: &'a [Vec<usize>]) -> Self {
        let sizes = || sets.iter().map(Vec::len);
        let mut places = vec![(0, 0); sizes().sum()];
        for (set, bins) in sets.iter().enumerate() {
            bins.iter().enumerate().for_each(|(position, bin)| places[*bin] = (set, position));
        }
        let (outer, inner) =
            (Bins::weighted(sizes().collect()), sizes().map(Bins::equal).collect());
        NestedBins { sets, places, outer, inner }
    }

    /// Like [`Bins::spread`].
    pub(super) fn spread(&mut self, items: &[Item], row_lengths: &[usize]) -> Vec<usize> {
        let (places, order) = (&self.places, interleave(items, row_lengths));
        let by_set = order.iter().map(|(_, at)| renumber(&items[*at], |bin| Some(places[bin].0)));
        let sets = self.outer.spread(&Vec::from_iter(by_set), row_lengths.iter().copied());
        let mut received = vec![Vec::new(); self.sets.len()];
        sets.into_iter().zip(order).for_each(|(set, item)| received[set].push(item));
        let mut bins = vec![0; items.len()];
        for (set, received) in received.iter().enumerate() {
            let position = |bin: usize| (places[bin].0 == set).then_some(places[bin].1);
            let own =
                Vec::from_iter(received.iter().map(|(_, at)| renumber(&items[*at], position)));
            let lengths = received.chunk_by(|one, next| one.0 == next.0).map(<[_]>::len);
            for ((_, index), position) in received.iter().zip(self.inner[set].spread(&own, lengths))
            {
                bins[*index] = self.sets[set][position];
            }
        }
        bins
    }
}

/// The row and index of each item, with each row's owners in turn. A set gives up its last items,
/// which are then those of its fullest bins.
pub(super) fn interleave(items: &[Item], row_lengths: &[usize]) -> Vec<(usize, usize)> {
    let (mut order, mut items) = (Vec::new(), items.iter().enumerate());
    for (row, len) in row_lengths.iter().enumerate() {
        let mut held: BTreeMap<Option<usize>, usize> = BTreeMap::new();
        for (index, item) in items.by_ref().take(*len) {
            let rank = held.entry(item.owner).or_default();
            order.push((row, *rank, index));
            *rank += 1;
        }
    }
    order.sort_unstable();
    order.into_iter().map(|(row, _, index)| (row, index)).collect()
}

pub(super) fn renumber(item: &Item, bin: impl Fn(usize) -> Option<usize>) -> Item {
    let standbys = item.standbys.iter().copied().filter_map(&bin).collect();
    Item { owner: item.owner.and_then(bin), standbys }
}
