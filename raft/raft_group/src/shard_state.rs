//! All Raft groups of a shard: the synchronous core of [`crate::RaftShard`].
//!
//! Every method is one non-blocking step: it updates groups, seals frames, and leaves events for
//! the broker and messages for peers in the outbox.

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use local_store::wal::{WalError, WalPosition};
use runtime::Mutant;
use slog::Logger;

use crate::apply::{Event, Leadership, Outbox};
use crate::frame_kind::FrameKind;
use crate::group::Group;
use crate::group_state::{HardState, LogStart, Membership};
use crate::lost_entries::LostEntries;
use crate::options::{FOLLOWED_SHARE, PEER_LOG_BYTES_MIN, RaftOptions};
use crate::raft_logger::raft_logger;
use crate::replay::RecoveredGroup;
use crate::shard_report::{GroupStatus, ShardCheckpoint, ShardStats};
use crate::unwritten::{Unwritten, seal_rewrite};
use crate::window::{Durability, Window};
use crate::{FrameLog, GroupError, ProposeError, RaftGroupId, RaftIndex, ReplicaId, Term};

/// An uncommitted entry more than this many files before the end of the WAL is copied to the end.
const FILES_BEHIND_MAX: u64 = 2;

pub(crate) struct ShardState {
    pub options: RaftOptions,
    logger: Logger,
    pub groups: BTreeMap<RaftGroupId, Group>,
    /// Groups whose window is open.
    opened: Vec<RaftGroupId>,
    pub out: Outbox,
    pub next_sequence: u64,
    /// A write is in flight.
    pub writing: bool,
    /// The durable end of the WAL as the groups know it. The WAL's own can be further ahead during
    /// a write, which it performs in several parts.
    durable_end: WalPosition,
    /// The error that stopped the shard.
    pub failed: Option<WalError>,
}

/// Whether a group's window is closed while a write is in flight: if its entry can be acknowledged
/// without that write. Peers can make it durable, and the window fills while they write the previous
/// one. `has_room` is false if the local disk is too far behind for that.
fn closes_during_write(group: &Group, durability: Durability, has_room: bool) -> bool {
    let log = &group.raft.raft_log;
    durability == Durability::Memory
        || has_room && log.committed == log.last_index() && group.has_peers()
}

impl ShardState {
    pub fn new(options: RaftOptions, durable_end: WalPosition) -> ShardState {
        let mut out = Outbox::default();
        out.notices.allows_delay = !options.commit_notice_delay.is_zero();
        ShardState {
            options,
            logger: raft_logger(),
            groups: BTreeMap::new(),
            opened: Vec::new(),
            out,
            next_sequence: 0,
            writing: false,
            durable_end,
            failed: None,
        }
    }

    pub fn group(&self, id: RaftGroupId) -> Option<&Group> {
        self.groups.get(&id).filter(|group| group.removed.is_none())
    }

    /// A group, with the outbox and ticket sequence that it needs for a step.
    pub fn group_mut(&mut self, id: RaftGroupId) -> Option<(&mut Group, &mut Outbox, &mut u64)> {
        let group = self.groups.get_mut(&id).filter(|group| group.removed.is_none())?;
        Some((group, &mut self.out, &mut self.next_sequence))
    }

    /// Adds a recovered group, rewriting it into this stream if it came from another. A sole voter
    /// is leader when this returns.
    pub fn add<W: FrameLog>(
        &mut self,
        recovered: RecoveredGroup,
        wal: &W,
    ) -> Result<(), GroupError> {
        let id = recovered.raft_group;
        if self.groups.contains_key(&id) {
            return Err(GroupError::Exists(id));
        }
        assert!(recovered.references().next().is_none(), "group {id} has unresolved references");
        let RecoveredGroup {
            start,
            mut hard_state,
            entries,
            stream,
            generation,
            lost,
            dropped,
            ..
        } = recovered;
        if Mutant::VoteForgotten.is_on() {
            hard_state.vote = None;
        }
        let mut group = Group::new(id, start, hard_state, entries, &self.options, &self.logger)?;
        group.generation = generation;
        group.lost_references = lost.filter(|_| !Mutant::LostExtentForgotten.is_on());
        (group.lost, group.dropped) = (group.lost_references.map(LostEntries::up_to), dropped);
        #[cfg(simulation)]
        group.show_dropped();
        if stream != self.options.stream {
            group.rewrite(wal, &mut self.out)?;
        }
        self.start(group, wal)
    }

