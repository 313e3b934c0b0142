//! Decides when a copy may continue past a range that is corrupt on its source and available
//! nowhere else.
//!
//! Lives on: the shard that receives the copy. The range is stored as missing (`writer.rs`),
//! never as a gap, and is queued for repair.
//!
//! Catch-up skips at once: its Raft group may have no majority without this replica, and no other
//! copy is deleted. A reassignment ends with the deletion of the old replicas, so it first gives
//! the disk and the other replicas time to produce the batches (`SkipDelay`). One that only
//! removes replicas copies nothing, and gives the same time to the repair of those that remain.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use context::Images;
use metadata::PartitionId;
use replica::{Partition, ReplicaShard};
use runtime::time::Instant;

use crate::repair::Repairer;

/// How long a reassignment retries when every live replica reports corruption.
const CONFIRMED_DELAY: Duration = Duration::from_secs(3);
/// The same while a live replica has not responded; it may be starting or catching up.
const UNCONFIRMED_DELAY: Duration = Duration::from_secs(30);

/// Since when the reassignment of one partition has been blocked by corruption.
#[derive(Clone, Copy, Debug)]
struct SkipDelay {
    since: Instant,
}

impl SkipDelay {
    /// An offline replica may have the records, so the delay runs only while there is none.
    fn allows_skip(&mut self, is_confirmed: bool, has_offline_replica: bool, now: Instant) -> bool {
        if has_offline_replica {
            self.since = now;
        }
        let delay = if is_confirmed { CONFIRMED_DELAY } else { UNCONFIRMED_DELAY };
        now.saturating_duration_since(self.since) >= delay
    }
}

/// The replicas whose reassignment has run into corruption.
pub(crate) struct SkipDelays {
    delays: RefCell<BTreeMap<PartitionId, SkipDelay>>,
    images: Images,
}

impl SkipDelays {
    pub(crate) fn new(replicas: &ReplicaShard) -> Rc<SkipDelays> {
        Rc::new(SkipDelays { delays: RefCell::default(), images: replicas.images.clone() })
    }

    /// Whether the copy of `partition` may skip a corrupt range now.
    pub(crate) fn may_skip(&self, partition: &Partition, is_confirmed: bool) -> bool {
        if !partition.state().is_adding() {
            return true;
        }
        let now = Instant::now();
        let mut delays = self.delays.borrow_mut();
        let delay = delays.entry(partition.id).or_insert_with(|| {
            tracing::warn!(
                partition = partition.name(),
                "reassignment waits: the source is corrupt and no other replica has the records"
            );
            SkipDelay { since: now }
        });
        delay.allows_skip(is_confirmed, self.images.current().offline.affects(partition.id), now)
    }

    /// Whether a reassignment may remove the other replicas although this one is corrupt. The
    /// delay runs only while its repair is stuck.
    pub(crate) fn may_shrink(&self, partition: &Partition, repairer: &Repairer) -> bool {
        let now = Instant::now();
        let mut delays = self.delays.borrow_mut();
        let delay = delays.entry(partition.id).or_insert_with(|| {
            tracing::warn!(
                partition = partition.name(),
                "reassignment waits: a replica that remains is corrupt and must be repaired first"
            );
            // A valid replica may have returned since the last attempt.
            repairer.retry_now(partition.id);
            SkipDelay { since: now }
        });
        let restarts =
            !repairer.is_stuck(partition.id) || self.images.current().offline.affects(partition.id);
        delay.allows_skip(false, restarts, now)
    }

    /// Forgets the partitions that `keep` rejects.
    pub(crate) fn retain(&self, keep: impl Fn(PartitionId) -> bool) {
        self.delays.borrow_mut().retain(|id, _| keep(*id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reassignment_waits_longer_while_a_live_replica_has_not_responded() {
        let since = Instant::now();
        let passed = |after| {
            [true, false].map(|it| SkipDelay { since }.allows_skip(it, false, since + after))
        };
        assert_eq!(passed(Duration::ZERO), [false, false]);
        assert_eq!(passed(CONFIRMED_DELAY), [true, false]);
        assert_eq!(passed(UNCONFIRMED_DELAY), [true, true]);
    }

    #[test]
    fn a_reassignment_skips_nothing_while_a_replica_is_offline_or_has_just_returned() {
        let mut delay = SkipDelay { since: Instant::now() };
        let much_later = delay.since + 10 * UNCONFIRMED_DELAY;
        assert!(!delay.allows_skip(false, true, much_later));
        assert!(!delay.allows_skip(true, false, much_later + CONFIRMED_DELAY / 2));
        assert!(delay.allows_skip(true, false, much_later + CONFIRMED_DELAY));
    }
}
