//! How long this node's writes wait for its disk, compared with those of its peers.
//!
//! Shared by the shards and the watchdog (`broker/cluster/src/watchdog.rs`). Time is counted in the
//! watchdog's rounds, so a process that was paused does not blame its disk. Each shard publishes the
//! round up to which its writes are complete. A shard that is blocked in a system call publishes
//! nothing, and so lags like one whose writes hang. The probes add the lag of drives on which no shard
//! waits.
//!
//! A lag counts only in comparison: where all disks are slow, no node is outrun.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use metadata::NodeId;
use runtime::Mutant;

use crate::drives::ProbeLag;

/// A disk that lags by this many rounds is slow. Only a node with a slow disk sends reports.
const SLOW_ROUNDS: u64 = 6;
/// A node is outrun only by the lag that it has had throughout this many rounds.
const SUSTAINED_ROUNDS: usize = 15;
/// A report names the longest lag of this many rounds.
const REPORTED_ROUNDS: usize = 50;
/// A report expires after this many rounds.
const REPORT_LIFETIME_ROUNDS: u64 = 15;
/// Of two nodes, one is slower if it lags by this many times as much.
const SLOWER_FACTOR: u64 = 2;

/// The lag of a node's writes, in rounds.
#[derive(Debug)]
pub struct DiskLag {
    round: AtomicU64,
    /// By shard.
    complete_until: Vec<AtomicU64>,
    history: Mutex<History>,
}

/// The lag in one round. In doubt, a node seems fast to itself and slow to its peers, so that no
/// leadership moves.
#[derive(Clone, Copy, Debug, Default)]
struct Lag {
    /// Counts against this node.
    certain: u64,
    reported: u64,
}

#[derive(Debug, Default)]
struct History {
    /// The lag in the last rounds, newest first.
    own: VecDeque<Lag>,
    /// Each peer's reported lag, and the round in which it arrived.
    reports: BTreeMap<NodeId, (u64, u64)>,
}

impl History {
    fn longest(&self) -> u64 {
        self.own.iter().map(|lag| lag.reported).max().unwrap_or(0)
    }

    /// A peer without a report is not slow, or is of an earlier release.
    fn reported(&self, node: NodeId) -> Option<u64> {
        self.reports.get(&node).map(|(lag, _)| *lag)
    }
}

impl DiskLag {
    /// The time between two rounds.
    pub const ROUND: Duration = Duration::from_millis(100);
    /// A drive hangs once a write has waited for this many rounds.
    pub const DEADLINE_ROUNDS: u64 = 50;

    pub(crate) fn new(shards: usize) -> DiskLag {
        // The shards of a standalone node publish nothing.
        let complete_until = (0..shards).map(|_| AtomicU64::new(u64::MAX)).collect();
        let own = [Lag::default(); REPORTED_ROUNDS].into();
        let history = History { own, reports: BTreeMap::new() };
        DiskLag { round: AtomicU64::new(0), complete_until, history: Mutex::new(history) }
    }

    /// The number of the current round.
    pub fn round(&self) -> u64 {
        self.round.load(Ordering::Relaxed)
    }

    /// Publishes that a shard waits for no write from before `round`.
    pub fn set_complete_until(&self, shard: usize, round: u64) {
        self.complete_until[shard].store(round, Ordering::Relaxed);
    }

    /// Ends a round, and returns the lag of the slowest shard or drive.
    pub fn end_round(&self, probes: &[ProbeLag]) -> u64 {
        let oldest = self.complete_until.iter().map(|it| it.load(Ordering::Relaxed)).min();
        let round = self.round.fetch_add(1, Ordering::Relaxed);
        let of_shards = round.saturating_sub(oldest.unwrap_or(round));
        let probes = if Mutant::HungDriveKeepsLeaders.is_on() { &[] } else { probes };
        let lag = Lag {
            certain: probes.iter().map(|it| it.silent).fold(of_shards, u64::max),
            reported: probes.iter().map(|it| it.since_due).fold(of_shards, u64::max),
        };
        let mut history = self.lock();
        history.own.pop_back();
        history.own.push_front(lag);
        history.reports.retain(|_, (_, at)| round < *at + REPORT_LIFETIME_ROUNDS);
        lag.certain
    }

    /// Whether a disk with this lag is slow.
    pub fn is_slow(lag: u64) -> bool {
        lag >= SLOW_ROUNDS
    }

    /// What this node reports to its peers.
    pub fn report(&self) -> u64 {
        self.lock().longest()
    }

    /// Records the report of a peer.
    pub fn record_report(&self, node: NodeId, lag: u64) {
        self.lock().reports.insert(node, (lag, self.round()));
    }

    /// Whether this node's disk has been slow for a while, and that of `node` is clearly faster.
    pub fn is_outrun_by(&self, node: NodeId) -> bool {
        let history = self.lock();
        let recent = history.own.iter().take(SUSTAINED_ROUNDS);
        let sustained = recent.map(|lag| lag.certain).min().unwrap_or(0);
        let theirs = history.reported(node).unwrap_or(SLOW_ROUNDS);
        DiskLag::is_slow(sustained) && sustained / SLOWER_FACTOR >= theirs
    }

    /// Whether the disk of `node` has lately been slow, and clearly slower than this node's.
    pub fn outruns(&self, node: NodeId) -> bool {
        let history = self.lock();
        let is_slower = |lag| DiskLag::is_slow(lag) && lag / SLOWER_FACTOR >= history.longest();
        history.reported(node).is_some_and(is_slower)
    }

    fn lock(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    /// The rounds until the node is outrun, if shard 1 falls silent and the peer reports `theirs`.
    fn outrun_after(theirs: impl Fn(u64) -> Option<u64>) -> Option<u64> {
        let lag = DiskLag::new(2);
        lag.set_complete_until(1, 0);
        (0..600).find(|round| {
            lag.set_complete_until(0, *round);
            theirs(*round).inspect(|theirs| lag.record_report(PEER, *theirs));
            lag.end_round(&[]);
            lag.is_outrun_by(PEER)
        })
    }

    #[test]
    fn one_blocked_shard_is_outrun_unless_the_peer_lags_too() {
        assert_eq!(outrun_after(|_| Some(1)), Some(20));
        assert_eq!(outrun_after(|_| None), Some(26), "as with a peer of an earlier release");
        assert_eq!(outrun_after(|_| Some(10)), Some(34));
        assert_eq!(outrun_after(|round| Some(round.saturating_sub(5))), None);
    }

    #[test]
    fn one_stall_of_a_second_and_a_half_is_only_reported_for_a_while() {
        let lag = DiskLag::new(1);
        for round in 0..=17 + REPORTED_ROUNDS as u64 {
            assert_eq!(DiskLag::is_slow(lag.report()), round > SLOW_ROUNDS);
            lag.set_complete_until(0, if round <= 17 { 0 } else { round });
            lag.record_report(PEER, 0);
            lag.end_round(&[]);
            assert!(!lag.is_outrun_by(PEER));
        }
        assert_eq!(lag.report(), 0);
    }

    #[test]
    fn a_slow_peer_is_outrun_until_its_report_expires() {
        let lag = DiskLag::new(1);
        lag.record_report(PEER, SLOW_ROUNDS);
        for round in 0..=REPORT_LIFETIME_ROUNDS {
            assert!(lag.outruns(PEER));
            lag.set_complete_until(0, round);
            lag.end_round(&[]);
        }
        assert!(!lag.outruns(PEER));
    }
}