    /// Creates a new group.
    pub fn create<W: FrameLog>(
        &mut self,
        id: RaftGroupId,
        membership: Membership,
        wal: &W,
    ) -> Result<(), GroupError> {
        if self.groups.contains_key(&id) {
            return Err(GroupError::Exists(id));
        }
        let start = LogStart::create(membership);
        let (term, commit) = (start.term, start.index);
        let hard_state = HardState { term, vote: None, commit };
        let (options, logger) = (&self.options, &self.logger);
        let mut group = Group::new(id, start, hard_state, VecDeque::new(), options, logger)?;
        group.rewrite(wal, &mut self.out)?;
        self.start(group, wal)
    }

    fn start<W: FrameLog>(&mut self, mut group: Group, wal: &W) -> Result<(), GroupError> {
        group.pump(wal, &mut self.out, None)?;
        group.campaign_if_sole_voter(wal, &mut self.out)?;
        self.groups.insert(group.id, group);
        Ok(())
    }

    /// Removes a group from this stream. It stops responding immediately and is dropped once its
    /// `Removed` frame is durable.
    pub fn remove<W: FrameLog>(&mut self, id: RaftGroupId, wal: &W) -> Result<(), GroupError> {
        let group = self.groups.get_mut(&id).filter(|group| group.removed.is_none());
        let group = group.ok_or(GroupError::UnknownGroup(id))?;
        let tag = FrameKind::Removed.tag(id, group.term(), RaftIndex(group.delivered));
        let sealed = seal_rewrite(wal, tag, &[], None)?;
        group.window = None;
        group.removed = Some(sealed.position);
        group.push_unwritten(Unwritten::at(sealed.position, 0), &mut self.out);
        Ok(())
    }

    /// Marks this stream's stale copy of a group as removed; the group lives in another stream.
    pub fn forget_copy<W: FrameLog>(&mut self, id: RaftGroupId, wal: &W) -> Result<(), GroupError> {
        if self.groups.contains_key(&id) {
            return Err(GroupError::Exists(id));
        }
        let sealed =
            seal_rewrite(wal, FrameKind::Removed.tag(id, Term(0), RaftIndex(0)), &[], None)?;
        self.out.queued_frames += 1;
        self.out.unowned_frames += 1;
        self.out.last_sealed = Some(sealed.position);
        Ok(())
    }

    /// Records that nothing waits for the commit of the frame at `position`.
    pub fn note_deferrable(&mut self, position: WalPosition) {
        if position >= self.durable_end {
            self.out.deferrable.push(position);
        }
    }

    /// Whether the window of a group would be closed now.
    pub fn closes_immediately(&self, id: RaftGroupId, durability: Durability) -> bool {
        let has_room = self.out.queued_bytes < self.options.ahead_bytes_max();
        !self.writing
            || self.group(id).is_some_and(|group| closes_during_write(group, durability, has_room))
    }

    /// Notifies the broker of the `memory` entries that a majority has staged.
    pub fn report_majority_staged(&mut self) {
        for group in self.groups.values_mut() {
            group.report_majority_staged(&mut self.out);
        }
    }

