//! Finds the parts that the store has lost, without reading them.
//!
//! An *audit* lists every object of a partition with its size, which takes one request per thousand
//! objects. The sizes are compared with those of the remote segments (`collect.rs`), and with those in
//! the notes of a backup (`backup/survey.rs`). It does not notice corrupt bytes.

use std::collections::BTreeMap;
use std::time::Duration;

use remote_log::{SegmentName, StoreError};
use runtime::task::yield_if_needed;
use runtime::time::Instant;

use crate::bucket::Bucket;

/// What the store has of one upload.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoredSegment {
    pub has_index: bool,
    /// The size of its parts.
    pub bytes: u64,
}

/// The uploads directly in the directory of a partition or a generation.
pub(crate) async fn stored_segments(
    bucket: &Bucket,
    dir: &str,
) -> Result<BTreeMap<SegmentName, StoredSegment>, StoreError> {
    let mut segments = BTreeMap::<_, StoredSegment>::new();
    for (key, bytes) in bucket.list_objects(dir).await? {
        if let Some((segment, object)) = key.split_once('/')
            && let Some(name) = SegmentName::parse(segment)
        {
            let segment = segments.entry(name).or_default();
            segment.has_index |= object == "index";
            segment.bytes += if object.ends_with(".log") { bytes } else { 0 };
        }
        yield_if_needed().await;
    }
    Ok(segments)
}

/// The audits of one leader epoch. Each counts from its beginning.
#[derive(Default)]
pub(crate) struct Audits {
    /// Stays set until an audit has ended, so that requests during one do not cause another.
    pub is_due: bool,
    /// When this leader first checked the partition.
    since: Option<Instant>,
    /// The audit that has compared the remote segments, and awaits the survey of the generations.
    unfinished: Option<Instant>,
    last: Option<Instant>,
}

impl Audits {
    /// Whether the last audit is at most this old. If not, one becomes due.
    pub fn require(&mut self, age_max: Duration, now: Instant) -> bool {
        let is_recent = self.last.is_some_and(|at| now.saturating_duration_since(at) <= age_max);
        self.is_due |= !is_recent;
        is_recent
    }

    /// Makes the first audit due after `delay`, and another one after each `interval`.
    pub fn repeat(&mut self, delay: Duration, interval: Duration, now: Instant) {
        let (since, pause) = match self.last {
            Some(last) => (last, interval),
            None => (*self.since.get_or_insert(now), delay),
        };
        self.is_due |= now.saturating_duration_since(since) >= pause;
    }

    /// Notes a collection, with its beginning if it was part of an audit.
    pub fn collected(&mut self, began: Option<Instant>) {
        self.unfinished = began;
    }

    /// Notes the survey of the generations that the last collection has listed.
    pub fn surveyed(&mut self) {
        if let Some(began) = self.unfinished.take() {
            (self.last, self.is_due) = (Some(began), false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_does_not_wait_a_whole_interval() {
        let (mut audits, ns) = (Audits::default(), Duration::from_nanos);
        for (now, is_due) in [(10, false), (14, false), (15, true)] {
            audits.repeat(ns(5), ns(100), Instant::from_nanos(now));
            assert_eq!(audits.is_due, is_due, "at {now}");
        }
    }

    #[test]
    fn polls_share_one_audit_that_began_after_their_command() {
        let (mut audits, ns) = (Audits::default(), Duration::from_nanos);
        let poll = |audits: &mut Audits, began: u64, now: u64| {
            (audits.require(ns(now - began), Instant::from_nanos(now)), audits.is_due)
        };
        assert_eq!(poll(&mut audits, 10, 10), (false, true));
        audits.collected(None);
        audits.surveyed();
        assert_eq!(poll(&mut audits, 10, 11), (false, true), "that listing had no sizes");
        audits.collected(Some(Instant::from_nanos(12)));
        assert_eq!(poll(&mut audits, 10, 13), (false, true));
        audits.surveyed();
        assert_eq!(poll(&mut audits, 10, 14), (true, false));
        audits.repeat(ns(5), ns(100), Instant::from_nanos(111));
        assert!(!audits.is_due);
        assert_eq!(poll(&mut audits, 13, 14), (false, true), "a later command");
        assert_eq!(poll(&mut audits, 10, 15), (true, true), "does not delay the first");
    }
}
