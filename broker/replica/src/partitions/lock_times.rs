//! What the holders of a partition's append lock have waited for, for the flight recorder.
//!
//! Lives on: the shard that owns the partition. The totals only grow, so a batch that queues for
//! the lock learns the causes of its wait from their difference. Only the lock's holder writes.

use std::cell::Cell;

use runtime::recorder::AppendWaits;
use runtime::time::Instant;

/// What a holder of the lock waits for.
#[derive(Clone, Copy)]
pub(crate) enum LockWait {
    /// The validation of its batch, which has this size.
    Validation(usize),
    /// Room in the log.
    Backlog,
    /// Room in the log, while the follower with this node id lags.
    Follower(i32),
}

/// The sums of all waits up to some time.
#[derive(Clone, Copy, Default)]
pub(crate) struct LockTotals {
    validation_ns: u64,
    backlog_ns: u64,
    follower_ns: u64,
    /// The size of the last batch whose validation was waited for.
    validated_bytes: usize,
    /// The last follower that was waited for.
    follower: Option<i32>,
}

impl LockTotals {
    /// The waits of a batch, from the totals when it was queued, got the lock, and was done.
    pub fn waits_between(queued: LockTotals, locked: LockTotals, done: LockTotals) -> AppendWaits {
        // The totals restart if the partition is replaced meanwhile.
        let follower_ns = done.follower_ns.saturating_sub(queued.follower_ns);
        AppendWaits {
            transaction_ns: 0,
            validation_ns: done.validation_ns.saturating_sub(locked.validation_ns),
            earlier_batch_ns: locked.validation_ns.saturating_sub(queued.validation_ns),
            earlier_batch_bytes: locked.validated_bytes,
            backlog_ns: done.backlog_ns.saturating_sub(queued.backlog_ns),
            follower_ns,
            follower: done.follower.filter(|_| follower_ns > 0),
        }
    }
}

/// The waits of one partition's lock holders.
#[derive(Default)]
pub(crate) struct LockTimes {
    ended: Cell<LockTotals>,
    current: Cell<Option<(LockWait, Instant)>>,
}

impl LockTimes {
    /// Ends the current wait, if any, and begins `next`.
    pub fn switch(&self, next: Option<LockWait>, now: Instant) {
        self.ended.set(self.totals(now));
        self.current.set(next.map(|wait| (wait, now)));
    }

    /// The totals, including the current wait so far.
    pub fn totals(&self, now: Instant) -> LockTotals {
        let mut totals = self.ended.get();
        let Some((wait, began)) = self.current.get() else { return totals };
        let ns = (now - began).as_nanos() as u64;
        match wait {
            LockWait::Validation(bytes) => {
                totals.validation_ns += ns;
                totals.validated_bytes = bytes;
            }
            LockWait::Backlog => totals.backlog_ns += ns,
            LockWait::Follower(node) => {
                totals.follower_ns += ns;
                totals.follower = Some(node);
            }
        }
        totals
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queued_batch_gets_the_causes_of_the_holders_for_the_time_that_it_waited() {
        let (times, at) = (LockTimes::default(), Instant::from_nanos);
        times.switch(Some(LockWait::Validation(5_000)), at(0));
        let queued = times.totals(at(30));
        times.switch(Some(LockWait::Follower(3)), at(100));
        times.switch(None, at(120));
        let locked = times.totals(at(125));
        times.switch(Some(LockWait::Validation(9)), at(125));
        times.switch(Some(LockWait::Backlog), at(130));

        let expected = AppendWaits {
            transaction_ns: 0,
            validation_ns: 5,
            earlier_batch_ns: 70,
            earlier_batch_bytes: 5_000,
            backlog_ns: 10,
            follower_ns: 20,
            follower: Some(3),
        };
        assert_eq!(LockTotals::waits_between(queued, locked, times.totals(at(140))), expected);
    }
}
