//! How long a partition may stay sealed, and the backoff before it is sealed again.
//!
//! A last copy round that does not finish, because of a slow disk or an overloaded node, must not
//! block producers. The partition is unsealed after [`SEAL_TIMEOUT`] and then accepts writes for
//! twice as long. Each further seal of the same reassignment may last twice as long as the previous
//! one, up to a factor of [`TIMEOUT_FACTOR_MAX`], so a reassignment on a slow disk also completes. No
//! partition is sealed for more than a third of the time.
//!
//! A new metadata leader does not know of earlier timeouts.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{Image, PartitionId, ReassignmentState};
use runtime::time::Instant;

/// Timeout of the first seal of a reassignment.
const SEAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest factor by which the timeout of a later seal grows.
const TIMEOUT_FACTOR_MAX: u32 = 4;
/// The backoff after unsealing, as a multiple of the seal's timeout.
const BACKOFF_FACTOR: u32 = 2;
/// The minimum timeout of a round of calls, however little is left of the seal.
const ROUND_MIN: Duration = Duration::from_millis(500);

/// The seal timeouts of one reassignment.
#[derive(Clone, Copy, Debug)]
struct Timeouts {
    times: u32,
    backoff_until: Instant,
}

/// Seal deadlines and backoffs, keyed by partition and by the index of the entry that set the seal
/// or began the reassignment.
#[derive(Default)]
pub(super) struct Seals {
    /// When each seal was first seen.
    since: BTreeMap<(PartitionId, u64), Instant>,
    timeouts: BTreeMap<(PartitionId, u64), Timeouts>,
}

impl Seals {
    /// Updates from `image`: forgets reassignments that have ended, and notes new seals.
    pub(super) fn follow(&mut self, image: &Image, now: Instant) {
        let of = |id: &PartitionId| image.reassignment_of(*id);
        self.since.retain(|(id, at), _| {
            of(id).is_some_and(|reassignment| reassignment.sealed == Some(*at))
        });
        self.timeouts
            .retain(|(id, began), _| of(id).is_some_and(|reassignment| reassignment.id == *began));
        for (id, reassignment) in image.reassignments.sealed() {
            if let Some(at) = reassignment.sealed {
                self.since.entry((id, at)).or_insert(now);
            }
        }
    }

    fn longest(&self, id: PartitionId, reassignment: &ReassignmentState) -> Duration {
        let timeouts =
            self.timeouts.get(&(id, reassignment.id)).map_or(0, |timeouts| timeouts.times);
        SEAL_TIMEOUT * 2_u32.saturating_pow(timeouts).min(TIMEOUT_FACTOR_MAX)
    }

    /// When the seal of a reassignment times out; `None` if it is not sealed.
    fn ends(&self, id: PartitionId, reassignment: &ReassignmentState) -> Option<Instant> {
        let since = self.since.get(&(id, reassignment.sealed?))?;
        Some(*since + self.longest(id, reassignment))
    }

    /// Whether the seal of a reassignment has timed out.
    pub(super) fn is_overdue(
        &self,
        id: PartitionId,
        reassignment: &ReassignmentState,
        now: Instant,
    ) -> bool {
        self.ends(id, reassignment).is_some_and(|ends| now > ends)
    }

    /// The timeout for the calls that complete the `sealed` partitions.
    pub(super) fn time_limit(
        &self,
        sealed: &[(PartitionId, ReassignmentState)],
        now: Instant,
    ) -> Duration {
        let last =
            sealed.iter().filter_map(|(id, reassignment)| self.ends(*id, reassignment)).max();
        last.map_or(ROUND_MIN, |last| (last - now).max(ROUND_MIN))
    }

    /// Records that a seal timed out, and starts the backoff.
    pub(super) fn record_timeout(
        &mut self,
        id: PartitionId,
        reassignment: &ReassignmentState,
        now: Instant,
    ) {
        let backoff_until = now + self.longest(id, reassignment) * BACKOFF_FACTOR;
        let before = self.timeouts.get(&(id, reassignment.id)).map_or(0, |timeouts| timeouts.times);
        let timeouts = Timeouts { times: before.saturating_add(1), backoff_until };
        self.timeouts.insert((id, reassignment.id), timeouts);
    }

    /// Whether the partition is in its backoff and must not be sealed yet.
    pub(super) fn is_backing_off(
        &self,
        id: PartitionId,
        reassignment: &ReassignmentState,
        now: Instant,
    ) -> bool {
        let timeouts = self.timeouts.get(&(id, reassignment.id));
        timeouts.is_some_and(|timeouts| now < timeouts.backoff_until)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use metadata::{NodeId, RaftGroupId, TopicId};

    const ID: PartitionId = PartitionId { topic: TopicId([7; 16]), index: 0 };

    fn reassignment(sealed: Option<u64>) -> ReassignmentState {
        ReassignmentState { to: RaftGroupId(3), id: 10, sealed }
    }

    fn image(reassignment: Option<ReassignmentState>) -> Image {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        if let Some(reassignment) = reassignment {
            image.reassignments.insert(ID, reassignment);
        }
        image
    }

    #[test]
    fn a_seal_times_out_and_the_reassignment_backs_off() {
        let (mut seals, begin) = (Seals::default(), Instant::from_nanos(0));
        let mut at = begin;
        let mut sealed_for = Vec::new();
        for entry in 11..16 {
            let sealed = reassignment(Some(entry));
            seals.follow(&image(Some(sealed)), at);
            assert!(!seals.is_overdue(ID, &sealed, at));
            let time_limit = seals.time_limit(&[(ID, sealed)], at);
            sealed_for.push(time_limit / SEAL_TIMEOUT.as_secs() as u32);
            at += time_limit;
            assert!(!seals.is_overdue(ID, &sealed, at));
            let overdue = at + Duration::from_millis(1);
            assert!(seals.is_overdue(ID, &sealed, overdue));
            assert_eq!(seals.time_limit(&[(ID, sealed)], overdue), ROUND_MIN);
            seals.record_timeout(ID, &sealed, at);
            let open = reassignment(None);
            seals.follow(&image(Some(open)), at);
            assert!(seals.is_backing_off(
                ID,
                &open,
                at + time_limit * BACKOFF_FACTOR - Duration::from_millis(1)
            ));
            at += time_limit * BACKOFF_FACTOR;
            assert!(!seals.is_backing_off(ID, &open, at));
        }
        assert_eq!(sealed_for, [1, 2, 4, 4, 4].map(Duration::from_secs));
    }

    #[test]
    fn seal_timeouts_of_one_reassignment_do_not_affect_the_next() {
        let (mut seals, now) = (Seals::default(), Instant::from_nanos(0));
        let sealed = reassignment(Some(11));
        seals.follow(&image(Some(sealed)), now);
        seals.record_timeout(ID, &sealed, now);
        assert!(seals.is_backing_off(ID, &reassignment(None), now));
        let next = ReassignmentState { id: 20, ..reassignment(None) };
        assert!(!seals.is_backing_off(ID, &next, now));
        seals.follow(&image(Some(next)), now);
        seals.follow(&image(Some(reassignment(None))), now);
        assert!(!seals.is_backing_off(ID, &reassignment(None), now), "the backoff was forgotten");
    }
}
