//! What a leader remembers of a partition's backup. All of it is forgotten with the leader epoch.

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use partition::{Hold, PartitionState};
use remote_log::{GenerationName, SegmentName};
use replica::Partition;
use runtime::time::Instant;

use super::coverage::Coverage;
use super::generations::Generation;
use super::policy::{Destination, Policy};
use crate::audit::Audits;
use crate::bucket::Bucket;
use crate::deletion::LastUploads;
use crate::grace::PartitionGrace;
use crate::omissions::{Omission, Omissions};
use crate::schedule::Mark;
use crate::state::RemoteState;

/// The longest time for which an upload stops compaction.
const COMPACTION_PAUSE_SECS: u64 = 60;
/// After a [`FailedRewrite`], the size of a backup causes no new generation for this long.
const REWRITE_BACKOFF: Duration = Duration::from_secs(if cfg!(simulation) { 60 } else { 3_600 });

/// One job of a partition's leader.
#[derive(Clone, Copy)]
pub(crate) struct Job<'a> {
    pub partition: &'a Rc<Partition>,
    pub leader_epoch: i32,
    pub bucket: &'a Bucket,
    /// The partition's directory.
    pub dir: &'a str,
}

/// When this leader began a generation, and how far its log was compacted and purged then.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Begun {
    pub name: GenerationName,
    pub at: Instant,
    pub at_ms: i64,
    pub cleaned_offset: i64,
    pub purge_offset: i64,
    /// [`BackupProgress::wanted_end`] at that time.
    pub wanted_end: i64,
    /// Since when only later compaction keeps the generation from being up to date.
    pub chasing_since: Option<Instant>,
}

/// A generation that was abandoned because it lacked records of the one that it was to replace.
#[derive(Clone, Debug)]
pub(crate) struct FailedRewrite {
    pub abandoned: GenerationName,
    /// It stays the backup, and is extended again.
    pub kept: GenerationName,
    /// No replica can read them.
    pub offsets: Range<i64>,
    pub at: Instant,
}

pub(crate) struct BackupProgress {
    pub leader_epoch: i32,
    pub coverage: Coverage,
    pub audits: Audits,
    pub grace: PartitionGrace,
    pub omissions: Omissions,
    /// Set once the steward has asked for the last uploads of a topic that is being deleted.
    pub last_uploads: Option<LastUploads>,
    /// Uploads are due until they reach this offset.
    pub wanted_end: i64,
    /// The complete but uncommitted remote segments that this leader has found to match its log.
    pub to_replace: BTreeSet<SegmentName>,
    /// The generations without a marker in the last listing, until they are surveyed.
    pub listed: Option<Vec<GenerationName>>,
    /// The greatest number in any listing, so that a new name exceeds those with a marker too.
    pub number_max: u64,
    /// The mark at which `generations` were read.
    pub surveyed: Option<Mark>,
    /// In the order of their names.
    pub generations: Vec<Generation>,
    /// The generations that this leader has begun or compared with its log.
    pub trusted: BTreeSet<GenerationName>,
    pub begun: Option<Begun>,
    /// Compaction has outrun this generation, so it cannot be extended.
    pub outrun: Option<GenerationName>,
    /// A purge cannot copy the front of this generation.
    pub corrupt: Option<GenerationName>,
    failed_rewrite: Option<FailedRewrite>,
    /// The last `delete.retention.ms`, and a time since which it has never been less.
    retention: Option<(i64, i64)>,
}

impl BackupProgress {
    pub fn new(leader_epoch: i32, now_ms: i64) -> BackupProgress {
        BackupProgress {
            leader_epoch,
            coverage: Coverage::new(now_ms),
            audits: Audits::default(),
            grace: PartitionGrace::default(),
            omissions: Omissions::default(),
            last_uploads: None,
            wanted_end: 0,
            to_replace: BTreeSet::new(),
            listed: None,
            number_max: 0,
            surveyed: None,
            generations: Vec::new(),
            trusted: BTreeSet::new(),
            begun: None,
            outrun: None,
            corrupt: None,
            failed_rewrite: None,
            retention: None,
        }
    }

