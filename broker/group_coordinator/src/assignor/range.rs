//! The `range` assignor of consumer groups, which keeps topics co-partitioned.
//!
//! Among topics with the same subscribers and partition count, one member gets partition `n` of
//! all. A first assignment gives each member a contiguous range. Later ones move only what balance
//! requires, whereas Kafka's `RangeAssignor` cuts the ranges again.

use super::spread::{Bins, Item};
use super::{Partition, Spec};

/// Returns the partitions of each member.
pub(crate) fn range(spec: &Spec) -> Vec<Vec<Partition>> {
    let mut assigned = vec![Vec::new(); spec.members.len()];
    for pool in spec.pools(|count| count) {
        let count = spec.partitions[pool.partitions[0].0] as usize;
        let mut previous = vec![Item::default(); count];
        for (member, position) in &pool.previous {
            previous[position % count].owner.get_or_insert(*member);
        }
        let owners = Bins::equal(pool.members.len()).spread(&previous, [count]);
        for partition in pool.partitions {
            assigned[pool.members[owners[partition.1 as usize]]].push(partition);
        }
    }
    assigned
}
