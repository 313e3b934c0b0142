//! The `simple` assignor of share groups (KIP-932).
//!
//! Within a pool, every partition has a member and every member has a partition. Partitions are
//! shared only if there are more members than partitions. Each topic is spread over the members.

use super::nested_bins::NestedBins;
use super::spec::Pool;
use super::spread::Item;
use super::{Partition, Spec};

/// Returns the partitions of each member.
pub(crate) fn simple(spec: &Spec) -> Vec<Vec<Partition>> {
    let mut assigned = vec![Vec::new(); spec.members.len()];
    for pool in spec.pools(|_| 0) {
        match pool.members.len() <= pool.partitions.len() {
            true => pool.spread(&mut assigned),
            false => share(&pool, &mut assigned),
        }
    }
    assigned
}

/// Gives each member one partition: members are spread over the topics in proportion to their
/// sizes, and then over each topic's partitions.
fn share(pool: &Pool, assigned: &mut [Vec<Partition>]) {
    let topics = Vec::from_iter(pool.partitions.chunk_by(|one, next| one.0 == next.0));
    let mut members = vec![Item::default(); pool.members.len()];
    for (member, position) in &pool.previous {
        members[*member].owner.get_or_insert(*position);
    }
    let mut next = 0..;
    let positions = topics.iter().map(|topic| next.by_ref().take(topic.len()).collect());
    let positions = NestedBins::new(&Vec::from_iter(positions)).spread(&members, &[members.len()]);
    for (member, position) in pool.members.iter().zip(positions) {
        assigned[*member].push(pool.partitions[position]);
    }
}
