//! Decides when a connection of this shard moves, and hands it to its new shard.
//!
//! A connection follows its traffic ([`ShardAffinity`]) unless that would pile the socket and TLS
//! work of many clients on one core: a busy shard gets no connections, and a saturated one returns
//! them one by one to the shards that accepted them.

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
    /// Between the previous sample and this one.
    percent: u32,
}

impl MovePolicy {
    /// Counts a request that is mostly for `owner` on a connection of shard `here`, and asks for a
    /// move if one is due. `busy` returns the CPU time that a shard has used so far.
    pub fn record(
        &self,
        affinity: &mut ShardAffinity,
        (here, owner): (ShardId, Option<ShardId>),
        now: Instant,
        busy: impl Fn(ShardId) -> Duration,
    ) {
        let Some(earned) = affinity.record(owner, now) else { return };
        let percent = |shard| self.busy_percent(shard, now, &busy);
        if earned != here {
            if percent(earned) <= TARGET_BUSY_PERCENT_MAX {
                affinity.request_move(here, earned, now);
            }
        } else if let Some(home) = affinity.home().filter(|home| *home != here)
            && percent(here) >= SATURATED_PERCENT_MIN
            && percent(home) <= TARGET_BUSY_PERCENT_MAX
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
    ) -> u32 {
        let mut samples = self.samples.borrow_mut();
        let first = || Sample { at: now, busy: busy(shard), percent: 0 };
        let last = samples.entry(shard).or_insert_with(first);
        let elapsed = now.saturating_duration_since(last.at);
        if elapsed >= SAMPLE_INTERVAL {
            let busy = busy(shard);
            let percent = 100.0 * busy.saturating_sub(last.busy).div_duration_f64(elapsed);
            *last = Sample { at: now, busy, percent: percent as u32 };
        }
        last.percent
    }
}

/// Sends a connection to shard `to`, with what this layer knows about it. Its fetch session follows
/// with its next fetch, and quota buckets belong to the node.
pub fn transfer(shard: &Rc<ApiShard>, to: ShardId, connection: MovingConnection) {
    let id = connection.id();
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
            policy.record(affinity, (here, Some(OWNER)), Instant::from_nanos(ms * 1_000_000), busy);
            if affinity.destination().is_some() {
                break;
            }
        }
        let to = affinity.destination();
        affinity.reset();
        to
    }

    #[test]
    fn a_shard_that_is_known_to_be_busy_gets_no_connection() {
        for (percent, expected) in [(50, Some(OWNER)), (70, None)] {
            let policy = MovePolicy::default();
            let new =
                |millis| sent_to(&policy, &mut ShardAffinity::default(), HOME, percent, millis);
            assert_eq!(new(0..10), Some(OWNER));
            assert_eq!(new(1_000..2_000), expected);
        }
    }

    #[test]
    fn a_saturated_shard_returns_one_connection_per_interval() {
        let mut moved = ShardAffinity::default();
        sent_to(&MovePolicy::default(), &mut moved, HOME, 0, 0..10);
        assert_eq!(sent_to(&MovePolicy::default(), &mut { moved }, OWNER, 80, 10..2_000), None);
        let policy = MovePolicy::default();
        assert_eq!(sent_to(&policy, &mut { moved }, OWNER, 95, 10..300), Some(HOME));
        assert_eq!(sent_to(&policy, &mut { moved }, OWNER, 95, 300..500), None);
        assert_eq!(sent_to(&policy, &mut { moved }, OWNER, 95, 500..600), Some(HOME));
        let accepted_here = &mut ShardAffinity::default();
        assert_eq!(sent_to(&policy, accepted_here, OWNER, 95, 600..2_000), None);
    }
}
