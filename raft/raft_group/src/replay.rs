//! Recovers Raft groups from the frames of a WAL stream.
//!
//! Runs at startup on any shard; its results can be sent to the shard that will own the groups.
//! Feed it the stream's checkpoint, then every frame from the checkpoint's position on, in order.
//! If an interrupted move left a group in several streams, [`newest_of`] picks the valid copy.
//!
//! Rules:
//! - An entry at or before the last index replaces the log from there on. If it has the same index
//!   and term as the existing entry, it is a copy and the later entries are kept. A copy replaces
//!   only a reference, whose payload may have been lost.
//! - Entries after a gap belong to a tail that a later leader overwrote: the start of that tail may
//!   precede the checkpoint's position, and its replacement may not have become durable. A gap in
//!   the last term that remains at the end of the replay is an error.
//! - The latest hard state wins, including the checkpoint's.
//! - An origin that is never followed by its last entry is an incomplete move, and the group is not
//!   recovered from this stream.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use local_store::wal::{FrameTag, WalPosition};
use runtime::Mutant;

use crate::conf_change::ConfChange;
use crate::dropped_tail::DroppedTail;
use crate::frame_kind::FrameKind;
use crate::group_log::LogEntry;
use crate::{
    EntryId, EntryKind, GroupCheckpoint, HardState, LogStart, Membership, Origin, RaftGroupId,
    RaftIndex, RecoveryError, ReplicaId, StateError, Term,
};

/// The number of terms that a forced recovery skips.
pub(crate) const RECOVERY_TERMS: u64 = 1000;

/// A group recovered from a stream. It is `Send`, so any shard can add it.
#[derive(Debug)]
pub struct RecoveredGroup {
    pub raft_group: RaftGroupId,
    /// The stream it was found in.
    pub stream: u16,
    pub start: LogStart,
    pub hard_state: HardState,
    pub(crate) entries: VecDeque<LogEntry>,
    /// See [`Origin::generation`].
    pub(crate) generation: u32,
    /// See [`GroupCheckpoint::lost`].
    pub lost: Option<EntryId>,
    pub(crate) dropped: Option<DroppedTail>,
}

/// Replays one WAL stream, frame by frame, into [`RecoveredGroup`]s.
pub struct StreamReplay {
    stream: u16,
    groups: BTreeMap<RaftGroupId, Replayed>,
}

#[derive(Default)]
struct Replayed {
    checkpoint: Option<GroupCheckpoint>,
    /// `None` until a checkpoint or an origin provides the log start.
    start: Option<LogStart>,
    hard_state: HardState,
    entries: VecDeque<LogEntry>,
    generation: u32,
    lost: Option<EntryId>,
    /// The last entry of a move into this stream, until it has been replayed.
    awaited: Option<(RaftIndex, Term)>,
    gap: Option<RecoveryError>,
    orphan: Option<RecoveryError>,
}

/// A stream number that no shard uses.
const NO_STREAM: u16 = u16::MAX;

impl RecoveredGroup {
    /// Term and index of the last entry.
    pub fn last(&self) -> (Term, RaftIndex) {
        let index = RaftIndex(self.start.index.0 + self.entries.len() as u64);
        (self.entries.back().map_or(self.start.term, |entry| Term(entry.term)), index)
    }

    /// The entries after the log start, with their kinds and payloads. Unresolved references are
    /// left out.
    pub fn entries(&self) -> impl Iterator<Item = (RaftIndex, EntryKind, &Bytes)> {
        let first = self.start.index.0 + 1;
        (first..)
            .zip(&self.entries)
            .filter(|(_, entry)| !entry.is_reference)
            .map(|(at, entry)| (RaftIndex(at), entry.kind, &entry.payload))
    }

