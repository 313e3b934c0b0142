//! The in-sync replica set (ISR) of one Raft group, as its leader decides it during one term.
//!
//! Lives on: the shard that leads the group. Synchronous; `isr_monitor.rs` calls [`Isr::check`]
//! every [`CHECK_INTERVAL`]. Time is counted in checks, so a leader that was paused itself does not
//! blame its followers. The ISR does not decide commits: a majority does.
//!
//! A follower joins when it is reachable and has responded since it left, has everything that was
//! committed then and everything that was committed a second ago, and lags by no more than the byte
//! bound. It leaves for one of the reasons in [`Departure`]. `docs/operate/health.md` states the
//! rule for operators.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_group::{FollowerLag, GroupLag, ReplicaId, Term};
use runtime::Mutant;

/// The time between two checks.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A follower joins only if it was caught up at most this many checks ago.
const JOIN_CHECKS: u64 = 10;
/// The lower limit for `replica.lag.time.max.ms`, in checks.
const LAG_CHECKS_MIN: u64 = 5;
/// Checks without any response after which a follower over the byte bound is dropped. Producers
/// wait that long, which must stay below a second.
const SILENT_CHECKS: u64 = 8;
/// Checks without progress after which a follower that does respond is considered stalled.
const STALLED_CHECKS: u64 = 20;
/// A follower's score rises by one for each check at which producers wait for it alone, and falls
/// by [`SLOW_SCORE_DECAY`] otherwise. It therefore grows only while the follower costs producers
/// more than two thirds of their time; at this score the follower is dropped.
const SLOW_SCORE_MAX: u32 = 30;
const SLOW_SCORE_DECAY: u32 = 2;

/// How far an in-sync follower may lag.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LagBounds {
    /// `replica.lag.time.max.ms`.
    pub time: Duration,
    /// `millrace.replica.lag.max.bytes`.
    pub bytes: u64,
}

impl LagBounds {
    fn checks(&self) -> u64 {
        let checks = self.time.as_millis() / CHECK_INTERVAL.as_millis();
        u64::try_from(checks).unwrap_or(u64::MAX).max(LAG_CHECKS_MIN)
    }
}

/// Why a follower left the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Departure {
    #[error("its node is down or disconnected")]
    Unreachable,
    #[error("it needs entries that are no longer in the leader's log")]
    NeedsSnapshot,
    #[error("it has acknowledged nothing to the new leader")]
    Unconfirmed,
    #[error("it has not caught up within replica.lag.time.max.ms")]
    Late,
    #[error("it lags by more than millrace.replica.lag.max.bytes and makes no progress")]
    Stalled,
    #[error("it is much slower than the other replicas")]
    Slow,
}

/// A change of the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IsrChange {
    Joined(ReplicaId),
    Left(ReplicaId, Departure),
}

/// What the leader remembers of one follower. Times are check numbers.
#[derive(Debug, Default)]
struct Follower {
    /// Like `caught_up_at`, but kept while the follower is excluded.
    reached_at: u64,
    in_sync: bool,
    matched: u64,
    /// The commit index at `target_at`: on reaching it, the follower was caught up as of then.
    target: u64,
    target_at: u64,
    caught_up_at: Option<u64>,
    /// When it last acknowledged new entries, or lacked none.
    progressed_at: u64,
    responded_at: u64,
    /// The Raft tick of its last response, as of the previous check.
    response_tick: Option<u64>,
    /// It has not responded since it was excluded, so `matched` may be from an earlier process.
    is_unheard: bool,
    slow_score: u32,
}

