//! The memory budget for responses, shared by all clients of a shard.
//!
//! Runs on the shard that accepted the connections. A response stays in memory until its client has
//! read it, and a fetch may return less than it asks for (KIP-74), so each fetch gets what the
//! others leave of the server's `unsent_bytes_shard_max`, or else a small minimum. Reads in progress
//! count like unsent responses; otherwise concurrent fetches would all see the same free budget.
//!
//! Minimal responses may fill the rest of the shard's share of the node's budget. Beyond the share
//! fetches wait, in order; those of slow readers wait from three quarters of it on. Bound: the share
//! plus one response.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;

use context::MemoryShare;
use futures_util::future::{Either, select};
use server::{ReadPace, ResponseRoom, RunningServer};

use crate::shard::ApiShard;

/// The budget that a fetch gets regardless of the others, so that slow consumers cannot stall the
/// shard. It is also what a read reserves for its first batch, which may exceed every limit.
pub const RESPONSE_BYTES_MIN: usize = 1 << 20;

/// A small share has room for at least this many minimal responses.
const MINIMAL_RESPONSES_MIN: usize = 128;

/// The shards that read for one response may together reserve the free budget divided by this.
const MULTI_SHARD_DIVISOR: usize = 4;

/// The budget reserved for one response while it is read and built. Released on drop, just before
/// the response starts to count as unsent.
pub struct ResponseBudget<'a> {
    bytes_max: usize,
    shard_bytes_max: usize,
    /// The bytes that this reservation adds to the shard's total.
    reserved: usize,
    reserved_total: &'a Cell<usize>,
    room: Option<Rc<ResponseRoom>>,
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

    /// Changes the reservation to the bytes that were read.
    pub fn settle(&mut self, bytes: usize) {
        let others = self.reserved_total.get() - self.reserved;
        self.reserved = bytes;
        self.reserved_total.set(others + bytes);
    }

    /// Gives up the reservation.
    pub fn release(&mut self) {
        let reserved = std::mem::take(&mut self.reserved);
        let total = self.reserved_total.get();
        assert!(reserved <= total, "released {reserved} response bytes of {total} reserved");
        self.reserved_total.set(total - reserved);

        if let Some(room) = &self.room {
            room.notify_freed();
        }
    }

    fn reserve_at_least(&mut self, bytes: usize) {
        self.settle(self.reserved.max(bytes));
    }
}

impl Drop for ResponseBudget<'_> {
    fn drop(&mut self) {
        self.release();
    }
}

fn share_bytes(shard: &ApiShard) -> usize {
    shard.node.memory.shard_bytes(MemoryShare::Responses)
}

fn unsent_bytes(shard: &ApiShard) -> usize {
    shard.metrics.network.get().map_or(0, |network| network.unsent_bytes.get() as usize)
}

fn room_of(shard: &ApiShard) -> Option<Rc<ResponseRoom>> {
    shard.server.borrow().as_ref().map(RunningServer::response_room)
}

/// Waits until the shard has memory for another fetch response; false if `gone` resolves first. The
/// caller must call [`response_budget`] before it yields.
pub async fn wait_for_room(
    shard: &ApiShard,
    pace: ReadPace,
    gone: impl Future<Output = ()>,
) -> bool {
    let bytes_max = match pace {
        ReadPace::Prompt => share_bytes(shard),
        ReadPace::Slow => share_bytes(shard) / 4 * 3,
    };
    let has_room = || unsent_bytes(shard) + shard.response_bytes_reserved.get() <= bytes_max;

    let Some(room) = room_of(shard) else { return true };
    let must_wait = room.is_awaited(pace) || !has_room();
    if !must_wait {
        return true;
    }

    shard.metrics.response_memory_waits.add(1);
    // Boxed to keep the future of every fetch small.
    let wait = Box::pin(room.wait_in_order(pace, has_room));
    matches!(select(wait, pin!(gone)).await, Either::Left(_))
}

/// The wait of a request whose response may be large, if it must wait. The threshold is above that
/// of fetches, so slow consumers do not keep other clients from getting metadata.
pub fn unsent_delay(shard: &Rc<ApiShard>) -> Option<impl Future<Output = ()> + use<>> {
    let has_room = |shard: &ApiShard| unsent_bytes(shard) <= share_bytes(shard) / 2 * 3;
    if has_room(shard) {
        return None;
    }

    shard.metrics.response_memory_waits.add(1);
    let room = room_of(shard)?;
    let shard = shard.clone();
    Some(Box::pin(async move { room.wait(ReadPace::Prompt, || has_room(&shard)).await }))
}

/// Reserves up to `requested` bytes for a response that `shards` shards read together. Never
/// reserves more than the sum of the partition limits: clients commonly ask for 50 MiB from a
/// single partition that is limited to 1 MiB. But it reserves one batch per shard.
pub fn response_budget(
    shard: &Rc<ApiShard>,
    requested: usize,
    partition_limits_sum: usize,
    shards: usize,
) -> ResponseBudget<'_> {
    let server = shard.server.borrow();
    let left = server.as_ref().map_or(usize::MAX, RunningServer::unsent_bytes_left);
    let bytes_min = RESPONSE_BYTES_MIN.min(share_bytes(shard) / MINIMAL_RESPONSES_MIN);

    let total = &shard.response_bytes_reserved;
    let mut budget = take(total, left, bytes_min, requested, partition_limits_sum, shards);
    budget.room = server.as_ref().map(RunningServer::response_room);

    if shard.node.memory.is_tight() {
        let batch_bytes = shard.node.memory.largest_batch_bytes().max(RESPONSE_BYTES_MIN);
        budget.reserve_at_least(batch_bytes * shards);
    }
    budget
}

fn take(
    reserved_total: &Cell<usize>,
    left: usize,
    bytes_min: usize,
    requested: usize,
    partition_limits_sum: usize,
    shards: usize,
) -> ResponseBudget<'_> {
    let free = left.saturating_sub(reserved_total.get());
    let bytes_max = requested.min(free.max(bytes_min));

    // Most of what several shards read concurrently is dropped, so they get only part of the
    // budget.
    let share = if shards > 1 { free / MULTI_SHARD_DIVISOR / shards } else { free };
    let shard_bytes_max = bytes_max.min(share.max(bytes_min));

    let reserved = shard_bytes_max.saturating_mul(shards).min(partition_limits_sum);
    reserved_total.set(reserved_total.get() + reserved);
    ResponseBudget { bytes_max, shard_bytes_max, reserved, reserved_total, room: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_responses_share_the_budget_and_each_gets_the_minimum() {
        const MIB: usize = 1 << 20;
        let reserved_total = Cell::new(0);
        let take = |requested, partition_limits_sum| {
            take(&reserved_total, 100 * MIB, MIB, requested, partition_limits_sum, 1)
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
        let budget = take(&reserved_total, 160 * MIB, MIB, 60 * MIB, usize::MAX, 4);
        assert_eq!((budget.bytes_max(), budget.shard_bytes_max()), (60 * MIB, 10 * MIB));
        assert_eq!(reserved_total.get(), 40 * MIB);
        let next = take(&reserved_total, 41 * MIB, MIB, 60 * MIB, usize::MAX, 4);
        assert_eq!((next.bytes_max(), next.shard_bytes_max()), (MIB, MIB));
    }
}