    /// Takes the present `delete.retention.ms`.
    pub fn note_retention(&mut self, retention_ms: i64, now_ms: i64) {
        let held = self.retention.filter(|(before_ms, _)| retention_ms <= *before_ms);
        self.retention = Some((retention_ms, held.map_or(now_ms, |(_, from_ms)| from_ms)));
    }

    /// Whether no tombstone that compaction first saw after `since_ms` can have expired. A tombstone
    /// keeps the retention of that moment, so a value says nothing about the time before this leader
    /// saw it. A time in the future comes from a clock that has jumped, and proves nothing either.
    pub fn retains_tombstones(&self, since_ms: i64, now_ms: i64) -> bool {
        self.retention.is_some_and(|(retention_ms, from_ms)| {
            from_ms <= since_ms && (0..retention_ms).contains(&now_ms.saturating_sub(since_ms))
        })
    }

    /// The generation that a restore would take, unless it has lost segments.
    pub fn usable(&self) -> Option<&Generation> {
        let is_taken = |it: &&Generation| it.tip.is_some_and(|(_, note)| note.is_usable);
        self.generations.iter().rfind(is_taken).filter(|it| it.is_usable())
    }

    /// The omissions of the uploads that a restore would read.
    pub fn restored_omissions(&self, state: &PartitionState, policy: Policy) -> Vec<Omission> {
        let is_read = |it: &&Omission| match (it.generation, policy.destination) {
            (None, Destination::Tier) => state.remote().is_some_and(|log| log.contains(it.segment)),
            (Some(name), Destination::Backup) => self.usable().is_some_and(|it| it.name == name),
            _ => false,
        };
        let unexpired =
            self.omissions.all.iter().filter(|it| it.offsets.end > state.earliest_offset());
        unexpired.filter(is_read).cloned().collect()
    }

    /// The generation to extend in a log that starts at `start`. One that lacks repaired records is
    /// replaced instead.
    pub fn current(&self, start: i64) -> Option<&Generation> {
        let is_passed_over = |it: &Generation| {
            let is_between =
                |failed: &FailedRewrite| failed.kept < it.name && it.name <= failed.abandoned;
            !it.is_usable() && self.failed_rewrite().is_some_and(is_between)
        };
        self.generations.iter().rfind(|it| !is_passed_over(it)).filter(|it| {
            let is_own = self.begun.is_some_and(|begun| begun.name == it.name);
            (it.is_usable() || is_own && !it.has_holes)
                && self.can_extend(it, start)
                && !self.is_outdated(it)
        })
    }

    /// Whether further uploads can bring a generation up to date.
    pub fn can_extend(&self, generation: &Generation, start: i64) -> bool {
        let is_repaired =
            |gap: &Omission| gap.is_repaired && gap.generation == Some(generation.name);
        !self.omissions.all.iter().any(is_repaired)
            && self.outrun != Some(generation.name)
            && generation.end().is_none_or(|end| end >= start)
    }

    /// Whether a purge has to replace the generation: it may have records that compaction has removed,
    /// or it is corrupt.
    pub fn is_outdated(&self, generation: &Generation) -> bool {
        if self.failed_rewrite().is_some_and(|it| it.kept == generation.name) {
            return false;
        }
        let begun = self.begun.filter(|it| it.name == generation.name);
        let is_corrupt = self.corrupt == Some(generation.name);
        let purge = self.grace.purges.pending().filter(|it| it.is_compacted || is_corrupt);
        purge.is_some_and(|purge| begun.is_none_or(|it| it.at < purge.requested_at))
    }

    /// Gives up the generation that this leader has begun, and returns to the usable one.
    pub fn abandon_rewrite(&mut self, failed: FailedRewrite) {
        self.begun = None;
        self.failed_rewrite = Some(failed);
    }

    /// The last rewrite that has failed, unless a later purge calls for another attempt.
    pub fn failed_rewrite(&self) -> Option<&FailedRewrite> {
        let purge = self.grace.purges.pending();
        self.failed_rewrite
            .as_ref()
            .filter(|it| purge.is_none_or(|purge| purge.requested_at <= it.at))
    }

    /// Whether a rewrite would probably meet the same corruption as the last one.
    pub fn has_just_failed_rewrite(&self) -> bool {
        self.failed_rewrite.as_ref().is_some_and(|it| it.at.elapsed() < REWRITE_BACKOFF)
    }

