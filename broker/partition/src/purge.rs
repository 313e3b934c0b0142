//! Decides how far a replica may *purge* its log, that is, remove expired tombstones and
//! transaction markers, and whether a copy from a purged log may continue this one.
//!
//! Part of a partition's state; no I/O. A replica that has a record but never gets its tombstone
//! would revive the key, and one that never gets a marker would not know a transaction's outcome.
//! Two rules prevent that:
//!
//! 1. A replica purges only what all replicas have compacted. It stops waiting for one that is
//!    unregistered, or has been absent for too long.
//! 2. Every copied chunk comes with its source's purge offset. A log that ends below that offset is
//!    stale, and is rebuilt instead of continued. This also covers a replica
//!    that went back in time after it had compacted.
//!
//! Invariants:
//! - Tombstones and markers are removed only below the purge offset, which never decreases.
//! - A replica raises it only up to what it compacted in earlier passes, so the records that a
//!   purged tombstone deletes are gone before a copy can miss the tombstone.
//! - From format version 7 on, a replicated log checkpoints the offset before it purges up to it.

use runtime::Mutant;
use serde::{Deserialize, Serialize};

/// How far the other replicas of a partition have compacted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerCompaction {
    /// The lowest cleaned offset among those that responded.
    pub cleaned_offset: i64,
    /// One on a registered node is unreachable or offline.
    pub has_absent: bool,
    /// One is on a node that was unregistered.
    pub has_unregistered: bool,
}

impl PeerCompaction {
    /// For a partition without other replicas.
    pub const NONE: PeerCompaction =
        PeerCompaction { cleaned_offset: i64::MAX, has_absent: false, has_unregistered: false };
}

/// The state of a copy's source around the read of one chunk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceOffsets {
    /// Before the read: tombstones below this offset had taken effect.
    pub compacted: i64,
    /// After the read: tombstones and markers below this offset may be missing.
    pub purged: i64,
}

/// A log that was copied from its start on. It may continue below a source's purge offset, since it
/// never had the records that the missing tombstones delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct CopiedPrefix {
    /// Batches after this offset came from the Raft log, where nothing is compacted.
    end: i64,
    /// The lowest [`SourceOffsets::compacted`] among its chunks.
    compacted: i64,
}

/// The part of [`Purge`] that a checkpoint holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPurge {
    offset: i64,
    /// The time of the first pass in a row that found a replica absent.
    absent_since_ms: Option<i64>,
    copied: Option<CopiedPrefix>,
}

/// What precedes a chunk in the log that receives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preceding {
    /// The chunk begins the log.
    Nothing,
    /// The log's batches up to this offset.
    Batches(i64),
    /// Batches up to this offset that an offline replica has yet to rebuild, from any source.
    Unknown(i64),
}

/// What compaction must leave alone while the leader uploads the whole log to a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Hold {
    /// No such upload runs.
    #[default]
    Nothing,
    /// Tombstones and markers.
    Tombstones,
    /// All records, so that the upload can overtake compaction.
    Records,
}

/// The purge state of one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Purge {
    state: StoredPurge,
    /// Whether checkpoints hold `state`.
    is_stored: bool,
    /// The purge offset in the last checkpoint that is known to be durable.
    checkpointed_offset: i64,
    hold: Hold,
}

impl Purge {
    /// The state after a start. Without a stored one, anything that is compacted may be purged.
    pub fn restore(stored: Option<StoredPurge>, compacted: i64) -> Purge {
        let state = stored.unwrap_or(StoredPurge { offset: compacted, ..StoredPurge::default() });
        Purge {
            state,
            is_stored: stored.is_some(),
            checkpointed_offset: state.offset,
            hold: Hold::Nothing,
        }
    }

    /// What the next checkpoint records.
    pub fn stored(&self) -> Option<StoredPurge> {
        self.is_stored.then_some(self.state)
    }

    /// Makes checkpoints record the state from now on. Needs format version 7.
    pub fn start_storing(&mut self) {
        self.is_stored = true;
    }

    /// Tombstones and markers below this offset may be missing from the log.
    pub fn offset(&self) -> i64 {
        self.state.offset
    }

    /// Restricts the passes that begin from now on.
    pub fn set_hold(&mut self, hold: Hold) {
        self.hold = hold;
    }

    /// See [`Hold`].
    pub fn hold(&self) -> Hold {
        self.hold
    }

