//! Exchanges extras between bins so that fewer items move, and keeps every rounding valid.
//!
//! Choosing the extras is a minimum-cost flow from rows to bins, and an exchange cancels a negative
//! cycle. That visits every pair of row and bin, so large inputs keep their first, greedy choice.

/// The most pairs of row and bin for which exchanges are tried.
pub(super) const PAIRS_MAX: usize = 4_096;
/// Maximum passes over the pairs. Each exchange lowers the cost, so stopping early is safe.
const PASSES_MAX: usize = 256;

/// What it costs to give a bin an extra of a row.
#[derive(Clone, Copy)]
pub(super) enum Cost {
    Kept = 0,
    ToStandby = 2,
    ToNewBin = 4,
    ToOldBin = 5,
}

/// A bin that has, or may get, an extra of a row.
pub(super) struct Pair {
    pub(super) row: usize,
    pub(super) bin: usize,
    pub(super) cost: Cost,
    pub(super) has_extra: bool,
}

/// An edge between two nodes: the bins, then a hub through which totals change, then the rows.
#[derive(Clone, Copy)]
struct Edge {
    from: usize,
    to: usize,
    cost: i64,
    pair: Option<usize>,
}

/// Updates the pairs and each bin's `excess` over its share, in which one item counts `item`.
pub(super) fn exchange(pairs: &mut [Pair], rows: usize, excess: &mut [i64], item: i64) {
    let mut passes = 0..PASSES_MAX;
    let nodes = excess.len() + 1 + rows;
    while let Some(cycle) = negative_cycle(&edges(pairs, excess), nodes, &mut passes) {
        for index in cycle.iter().filter_map(|edge| edge.pair) {
            let pair = &mut pairs[index];
            pair.has_extra = !pair.has_extra;
            excess[pair.bin] += if pair.has_extra { item } else { -item };
        }
    }
}

fn edges(pairs: &[Pair], excess: &[i64]) -> Vec<Edge> {
    let hub = excess.len();
    let extras = pairs.iter().enumerate().map(|(index, it)| {
        let (row, cost, pair) = (hub + 1 + it.row, it.cost as i64, Some(index));
        match it.has_extra {
            true => Edge { from: it.bin, to: row, cost: -cost, pair },
            false => Edge { from: row, to: it.bin, cost, pair },
        }
    });
    // Only a bin below its share may gain an item, and only a bin above it may lose one.
    let totals = (0..hub).filter(|bin| excess[*bin] != 0).map(|bin| {
        let (from, to) = if excess[bin] < 0 { (bin, hub) } else { (hub, bin) };
        Edge { from, to, cost: 0, pair: None }
    });
    extras.chain(totals).collect()
}

/// Bellman-Ford from all nodes at once. Any cycle among the best edges so far is negative.
fn negative_cycle(
    edges: &[Edge],
    nodes: usize,
    passes: impl Iterator<Item = usize>,
) -> Option<Vec<Edge>> {
    let (mut distances, mut best) = (vec![0; nodes], vec![None::<Edge>; nodes]);
    for _ in passes {
        let mut improved = None;
        for edge in edges {
            if distances[edge.from] + edge.cost < distances[edge.to] {
                distances[edge.to] = distances[edge.from] + edge.cost;
                (best[edge.to], improved) = (Some(*edge), Some(edge.to));
            }
        }
        let mut backwards = std::iter::successors(best[improved?], |edge| best[edge.from]);
        if let Some(first) = backwards.nth(nodes) {
            return Some(backwards.take_while(|it| it.to != first.to).chain([first]).collect());
        }
    }
    None
}
