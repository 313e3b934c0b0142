//! The `uniform` assignor of consumer groups, which evens out the members' partition counts.
//!
//! With one pool, each topic is spread evenly as well. With several, even totals may require that a
//! topic goes to few of its subscribers. Members then keep their partitions, unassigned ones go to
//! the least loaded subscribers, and partitions move from the most to the least loaded subscriber
//! of each pool while the two differ by more than one. A move in one pool can unbalance another, so
//! the pools are revisited. Finally, members with the same subscription divide each topic evenly.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::spec::Pool;
use super::subscribers::{Holdings, spread_topics};
use super::{Partition, Spec};

/// Maximum passes over the pools. Each pass only improves the balance, so stopping early is safe.
const PASSES_MAX: usize = 10;
/// Maximum times that the topics are spread. Even totals take precedence after that.
const SPREADS_MAX: usize = 8;

/// Returns the partitions of each member.
pub(crate) fn uniform(spec: &Spec) -> Vec<Vec<Partition>> {
    let mut pools = spec.pools(|_| 0);
    let mut assigned = vec![Vec::new(); spec.members.len()];
    if let [pool] = &pools[..] {
        pool.spread(&mut assigned);
        return assigned;
    }
    // Pools with few subscribers have the least choice, so they go first.
    pools.sort_by_key(|pool| pool.members.len());
    let mut loads = vec![0; spec.members.len()];
    let (mut holdings, unassigned): (Vec<_>, Vec<_>) =
        pools.iter().map(|pool| keep_previous(pool, &mut loads)).unzip();
    for ((pool, held), unassigned) in pools.iter().zip(&mut holdings).zip(unassigned) {
        if !unassigned.is_empty() {
            let mut receivers = Receivers::new(pool, &loads);
            for partition in unassigned {
                receivers.assign(partition, held, &mut loads);
            }
        }
    }
    balance_pools(&pools, &mut holdings, assigned.len());
    // Spreading changes which member holds which pool, and can so permit more even totals.
    for _ in 0..SPREADS_MAX {
        holdings = spread_topics(spec, &pools, &holdings);
        if !balance_pools(&pools, &mut holdings, assigned.len()) {
            break;
        }
    }
    for (member, partitions) in holdings.into_iter().flatten() {
        assigned[member].extend(partitions);
    }
    assigned
}

/// Returns the previous holdings of a pool and its unassigned partitions.
fn keep_previous(pool: &Pool, loads: &mut [usize]) -> (Holdings, Vec<Partition>) {
    let mut is_held = vec![false; pool.partitions.len()];
    let mut held = Holdings::new();
    for &(member, position) in &pool.previous {
        if !std::mem::replace(&mut is_held[position], true) {
            held.entry(pool.members[member]).or_default().push(pool.partitions[position]);
            loads[pool.members[member]] += 1;
        }
    }
    let unassigned = pool.partitions.iter().zip(is_held).filter(|(_, is_held)| !is_held);
    (held, unassigned.map(|(partition, _)| *partition).collect())
}

/// Evens out the members' totals, and returns whether a partition moved.
fn balance_pools(pools: &[Pool], holdings: &mut [Holdings], members: usize) -> bool {
    let mut loads = vec![0; members];
    holdings.iter().flatten().for_each(|(member, held)| loads[*member] += held.len());
    let moves = (0..PASSES_MAX).map(|_| {
        let all = pools.iter().zip(&mut *holdings);
        all.map(|(pool, held)| balance(pool, held, &mut loads)).sum::<usize>()
    });
    moves.take_while(|moves| *moves > 0).count() > 0
}

/// Balances one pool and returns the number of moves.
///
/// Loads converge, so no member both gives and receives, and neither heap needs updates for the
/// other's moves.
fn balance(pool: &Pool, held: &mut Holdings, loads: &mut [usize]) -> usize {
    let mut receivers = Receivers::new(pool, loads);
    let mut donors: BinaryHeap<_> = held.keys().map(|member| (loads[*member], *member)).collect();
    let mut moves = 0;
    while let Some((load, donor)) = donors.pop().filter(|(load, _)| *load > receivers.load() + 1) {
        if let Some(partition) = held.get_mut(&donor).and_then(Vec::pop) {
            loads[donor] -= 1;
            donors.push((load - 1, donor));
            receivers.assign(partition, held, loads);
            moves += 1;
        }
    }
    moves
}

/// The subscribers of a pool, least loaded first.
struct Receivers(BinaryHeap<Reverse<(usize, usize)>>);

impl Receivers {
    fn new(pool: &Pool, loads: &[usize]) -> Self {
        Receivers(pool.members.iter().map(|member| Reverse((loads[*member], *member))).collect())
    }

    /// The lowest load.
    fn load(&self) -> usize {
        self.0.peek().map_or(0, |Reverse((load, _))| *load)
    }

    fn assign(&mut self, partition: Partition, held: &mut Holdings, loads: &mut [usize]) {
        let mut least = self.0.peek_mut().expect("a pool has subscribers");
        let Reverse((load, member)) = &mut *least;
        *load += 1;
        loads[*member] += 1;
        held.entry(*member).or_default().push(partition);
    }
}