    /// Raises the purge offset ahead of a pass over a log that is compacted up to `compacted`, and
    /// returns how far that pass may purge. `absence_ms_max` is `None` while a replica may run a
    /// release that cannot tell that it is stale.
    pub fn raise(
        &mut self,
        compacted: i64,
        peers: PeerCompaction,
        now_ms: i64,
        absence_ms_max: Option<i64>,
    ) -> i64 {
        let since_ms = peers.has_absent.then(|| self.state.absent_since_ms.unwrap_or(now_ms));
        // A clock that was ahead must not extend the wait.
        self.state.absent_since_ms = since_ms.map(|since_ms| since_ms.min(now_ms));
        let waits = match absence_ms_max {
            Some(max) => {
                self.state.absent_since_ms.is_some_and(|since| now_ms.saturating_sub(since) < max)
            }
            None => peers.has_absent || peers.has_unregistered,
        };
        let allowed = if waits || self.hold != Hold::Nothing {
            0
        } else {
            compacted.min(peers.cleaned_offset)
        };
        self.state.offset = self.state.offset.max(allowed);
        allowed
    }

    /// The part of `allowed` that a crash cannot take back.
    pub fn durable(&self, allowed: i64) -> i64 {
        if self.is_stored { allowed.min(self.checkpointed_offset) } else { allowed }
    }

    /// Records that a checkpoint is durable which began after `offset` was allowed.
    pub fn checkpointed(&mut self, offset: i64) {
        self.checkpointed_offset = self.checkpointed_offset.max(offset);
    }

    /// Whether the log up to `preceding` was copied from its start on.
    pub fn is_copied(&self, preceding: Preceding) -> bool {
        self.compacted_before(preceding).is_some()
    }

    /// Whether the log would keep records whose tombstone or marker `source` has purged.
    pub fn is_stale(&self, preceding: Preceding, source: SourceOffsets) -> bool {
        let end = match preceding {
            Preceding::Nothing => return false,
            Preceding::Batches(end) | Preceding::Unknown(end) => end,
        };
        end.max(self.compacted_before(preceding).unwrap_or(0)) < source.purged
            && !Mutant::StaleLogContinued.is_on()
    }

    /// Records that a chunk from `source` extends the log up to `end`.
    pub fn extended(&mut self, preceding: Preceding, source: SourceOffsets, end: i64) {
        if !matches!(preceding, Preceding::Batches(from) if from >= source.purged) {
            self.inherit(source);
        }
        // A chunk that is not preceded by a copy leaves the rebuild of an offline replica alone.
        if let Some(before) = self.compacted_before(preceding) {
            let compacted = before.min(source.compacted);
            self.state.copied = (compacted > 0).then_some(CopiedPrefix { end, compacted });
        }
    }

    /// Records that the copy may skip corrupt offsets up to `end`, which adds no records.
    pub fn skipped(&mut self, preceding: Preceding, end: i64) {
        self.extended(preceding, SourceOffsets { compacted: i64::MAX, purged: 0 }, end);
    }

    /// Records that the log takes batches from `source`, and so lacks what that has purged.
    pub fn inherit(&mut self, source: SourceOffsets) {
        self.state.offset = self.state.offset.max(source.purged);
    }