    /// The first offset that a restore would lack; `None` until the store was read at `mark`.
    pub fn uploaded_end(&self, state: &PartitionState, policy: Policy, mark: Mark) -> Option<i64> {
        let start = state.earliest_offset();
        let end = match policy.destination {
            Destination::None => None,
            Destination::Tier => state.cold_end(),
            Destination::Backup
                if self.surveyed != Some(mark) && start < state.high_watermark() =>
            {
                return None;
            }
            Destination::Backup => self.usable().and_then(Generation::end),
        };
        Some(end.map_or(start, |end| end.max(start)))
    }

    /// Samples the partition, and returns the age of the oldest record that a restore would lack.
    pub fn observe(
        &mut self,
        state: &PartitionState,
        policy: Policy,
        mark: Mark,
        now_ms: i64,
    ) -> i64 {
        self.note_retention(state.config().delete_retention_ms, now_ms);
        let end = self.uploaded_end(state, policy, mark);
        self.coverage.observe(end.unwrap_or(0), state.high_watermark(), now_ms);
        self.coverage.assume(match policy.destination {
            Destination::Backup => end.and(self.usable()).and_then(|it| it.tip?.1.complete_ms),
            Destination::Tier | Destination::None => {
                state.remote().and_then(|it| it.segments().back()).map(|last| last.largest_ms)
            }
        });
        self.coverage.age_ms(now_ms)
    }

    /// Makes uploads due for records of the age `age_ms`. Those that are flushed are enough, if there
    /// are any: a flush for each partition would cost the whole shard.
    pub fn apply_interval(
        &mut self,
        state: &PartitionState,
        policy: Policy,
        mark: Mark,
        age_ms: i64,
    ) {
        let Some(end) = self.uploaded_end(state, policy, mark) else { return };
        if policy.interval_ms.is_some_and(|interval_ms| age_ms >= interval_ms)
            && self.wanted_end <= end
        {
            let flushed = Some(state.flushed_end()).filter(|flushed| *flushed > end);
            self.wanted_end = flushed.unwrap_or(state.high_watermark());
        }
    }

    /// Whether the partition has stable records that are to be uploaded now, open segment or not.
    pub fn is_upload_due(&self, state: &PartitionState, policy: Policy, mark: Mark) -> bool {
        let Some(end) = self.uploaded_end(state, policy, mark) else { return false };
        let (start, stable_end) = (state.earliest_offset(), state.last_stable_offset());
        match policy.destination {
            Destination::None => false,
            Destination::Tier => end < self.wanted_end.min(stable_end),
            Destination::Backup => {
                let tip = self.current(start).and_then(|it| it.tip);
                let is_whole =
                    tip.is_some_and(|(end, note)| note.is_usable && end >= note.compacted_end);
                tip.map_or(start, |(end, _)| end) < stable_end
                    && (!is_whole || end < self.wanted_end)
            }
        }
    }

    /// What compaction must leave alone until a new generation is usable and up to date.
    ///
    /// Each segment with gaps moves the offset that the generation has to reach to the end of the log.
    /// Once it has passed what was compacted at its beginning, compaction therefore pauses. It runs
    /// half of the time, because the store may be down.
    pub fn hold(&mut self, start: i64, now: Instant) -> Hold {
        let tip = self.current(start).map(|it| it.tip);
        let (Some(tip), Some(begun)) = (tip, &mut self.begun) else { return Hold::Nothing };
        if tip
            .is_some_and(|(end, it)| it.is_usable && end >= it.compacted_end.max(begun.wanted_end))
        {
            return Hold::Nothing;
        }
        if tip.is_some_and(|(end, note)| (begun.cleaned_offset..note.compacted_end).contains(&end))
        {
            begun.chasing_since.get_or_insert(now);
        }
        let periods =
            |since| now.saturating_duration_since(since).as_secs() / COMPACTION_PAUSE_SECS;
        match begun.chasing_since.is_some_and(|since| periods(since).is_multiple_of(2)) {
            true => Hold::Records,
            false => Hold::Tombstones,
        }
    }

