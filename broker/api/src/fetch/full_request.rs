//! Compares a fetch that names all its partitions with the last one of its connection.
//!
//! The result has exactly the partitions of the request, ranked in its order. Those that are
//! unchanged stay idle. This module does no I/O.

use super::cached_partition::{CachedPartition, PartitionKey};
use super::session_partitions::SessionPartitions;

/// A full request whose partitions are being listed.
pub struct FullRequest {
    partitions: SessionPartitions,
    /// A partition has this rank or a higher one exactly if the request has named it.
    first_rank: u64,
    /// Clients keep their order or rotate it, so the next partition is most likely here.
    next_position: usize,
}

impl FullRequest {
    /// Begins a request for about `count` partitions.
    pub fn after(mut last: SessionPartitions, count: usize) -> FullRequest {
        last.all.reserve_exact(count.saturating_sub(last.all.len()));
        // A newly requested partition has rank 0.
        last.next_rank += 1;
        FullRequest { first_rank: last.next_rank, partitions: last, next_position: 0 }
    }

    /// Adds the next partition. One that is named twice has its first place and its last parameters.
    pub fn add(&mut self, key: PartitionKey, requested: CachedPartition) {
        let all = &mut self.partitions.all;
        let is_expected = all.get_index(self.next_position).is_some_and(|(next, _)| *next == key);
        let position = if is_expected {
            self.next_position
        } else {
            let entry = all.entry(key);
            let position = entry.index();
            entry.or_insert(requested);
            position
        };
        self.next_position = position + 1;

        let cached = &mut all[position];
        cached.update(requested);
        if cached.rank < self.first_rank {
            cached.rank = self.partitions.next_rank;
            self.partitions.next_rank += 1;
        }
    }

    /// Removes the partitions that the request has not named.
    pub fn finish(self) -> SessionPartitions {
        let mut partitions = self.partitions;
        for position in (0..partitions.all.len()).rev() {
            if partitions.all[position].rank < self.first_rank {
                partitions.remove(position);
            }
        }

        partitions.release_unused_memory();
        partitions.consider_all();
        partitions
    }
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;

    use super::*;

    /// `named` has the index and the fetch offset of each partition.
    fn request(last: SessionPartitions, named: &[(i32, i64)]) -> SessionPartitions {
        let mut request = FullRequest::after(last, named.len());
        for (index, offset) in named.iter().copied() {
            let key = PartitionKey { topic_id: TopicId::ZERO, topic_name: "t".into(), index };
            request.add(key, CachedPartition::requested(offset, 1024, -1, -1));
        }
        request.finish()
    }

    fn in_order(partitions: &mut SessionPartitions) -> Vec<(i32, i64)> {
        partitions.select_due();
        partitions.selected().map(|(key, cached)| (key.index, cached.fetch_offset)).collect()
    }

    #[test]
    fn each_request_has_its_own_partitions_in_its_own_order() {
        let requests: [&[(i32, i64)]; 5] = [
            &[(0, 0), (1, 0), (2, 0), (3, 0)],
            &[(2, 5), (3, 0), (0, 0), (1, 7)],
            &[(3, 1), (9, 0), (1, 7)],
            &[],
            &[(4, 4)],
        ];
        let mut last = SessionPartitions::default();
        for named in requests {
            last = request(last, named);
            assert_eq!(in_order(&mut last), named);
        }
    }

    #[test]
    fn a_partition_that_is_named_twice_has_its_first_place_and_its_last_offset() {
        let last = request(SessionPartitions::default(), &[(1, 0)]);
        let mut partitions = request(last, &[(0, 1), (1, 2), (0, 3), (1, 4)]);
        assert_eq!(in_order(&mut partitions), [(0, 3), (1, 4)]);
    }
}
