//! Decides when a connection of this shard moves, and hands it to its new shard.
//!
//! A connection follows its traffic ([`ShardAffinity`]) unless that would pile the socket and TLS
//! work of many clients on one core: a busy shard gets no connections, and a saturated one returns
//! them one by one to the shards that accepted them. Slow readers stay on those shards too, or
//! their unsent responses would fill the memory share of one shard.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use runtime::shards::ShardId;
use runtime::time::Instant;
use server::{MovingConnection, ShardAffinity};

use crate::shard::ApiShard;

/// A shard that uses more of its CPU gets no connections.
const TARGET_BUSY_PERCENT_MAX: u32 = 60;
/// A shard that uses this much of its CPU returns connections.
const SATURATED_PERCENT_MIN: u32 = 90;
/// Reading a shard's CPU time is a system call, so it is done at most this often.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// An average over a longer time says little about the present.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(5);

/// One request that writes or reads partitions.
#[derive(Clone, Copy)]
pub struct Traffic {
    /// The shard of its connection.
    pub here: ShardId,
    /// The shard that owns most of its partitions.
    pub owner: Option<ShardId>,
    /// Its client has lately kept responses waiting.
    pub is_slow: bool,
}

/// What one shard knows about the load of all shards.
#[derive(Default)]
pub struct MovePolicy {
    samples: RefCell<BTreeMap<ShardId, Sample>>,
    /// When this shard last returned a connection.
    returned: Cell<Option<Instant>>,
}

#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    busy: Duration,
    /// Between the previous sample and this one, unless there was no recent one.
    percent: Option<u32>,
}

impl MovePolicy {
    /// Counts a request and asks for a move if one is due.
    /// `busy` returns the CPU time that a shard has used so far.
    pub fn record(
        &self,
        affinity: &mut ShardAffinity,
        Traffic { here, owner, is_slow }: Traffic,
        now: Instant,
        busy: impl Fn(ShardId) -> Duration,
    ) {
        let Some(earned) = affinity.record(owner, now) else { return };
        let percent = |shard| self.busy_percent(shard, now, &busy);
        let has_room = |shard| percent(shard).is_some_and(|it| it <= TARGET_BUSY_PERCENT_MAX);
        let home = affinity.home().filter(|home| *home != here);
        if is_slow {
            home.into_iter().for_each(|home| affinity.request_move(here, home, now));
        } else if earned != here {
            if has_room(earned) {
                affinity.request_move(here, earned, now);
            }
        } else if let Some(home) = home
            && percent(here).is_some_and(|it| it >= SATURATED_PERCENT_MIN)
            && has_room(home)
            && self.returned.get().is_none_or(|at| now >= at + SAMPLE_INTERVAL)
        {
            self.returned.set(Some(now));
            affinity.request_move(here, home, now);
        }
    }

    fn busy_percent(
        &self,
        shard: ShardId,
        now: Instant,
        busy: impl Fn(ShardId) -> Duration,
    ) -> Option<u32> {
        let mut samples = self.samples.borrow_mut();
        let first = || Sample { at: now, busy: busy(shard), percent: None };
        let last = samples.entry(shard).or_insert_with(first);
        let elapsed = now.saturating_duration_since(last.at);
        if elapsed >= SAMPLE_INTERVAL {
            let busy = busy(shard);
            let percent = 100.0 * busy.saturating_sub(last.busy).div_duration_f64(elapsed);
            *last = Sample {
                at: now,
                busy,
                percent: (elapsed <= SAMPLE_AGE_MAX).then_some(percent as u32),
            };
        }
        last.percent
    }
}

/// Sends a connection to shard `to`, with what this layer knows about it. Its fetch session follows
/// with its next fetch, and quota buckets belong to the node.
pub fn transfer(shard: &Rc<ApiShard>, to: ShardId, connection: MovingConnection) {
    let id = connection.id();
    shard.forget_last_fetch(id);
    shard.replicas.claims.forget_connection(id.0);
    let (has_share_session, is_counted) =
        (shard.share.connection_left(id.0), shard.quotas.left(id));
    shard.send_to(to, move |there| {
        let is_adopted = there.server.borrow().as_ref().is_some_and(|it| it.adopt(connection));
        if has_share_session {
            there.share.connection_arrived(id.0);
        }
        if !is_adopted {
            there.share.connection_closed(id.0);
        } else if is_counted {
            there.quotas.arrived(id);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOME: ShardId = ShardId(0);
    const OWNER: ShardId = ShardId(1);

    /// A connection on shard `here` that sends a request for `OWNER` every millisecond of `millis`,
    /// while `OWNER` is `percent` busy and `HOME` is idle. Returns the shard that it is sent to.
    fn sent_to(
        policy: &MovePolicy,
        affinity: &mut ShardAffinity,
        here: ShardId,
        percent: u64,
        millis: std::ops::Range<u64>,
    ) -> Option<ShardId> {
        for ms in millis {
            let busy =
                |shard: ShardId| Duration::from_micros(10 * ms * percent * u64::from(shard.0));
            let traffic = Traffic { here, owner: Some(OWNER), is_slow: false };
            policy.record(affinity, traffic, Instant::from_nanos(ms * 1_000_000), busy);
            if affinity.destination().is_some() {
                break;
            }
        }
        let to = affinity.destination();
        affinity.reset();
        to
    }

    #[test]
    fn a_connection_moves_only_to_a_shard_that_is_known_to_have_room() {
        for (percent, expected) in [(50, Some(OWNER)), (70, None)] {
            let policy = MovePolicy::default();
            let new =
                |millis| sent_to(&policy, &mut ShardAffinity::default(), HOME, percent, millis);
            assert_eq!(new(0..200), None);
            assert_eq!(new(200..1_000), expected);
            assert_eq!(new(60_000..60_200), None, "the last sample is too old");
        }
    }

    /// The state of a connection that has moved from `HOME` to `OWNER`.
    fn moved() -> ShardAffinity {
        let mut moved = ShardAffinity::default();
        assert_eq!(sent_to(&MovePolicy::default(), &mut moved, HOME, 0, 0..1_000), Some(OWNER));
        moved
    }

    #[test]
    fn a_saturated_shard_returns_one_connection_per_interval() {
        assert_eq!(sent_to(&MovePolicy::default(), &mut moved(), OWNER, 80, 1_000..3_000), None);
        let policy = MovePolicy::default();
        assert_eq!(sent_to(&policy, &mut moved(), OWNER, 95, 1_000..1_600), Some(HOME));
        assert_eq!(sent_to(&policy, &mut moved(), OWNER, 95, 1_600..1_750), None);
        assert_eq!(sent_to(&policy, &mut moved(), OWNER, 95, 1_750..1_850), Some(HOME));
        let accepted_here = &mut ShardAffinity::default();
        assert_eq!(sent_to(&policy, accepted_here, OWNER, 95, 1_850..3_000), None);
    }

    #[test]
    fn a_slow_reader_returns_to_the_shard_that_accepted_it_and_stays_there() {
        for (here, expected) in [(OWNER, Some(HOME)), (HOME, None)] {
            let (policy, mut affinity) = (MovePolicy::default(), moved());
            for ms in 1_000..2_000 {
                let traffic = Traffic { here, owner: Some(OWNER), is_slow: true };
                let now = Instant::from_nanos(ms * 1_000_000);
                policy.record(&mut affinity, traffic, now, |_| Duration::ZERO);
            }
            assert_eq!(affinity.destination(), expected);
        }
    }
}