    /// The generations that a restore of the latest state no longer reads.
    fn replaced(&self, state: &PartitionState, policy: Policy) -> impl Fn(&Generation) -> bool {
        let (usable, cold_end) = (self.usable().map(|it| it.name), state.cold_end());
        move |it: &Generation| match policy.destination {
            Destination::Tier => cold_end.is_some_and(|end| it.end() <= Some(end)),
            Destination::Backup | Destination::None => Some(it.name) < usable,
        }
    }

    /// Whether any object waits for the end of its grace period, or is past it.
    pub fn has_obsolete(&self, state: &PartitionState, policy: Policy) -> bool {
        let (is_replaced, start) = (self.replaced(state, policy), state.earliest_offset());
        self.grace.first_retained_end.is_some()
            || self.generations.iter().any(|it| it.first_end <= start || is_replaced(it))
    }

    /// Whether the grace period of a generation is over, provided that it is replaced.
    pub fn is_past_grace(&self, generation: &Generation, state: &PartitionState) -> bool {
        let (start, high_watermark) = (state.earliest_offset(), state.high_watermark());
        generation
            .end()
            .is_none_or(|end| self.grace.effective().has_passed(end, start, high_watermark))
    }

    /// The offset up to which segments are to be deleted.
    pub fn expired_end(&self, state: &PartitionState) -> i64 {
        state.earliest_offset().min(self.grace.effective().start_offset)
    }

    /// The generations that are to be deleted, each with the offset up to which a newer copy has to be
    /// confirmed first.
    pub fn obsolete(
        &self,
        state: &PartitionState,
        policy: Policy,
    ) -> Vec<(GenerationName, Option<i64>)> {
        let (start, is_replaced) = (state.earliest_offset(), self.replaced(state, policy));
        let failed = self.failed_rewrite.as_ref().map(|it| it.abandoned);
        let select = |it: &Generation| {
            let is_expired = is_replaced(it) && self.is_past_grace(it, state);
            let is_abandoned = [self.outrun, failed].contains(&Some(it.name)) && !it.is_usable();
            let end = it.end().filter(|end| *end > start && !policy.is_given_up && !is_abandoned);
            (policy.is_given_up || is_expired || is_abandoned).then_some((it.name, end))
        };
        self.generations.iter().filter_map(select).collect()
    }

    /// Whether any segment or generation is to be deleted.
    pub fn is_cleanup_due(&self, state: &PartitionState, policy: Policy, mark: Mark) -> bool {
        let has_expired = |it: &Generation| it.first_end <= self.expired_end(state);
        self.surveyed == Some(mark)
            && (self.generations.iter().any(has_expired)
                || !self.obsolete(state, policy).is_empty())
    }
}

#[cfg(test)]
mod tests {
    use remote_log::BackupNote;

    use super::*;

    #[test]
    fn the_usable_generation_is_extended_after_a_failed_rewrite_until_the_next_purge() {
        let [kept, abandoned] =
            [1, 2].map(|number| GenerationName { number, leader_epoch: 0, id: 0 });
        let note = BackupNote { is_usable: true, ..BackupNote::default() };
        let usable = Generation { tip: Some((30, note)), ..Generation::new(kept) };
        let mut progress = BackupProgress::new(0, 0);
        progress.generations = vec![usable, Generation::new(abandoned)];
        assert_eq!(progress.current(0), None);

        let at = Instant::from_nanos(10);
        progress.abandon_rewrite(FailedRewrite { abandoned, kept, offsets: 10..20, at });
        assert_eq!(progress.current(0), Some(&usable));

        progress.grace.purges.require(Duration::ZERO, 0, true, Instant::from_nanos(11));
        assert_eq!(progress.current(0), None);
    }

    #[test]
    fn a_retention_proves_nothing_about_the_time_before_it_was_raised() {
        let mut progress = BackupProgress::new(0, 1_000);
        progress.note_retention(100, 1_000);
        assert!(progress.retains_tombstones(1_000, 1_099));
        assert!(!progress.retains_tombstones(1_000, 1_100));
        assert!(!progress.retains_tombstones(999, 1_000), "before this leader");
        progress.note_retention(86_400_000, 2_000);
        assert!(!progress.retains_tombstones(1_000, 3_000));
        progress.note_retention(5_000, 2_500);
        assert!(progress.retains_tombstones(2_000, 3_000));
        assert!(!progress.retains_tombstones(4_000, 3_000), "the clock has jumped");
    }
}