impl Follower {
    fn observe(&mut self, lag: &FollowerLag, committed: u64, now: u64) {
        let matched = lag.matched.0;
        if matched > self.matched || matched >= committed {
            self.progressed_at = now;
        }
        if matched > self.matched || lag.responded_at > self.response_tick {
            (self.responded_at, self.is_unheard) = (now, false);
        }
        (self.matched, self.response_tick) = (matched, lag.responded_at);
        if matched >= self.target {
            self.caught_up_at = Some(if matched >= committed { now } else { self.target_at });
            self.reached_at = self.caught_up_at.unwrap_or(now);
            (self.target, self.target_at) = (committed, now);
        }
        self.slow_score = match lag.is_bottleneck {
            true => self.slow_score + 1,
            false => self.slow_score.saturating_sub(SLOW_SCORE_DECAY),
        };
    }

    fn departure(&self, lag: &FollowerLag, bounds: LagBounds, now: u64) -> Option<Departure> {
        let is_stalled =
            now - self.responded_at >= SILENT_CHECKS || now - self.progressed_at >= STALLED_CHECKS;
        if lag.needs_snapshot {
            Some(Departure::NeedsSnapshot)
        } else if self.matched == 0 && now >= STALLED_CHECKS {
            Some(Departure::Unconfirmed)
        } else if now - self.caught_up_at.unwrap_or(0) > bounds.checks() {
            Some(Departure::Late)
        } else if is_stalled && lag.bytes.is_some_and(|bytes| bytes > bounds.bytes) {
            Some(Departure::Stalled)
        } else {
            (self.slow_score >= SLOW_SCORE_MAX).then_some(Departure::Slow)
        }
    }

    fn may_join(&self, lag: &FollowerLag, bounds: LagBounds, now: u64) -> bool {
        if Mutant::IsrJoinedEarly.is_on() {
            return true;
        }
        self.caught_up_at.is_some_and(|at| now - at <= JOIN_CHECKS.min(bounds.checks()))
            && lag.bytes.is_some_and(|bytes| bytes <= bounds.bytes)
            && !lag.needs_snapshot
            && !self.is_unheard
    }

    /// Forgets earlier progress: to join, the follower must first respond, and reach `committed`.
    fn exclude(&mut self, committed: u64, now: u64) {
        self.is_unheard = true;
        (self.in_sync, self.caught_up_at, self.slow_score) = (false, None, 0);
        (self.target, self.target_at) = (committed, now);
    }
}

/// The ISR of one group in one term, without the leader.
#[derive(Debug)]
pub(crate) struct Isr {
    term: Term,
    checks: u64,
    followers: BTreeMap<ReplicaId, Follower>,
}

impl Isr {
    /// The ISR of a new leader: the members of its predecessor's ISR, and followers that already
    /// have everything committed. Either kind counts only if it is reachable, as in a check.
    pub fn new(
        lag: &GroupLag,
        was_in_sync: impl Fn(ReplicaId) -> bool,
        is_reachable: impl Fn(ReplicaId) -> bool,
    ) -> Isr {
        let follower = |follower: &FollowerLag| {
            let is_current = follower.matched >= lag.committed || was_in_sync(follower.replica);
            let in_sync = is_current && is_reachable(follower.replica);
            (follower.replica, Follower { in_sync, target: lag.committed.0, ..Follower::default() })
        };
        Isr { term: lag.term, checks: 0, followers: lag.followers.iter().map(follower).collect() }
    }

    pub fn term(&self) -> Term {
        self.term
    }

    /// The followers that are in sync.
    pub fn followers(&self) -> impl Iterator<Item = ReplicaId> {
        self.followers.iter().filter(|(_, it)| it.in_sync).map(|(replica, _)| *replica)
    }

    /// The time since a follower last had everything committed, within this term.
    pub fn lag_time(&self, replica: ReplicaId) -> Duration {
        let checks = self.followers.get(&replica).map_or(0, |it| self.checks - it.reached_at);
        CHECK_INTERVAL * u32::try_from(checks).unwrap_or(u32::MAX)
    }

