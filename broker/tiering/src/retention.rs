//! Retention of tiered partitions, decided by the leader from the list of remote segments.
//!
//! The overall limits apply to the remote segments first. Once none is left, `upkeep`
//! applies them to the local ones. The local limits release only what is uploaded.

use std::time::Duration;

use config::TopicConfig;
use local_store::log::{ActiveState, Backlog};
use remote_log::RemoteSegment;
use replica::{LogStartProposer, Partition};

use crate::state::RemoteState;
use crate::store::Store;

/// A time and a size; below zero, no limit.
#[derive(Clone, Copy)]
struct Limits {
    ms: i64,
    bytes: i64,
    tier: Tier,
}

/// What a pair of limits deletes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tier {
    /// The records themselves, never before their timestamps allow it.
    Both,
    /// Only the local copy, which a timestamp in the future must not keep (KAFKA-20609).
    Local,
}

impl Limits {
    /// The end of the last of the oldest `segments` that are beyond the limits, in a log of
    /// `bytes`. As in Kafka, a segment stays if the log would be below the size limit without it.
    fn expired_until<'a>(
        self,
        segments: impl Iterator<Item = &'a RemoteSegment>,
        mut bytes: u64,
        now_ms: i64,
    ) -> Option<i64> {
        let mut until = None;
        for segment in segments {
            bytes = bytes.saturating_sub(segment.bytes.into());
            let since_ms = match self.tier {
                Tier::Both => segment.largest_ms.max(segment.max_timestamp),
                Tier::Local => segment.largest_ms,
            };
            if u64::try_from(self.bytes).is_ok_and(|limit| bytes >= limit)
                || (self.ms >= 0 && now_ms.saturating_sub(since_ms) > self.ms)
            {
                until = Some(segment.name.end_offset);
            } else if self.tier == Tier::Both || since_ms <= now_ms {
                // One whose upload time is unknown leaves the drive with the next that expires.
                break;
            }
        }
        until
    }
}

/// Proposes the log start offset that the topic's limits call for, and returns the local start
/// that they call for.
pub(crate) fn apply_retention(
    log_start: &LogStartProposer,
    store: &Store,
    partition: &Partition,
    backlog: &Backlog,
    now_ms: i64,
) -> Option<i64> {
    let state = partition.state();
    let (Some(remote), config) = (state.remote_segments(), state.config()) else { return None };
    let total = Limits { ms: config.retention_ms, bytes: config.retention_bytes, tier: Tier::Both };
    let expired = total
        .expired_until(remote.segments().iter(), remote.bytes() + backlog.later_bytes, now_ms)
        .filter(|to| config.cleanup_policy.delete && *to > state.proposed_log_start());
    let tiering = config.tiering;
    let local = Limits {
        ms: tiering.local_retention_ms,
        bytes: tiering.local_retention_bytes,
        tier: Tier::Local,
    };
    let in_both = remote.segments_from(state.log_start_offset());
    let bytes = in_both.clone().map(|it| u64::from(it.bytes)).sum::<u64>();
    let released = local.expired_until(in_both, bytes + backlog.later_bytes, now_ms);
    // Without a store, this node could not read the records back.
    let may_release = tiering.is_enabled && store.client.is_some();
    drop(state);
    if let Some(to) = expired {
        let _ = log_start.propose_expiry(partition, to);
    }
    released.filter(|_| may_release)
}

/// Whether to close an active segment so that it can be uploaded. An append would roll it by size
/// or age, so this concerns partitions that have been `idle` for a while. Records with old
/// timestamps must not cause a segment per check.
pub(crate) fn is_roll_due(
    config: &TopicConfig,
    active: &ActiveState,
    idle: Duration,
    check_interval: Duration,
    now_ms: i64,
) -> bool {
    let has_passed = |limit_ms: i64, timestamp: i64| {
        let since = if timestamp >= 0 { timestamp } else { active.created_ms };
        // No record is younger than the last append, whatever its timestamp claims.
        let since = since.min(now_ms.saturating_sub(idle.as_millis() as i64));
        u64::try_from(limit_ms)
            .is_ok_and(|ms| idle >= check_interval.min(Duration::from_millis(ms)))
            && now_ms.saturating_sub(since) > limit_ms
    };
    let tiering = config.tiering;
    active.log_bytes > 0
        && !idle.is_zero()
        && (tiering.local_retention_bytes == 0
            || has_passed(tiering.local_retention_ms, active.max_timestamp.timestamp)
            || has_passed(config.segment_ms, active.first_timestamp))
}

#[cfg(test)]
mod tests {
    use remote_log::SegmentName;

    use super::*;

    #[test]
    fn the_oldest_segments_expire_by_size_or_by_time() {
        let segment = |(nth, largest_ms): (i64, i64)| RemoteSegment {
            name: SegmentName { base_offset: nth, end_offset: nth + 1, leader_epoch: 0, id: 0 },
            bytes: 100,
            index_bytes: 0,
            max_timestamp: largest_ms,
            largest_ms,
        };
        let segments = [(0, 10), (1, 50), (2, 20)].map(segment);
        let until = |ms, bytes| {
            Limits { ms, bytes, tier: Tier::Both }.expired_until(segments.iter(), 350, 100)
        };
        assert_eq!([until(-1, -1), until(90, -1), until(-1, 251)], [None; 3]);
        assert_eq!([until(-1, 250), until(-1, 150), until(-1, 0)], [1, 2, 3].map(Some));
        assert_eq!([until(60, -1), until(60, 150)], [1, 3].map(Some), "a young segment blocks");
    }

    #[test]
    fn a_timestamp_in_the_future_keeps_the_records_but_not_their_local_copy() {
        let segment = |(nth, max_timestamp, largest_ms): (i64, i64, i64)| RemoteSegment {
            name: SegmentName { base_offset: nth, end_offset: nth + 1, leader_epoch: 0, id: 0 },
            bytes: 100,
            index_bytes: 0,
            max_timestamp,
            largest_ms,
        };
        let until = |segments: &[RemoteSegment]| {
            let limits = |tier| Limits { ms: 50, bytes: -1, tier };
            [Tier::Both, Tier::Local].map(|it| limits(it).expired_until(segments.iter(), 0, 100))
        };
        assert_eq!(until(&[(0, 900, 10), (1, 900, 60)].map(segment)), [None, Some(1)]);
        let before_version_7 = [(0, 900, 900), (1, 20, 20), (2, 900, 900)].map(segment);
        assert_eq!(until(&before_version_7), [None, Some(2)]);
    }
}