    fn compacted_before(&self, preceding: Preceding) -> Option<i64> {
        match preceding {
            Preceding::Nothing => Some(i64::MAX),
            Preceding::Batches(end) => {
                self.state.copied.filter(|it| end <= it.end).map(|it| it.compacted)
            }
            Preceding::Unknown(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Preceding::{Batches, Nothing, Unknown};
    use super::*;

    const WEEK: Option<i64> = Some(7_000);
    const PRESENT: PeerCompaction = PeerCompaction { cleaned_offset: 80, ..PeerCompaction::NONE };
    const ABSENT: PeerCompaction = PeerCompaction { has_absent: true, ..PRESENT };
    const UNREGISTERED: PeerCompaction = PeerCompaction { has_unregistered: true, ..PRESENT };
    const SOURCE: SourceOffsets = SourceOffsets { compacted: 100, purged: 80 };

    fn restarted(purge: Purge) -> Purge {
        Purge::restore(purge.stored(), 100)
    }

    #[test]
    fn a_replica_purges_only_what_it_and_all_others_have_compacted() {
        let mut purge = Purge::default();
        assert_eq!(purge.raise(50, PRESENT, 0, WEEK), 50);
        assert_eq!(purge.raise(100, PRESENT, 0, WEEK), 80);
        let rebuilding = PeerCompaction { cleaned_offset: 0, ..PRESENT };
        assert_eq!((purge.raise(100, rebuilding, 0, WEEK), purge.offset()), (0, 80));
        assert_eq!(purge.raise(100, PeerCompaction::NONE, 0, WEEK), 100);
    }

    #[test]
    fn an_absent_replica_is_awaited_up_to_the_bound_across_restarts_and_anew_after_its_return() {
        let mut purge = Purge::default();
        purge.start_storing();
        assert_eq!(purge.raise(100, ABSENT, 1_000, WEEK), 0);
        purge = restarted(purge);
        assert_eq!((purge.raise(100, ABSENT, 7_999, WEEK), purge.offset()), (0, 0));
        assert_eq!(purge.raise(100, ABSENT, 8_000, WEEK), 80);
        purge.raise(100, PRESENT, 8_001, WEEK);
        assert_eq!(purge.raise(100, ABSENT, 20_000, WEEK), 0);
    }

    #[test]
    fn nothing_is_purged_while_a_backup_reads_the_log() {
        let mut purge = Purge::default();
        purge.set_hold(Hold::Tombstones);
        assert_eq!((purge.raise(100, PRESENT, 0, WEEK), purge.offset()), (0, 0));
        purge.set_hold(Hold::Nothing);
        assert_eq!(purge.raise(100, PRESENT, 0, WEEK), 80);
    }

    #[test]
    fn a_clock_that_was_ahead_does_not_extend_the_wait() {
        let mut purge = Purge::default();
        for now_ms in [1_000_000, 1_000] {
            assert_eq!(purge.raise(100, ABSENT, now_ms, WEEK), 0);
        }
        assert_eq!(purge.raise(100, ABSENT, 8_000, WEEK), 80);
    }

    #[test]
    fn no_replica_is_given_up_before_every_node_can_detect_a_stale_log() {
        let mut purge = Purge::default();
        assert_eq!(purge.raise(100, UNREGISTERED, 0, None), 0);
        assert_eq!([0, i64::MAX].map(|now_ms| purge.raise(100, ABSENT, now_ms, None)), [0, 0]);
        assert_eq!(purge.raise(100, UNREGISTERED, 0, WEEK), 80);
    }

    #[test]
    fn a_stored_offset_takes_effect_with_its_checkpoint_and_a_missing_one_means_all_compacted() {
        let mut purge = Purge::default();
        let allowed = purge.raise(100, PRESENT, 0, WEEK);
        assert_eq!((purge.durable(allowed), restarted(purge).offset()), (80, 100));
        purge.start_storing();
        assert_eq!((purge.durable(allowed), restarted(purge).offset()), (0, 80));
        purge.checkpointed(allowed);
        assert_eq!(purge.durable(allowed), 80);
    }

    #[test]
    fn a_log_that_ends_below_the_purge_offset_of_its_source_is_stale() {
        let mut purge = Purge::default();
        let all = [Nothing, Batches(79), Unknown(79), Batches(80)];
        assert_eq!(all.map(|it| purge.is_stale(it, SOURCE)), [false, true, true, false]);
        purge.extended(Batches(80), SOURCE, 90);
        assert_eq!(purge, Purge::default(), "it has every tombstone");
    }

    #[test]
    fn a_copy_from_the_start_continues_until_a_source_purges_what_an_earlier_one_had_kept() {
        let mut purge = Purge::default();
        purge.start_storing();
        purge.extended(Nothing, SOURCE, 10);
        purge = restarted(purge);
        assert_eq!((purge.is_stale(Batches(10), SOURCE), purge.offset()), (false, 80));
        assert!(purge.is_stale(Batches(10), SourceOffsets { compacted: 200, purged: 101 }));
        assert!(purge.is_stale(Batches(11), SOURCE), "offset 10 came from the Raft log");
        assert!(purge.is_stale(Unknown(10), SOURCE));
        purge.skipped(Batches(10), 20);
        assert!(!purge.is_stale(Batches(20), SOURCE));
        purge.extended(Batches(20), SourceOffsets { compacted: 50, purged: 0 }, 30);
        assert!(purge.is_stale(Batches(30), SOURCE));
    }
}