    /// The membership at the end of the log, assuming single-member changes.
    pub fn last_membership(&self) -> Membership {
        let mut members = self.start.membership.clone();
        for (_, kind, payload) in self.entries() {
            if kind == EntryKind::ConfChange
                && let Ok(change) = ConfChange::decode(payload)
            {
                members.follow(&change);
            }
        }
        members
    }

    /// Makes this replica the only member, to recover from the loss of a majority. Entries that the
    /// others acknowledged without it are lost. The change is not written to the WAL: it becomes
    /// durable with a checkpoint that starts after all recovered entries, and must be repeated at
    /// every startup until then.
    ///
    /// The term jumps ahead, so that terms the other replicas may have used are not reused. If the
    /// broker's data is ahead of the log, up to `applied`, the log restarts after that index: the
    /// data was copied out of band, and new entries must not reuse its indexes.
    pub fn force_sole_voter(&mut self, replica: ReplicaId, applied: RaftIndex) {
        self.start.membership = Membership::of_voters([replica]);
        let (term, last) = self.last();
        if applied > last {
            (self.start.index, self.start.term) = (applied, term);
            self.entries.clear();
            // Forces the group to be rewritten, even into the same stream.
            self.stream = NO_STREAM;
        }
        for entry in &mut self.entries {
            if entry.kind == EntryKind::ConfChange {
                (entry.kind, entry.payload) = (EntryKind::Empty, Bytes::new());
            }
        }
        self.hard_state.term = Term(self.hard_state.term.0 + RECOVERY_TERMS);
        (self.hard_state.vote, self.lost) = (None, None);
    }

    /// Orders copies of a group by recency. The generation decides; version 1 origins have none, so
    /// among those the copy with the more advanced state wins.
    fn recency(&self) -> impl Ord {
        let HardState { term, vote, commit } = self.hard_state;
        (self.generation, term, vote.is_some(), self.last(), commit)
    }
}

/// The newest copy of each of a node's groups, and the stale copies.
#[derive(Debug, Default)]
pub struct NewestGroups {
    pub groups: Vec<RecoveredGroup>,
    /// Stale copies in other streams. If such a stream stays in use, call
    /// [`crate::RaftShard::forget_copy`] on its shard once the group is durable elsewhere.
    pub stale_copies: Vec<(u16, RaftGroupId)>,
}

/// Picks the newest copy of each group.
pub fn newest_of(recovered: impl IntoIterator<Item = RecoveredGroup>) -> NewestGroups {
    let mut newest = BTreeMap::<RaftGroupId, RecoveredGroup>::new();
    let mut stale_copies = Vec::new();
    for group in recovered {
        let id = group.raft_group;
        let loser = match newest.remove(&id) {
            None => {
                newest.insert(id, group);
                continue;
            }
            Some(other) if other.recency() >= group.recency() => {
                newest.insert(id, other);
                group
            }
            Some(other) => {
                newest.insert(id, group);
                other
            }
        };
        stale_copies.push((loser.stream, id));
    }
    NewestGroups { groups: newest.into_values().collect(), stale_copies }
}

impl StreamReplay {
    /// Starts replaying stream number `stream` from its checkpoint.
    pub fn new(stream: u16, checkpoint: impl IntoIterator<Item = GroupCheckpoint>) -> StreamReplay {
        let groups = checkpoint.into_iter().map(|group| (group.raft_group, Replayed::from(group)));
        StreamReplay { stream, groups: groups.collect() }
    }

