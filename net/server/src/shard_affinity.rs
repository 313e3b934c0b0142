//! Finds the shard that owns most of a connection's traffic. Sans-I/O.
//!
//! One candidate shard has a credit. A request for it adds one and any other request takes
//! [`MISS_COST`], so the credit grows only for a shard with more than three quarters of the
//! requests. The credit needed for a move doubles with each move and halves with each
//! [`BACKOFF_HALF_LIFE`] without one, so a connection whose traffic wanders settles at about one
//! move in that time.

use std::time::Duration;

use runtime::{shards::ShardId, time::Instant};

/// The credit needed for the first move. It exceeds the five requests that an idempotent producer
/// has in flight, which [`ShardAffinity::reset`] relies on.
const CREDIT_MIN: u32 = 8;
const MISS_COST: u32 = 3;
const DOUBLINGS_MAX: u8 = 16;
const BACKOFF_HALF_LIFE: Duration = Duration::from_secs(60);

/// The recent traffic of one connection, and its moves.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShardAffinity {
    candidate: Option<ShardId>,
    credit: u32,
    /// How often the needed credit had doubled at `moved_ns`.
    doublings: u8,
    moved_ns: u64,
    /// The shard that accepted the connection, once it has tried to leave it.
    home: Option<ShardId>,
    destination: Option<ShardId>,
}

impl ShardAffinity {
    /// Counts a request that is mostly for `owner`, or for no shard in particular. Returns the
    /// shard that has earned the connection, if any.
    pub fn record(&mut self, owner: Option<ShardId>, now: Instant) -> Option<ShardId> {
        let needed = CREDIT_MIN << self.doublings_at(now);
        if self.credit == 0 {
            self.candidate = owner;
        }
        self.credit = match owner.is_some() && owner == self.candidate {
            true => needed.min(self.credit + 1),
            false => self.credit.saturating_sub(MISS_COST),
        };
        self.candidate.filter(|_| self.credit >= needed)
    }

    /// Keeps the connection on its shard for the requests that its client has in flight.
    pub fn reset(&mut self) {
        (self.credit, self.destination) = (0, None);
    }

    /// Makes the server move the connection as soon as it is idle. An attempt that is given up
    /// delays the next one like a move.
    pub fn request_move(&mut self, from: ShardId, to: ShardId, now: Instant) {
        self.doublings = DOUBLINGS_MAX.min(self.doublings_at(now) + 1);
        (self.credit, self.moved_ns, self.destination) = (0, now.as_nanos(), Some(to));
        self.home.get_or_insert(from);
    }

    /// The shard that the connection is waiting to move to.
    pub fn destination(&self) -> Option<ShardId> {
        self.destination
    }

    /// The shard that accepted the connection; `None` if it has never tried to move.
    pub fn home(&self) -> Option<ShardId> {
        self.home
    }

    fn doublings_at(&self, now: Instant) -> u8 {
        let quiet = now.saturating_duration_since(Instant::from_nanos(self.moved_ns));
        let halvings = quiet.as_secs() / BACKOFF_HALF_LIFE.as_secs();
        u64::from(self.doublings).saturating_sub(halvings) as u8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of the requests after which a connection of shard 0 moves.
    fn moves(owners: impl Iterator<Item = u16>, per_second: u64) -> Vec<u64> {
        let (mut affinity, mut at, mut moves) = (ShardAffinity::default(), ShardId(0), Vec::new());
        for (number, owner) in (1..).zip(owners) {
            let now = Instant::from_nanos(number * (1_000_000_000 / per_second));
            if let Some(to) = affinity.record(Some(ShardId(owner)), now).filter(|to| *to != at) {
                affinity.request_move(std::mem::replace(&mut at, to), to, now);
                moves.push(number);
            }
        }
        moves
    }

    #[test]
    fn a_connection_moves_once_to_the_shard_with_most_of_its_requests() {
        assert_eq!(moves((0..1_000).map(|_| 1), 1_000), [8]);
        assert_eq!(moves((1..1_000).map(|n| u16::from(n % 6 != 0)), 1_000).len(), 1);
    }

    #[test]
    fn traffic_that_is_spread_over_shards_moves_nothing() {
        assert!(moves((0..10_000).map(|n| n % 2), 1_000).is_empty());
        assert!(moves((0..10_000).map(|n| u16::from(n % 3 != 0)), 1_000).is_empty());
    }

    #[test]
    fn a_producer_that_keeps_changing_partitions_moves_about_once_a_minute() {
        let ten_minutes = (0..600_000).map(|n: u32| (n / 200 % 2) as u16);
        let count = moves(ten_minutes, 1_000).len();
        assert!((10..=16).contains(&count), "{count}");
    }

    #[test]
    fn a_reset_cancels_the_move_and_outlasts_five_requests() {
        let (mut affinity, now) = (ShardAffinity::default(), Instant::from_nanos(0));
        let earned = |affinity: &mut ShardAffinity, requests| {
            (0..requests).any(|_| affinity.record(Some(ShardId(1)), now).is_some())
        };
        assert!(earned(&mut affinity, 8));
        affinity.reset();
        assert!(!earned(&mut affinity, 6));
        affinity.request_move(ShardId(0), ShardId(1), now);
        affinity.reset();
        assert_eq!((affinity.destination, affinity.home()), (None, Some(ShardId(0))));
    }
}
