//! The untruncated entries of one Raft group, in memory: `raft`'s [`Storage`].
//!
//! Owned by [`crate::group::Group`]. Payloads are slices of sealed WAL frames, so an entry keeps
//! its frame in memory until [`GroupLog::truncate_prefix`] drops it after a checkpoint. An entry is
//! added as soon as it is sealed, before it is durable; `raft` is notified of durability
//! separately.
//!
//! Invariants: indexes run from `start_index + 1` without gaps; terms never decrease; positions
//! increase with the index.

use std::collections::VecDeque;
use std::mem;
use std::ops::RangeInclusive;

use bytes::Bytes;
use local_store::wal::WalPosition;
use raft::eraftpb::{self, EntryType};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use runtime::task::{FREES_PER_STEP, drop_sliced};

use crate::group_snapshot::descriptor;
use crate::{EntryKind, HardState, LogStart, Membership, RaftIndex, Term};

/// Added to each payload when messages to peers are bounded by size.
pub(crate) const ENTRY_OVERHEAD_BYTES: u64 = 32;
/// Capacity for this many entries is never given up.
const ENTRIES_KEPT: usize = 256;

/// A log entry and the WAL position of its frame.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LogEntry {
    pub term: u64,
    pub kind: EntryKind,
    pub payload: Bytes,
    /// CRC-32C of the payload, if it is known.
    pub checksum: Option<u32>,
    pub position: WalPosition,
    /// The payload is still the reference that was recovered from the WAL (`references.rs`).
    pub is_reference: bool,
    /// The payload is whole, but the WAL has only a reference to it.
    pub is_stored: bool,
}

impl LogEntry {
    /// An entry with its payload, whose checksum is not known.
    pub fn new(term: u64, kind: EntryKind, payload: Bytes, position: WalPosition) -> LogEntry {
        LogEntry {
            term,
            kind,
            payload,
            checksum: None,
            position,
            is_reference: false,
            is_stored: false,
        }
    }

    /// The memory that the entry retains.
    fn memory_bytes(&self) -> usize {
        self.position.footprint(self.payload.len())
    }

    /// Converts to a `raft` entry without copying the payload.
    pub fn to_raft(&self, index: u64) -> eraftpb::Entry {
        let mut entry = raft_entry(self.kind, self.payload.clone(), self.checksum);
        entry.term = self.term;
        entry.index = index;
        entry
    }
}

/// Payloads of at least this size are sent with their checksum, so that it need not be recomputed.
/// For smaller ones, recomputing is cheaper than combining CRCs. The simulator uses a low threshold
/// because its payloads are small.
pub(crate) const CHECKSUM_FROM_BYTES: usize = if cfg!(simulation) { 300 } else { 16 << 10 };

/// Builds a `raft` entry with term and index unset. Its context holds the kind, followed by the
/// checksum if the payload is large and the checksum is known.
pub(crate) fn raft_entry(kind: EntryKind, payload: Bytes, checksum: Option<u32>) -> eraftpb::Entry {
    let context = match checksum {
        Some(checksum) if payload.len() >= CHECKSUM_FROM_BYTES => {
            let mut context = [kind as u8; 5];
            context[1..].copy_from_slice(&checksum.to_le_bytes());
            Bytes::copy_from_slice(&context)
        }
        _ => Bytes::from_static(kind.as_static()),
    };

    let entry_type = match kind {
        EntryKind::ConfChange => EntryType::EntryConfChangeV2,
        _ => EntryType::EntryNormal,
    };
    eraftpb::Entry { entry_type, data: payload, context, ..Default::default() }
}

/// The kind of an entry, or `None` if it is invalid. Entries that `raft` creates itself have no
/// context: the first entry of a term, and the one that leaves a joint configuration.
pub fn kind_of(entry: &eraftpb::Entry) -> Option<EntryKind> {
    let kind = match entry.context[..] {
        [] if entry.entry_type == EntryType::EntryNormal && entry.data.is_empty() => {
            EntryKind::Empty
        }
        [] => EntryKind::ConfChange,
        [byte] | [byte, _, _, _, _] => EntryKind::from_byte(byte)?,
        _ => return None,
    };

    let expected = match kind {
        EntryKind::ConfChange => EntryType::EntryConfChangeV2,
        _ => EntryType::EntryNormal,
    };
    (entry.entry_type == expected).then_some(kind)
}