    pub fn open_window(
        &mut self,
        id: RaftGroupId,
        durability: Durability,
    ) -> Result<&mut Window, ProposeError> {
        if self.failed.is_some() {
            return Err(ProposeError::Stopped);
        }

        let queued_bytes = self.out.queued_bytes;
        let queued_bytes_max = self.options.queued_bytes_max;
        if queued_bytes >= queued_bytes_max {
            return Err(ProposeError::Backlog { queued_bytes, queued_bytes_max });
        }

        let group = self.groups.get_mut(&id).ok_or(ProposeError::UnknownGroup(id))?;
        let was_open = group.window.is_some();
        let window = group.open_window(durability, &mut self.next_sequence)?;
        if !was_open {
            self.opened.push(id);
        }
        Ok(window)
    }

    /// Whether the WAL is so backlogged that this group must drop entries from its leader, which
    /// will resend them. A group with nothing queued always accepts entries, so a busy group cannot
    /// starve the others.
    pub fn is_backlogged(&self, id: RaftGroupId) -> bool {
        let bytes_max = self.options.queued_bytes_max / FOLLOWED_SHARE;
        if self.out.queued_bytes < bytes_max {
            return false;
        }

        let queued = |group: &Group| group.unwritten.iter().map(|it| it.bytes).sum::<usize>();
        let followed = self.groups.values().filter(|group| !group.is_leader());
        self.group(id).is_some_and(|group| queued(group) > 0)
            && followed.map(queued).sum::<usize>() >= bytes_max
    }

    /// Proposes the contents of the open windows that are due.
    pub fn close_windows<W: FrameLog>(&mut self, wal: &W) -> Result<(), WalError> {
        let mut opened = mem::take(&mut self.opened);
        let mut result = Ok(());
        opened.retain(|id| {
            let Some(group) = self.groups.get_mut(id) else {
                return false;
            };
            let Some(window) = &group.window else {
                return false;
            };

            let has_room = self.out.queued_bytes < self.options.ahead_bytes_max();
            let is_due = !self.writing || closes_during_write(group, window.durability, has_room);
            if is_due && result.is_ok() {
                result = group.close_window(wal, &mut self.out);
            }
            group.window.is_some()
        });

        self.opened = opened;
        result
    }

    /// The WAL is durable before `durable_end`.
    pub fn written<W: FrameLog>(
        &mut self,
        durable_end: WalPosition,
        wal: &W,
    ) -> Result<(), WalError> {
        self.durable_end = durable_end;
        self.out.deferrable.retain(|position| *position >= durable_end);
        self.out.forget_unaccepted_before(durable_end);

        for group in self.groups.values_mut() {
            if group.unwritten.front().is_some_and(|first| first.position < durable_end) {
                group.written(durable_end, wal, &mut self.out)?;
            }
        }

        self.groups.retain(|_, group| group.removed.is_none_or(|position| position >= durable_end));
        if self.out.last_sealed.is_some_and(|last| last < durable_end) {
            self.out.queued_frames -= mem::take(&mut self.out.unowned_frames);
        }
        Ok(())
    }

    pub fn tick<W: FrameLog>(&mut self, wal: &W) -> Result<Vec<RaftGroupId>, WalError> {
        let live = self.groups.values_mut().filter(|group| group.removed.is_none());
        let mut leaderless = Vec::new();
        for group in live {
            let was_leaderless = group.is_leaderless();
            group.tick(wal, &mut self.out)?;
            leaderless.extend((group.is_leaderless() && !was_leaderless).then_some(group.id));
        }
        Ok(leaderless)
    }

    /// Records an event just before its delivery. After `Ready`, the broker may open windows.
    pub fn note_delivery(&mut self, event: &Event) {
        if let Event::Leadership(change) = event
            && change.leadership == Leadership::Ready
            && let Some(group) = self.groups.get_mut(&change.raft_group)
        {
            group.ready_term = change.term;
        }
    }

    /// Stops the shard and discards all pending events and messages.
    pub fn fail(&mut self, error: WalError) {
        self.failed.get_or_insert(error);
        self.out = Outbox::default();
        self.opened.clear();
        for group in self.groups.values_mut() {
            group.window = None;
            group.memory.clear();
        }
    }

