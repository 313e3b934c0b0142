//! Decides how many bytes a drive may have in flight, from the latency of small commits.
//!
//! Without small commits the budget is open. While they flow it is limited: it shrinks when a commit
//! beside other work misses the goal, and grows when one meets it. The goal is a multiple of the
//! floor, which is the latency on the idle drive, so no drive needs calibration.
//!
//! Invariant: `BYTES_MIN <= limited_bytes <= OPEN_BYTES`.

use std::time::Duration;

use super::floors::Floors;
use super::throughput::Throughput;
use crate::time::Instant;

/// The budget without small commits: 10 ms of a drive with 3 GB/s.
const OPEN_BYTES: u64 = 32 << 20;
const BYTES_MIN: u64 = 64 << 10;
const INITIAL_BYTES: u64 = 256 << 10;
/// What each commit of an ordinary topic adds to the time for which the budget is limited. So 50 a
/// second keep it limited, and a heartbeat costs next to nothing.
const STANDARD_STEP: Duration = Duration::from_millis(20);
/// The most time that such commits save up for a gap between them.
const STANDARD_HOLD_MAX: Duration = Duration::from_millis(500);
/// A latency topic counts as in use for this long after a commit.
const LATENCY_HOLD: Duration = Duration::from_secs(60);
/// More hits in a row show that the budget is far too small. One fast commit shows nothing: it may
/// have fallen between two pieces.
const HITS_SETTLED_MAX: u32 = 64;
/// Work that the drive completes in this many floors cannot make a commit miss the goal.
const HARMLESS_FLOORS: u32 = 2;
/// See [`Budget::goal`].
const ALLOWANCE_MAX: Duration = Duration::from_millis(1);

/// The kind of topic that a client's small commit belongs to.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SmallCommit {
    /// It is protected from bulk work in proportion to its rate of commits.
    Standard,
    /// It stays protected between sparse commits.
    Latency,
}

/// What else a drive did during a commit.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Contention {
    Idle,
    /// Queued operations ran, and the budget delayed none of them.
    Light,
    /// The budget delayed or split an operation.
    Saturated,
}

pub(super) struct Budget {
    pub throughput: Throughput,
    limited_bytes: u64,
    /// `None` while the budget is open.
    limited_until: Option<Instant>,
    floors: Floors,
    last_latency: Duration,
    /// The size of the latest large commit; it decays with each small one.
    large_commit_bytes: u64,
    /// The commits in a row that have met the goal beside other work.
    hits: u32,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget {
            throughput: Throughput::default(),
            limited_bytes: INITIAL_BYTES,
            limited_until: None,
            floors: Floors::default(),
            last_latency: Duration::ZERO,
            large_commit_bytes: 0,
            hits: 0,
        }
    }
}

impl Budget {
    pub fn bytes(&self) -> u64 {
        match self.is_limited() {
            // Each byte of a large commit is flushed later. With smaller pieces the commits, which
            // never wait, would outrun the flushes.
            true => self.limited_bytes.max(2 * self.large_commit_bytes).min(OPEN_BYTES),
            false => OPEN_BYTES,
        }
    }

    pub fn is_limited(&self) -> bool {
        self.limited_until.is_some()
    }

    pub fn floor(&self) -> Option<Duration> {
        self.floors.lowest()
    }

    /// Limits the budget, because a client has waited for a small commit.
    pub fn limit(&mut self, now: Instant, commit: SmallCommit) {
        let until = self.limited_until.map_or(now, |until| until.max(now));
        let extended = match commit {
            // A client that waits for each response cannot commit again any sooner.
            SmallCommit::Standard => {
                (until + STANDARD_STEP + self.last_latency).min(now + STANDARD_HOLD_MAX)
            }
            SmallCommit::Latency => now + LATENCY_HOLD,
        };
        self.limited_until = Some(until.max(extended));
    }

    /// Opens the budget if small commits have ceased.
    pub fn advance(&mut self, now: Instant) {
        self.limited_until.take_if(|until| *until <= now);
    }

    pub fn observe_large_commit(&mut self, bytes: u64) {
        self.large_commit_bytes = self.large_commit_bytes.max(bytes);
    }

    /// Learns from the latency of a small commit, which was one of `commits` at once. About one in
    /// nine misses the goal once the budget has settled, because a miss weighs eight times as much.
    pub fn observe(&mut self, latency: Duration, commits: u64, contention: Contention) {
        self.last_latency = latency;
        let floor = self.floors.observe(latency, commits, contention == Contention::Idle);

        let is_raised = 2 * self.large_commit_bytes > self.limited_bytes;
        self.large_commit_bytes /= 2;
        if contention == Contention::Idle || self.limited_until.is_none() || is_raised {
            return;
        }

        let bytes = self.limited_bytes;
        let is_hit = latency <= Budget::goal(floor);
        self.hits = if is_hit { self.hits.saturating_add(1) } else { 0 };
        if is_hit {
            if contention == Contention::Saturated {
                let step = if self.hits > HITS_SETTLED_MAX { bytes / 16 } else { bytes / 128 };
                self.limited_bytes = OPEN_BYTES.min(bytes + step);
            }
        } else if bytes > BYTES_MIN {
            self.limited_bytes = BYTES_MIN.max(bytes - bytes / 16);
        } else {
            // The drive itself has become slower, or another program uses it.
            self.floors.raise(commits);
        }

        let harmless_time = self.floors.lowest().unwrap_or(floor) * HARMLESS_FLOORS;
        let harmless_bytes = self.throughput.bytes_in(harmless_time);
        self.limited_bytes = self.limited_bytes.max(harmless_bytes).min(OPEN_BYTES);
    }

