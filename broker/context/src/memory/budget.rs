//! The size of the node's memory budget, and the use of each share.
//!
//! Shared by all threads of the node. The sizes are fixed at startup. Reservations are atomic
//! counters without wake-ups: code that waits for memory does so on its own shard, on a semaphore
//! of [`MemoryBudget::shard_bytes`].

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use config::NodeConfig;

use super::host::{BudgetSource, HostMemory};
use super::share::MemoryShare;
use crate::metrics::NodeMetrics;

/// The memory budget of a node.
#[derive(Debug)]
pub struct MemoryBudget {
    total_bytes: usize,
    source: BudgetSource,
    pub(super) shards: usize,
    reserved: [Arc<AtomicUsize>; MemoryShare::ALL.len()],
    largest_batch_bytes: AtomicUsize,
}

impl MemoryBudget {
    /// The budget of a node with `shards` shards on `host`.
    pub fn new(config: &NodeConfig, shards: usize, host: HostMemory) -> MemoryBudget {
        MemoryBudget::of_size(host.budget(config), shards)
    }

    /// The default budget on `host`, undivided.
    pub fn of_host(host: HostMemory) -> MemoryBudget {
        MemoryBudget::of_size(host.default_budget(), 1)
    }

    fn of_size((bytes, source): (u64, BudgetSource), shards: usize) -> MemoryBudget {
        MemoryBudget {
            total_bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
            source,
            shards: shards.max(1),
            reserved: Default::default(),
            largest_batch_bytes: AtomicUsize::new(0),
        }
    }

    /// The whole budget.
    pub fn total_bytes(&self) -> usize {
        self.total_bytes
    }

    /// One shard's part of the whole budget.
    pub fn per_shard_bytes(&self) -> usize {
        self.total_bytes / self.shards
    }

    /// Where the size comes from.
    pub fn source(&self) -> BudgetSource {
        self.source
    }

    /// The size of a share, for the whole node.
    pub fn bytes(&self, share: MemoryShare) -> usize {
        self.total_bytes / 100 * share.percent()
    }

    /// One shard's part of a share.
    pub fn shard_bytes(&self, share: MemoryShare) -> usize {
        self.bytes(share) / self.shards
    }

    /// The bytes of a share that reservations hold.
    pub fn reserved_bytes(&self, share: MemoryShare) -> usize {
        self.reserved[share as usize].load(Ordering::Relaxed)
    }

    /// The bytes of a share that are in use: reserved, or counted by a gauge of the shards.
    pub fn used_bytes(&self, share: MemoryShare, metrics: &NodeMetrics) -> usize {
        let counted = metrics.shards.iter().map(|shard| match (share, shard.network.get()) {
            (MemoryShare::TailCache, _) => shard.tail_cache_bytes.get(),
            (MemoryShare::Requests, Some(network)) => network.request_bytes.get(),
            (MemoryShare::Responses, Some(network)) => network.unsent_bytes.get(),
            (MemoryShare::Connections, Some(network)) => network.login_bytes.get(),
            _ => 0,
        });
        counted.sum::<u64>() as usize + self.reserved_bytes(share)
    }

    /// The largest batch that the node has committed or read since its start. A fetch returns its
    /// first batch whatever its limits, so it reserves this much.
    pub fn largest_batch_bytes(&self) -> usize {
        self.largest_batch_bytes.load(Ordering::Relaxed)
    }

    /// Records the size of a batch.
    pub fn note_batch(&self, bytes: usize) {
        if bytes > self.largest_batch_bytes() {
            self.largest_batch_bytes.fetch_max(bytes, Ordering::Relaxed);
        }
    }

    /// Counts `bytes` as used until the result is dropped, for a caller with its own bound.
    pub fn reserve(&self, share: MemoryShare, bytes: usize) -> MemoryReservation {
        let reserved = self.reserved[share as usize].clone();
        reserved.fetch_add(bytes, Ordering::Relaxed);
        MemoryReservation { reserved, bytes }
    }

    /// Reserves `bytes` if they fit the share. An unused share grants any size, so that work which
    /// is larger than the share runs alone instead of never.
    pub fn try_reserve(&self, share: MemoryShare, bytes: usize) -> Option<MemoryReservation> {
        let (reserved, limit) = (&self.reserved[share as usize], self.bytes(share));
        let mut used = reserved.load(Ordering::Relaxed);
        loop {
            let next = used.checked_add(bytes).filter(|next| used == 0 || *next <= limit)?;
            match reserved.compare_exchange(used, next, Ordering::Relaxed, Ordering::Relaxed) {
                Ok(_) => return Some(MemoryReservation { reserved: reserved.clone(), bytes }),
                Err(now) => used = now,
            }
        }
    }
}

/// Bytes of one share; released on drop, on any thread.
#[derive(Debug)]
pub struct MemoryReservation {
    reserved: Arc<AtomicUsize>,
    bytes: usize,
}

impl MemoryReservation {
    /// Changes the size without checking the share's limit.
    pub fn resize(&mut self, bytes: usize) {
        self.reserved.fetch_add(bytes, Ordering::Relaxed);
        self.reserved.fetch_sub(std::mem::replace(&mut self.bytes, bytes), Ordering::Relaxed);
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_fit_their_share_unless_one_is_alone() {
        let text = "node.id=1\nlog.dirs=/x\nmillrace.memory.bytes=100000000";
        let config = NodeConfig::from_properties(text).unwrap().0;
        let budget = MemoryBudget::new(&config, 2, HostMemory::detect());
        let share = MemoryShare::Cleaner;
        assert_eq!((budget.bytes(share), budget.shard_bytes(share)), (4_000_000, 2_000_000));
        let mut large = budget.try_reserve(share, 5_000_000).expect("alone");
        assert!(budget.try_reserve(share, 1).is_none());
        large.resize(3_000_000);
        let small = budget.try_reserve(share, 1_000_000).expect("fits");
        drop((large, small));
        assert_eq!(budget.reserved_bytes(share), 0);
    }
}