    /// See [`crate::RaftShard::checkpoint`].
    pub fn checkpoint(
        &self,
        flushed: &BTreeMap<RaftGroupId, RaftIndex>,
    ) -> Result<ShardCheckpoint, GroupError> {
        let covers_before = self.durable_end;
        let mut groups = Vec::new();
        let mut release_before = covers_before;
        for (id, group) in &self.groups {
            if let Some(origin) = group.origin {
                // Created after the range that this checkpoint covers; replay restores it fully.
                release_before = release_before.min(origin);
                continue;
            }
            if let Some(installing) = &group.installing {
                // The snapshot's origin frame is not durable yet, so the old log is still valid.
                release_before =
                    installing.needed.map_or(release_before, |needed| release_before.min(needed));
                let before = installing.before.clone();
                // Include any later vote, because its frame may be released.
                let hard_state =
                    crate::HardState { commit: before.hard_state.commit, ..group.framed };
                groups.push(crate::GroupCheckpoint { covers_before, hard_state, ..before });
                continue;
            }
            let index = flushed.get(id).copied().unwrap_or_default();
            let checkpoint = group.checkpoint(index)?;
            let first = group.position_after(checkpoint.start.index);
            let original = group.rewriting.as_ref().map(|rewriting| rewriting.needed);
            for needed in [first, original].into_iter().flatten() {
                release_before = release_before.min(needed);
            }
            groups.push(crate::GroupCheckpoint { covers_before, ..checkpoint });
        }
        Ok(ShardCheckpoint { groups, release_before })
    }

    /// The memory that each group may retain for lagging members after a checkpoint.
    pub fn peer_log_share(&self) -> usize {
        let with_peers = self.groups.values().filter(|group| group.has_peers()).count().max(1);
        let share = (self.options.peer_log_bytes_max / with_peers).max(PEER_LOG_BYTES_MIN);
        share.min(self.options.peer_log_bytes_max)
    }

    /// See [`crate::RaftShard::checkpointed`].
    pub fn checkpointed<W: FrameLog>(
        &mut self,
        checkpoint: &ShardCheckpoint,
        wal: &W,
    ) -> Result<(), WalError> {
        let share = self.peer_log_share();
        for done in &checkpoint.groups {
            let group = self.groups.get_mut(&done.raft_group);
            let Some(group) = group.filter(|group| group.removed.is_none()) else { continue };
            group.checkpointed = group.checkpointed.max(done.start.index);
            group.truncate_prefix(done.start.index, share);
            let needed = group.position_after(done.start.index);
            if needed.is_some_and(|needed| needed.file + FILES_BEHIND_MAX < wal.durable_end().file)
            {
                group.rewrite_forward(done.start.index, wal, &mut self.out)?;
            }
        }
        Ok(())
    }

    /// Reports to every group that messages to `replica` were probably lost.
    pub fn report_unreachable<W: FrameLog>(
        &mut self,
        replica: ReplicaId,
        wal: &W,
    ) -> Result<(), WalError> {
        let live = self.groups.values_mut().filter(|group| group.removed.is_none());
        for group in live {
            group.report_unreachable(replica, wal, &mut self.out)?;
        }
        Ok(())
    }

    pub fn status(&self, id: RaftGroupId) -> Option<GroupStatus> {
        self.group(id).map(GroupStatus::of)
    }

    pub fn statuses(&self) -> Vec<GroupStatus> {
        let live = self.groups.values().filter(|group| group.removed.is_none());
        live.map(GroupStatus::of).collect()
    }

    pub fn stats(&self) -> ShardStats {
        let windows = self.groups.values().filter_map(|group| group.window.as_ref());
        ShardStats {
            groups: self.groups.len(),
            log_bytes: self.groups.values().map(|g| g.raft.raft_log.store.memory_bytes()).sum(),
            window_bytes: windows.map(Window::len).sum(),
            queued_bytes: self.out.queued_bytes,
            queued_frames: self.out.queued_frames,
        }
    }
}