    /// Replays the next frame. The payload is retained, not copied.
    pub fn frame(
        &mut self,
        tag: FrameTag,
        position: WalPosition,
        payload: Bytes,
    ) -> Result<(), RecoveryError> {
        let raft_group = RaftGroupId(tag.owner);
        let frame = FrameKind::from_byte(tag.kind).ok_or(RecoveryError::UnknownKind {
            raft_group,
            position,
            kind: tag.kind,
        })?;
        let bad_state =
            |source: StateError| RecoveryError::BadState { raft_group, position, source };
        let group = self.groups.entry(raft_group).or_default();
        match frame {
            FrameKind::Origin => {
                group.begin(Origin::decode(&payload).map_err(bad_state)?, position);
            }
            FrameKind::Removed if group.covers(position) => group.restart(),
            FrameKind::Removed => *group = Replayed::default(),
            _ if group.start.is_none() => {
                group.orphan.get_or_insert(RecoveryError::Orphan { raft_group, position });
            }
            FrameKind::HardState => {
                let state = HardState::decode(&payload).map_err(bad_state)?;
                if state.supersedes(&group.hard_state) {
                    group.hard_state = state;
                }
            }
            FrameKind::Entry(EntryKind::Inline) if Mutant::ReplaySkipsBatches.is_on() => {
                let entry = LogEntry::new(tag.major, EntryKind::Empty, Bytes::new(), position);
                group.put(raft_group, RaftIndex(tag.minor), entry, false)?;
            }
            FrameKind::Reference => {
                let entry = LogEntry::new(tag.major, EntryKind::Inline, payload, position);
                let entry = LogEntry { is_reference: true, ..entry };
                group.put(raft_group, RaftIndex(tag.minor), entry, false)?;
            }
            FrameKind::Entry(kind) | FrameKind::Copy(kind) => {
                if kind == EntryKind::ConfChange {
                    ConfChange::decode(&payload).map_err(bad_state)?;
                }
                let is_rewrite = matches!(frame, FrameKind::Copy(_));
                let entry = LogEntry::new(tag.major, kind, payload, position);
                group.put(raft_group, RaftIndex(tag.minor), entry, is_rewrite)?;
            }
        }
        Ok(())
    }

    /// The groups of the stream, in order of their ids.
    pub fn finish(self) -> Result<Vec<RecoveredGroup>, RecoveryError> {
        let mut found = Vec::new();
        for (raft_group, group) in self.groups {
            if let Some(error) = group.orphan.or(group.gap) {
                return Err(error);
            }
            let Some(start) = group.start else { continue };
            if let Some((index, term)) = group.awaited {
                tracing::info!(%raft_group, stream = self.stream, %index, %term, "ignoring incomplete group move");
                continue;
            }
            found.push(RecoveredGroup {
                raft_group,
                stream: self.stream,
                start,
                hard_state: group.hard_state,
                entries: group.entries,
                generation: group.generation,
                lost: group.lost,
                dropped: None,
            });
        }
        Ok(found)
    }
}

impl Replayed {
    fn from(checkpoint: GroupCheckpoint) -> Replayed {
        Replayed {
            start: Some(checkpoint.start.clone()),
            hard_state: checkpoint.hard_state,
            generation: checkpoint.generation,
            lost: checkpoint.lost,
            checkpoint: Some(checkpoint),
            ..Replayed::default()
        }
    }

    /// Whether the frame at `position` was already durable when the checkpoint was taken.
    fn covers(&self, position: WalPosition) -> bool {
        self.checkpoint.as_ref().is_some_and(|checkpoint| position < checkpoint.covers_before)
    }

    /// Discards frames from an earlier period that the group spent in this stream.
    fn restart(&mut self) {
        if let Some(checkpoint) = self.checkpoint.take() {
            *self = Replayed::from(checkpoint);
        }
    }

    fn begin(&mut self, origin: Origin, position: WalPosition) {
        if self.covers(position) {
            return self.restart();
        }
        let last = (origin.last_index, origin.last_term);
        *self = Replayed {
            awaited: Some(last).filter(|(index, _)| *index > origin.start.index),
            start: Some(origin.start),
            hard_state: origin.hard_state,
            generation: origin.generation,
            lost: origin.lost,
            ..Replayed::default()
        };
    }