/// The checksum in an entry's context, if any.
pub(crate) fn checksum_of(entry: &eraftpb::Entry) -> Option<u32> {
    let checksum = entry.context.get(1..)?.try_into().ok()?;
    Some(u32::from_le_bytes(checksum))
}

pub(crate) struct GroupLog {
    initial: RaftState,
    start_index: u64,
    start_term: u64,
    entries: VecDeque<LogEntry>,
    /// Payloads up to this index are released.
    released_to: u64,
    /// The entries that the steps of an unfinished truncation have dropped.
    truncated: usize,
    memory_bytes: usize,
    /// The applied index and its membership, which are offered as a snapshot to lagging replicas.
    applied: u64,
    membership: Membership,
}

impl GroupLog {
    /// Creates a log with `entries` after `start`. `raft` is initialized with `hard_state`.
    pub fn new(start: &LogStart, hard_state: HardState, entries: VecDeque<LogEntry>) -> GroupLog {
        GroupLog {
            initial: RaftState::new(hard_state.to_raft(), start.membership.to_raft()),
            start_index: start.index.0,
            start_term: start.term.0,
            released_to: 0,
            truncated: 0,
            memory_bytes: entries.iter().map(LogEntry::memory_bytes).sum(),
            entries,
            applied: start.index.0,
            membership: start.membership.clone(),
        }
    }

    pub fn start_index(&self) -> u64 {
        self.start_index
    }

    pub fn last_index_known(&self) -> u64 {
        self.start_index + self.entries.len() as u64
    }

    /// Memory of the retained frames.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub fn entry(&self, index: u64) -> Option<&LogEntry> {
        let at = index.checked_sub(self.start_index + 1)?;
        self.entries.get(usize::try_from(at).ok()?)
    }

    /// Everything up to and including `index` is applied.
    pub fn note_applied(&mut self, index: u64) {
        self.applied = index;
    }

    /// Records the membership set by the entry that is applied next.
    pub fn note_membership(&mut self, membership: Membership) {
        self.membership = membership;
    }

    /// Drops all entries and restarts the log after `start`.
    pub fn reset_to(&mut self, start: &LogStart) {
        drop_sliced(mem::take(&mut self.entries));
        self.truncated = 0;
        self.memory_bytes = 0;
        self.released_to = 0;
        (self.start_index, self.start_term) = (start.index.0, start.term.0);
        (self.applied, self.membership) = (start.index.0, start.membership.clone());
    }

    /// The lowest index such that all entries after it take at most `bytes_max` of memory, but at
    /// most one step past the released payloads.
    pub fn index_within(&self, bytes_max: usize) -> u64 {
        let mut bytes = self.memory_bytes;
        let mut index = self.start_index;
        for at in self.next_release(u64::MAX) {
            if bytes <= bytes_max {
                break;
            }
            index = at;
            bytes -= self.entry(at).map_or(0, LogEntry::memory_bytes);
        }
        index
    }

    /// Stores an entry at `index`, replacing any entries from that index on.
    ///
    /// Panics if this would leave a gap or write before the log start; `raft` never does either.
    pub fn append(&mut self, index: u64, entry: LogEntry) {
        let last = self.last_index_known();
        assert!(
            index > self.start_index.max(self.released_to) && index <= last + 1,
            "entry {index} does not follow {last} (log starts after {})",
            self.start_index
        );

        let keep = (index - self.start_index - 1) as usize;
        for dropped in self.entries.drain(keep..) {
            self.memory_bytes -= dropped.memory_bytes();
        }

        self.memory_bytes += entry.memory_bytes();
        self.entries.push_back(entry);
    }

    /// Frees the payloads up to and including `index`, keeping terms and positions. `raft` then
    /// treats those entries as compacted and can no longer send them.
    ///
    /// Frees at most [`FREES_PER_STEP`], and returns whether it freed that many.
    pub fn release_payloads(&mut self, index: u64) -> bool {
        let step = self.next_release(index);
        for index in step.clone() {
            let entry = &mut self.entries[(index - self.start_index - 1) as usize];
            self.memory_bytes -= entry.memory_bytes();
            entry.payload = Bytes::new();
        }
        self.released_to = self.released_to.max(*step.end());
        step.count() == FREES_PER_STEP
    }

    /// The indexes of the payloads that the next step towards `index` frees.
    fn next_release(&self, index: u64) -> RangeInclusive<u64> {
        let released = self.released_to.max(self.start_index);
        released + 1..=index.min(self.last_index_known()).min(released + FREES_PER_STEP as u64)
    }

    /// The entry at `index`, unless its payload was released.
    pub fn whole_entry(&self, index: u64) -> Option<&LogEntry> {
        self.entry(index).filter(|_| index > self.released_to)
    }

    /// Replaces an entry with its copy in another frame.
    pub fn replace(&mut self, index: u64, entry: LogEntry) {
        let at = (index - self.start_index - 1) as usize;
        assert_eq!(self.entries[at].term, entry.term, "entry {index} changed its term");
        if index > self.released_to {
            self.memory_bytes += entry.memory_bytes();
            self.memory_bytes -= self.entries[at].memory_bytes();
        }
        self.entries[at] = entry;
    }

    /// Whether the last [`GroupLog::truncate_prefix`] stopped at its limit.
    pub fn is_truncating(&self) -> bool {
        self.truncated > 0
    }

    /// Drops the entries up to and including `index`, which must be in the log, but at most
    /// [`FREES_PER_STEP`].
    pub fn truncate_prefix(&mut self, index: u64) {
        let earlier = mem::take(&mut self.truncated);
        let index = index.min(self.start_index + FREES_PER_STEP as u64);
        let Some(entry) = self.entry(index) else {
            return;
        };
        let term = entry.term;
        let count = (index - self.start_index) as usize;
        for (dropped, at) in self.entries.drain(..count).zip(self.start_index + 1..) {
            if at > self.released_to {
                self.memory_bytes -= dropped.memory_bytes();
            }
        }
        let peak = self.entries.len() + earlier + count;
        if count == FREES_PER_STEP {
            self.truncated = earlier + count;
        } else if self.entries.capacity() > ENTRIES_KEPT.max(8 * peak) {
            self.entries.shrink_to(2 * peak);
        }
        self.start_index = index;
        self.start_term = term;
    }

    /// The term of the entry at `index`; also known for the entry just before the first.
    pub fn term_at(&self, index: u64) -> Option<Term> {
        if index == self.start_index {
            return Some(Term(self.start_term));
        }
        self.entry(index).map(|entry| Term(entry.term))
    }

    /// The WAL position of the first entry after `index`.
    pub fn position_after(&self, index: RaftIndex) -> Option<WalPosition> {
        self.entry(index.0.max(self.start_index) + 1).map(|entry| entry.position)
    }
}

