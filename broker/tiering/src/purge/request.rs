//! The purges of one partition in one leader epoch. Pure.

use std::time::Duration;

use remote_log::{GenerationName, SegmentName};
use runtime::time::Instant;

/// A purge that is not polled for this long is dropped, so that the grace period applies again.
const POLL_TIMEOUT: Duration = Duration::from_secs(60);

/// A purge that is not finished.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Purge {
    /// It covers every command that began before this time.
    pub requested_at: Instant,
    /// The log start offset at the last poll. Later deletions get their grace period.
    pub start: i64,
    /// Compaction may have removed records, so a backup that was begun earlier has to be replaced.
    pub is_compacted: bool,
    polled_at: Instant,
}

/// This leader's last attempt to copy the front of a generation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrontCopy {
    pub generation: GenerationName,
    pub name: SegmentName,
    /// Its index may exist, or arrive late. Readers would then prefer the copy to the original, so it
    /// is deleted only in favour of another copy.
    pub has_all_parts: bool,
}

#[derive(Default)]
pub(crate) struct Purges {
    /// It outlasts a purge, so that a repeated command writes no further copy either.
    pub front_copy: Option<FrontCopy>,
    /// Why the last step could not finish the pending purge.
    pub obstacle: Option<String>,
    pending: Option<Purge>,
    /// When the last finished purge was requested, and what it could not erase.
    finished: Option<(Instant, Option<String>)>,
}

impl Purges {
    pub fn pending(&self) -> Option<Purge> {
        self.pending
    }

    /// If a purge has finished that was requested at most `age_max` ago, returns what it has left.
    /// Otherwise such a purge becomes pending.
    pub fn require(
        &mut self,
        age_max: Duration,
        start: i64,
        is_compacted: bool,
        now: Instant,
    ) -> Option<Option<String>> {
        let is_recent = |at: &Instant| now.saturating_duration_since(*at) <= age_max;
        if let Some((_, remainder)) = self.finished.as_ref().filter(|(at, _)| is_recent(at)) {
            return Some(remainder.clone());
        }

        let requested_at = self.pending.map(|it| it.requested_at).filter(is_recent).unwrap_or(now);
        self.pending = Some(Purge { requested_at, start, is_compacted, polled_at: now });
        None
    }

    /// A later request stays pending.
    pub fn finish(&mut self, purge: Purge, remainder: Option<String>) {
        self.pending.take_if(|it| it.requested_at == purge.requested_at);
        self.obstacle = None;
        self.finished = Some((purge.requested_at, remainder));
    }

    pub fn drop_abandoned(&mut self, now: Instant) {
        self.pending.take_if(|it| now.saturating_duration_since(it.polled_at) > POLL_TIMEOUT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(purges: &mut Purges, began: u64, now: u64, start: i64) -> Option<Option<String>> {
        purges.require(Duration::from_nanos(now - began), start, false, Instant::from_nanos(now))
    }

    #[test]
    fn a_purge_covers_only_what_was_deleted_before_its_last_request() {
        let mut purges = Purges::default();
        assert_eq!([poll(&mut purges, 10, 10, 5), poll(&mut purges, 10, 11, 9)], [None, None]);
        let purge = purges.pending().unwrap();
        assert_eq!(purge.start, 9);

        purges.finish(purge, None);
        assert_eq!(poll(&mut purges, 10, 13, 9), Some(None));
        assert!(purges.pending().is_none());
        assert_eq!(poll(&mut purges, 14, 14, 9), None, "a later command");
    }

    #[test]
    fn a_command_that_began_during_a_purge_gets_its_own() {
        let mut purges = Purges::default();
        poll(&mut purges, 10, 10, 5);
        let first = purges.pending().unwrap();
        poll(&mut purges, 12, 12, 9);

        purges.finish(first, Some("a marker".to_owned()));
        assert_eq!(poll(&mut purges, 10, 13, 9), Some(Some("a marker".to_owned())));
        assert_eq!(poll(&mut purges, 12, 13, 9), None);
    }

    #[test]
    fn an_interrupted_command_does_not_suspend_the_grace_period_for_good() {
        let mut purges = Purges::default();
        poll(&mut purges, 0, 0, 5);
        purges.drop_abandoned(Instant::from_nanos(0) + POLL_TIMEOUT);
        assert!(purges.pending().is_some());
        purges.drop_abandoned(Instant::from_nanos(1) + POLL_TIMEOUT);
        assert!(purges.pending().is_none());
    }
}