    fn put(
        &mut self,
        raft_group: RaftGroupId,
        index: RaftIndex,
        entry: LogEntry,
        is_rewrite: bool,
    ) -> Result<(), RecoveryError> {
        let covered = self.covers(entry.position);
        let Some(start) = &self.start else {
            return Ok(());
        };
        let (term, position) = (Term(entry.term), entry.position);
        if index <= start.index {
            // Already truncated. An original entry replaced everything after it; a copy did not.
            if !is_rewrite {
                self.entries.clear();
                self.gap = None;
            }
            return Ok(());
        }
        if term < start.term {
            // Part of a tail that was replaced.
            return Ok(());
        }
        let expected = RaftIndex(start.index.0 + self.entries.len() as u64 + 1);
        if index > expected {
            if term >= self.hard_state.term {
                let gap = RecoveryError::Gap { raft_group, position, expected, found: index };
                self.gap.get_or_insert(gap);
            }
            return Ok(());
        }
        let keep = (index.0 - start.index.0 - 1) as usize;
        let previous = match keep.checked_sub(1) {
            Some(last) => Term(self.entries[last].term),
            None => start.term,
        };
        let current = self.hard_state.term;
        if term < previous || term > current {
            return match covered {
                // Left over from an earlier period in this stream, which a later frame ends.
                true => Ok(()),
                false if term < previous => {
                    Err(RecoveryError::TermWentBack { raft_group, position, previous, found: term })
                }
                false => {
                    Err(RecoveryError::TermAhead { raft_group, position, current, found: term })
                }
            };
        }
        self.gap = None;
        if self.awaited == Some((index, term)) {
            self.awaited = None;
        }
        if let Some(known) = self.entries.get_mut(keep).filter(|known| known.term == entry.term) {
            // Keep the originals: the copies that follow may have been lost in a torn write.
            if known.is_reference {
                *known = LogEntry { position: known.position, ..entry };
            }
            return Ok(());
        }
        if Mutant::ReplacedTailComesBack.is_on() && keep < self.entries.len() {
            self.entries[keep] = entry;
            return Ok(());
        }
        self.entries.truncate(keep);
        self.entries.push_back(entry);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conf_change::MemberChange;

    fn entry(term: u64, kind: EntryKind, payload: Vec<u8>) -> LogEntry {
        LogEntry::new(term, kind, payload.into(), WalPosition::START)
    }

    #[test]
    fn forced_recovery_keeps_the_entries_and_removes_all_other_members() {
        let join = ConfChange { changes: vec![MemberChange::AddVoter(ReplicaId(4))] };
        let membership = Membership::of_voters([1, 2, 3].map(ReplicaId));
        let mut group = RecoveredGroup {
            raft_group: RaftGroupId(7),
            stream: 0,
            start: LogStart { index: RaftIndex(10), term: Term(3), membership },
            hard_state: HardState {
                term: Term(5),
                vote: Some(ReplicaId(2)),
                commit: RaftIndex(11),
            },
            entries: VecDeque::from([
                entry(4, EntryKind::Inline, vec![1]),
                entry(5, EntryKind::ConfChange, join.encode()),
            ]),
            generation: 1,
            lost: None,
            dropped: None,
        };
        assert_eq!(group.last_membership().voters, [1, 2, 3, 4].map(ReplicaId));
        group.force_sole_voter(ReplicaId(3), RaftIndex(12));
        assert!(group.last_membership().is_sole_voter(ReplicaId(3)));
        assert_eq!(group.last(), (Term(5), RaftIndex(12)));
        let kinds: Vec<EntryKind> = group.entries().map(|(_, kind, _)| kind).collect();
        assert_eq!(kinds, [EntryKind::Inline, EntryKind::Empty]);
        assert_eq!(group.hard_state.vote, None);
        assert!(group.hard_state.term > Term(5), "terms that others used are skipped");
        group.force_sole_voter(ReplicaId(3), RaftIndex(20));
        assert_eq!(group.last(), (Term(5), RaftIndex(20)), "the data is ahead of the log");
        assert_ne!(group.stream, 0, "the group is rewritten");
    }
}
