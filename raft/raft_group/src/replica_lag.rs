//! Back-pressure: a leader stays within a bounded number of bytes of its in-sync followers.
//!
//! A commit needs only a majority, so nothing in Raft keeps a saturating producer from leaving the
//! remaining followers behind. The broker names the followers that must keep up
//! ([`RaftShard::set_in_sync`]). While one of them lacks more committed bytes than the bound, the
//! group takes no new batches. The broker also decides when a follower is too slow to wait for.
//!
//! Invariants:
//! - uncommitted entries do not count as lag, which can therefore exceed the bound by the entries
//!   that were in flight when it was reached. They have a bound of their own, because producers
//!   with `acks=0` do not wait for commits;
//! - the log keeps every entry that an in-sync follower lacks, so that one never needs a snapshot.

use std::collections::VecDeque;

use raft::ProgressState;

use crate::group::Group;
use crate::{FrameLog, ProposeError, RaftGroupId, RaftIndex, RaftShard, ReplicaId, Term};

/// Added to each payload, so that the bound also limits the number of small entries.
const ENTRY_OVERHEAD_BYTES: u64 = 256;

/// How far the followers of a group are behind its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLag {
    pub term: Term,
    pub committed: RaftIndex,
    pub followers: Vec<FollowerLag>,
    /// How often back-pressure began to delay batches since the previous report.
    pub waits: u64,
}

/// How far one follower is behind its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerLag {
    pub replica: ReplicaId,
    /// The last index that is durable on the follower; 0 until it acknowledges one in this term.
    pub matched: RaftIndex,
    /// Committed bytes that it lacks; `None` if the leader's log does not reach back that far.
    pub bytes: Option<u64>,
    /// The entries that it lacks are no longer in the leader's log.
    pub needs_snapshot: bool,
    /// See [`crate::MemberProgress::responded_at`].
    pub responded_at: Option<u64>,
    /// Batches are waiting for this follower alone: the majority has nothing left to write.
    pub is_bottleneck: bool,
}

/// Cumulative sizes of consecutive committed entries.
struct CommittedBytes {
    first: u64,
    /// `totals[i]` is the running total after entry `first + i`; never empty.
    totals: VecDeque<u64>,
}

impl CommittedBytes {
    fn starting_after(index: u64) -> CommittedBytes {
        CommittedBytes { first: index, totals: VecDeque::from([0]) }
    }

    fn last(&self) -> u64 {
        self.first + self.totals.len() as u64 - 1
    }

    fn total(&self) -> u64 {
        self.totals.back().copied().unwrap_or_default()
    }

    fn push(&mut self, payload_bytes: usize) {
        self.totals.push_back(self.total() + payload_bytes as u64 + ENTRY_OVERHEAD_BYTES);
    }

    fn forget_before(&mut self, index: u64) {
        let count = index.min(self.last()).saturating_sub(self.first);
        self.totals.drain(..count as usize);
        self.first += count;
    }

    fn after(&self, index: u64) -> Option<u64> {
        let at = index.min(self.last()).checked_sub(self.first)?;
        Some(self.total() - self.totals[at as usize])
    }
}

/// The back-pressure state of a leader, for one term.
pub(crate) struct LagLimit {
    term: Term,
    bytes_max: u64,
    in_sync: Vec<ReplicaId>,
    committed: CommittedBytes,
    /// The last index that `appended_bytes` covers.
    appended: u64,
    /// The running total of `committed`, continued over the uncommitted entries.
    appended_bytes: u64,
    /// The lowest match index among the in-sync followers whose lag is known.
    slowest: Option<u64>,
    /// A batch was delayed since the lag last exceeded the bound.
    is_delaying: bool,
    waits: u64,
}

impl LagLimit {
    /// The lag of the slowest in-sync follower, if it exceeds the bound.
    fn excess(&self) -> Option<u64> {
        self.committed.after(self.slowest?).filter(|bytes| *bytes > self.bytes_max)
    }
}

impl Group {
    /// The index up to which no in-sync follower needs entries.
    pub(crate) fn unneeded_by_in_sync(&self) -> u64 {
        self.lag_limit.as_ref().and_then(|limit| limit.slowest).unwrap_or(u64::MAX)
    }

    /// The slowest in-sync follower, if it is so near the bound that batches wait for it at times.
    pub(crate) fn lagging_follower(&self) -> Option<ReplicaId> {
        let limit = self.lag_limit.as_ref()?;
        limit.committed.after(limit.slowest?).filter(|bytes| *bytes > limit.bytes_max / 2)?;
        let matched = |replica: &ReplicaId| self.raft.prs().get(replica.0).map(|it| it.matched);
        limit.in_sync.iter().copied().find(|it| *it != self.replica && matched(it) == limit.slowest)
    }