    /// Applies the rule to the followers' current lag.
    pub fn check(
        &mut self,
        group: &GroupLag,
        bounds: LagBounds,
        is_reachable: impl Fn(ReplicaId) -> bool,
    ) -> Vec<IsrChange> {
        self.checks += 1;
        let (now, committed) = (self.checks, group.committed.0);
        let mut changes = Vec::new();
        for lag in &group.followers {
            let Some(follower) = self.followers.get_mut(&lag.replica) else { continue };
            follower.observe(lag, committed, now);
            let departure = match is_reachable(lag.replica) {
                false => Some(Departure::Unreachable),
                true if follower.in_sync => follower.departure(lag, bounds, now),
                true => None,
            };
            if let Some(reason) = departure {
                changes.extend(follower.in_sync.then_some(IsrChange::Left(lag.replica, reason)));
                follower.exclude(committed, now);
            } else if !follower.in_sync && follower.may_join(lag, bounds, now) {
                follower.in_sync = true;
                changes.push(IsrChange::Joined(lag.replica));
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use raft_group::RaftIndex;

    use super::*;

    const REPLICA: ReplicaId = ReplicaId(3);
    /// Entries count as one byte each.
    const BOUNDS: LagBounds = LagBounds { time: Duration::from_secs(30), bytes: 100 };

    /// A leader with one observed follower.
    struct Leader {
        isr: Isr,
        committed: u64,
        follower: FollowerLag,
        is_reachable: bool,
        responds: bool,
    }

    impl Leader {
        fn elected(committed: u64, matched: u64, was_in_sync: bool) -> Leader {
            let follower = FollowerLag {
                replica: REPLICA,
                matched: RaftIndex(matched),
                bytes: None,
                needs_snapshot: false,
                responded_at: None,
                is_bottleneck: false,
            };
            let isr = Isr::new(&report(committed, follower), |_| was_in_sync, |_| true);
            Leader { isr, committed, follower, is_reachable: true, responds: true }
        }

        fn in_sync() -> Leader {
            Leader::elected(10, 10, true)
        }

        /// One check, after the leader has committed and the follower acknowledged more entries.
        fn step(&mut self, committed: u64, acknowledged: u64) -> Option<IsrChange> {
            self.committed += committed;
            if self.responds {
                self.follower.responded_at = Some(self.isr.checks);
            }
            self.follower.matched.0 = self.committed.min(self.follower.matched.0 + acknowledged);
            let lag = report(self.committed, self.follower);
            self.isr.check(&lag, BOUNDS, |_| self.is_reachable).pop()
        }

        /// The first change within 1,000 equal steps, and the number of its step.
        fn run(&mut self, committed: u64, acknowledged: u64) -> Option<(u64, IsrChange)> {
            (1..=1000).find_map(|step| Some((step, self.step(committed, acknowledged)?)))
        }

        /// A saturating producer; the majority could take `majority` entries per check.
        fn saturate(&mut self, majority: u64, follower: u64) -> Option<IsrChange> {
            (0..1000).find_map(|_| {
                let waits = self.committed - self.follower.matched.0 > BOUNDS.bytes;
                self.follower.is_bottleneck = waits;
                self.step(if waits { 0 } else { majority }, follower)
            })
        }
    }

    fn report(committed: u64, follower: FollowerLag) -> GroupLag {
        let bytes = (follower.matched.0 > 0).then(|| committed - follower.matched.0);
        let followers = vec![FollowerLag { bytes, ..follower }];
        GroupLag { term: Term(2), committed: RaftIndex(committed), followers, waits: 0 }
    }

    fn left(reason: Departure) -> IsrChange {
        IsrChange::Left(REPLICA, reason)
    }

    #[test]
    fn a_restarted_follower_rejoins_only_when_it_has_what_it_missed() {
        let mut leader = Leader::in_sync();
        leader.is_reachable = false;
        assert_eq!(leader.step(0, 0), Some(left(Departure::Unreachable)));
        assert_eq!(leader.step(50, 0), None);
        leader.is_reachable = true;
        assert_eq!(leader.run(0, 10), Some((5, IsrChange::Joined(REPLICA))));
    }

    #[test]
    fn a_follower_of_an_idle_group_rejoins_only_when_it_has_responded() {
        let mut leader = Leader::in_sync();
        leader.is_reachable = false;
        assert_eq!(leader.step(0, 0), Some(left(Departure::Unreachable)));
        (leader.is_reachable, leader.responds) = (true, false);
        assert_eq!(leader.run(0, 0), None);
        leader.responds = true;
        assert_eq!(leader.step(0, 0), Some(IsrChange::Joined(REPLICA)));
    }

    #[test]
    fn a_follower_that_trails_a_steady_load_slightly_joins_and_stays() {
        let mut leader = Leader::elected(50, 20, false);
        assert_eq!(leader.run(10, 10), Some((3, IsrChange::Joined(REPLICA))));
        assert_eq!(leader.run(10, 10), None);
    }

    #[test]
    fn a_follower_that_trails_by_seconds_or_by_too_many_bytes_does_not_join() {
        assert_eq!(Leader::elected(50, 20, false).run(1, 1), None);
        assert_eq!(Leader::elected(500, 20, false).run(400, 400), None);
    }

    #[test]
    fn a_new_leader_inherits_the_isr_and_adds_only_followers_that_have_everything() {
        let members = |leader: Leader| leader.isr.followers().count();
        assert_eq!(members(Leader::elected(10, 0, true)), 1);
        assert_eq!(members(Leader::elected(10, 10, false)), 1);
        assert_eq!(members(Leader::elected(10, 9, false)), 0);
        let unconfirmed = (STALLED_CHECKS, left(Departure::Unconfirmed));
        assert_eq!(Leader::elected(10, 0, true).run(0, 0), Some(unconfirmed));
    }

    #[test]
    fn a_new_leader_leaves_out_an_unreachable_follower_that_has_everything() {
        let lag = report(10, Leader::in_sync().follower);
        assert_eq!(Isr::new(&lag, |_| true, |_| false).followers().count(), 0);
    }

    #[test]
    fn a_follower_that_needs_a_snapshot_leaves_at_once() {
        let mut leader = Leader::in_sync();
        leader.follower.needs_snapshot = true;
        assert_eq!(leader.step(1, 0), Some(left(Departure::NeedsSnapshot)));
    }

    #[test]
    fn a_follower_within_the_byte_bound_leaves_after_the_configured_lag_time() {
        let mut leader = Leader::in_sync();
        assert_eq!(leader.run(0, 0), None, "an idle group");
        assert_eq!(leader.step(1, 0), None);
        assert_eq!(leader.run(0, 0), Some((300, left(Departure::Late))));
    }

    #[test]
    fn a_stalled_follower_leaves_without_delaying_a_moderate_load() {
        assert_eq!(Leader::in_sync().run(2, 0), Some((51, left(Departure::Stalled))));
    }

    #[test]
    fn a_silent_follower_delays_a_heavy_load_for_less_time_than_one_that_responds() {
        let stalled = left(Departure::Stalled);
        let mut leader = Leader::in_sync();
        leader.step(0, 0);
        assert_eq!(leader.run(200, 0), Some((STALLED_CHECKS, stalled)));
        let mut leader = Leader::in_sync();
        leader.step(0, 0);
        leader.responds = false;
        assert_eq!(leader.run(200, 0), Some((SILENT_CHECKS, stalled)));
    }

    #[test]
    fn under_saturation_a_follower_of_half_the_speed_stays_and_one_of_a_tenth_leaves() {
        assert_eq!(Leader::in_sync().saturate(100, 50), None);
        let mut leader = Leader::in_sync();
        assert_eq!(leader.saturate(100, 10), Some(left(Departure::Slow)));
        leader.follower.is_bottleneck = false;
        assert_eq!(leader.run(100, 10), None, "it stays out while the load lasts");
    }
}