impl Drop for GroupLog {
    fn drop(&mut self) {
        drop_sliced(mem::take(&mut self.entries));
    }
}

impl Storage for GroupLog {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(self.initial.clone())
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<eraftpb::Entry>> {
        if low <= self.start_index.max(self.released_to) {
            return Err(StorageError::Compacted.into());
        }
        if high > self.last_index_known() + 1 {
            return Err(StorageError::Unavailable.into());
        }

        let bytes_max = max_size.into().unwrap_or(u64::MAX);
        let mut bytes = 0u64;
        let mut found = Vec::new();
        for index in low..high {
            let Some(entry) = self.entry(index) else {
                break;
            };
            bytes += entry.payload.len() as u64 + ENTRY_OVERHEAD_BYTES;
            if bytes > bytes_max && !found.is_empty() {
                break;
            }
            found.push(entry.to_raft(index));
        }
        Ok(found)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match self.term_at(index) {
            Some(term) => Ok(term.0),
            None if index < self.start_index => Err(StorageError::Compacted.into()),
            None => Err(StorageError::Unavailable.into()),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.start_index.max(self.released_to) + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last_index_known())
    }

    /// Describes where a lagging replica can restart its log. The broker transfers the data.
    fn snapshot(&self, _request_index: u64, _to: u64) -> raft::Result<eraftpb::Snapshot> {
        let Some(term) = self.term_at(self.applied) else {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        };
        let index = RaftIndex(self.applied);
        Ok(descriptor(&LogStart { index, term, membership: self.membership.clone() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ReplicaId;

    fn entry(term: u64, payload: &'static [u8]) -> LogEntry {
        LogEntry::new(term, EntryKind::Inline, Bytes::from_static(payload), WalPosition::START)
    }

    fn log() -> GroupLog {
        let start = LogStart::create(Membership::of_voters([ReplicaId(1)]));
        let mut log = GroupLog::new(&start, HardState::default(), VecDeque::new());
        for (index, term) in [(2, 2), (3, 2), (4, 3)] {
            log.append(index, entry(term, b"12345678"));
        }
        log
    }

    fn fetch(log: &GroupLog, low: u64, high: u64, max: u64) -> raft::Result<Vec<u64>> {
        let found = log.entries(low, high, max, GetEntriesContext::empty(false))?;
        Ok(found.iter().map(|entry| entry.index).collect())
    }

    #[test]
    fn released_payloads_are_freed_once_and_never_sent() {
        let mut log = log();
        log.release_payloads(3);
        log.release_payloads(3);
        log.release_payloads(2);
        assert_eq!(log.memory_bytes(), 4096);
        assert_eq!(log.first_index(), Ok(4));
        assert_eq!(log.term(3), Ok(2), "terms and positions stay for the checkpoint");
        assert_eq!(fetch(&log, 3, 5, 100), Err(StorageError::Compacted.into()));
        assert_eq!(fetch(&log, 4, 5, 100), Ok(vec![4]));
        assert!(log.whole_entry(3).is_none() && log.whole_entry(4).is_some());
        log.truncate_prefix(2);
        assert_eq!(log.memory_bytes(), 4096);
        log.release_payloads(99);
        log.append(5, entry(3, b"new"));
        assert_eq!(log.memory_bytes(), 4096);
        log.truncate_prefix(5);
        assert_eq!(log.memory_bytes(), 0);
    }

    #[test]
    fn a_later_entry_at_an_earlier_index_replaces_the_suffix() {
        let mut log = log();
        log.append(3, entry(4, b"1"));
        assert_eq!(log.last_index_known(), 3);
        assert_eq!(log.term_at(3), Some(Term(4)));
        assert_eq!(log.memory_bytes(), 2 * 4096);
    }

    #[test]
    fn truncation_keeps_the_term_of_the_last_entry_it_dropped() {
        let mut log = log();
        log.truncate_prefix(3);
        assert_eq!(log.first_index(), Ok(4));
        assert_eq!(log.term(3), Ok(2));
        assert_eq!(log.term(2), Err(StorageError::Compacted.into()));
        assert_eq!(log.memory_bytes(), 4096);
        log.truncate_prefix(2);
        assert_eq!(log.first_index(), Ok(4), "truncating again changes nothing");
        assert_eq!(fetch(&log, 3, 5, 100), Err(StorageError::Compacted.into()));
    }

    #[test]
    fn entries_are_limited_by_size_but_at_least_one_is_returned() {
        let log = log();
        assert_eq!(fetch(&log, 2, 5, u64::MAX), Ok(vec![2, 3, 4]));
        assert_eq!(fetch(&log, 2, 5, 80), Ok(vec![2, 3]));
        assert_eq!(fetch(&log, 2, 5, 0), Ok(vec![2]));
        assert_eq!(fetch(&log, 2, 6, 0), Err(StorageError::Unavailable.into()));
    }

    #[test]
    fn the_kind_of_an_entry_survives_the_raft_crate() {
        for byte in 1..=6 {
            let kind = EntryKind::from_byte(byte).unwrap();
            let small = raft_entry(kind, Bytes::new(), Some(7));
            assert_eq!((kind_of(&small), checksum_of(&small)), (Some(kind), None));
            let payload = Bytes::from(vec![0; CHECKSUM_FROM_BYTES]);
            let large = raft_entry(kind, payload.clone(), Some(7));
            assert_eq!((kind_of(&large), checksum_of(&large)), (Some(kind), Some(7)));
            assert_eq!(checksum_of(&raft_entry(kind, payload, None)), None);
        }
        assert_eq!(kind_of(&eraftpb::Entry::default()), Some(EntryKind::Empty));
        let mut odd = raft_entry(EntryKind::Inline, Bytes::new(), None);
        odd.entry_type = EntryType::EntryConfChangeV2;
        assert_eq!(kind_of(&odd), None);
        odd.context = Bytes::from_static(&[9]);
        assert_eq!(kind_of(&odd), None);
    }
}