    /// Accounts for new commits and acknowledgements; costs nothing unless a limit is set.
    pub(crate) fn update_lag(&mut self) {
        let leads_in = self.is_leader().then(|| self.term());
        self.lag_limit.take_if(|limit| Some(limit.term) != leads_in);
        let Some(limit) = &mut self.lag_limit else { return };
        let log = &self.raft.raft_log;
        let payload_bytes = |index| log.store.entry(index).map_or(0, |entry| entry.payload.len());
        for index in limit.committed.last() + 1..=log.committed {
            limit.committed.push(payload_bytes(index));
        }
        if limit.appended <= limit.committed.last() {
            (limit.appended, limit.appended_bytes) =
                (limit.committed.last(), limit.committed.total());
        }
        while limit.appended < log.store.last_index_known() {
            limit.appended += 1;
            limit.appended_bytes += payload_bytes(limit.appended) as u64 + ENTRY_OVERHEAD_BYTES;
        }
        let members = self.raft.prs();
        let needed = members.iter().map(|(_, at)| at.matched).min().unwrap_or_default();
        limit.committed.forget_before(needed.max(log.store.start_index()));
        let in_sync = limit.in_sync.iter().filter_map(|replica| members.get(replica.0));
        let from_log = in_sync.filter(|at| at.state != ProgressState::Snapshot);
        let known = from_log.map(|at| at.matched).filter(|at| *at >= limit.committed.first);
        limit.slowest = known.min();
        limit.is_delaying &= limit.excess().is_some();
    }

    /// Fails while an in-sync follower lags by more than the bound, or too much is uncommitted.
    pub(crate) fn check_lag(&mut self) -> Result<(), ProposeError> {
        let Some(limit) = &mut self.lag_limit else { return Ok(()) };
        let Some(bytes) = limit.excess() else {
            let queued_bytes =
                limit.appended_bytes.saturating_sub(limit.committed.total()) as usize;
            let queued_bytes_max = self.uncommitted_bytes_max;
            return match queued_bytes > queued_bytes_max {
                true => Err(ProposeError::Backlog { queued_bytes, queued_bytes_max }),
                false => Ok(()),
            };
        };
        limit.waits += u64::from(!limit.is_delaying);
        limit.is_delaying = true;
        let (queued_bytes, queued_bytes_max) = (bytes as usize, limit.bytes_max as usize);
        Err(ProposeError::Backlog { queued_bytes, queued_bytes_max })
    }

    /// The limit of this term, created without followers on first use; `None` on a follower.
    fn lag_limit(&mut self) -> Option<&mut LagLimit> {
        if self.lag_limit.is_none() && self.is_leader() {
            self.lag_limit = Some(LagLimit {
                term: self.term(),
                bytes_max: u64::MAX,
                in_sync: Vec::new(),
                committed: CommittedBytes::starting_after(self.raft.raft_log.store.start_index()),
                appended: 0,
                appended_bytes: 0,
                slowest: None,
                is_delaying: false,
                waits: 0,
            });
            self.update_lag();
        }
        self.lag_limit.as_mut()
    }

    fn report_lag(&mut self) -> Option<GroupLag> {
        let waits = std::mem::take(&mut self.lag_limit()?.waits);
        let (limit, log) = (self.lag_limit.as_ref()?, &self.raft.raft_log);
        let majority_is_idle = limit.is_delaying && log.committed == log.last_index();
        let follower = |(id, at): (&u64, &raft::Progress)| {
            let (replica, bytes) = (ReplicaId(*id), limit.committed.after(at.matched));
            let exceeds = bytes.is_some_and(|bytes| bytes > limit.bytes_max);
            FollowerLag {
                replica,
                matched: RaftIndex(at.matched),
                bytes,
                needs_snapshot: at.state == ProgressState::Snapshot,
                responded_at: self.responded_at(replica),
                is_bottleneck: majority_is_idle && exceeds && limit.in_sync.contains(&replica),
            }
        };
        let others = self.raft.prs().iter().filter(|(id, _)| **id != self.replica.0);
        let mut followers: Vec<FollowerLag> = others.map(follower).collect();
        followers.sort_by_key(|follower| follower.replica);
        Some(GroupLag { term: limit.term, committed: RaftIndex(log.committed), followers, waits })
    }
}

impl<W: FrameLog> RaftShard<W> {
    /// Reports how far the followers of a group lag; `None` if the group is not led here.
    pub fn report_lag(&self, raft_group: RaftGroupId) -> Option<GroupLag> {
        self.state.borrow_mut().group_mut(raft_group)?.0.report_lag()
    }

    /// Makes [`RaftShard::open_window`] fail with [`ProposeError::Backlog`] while one of
    /// `followers` lacks more than `lag_bytes_max` committed bytes. Holds until this replica's term
    /// ends.
    pub fn set_in_sync(
        &self,
        raft_group: RaftGroupId,
        followers: Vec<ReplicaId>,
        lag_bytes_max: u64,
    ) {
        let mut state = self.state.borrow_mut();
        let Some((group, _, _)) = state.group_mut(raft_group) else { return };
        let Some(limit) = group.lag_limit() else { return };
        (limit.in_sync, limit.bytes_max) = (followers, lag_bytes_max);
        group.update_lag();
        self.closed.notify_waiters();
    }
}
