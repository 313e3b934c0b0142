//! The memory budget for the records in fetch responses, shared by all clients of a shard.
//!
//! Runs on the shard that accepted the connections. A response stays in memory until its client has
//! read it, and a fetch may return less than it asks for (KIP-74), so each fetch gets what the
//! others leave. Reads in progress count like unsent responses; otherwise concurrent fetches would
//! all see the same free budget.
//!
//! Bound: the server's `unsent_bytes_shard_max`, plus [`ANSWER_BYTES_MIN`] or one batch per
//! connection.

use std::cell::Cell;

use server::RunningServer;

use crate::shard::Shard;

/// The budget that every fetch gets regardless of the others, so that slow consumers cannot stall
/// the shard.
pub const ANSWER_BYTES_MIN: usize = 1 << 20;

/// The shards that read for one response may together reserve the free budget divided by this.
const SHARED_PART: usize = 4;

/// The budget reserved for one response while its records are read. Released on drop, just before
/// the response starts to count as unsent.
pub struct AnswerRoom<'a> {
    bytes_max: usize,
    of_each_shard: usize,
    /// The bytes that this reservation adds to the shard's total.
    takes: usize,
    taken: &'a Cell<usize>,
}

impl AnswerRoom<'_> {
    /// Maximum record bytes in the response.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Maximum record bytes that each shard may read. Shards read concurrently, and any excess in
    /// their total is dropped afterwards.
    pub fn of_each_shard(&self) -> usize {
        self.of_each_shard
    }
}

impl Drop for AnswerRoom<'_> {
    fn drop(&mut self) {
        self.taken.set(self.taken.get() - self.takes);
    }
}

impl Shard {
    /// Reserves up to `asked` bytes for a response that `shards` shards read together. Never
    /// reserves more than the sum of the partition limits: clients commonly ask for 50 MiB from a
    /// single partition that is limited to 1 MiB.
    pub fn answer_room(&self, asked: usize, of_partitions: usize, shards: usize) -> AnswerRoom<'_> {
        let server = self.running_server.borrow();
        let left = server.as_ref().map_or(usize::MAX, RunningServer::unsent_bytes_left);
        take(&self.answers_read, left, asked, of_partitions, shards)
    }
}

fn take(
    taken: &Cell<usize>,
    left: usize,
    asked: usize,
    of_partitions: usize,
    shards: usize,
) -> AnswerRoom<'_> {
    let free = left.saturating_sub(taken.get());
    let bytes_max = asked.min(free.max(ANSWER_BYTES_MIN));
    // Most of what several shards read concurrently is dropped, so they get only part of the
    // budget.
    let share = if shards > 1 { free / SHARED_PART / shards } else { free };
    let of_each_shard = bytes_max.min(share.max(ANSWER_BYTES_MIN));
    let takes = of_each_shard.saturating_mul(shards).min(of_partitions);
    taken.set(taken.get() + takes);
    AnswerRoom { bytes_max, of_each_shard, takes, taken }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_responses_share_the_budget_and_each_gets_the_minimum() {
        const MIB: usize = 1 << 20;
        let taken = Cell::new(0);
        let take = |asked, of_partitions| take(&taken, 100 * MIB, asked, of_partitions, 1);
        let small = take(60 * MIB, MIB);
        let first = take(60 * MIB, usize::MAX);
        let second = take(60 * MIB, usize::MAX);
        let third = take(60 * MIB, usize::MAX);
        let given = [&small, &first, &second, &third].map(AnswerRoom::bytes_max);
        assert_eq!(given, [60 * MIB, 60 * MIB, 39 * MIB, MIB]);
        assert_eq!(take(10, usize::MAX).bytes_max(), 10);
        drop(first);
        assert_eq!(take(60 * MIB, MIB).bytes_max(), 59 * MIB);
        drop((small, second, third));
        assert_eq!(taken.get(), 0);
    }

    #[test]
    fn shards_that_read_for_one_response_share_the_budget() {
        const MIB: usize = 1 << 20;
        let taken = Cell::new(0);
        let room = take(&taken, 160 * MIB, 60 * MIB, usize::MAX, 4);
        assert_eq!((room.bytes_max(), room.of_each_shard()), (60 * MIB, 10 * MIB));
        assert_eq!(taken.get(), 40 * MIB);
        let next = take(&taken, 41 * MIB, 60 * MIB, usize::MAX, 4);
        assert_eq!((next.bytes_max(), next.of_each_shard()), (MIB, MIB));
    }
}