    /// A client also waits for the network and the CPU, so on a fast drive a commit may take more
    /// than three times the floor before the client's latency triples.
    fn goal(floor: Duration) -> Duration {
        3 * floor + ALLOWANCE_MAX.min(3 * floor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant::from_nanos(0);

    /// Commits beside a full budget, on a drive that needs `floor` plus the time for those bytes.
    /// Returns the last latency.
    fn saturate(budget: &mut Budget, floor: Duration, bytes_per_second: f64) -> Duration {
        budget.limit(START, SmallCommit::Latency);
        let mut latency = floor;
        for _ in 0..2_000 {
            latency = floor + Duration::from_secs_f64(budget.bytes() as f64 / bytes_per_second);
            budget.observe(latency, 1, Contention::Saturated);
        }
        latency
    }

    #[test]
    fn the_budget_settles_at_the_goal_on_fast_and_slow_drives() {
        for (floor_us, bytes_per_second) in [(30, 3e9), (300, 3e8), (8_000, 1.5e8)] {
            let (mut budget, floor) = (Budget::default(), Duration::from_micros(floor_us));
            budget.observe(floor, 1, Contention::Idle);
            let latency = saturate(&mut budget, floor, bytes_per_second);
            let ratio = latency.div_duration_f64(Budget::goal(floor));
            assert!((0.9..1.05).contains(&ratio), "{latency:?} on a floor of {floor:?}");
        }
    }

    #[test]
    fn a_drive_that_becomes_slower_is_not_held_at_the_smallest_budget() {
        let mut budget = Budget::default();
        budget.observe(Duration::from_micros(100), 1, Contention::Idle);
        saturate(&mut budget, Duration::from_millis(40), 3e8);
        assert!(budget.bytes() > BYTES_MIN, "{}", budget.bytes());
    }

    #[test]
    fn commits_that_are_slow_beside_each_other_are_compared_with_their_own_floor() {
        let alone = Duration::from_micros(100);
        let mut budget = Budget::default();
        budget.limit(START, SmallCommit::Latency);
        budget.observe(alone, 1, Contention::Idle);
        (0..200).for_each(|_| budget.observe(10 * alone, 16, Contention::Idle));

        (0..200).for_each(|_| budget.observe(11 * alone, 16, Contention::Saturated));
        let grown_bytes = budget.bytes();
        assert!(grown_bytes > INITIAL_BYTES);

        // Bulk work that makes commits overlap cannot set their floor.
        (0..10).for_each(|_| budget.observe(11 * alone, 4, Contention::Saturated));
        assert!(budget.bytes() < grown_bytes);
        assert_eq!(budget.floor(), Some(alone));
    }

    #[test]
    fn large_commits_raise_the_budget_while_they_last() {
        let mut budget = Budget::default();
        budget.limit(START, SmallCommit::Latency);
        budget.observe_large_commit(1 << 20);
        assert_eq!(budget.bytes(), 2 << 20);
        (0..3).for_each(|_| budget.observe(Duration::from_millis(5), 1, Contention::Saturated));
        assert_eq!(budget.bytes(), INITIAL_BYTES);
    }

    #[test]
    fn ordinary_commits_limit_the_budget_in_proportion_to_their_rate() {
        for (gap_ms, limited_ms) in [(1_000, 20), (100, 200), (20, 1_000), (4, 1_000)] {
            let mut budget = Budget::default();
            let is_limited = |ms: &u64| {
                let now = START + Duration::from_millis(*ms);
                if ms.is_multiple_of(gap_ms) {
                    budget.limit(now, SmallCommit::Standard);
                }
                budget.advance(now);
                budget.is_limited()
            };
            assert_eq!((0..1_000).filter(is_limited).count(), limited_ms);
            budget.advance(START + Duration::from_secs(1) + STANDARD_HOLD_MAX);
            assert!(!budget.is_limited());
        }
    }

    #[test]
    fn an_ordinary_commit_does_not_shorten_the_protection_of_a_latency_topic() {
        let mut budget = Budget::default();
        budget.limit(START, SmallCommit::Latency);
        budget.limit(START, SmallCommit::Standard);
        budget.advance(START + LATENCY_HOLD / 2);
        assert!(budget.is_limited());
    }

    #[test]
    fn a_stall_on_an_idle_drive_barely_moves_the_floor() {
        let (mut budget, floor) = (Budget::default(), Duration::from_micros(160));
        budget.observe(floor, 1, Contention::Idle);
        budget.observe(Duration::from_secs(5), 1, Contention::Idle);
        assert_eq!(budget.floor(), Some(Duration::from_micros(170)));
    }

    #[test]
    fn the_budget_opens_when_small_commits_cease_and_does_not_grow_unused() {
        let (mut budget, floor) = (Budget::default(), Duration::from_micros(100));
        assert_eq!(budget.bytes(), OPEN_BYTES);
        budget.limit(START, SmallCommit::Latency);
        (0..1_000).for_each(|_| budget.observe(floor, 1, Contention::Light));
        budget.advance(START + LATENCY_HOLD / 2);
        assert_eq!(budget.bytes(), INITIAL_BYTES);
        budget.advance(START + LATENCY_HOLD);
        assert_eq!(budget.bytes(), OPEN_BYTES);
    }
}
