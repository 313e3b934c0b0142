//! The memory budget for the records in fetch responses, shared by all clients of a shard.
//!
//! Runs on the shard that accepted the connections. A response stays in memory until its client has
//! read it, and a fetch may return less than it asks for (KIP-74), so each fetch gets what the
//! others leave. Reads in progress count like unsent responses; otherwise concurrent fetches would
//! all see the same free budget.
//!
//! Bound: the server's `unsent_bytes_shard_max`, plus [`RESPONSE_BYTES_MIN`] or one batch per
//! connection.

use std::cell::Cell;
use std::rc::Rc;

use server::RunningServer;

use crate::shard::ApiShard;

/// The budget that every fetch gets regardless of the others, so that slow consumers cannot stall
/// the shard.
pub const RESPONSE_BYTES_MIN: usize = 1 << 20;

/// The shards that read for one response may together reserve the free budget divided by this.
const MULTI_SHARD_DIVISOR: usize = 4;

/// The budget reserved for one response while its records are read. Released on drop, just before
/// the response starts to count as unsent.
pub struct ResponseBudget<'a> {
    bytes_max: usize,
    shard_bytes_max: usize,
    /// The bytes that this reservation adds to the shard's total.
    reserved: usize,
    reserved_total: &'a Cell<usize>,
}

impl ResponseBudget<'_> {
    /// Maximum record bytes in the response.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Maximum record bytes that each shard may read. Shards read concurrently, and any excess in
    /// their total is dropped afterwards.
    pub fn shard_bytes_max(&self) -> usize {
        self.shard_bytes_max
    }
}

impl Drop for ResponseBudget<'_> {
    fn drop(&mut self) {
        let (reserved, total) = (self.reserved, self.reserved_total.get());
        assert!(reserved <= total, "released {reserved} response bytes of {total} reserved");
        self.reserved_total.set(total - reserved);
    }
}

/// Reserves up to `requested` bytes for a response that `shards` shards read together. Never
/// reserves more than the sum of the partition limits: clients commonly ask for 50 MiB from a
/// single partition that is limited to 1 MiB.
pub fn response_budget(
    shard: &Rc<ApiShard>,
    requested: usize,
    partition_limits_sum: usize,
    shards: usize,
) -> ResponseBudget<'_> {
    let server = shard.server.borrow();
    let left = server.as_ref().map_or(usize::MAX, RunningServer::unsent_bytes_left);
    take(&shard.response_bytes_reserved, left, requested, partition_limits_sum, shards)
}

fn take(
    reserved_total: &Cell<usize>,
    left: usize,
    requested: usize,
    partition_limits_sum: usize,
    shards: usize,
) -> ResponseBudget<'_> {
    let free = left.saturating_sub(reserved_total.get());
    let bytes_max = requested.min(free.max(RESPONSE_BYTES_MIN));
    // Most of what several shards read concurrently is dropped, so they get only part of the
    // budget.
    let share = if shards > 1 { free / MULTI_SHARD_DIVISOR / shards } else { free };
    let shard_bytes_max = bytes_max.min(share.max(RESPONSE_BYTES_MIN));
    let reserved = shard_bytes_max.saturating_mul(shards).min(partition_limits_sum);
    reserved_total.set(reserved_total.get() + reserved);
    ResponseBudget { bytes_max, shard_bytes_max, reserved, reserved_total }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_responses_share_the_budget_and_each_gets_the_minimum() {
        const MIB: usize = 1 << 20;
        let reserved_total = Cell::new(0);
        let take = |requested, partition_limits_sum| {
            take(&reserved_total, 100 * MIB, requested, partition_limits_sum, 1)
        };
        let small = take(60 * MIB, MIB);
        let first = take(60 * MIB, usize::MAX);
        let second = take(60 * MIB, usize::MAX);
        let third = take(60 * MIB, usize::MAX);
        let given = [&small, &first, &second, &third].map(ResponseBudget::bytes_max);
        assert_eq!(given, [60 * MIB, 60 * MIB, 39 * MIB, MIB]);
        assert_eq!(take(10, usize::MAX).bytes_max(), 10);
        drop(first);
        assert_eq!(take(60 * MIB, MIB).bytes_max(), 59 * MIB);
        drop((small, second, third));
        assert_eq!(reserved_total.get(), 0);
    }

    #[test]
    fn shards_that_read_for_one_response_share_the_budget() {
        const MIB: usize = 1 << 20;
        let reserved_total = Cell::new(0);
        let budget = take(&reserved_total, 160 * MIB, 60 * MIB, usize::MAX, 4);
        assert_eq!((budget.bytes_max(), budget.shard_bytes_max()), (60 * MIB, 10 * MIB));
        assert_eq!(reserved_total.get(), 40 * MIB);
        let next = take(&reserved_total, 41 * MIB, 60 * MIB, usize::MAX, 4);
        assert_eq!((next.bytes_max(), next.shard_bytes_max()), (MIB, MIB));
    }
}
