//! Spreads each topic in a group with several pools, once the members' totals are even.
//!
//! Each subscription keeps its number of partitions of each pool, and takes them from the pool's
//! topics in proportion. Its members then divide each topic evenly.

use std::collections::BTreeMap;

use super::nested_bins::{interleave, renumber};
use super::spec::Pool;
use super::spread::{Bins, Item};
use super::{Partition, Spec};

/// The partitions of one pool, by member. The last partition of a member moves first.
pub(super) type Holdings = BTreeMap<usize, Vec<Partition>>;

/// Returns the holdings of each pool. Only the counts of `balanced` matter.
pub(super) fn spread_topics(spec: &Spec, pools: &[Pool], balanced: &[Holdings]) -> Vec<Holdings> {
    let mut received: BTreeMap<usize, Vec<_>> = BTreeMap::new();
    for (index, (pool, held)) in pools.iter().zip(balanced).enumerate() {
        for (subscription, partition, item) in divide(spec, pool, held) {
            received.entry(subscription).or_default().push((partition, index, item));
        }
    }
    let (members_of, mut holdings) = (spec.members_of(), vec![Holdings::new(); pools.len()]);
    for (subscription, received) in received {
        let members = &members_of[subscription];
        let position = |member| members.binary_search(&member).ok();
        let items = Vec::from_iter(received.iter().map(|(.., item)| renumber(item, position)));
        let topics = received.chunk_by(|(one, ..), (next, ..)| one.0 == next.0);
        let owners = Bins::equal(members.len()).spread(&items, topics.map(<[_]>::len));
        for ((partition, pool, _), owner) in received.iter().zip(owners) {
            holdings[*pool].entry(members[owner]).or_default().push(*partition);
        }
    }
    holdings
}

/// The next subscription of each partition and its previous member, topic by topic.
fn divide(spec: &Spec, pool: &Pool, held: &Holdings) -> Vec<(usize, Partition, Item)> {
    let mut counts: BTreeMap<usize, usize> = BTreeMap::new();
    for (member, partitions) in held {
        *counts.entry(spec.members[*member].subscription).or_default() += partitions.len();
    }
    let (subscriptions, weights): (Vec<_>, Vec<_>) = counts.into_iter().unzip();
    let (items, lengths) = (pool.items(), Vec::from_iter(pool.topic_lengths()));
    let order = interleave(&items, &lengths);
    let previous = |at: usize| renumber(&items[at], |position| Some(pool.members[position]));
    let bin = |member: usize| subscriptions.binary_search(&spec.members[member].subscription).ok();
    let by_bin = Vec::from_iter(order.iter().map(|(_, at)| renumber(&previous(*at), bin)));
    let bins = Bins::weighted(weights).spread(&by_bin, lengths).into_iter().zip(order);
    bins.map(|(bin, (_, at))| (subscriptions[bin], pool.partitions[at], previous(at))).collect()
}
