//! The `simple` assignor of share groups (KIP-932).
//!
//! Within a pool, every partition has a member and every member has a partition. Partitions are
//! shared only if there are more members than partitions.

use super::spread::spread;
use super::{Partition, Spec};

/// Returns the partitions of each member.
pub(crate) fn simple(spec: &Spec) -> Vec<Vec<Partition>> {
    let mut assigned = vec![Vec::new(); spec.members.len()];
    for pool in spec.pools(|_| 0) {
        let (members, partitions) = (pool.members.len(), pool.partitions.len());
        let mut assign = |member: usize, position: usize| {
            assigned[pool.members[member]].push(pool.partitions[position]);
        };
        if members <= partitions {
            let mut previous = vec![None; partitions];
            for (member, position) in &pool.previous {
                previous[*position].get_or_insert(*member);
            }
            for (position, member) in spread(&previous, members).into_iter().enumerate() {
                assign(member, position);
            }
        } else {
            let mut previous = vec![None; members];
            for (member, position) in &pool.previous {
                previous[*member].get_or_insert(*position);
            }
            for (member, position) in spread(&previous, partitions).into_iter().enumerate() {
                assign(member, position);
            }
        }
    }
    assigned
}
