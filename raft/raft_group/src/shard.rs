//! The broker's handle to the Raft groups of one shard, which share one WAL.
//!
//! One per shard, in an `Rc`. Methods are synchronous steps unless marked `async`. Only
//! [`RaftShard::open_window`] keeps a borrow; its guard must not be held across an await.
//! [`RaftShard::run`] (in `commit_loop.rs`) must be running for anything to become durable.
//!
//! After a failed write, nothing more is acknowledged, applied or sent: `run` returns the error,
//! every operation fails, and the process exits.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use local_store::wal::{Wal, WalError};
use raft::eraftpb::Message;
use runtime::sync::Notify;

use crate::shard_state::ShardState;
use crate::{
    ConfChange, Durability, EntryKind, FrameLog, GroupError, GroupProgress, GroupStatus,
    Leadership, LogStart, Membership, ProposeError, RaftGroupId, RaftIndex, RaftOptions,
    RecoveredGroup, ReplicaId, ShardCheckpoint, ShardStats, StepError, Term, Window, WindowTicket,
};

/// Drives all Raft groups of a shard on the shard's WAL.
pub struct RaftShard<W: FrameLog = Wal> {
    pub(crate) wal: Rc<W>,
    pub(crate) state: RefCell<ShardState>,
    /// Notified when the commit loop has work.
    pub(crate) work: Notify,
    /// Notified when windows were closed or the backlog shrank, so there may be room.
    pub(crate) closed: Notify,
    /// Notified when a write completes, leadership changes or is confirmed, or the shard ends.
    pub(crate) progress: Notify,
    /// Notified when frames are to be staged beside the shard.
    pub(crate) staging: Notify,
    pub(crate) stopping: std::cell::Cell<bool>,
}

impl<W: FrameLog> RaftShard<W> {
    /// Creates a shard without groups. It must be the WAL's only writer.
    pub fn new(options: RaftOptions, wal: Rc<W>) -> Rc<RaftShard<W>> {
        Rc::new(RaftShard {
            state: RefCell::new(ShardState::new(options, wal.durable_end())),
            wal,
            work: Notify::new(),
            closed: Notify::new(),
            progress: Notify::new(),
            staging: Notify::new(),
            stopping: std::cell::Cell::new(false),
        })
    }

    /// Creates a new group. Every replica must be created with the same membership.
    ///
    /// A sole voter is leader when this returns, and is ready ([`RaftShard::ready`]) after one
    /// write.
    pub fn create_group(
        &self,
        raft_group: RaftGroupId,
        membership: Membership,
    ) -> Result<(), GroupError> {
        self.change(|state, wal| state.create(raft_group, membership, wal))
    }

    /// Adds a group recovered from a WAL. A group from another stream is rewritten into this
    /// shard's; once [`RaftShard::all_durable`] returns, its old stream is no longer needed.
    ///
    /// All entries after the log start are applied again: immediately up to the known commit index,
    /// the rest once they are committed again. A sole voter is leader when this returns.
    pub fn add_group(&self, recovered: RecoveredGroup) -> Result<(), GroupError> {
        self.change(|state, wal| state.add(recovered, wal))
    }

    /// Removes a group from this shard, because it was deleted or is now durable in another stream.
    pub fn remove_group(&self, raft_group: RaftGroupId) -> Result<(), GroupError> {
        self.change(|state, wal| state.remove(raft_group, wal))
    }

    /// Marks this stream's stale copy of a group as removed; the group lives in another stream.
    pub fn forget_copy(&self, raft_group: RaftGroupId) -> Result<(), GroupError> {
        self.change(|state, wal| state.forget_copy(raft_group, wal))
    }

    /// Queues a frame that changes nothing: it removes a group that never exists.
    pub fn write_filler(&self) -> Result<(), GroupError> {
        self.forget_copy(RaftGroupId(u64::MAX))
    }

    /// Returns the window for the group's next entry, opening it if needed.
    ///
    /// The appended bytes become one entry when the commit loop closes the window (`commit_loop.rs`).
    /// A single memory-durability request applies to the whole window, but the other requests in it
    /// still wait for [`crate::Apply::apply`]. Allocates only the window's frame.
    pub fn open_window(
        &self,
        raft_group: RaftGroupId,
        durability: Durability,
    ) -> Result<RefMut<'_, Window>, ProposeError> {
        // The closure of `RefMut::filter_map` cannot return an error, so it leaves it here.
        let mut failed = None;
        let state = self.state.borrow_mut();
        let wake = state.closes_immediately(raft_group, durability);
        let window =
            RefMut::filter_map(state, |state| match state.open_window(raft_group, durability) {
                Ok(window) => Some(window),
                Err(error) => {
                    failed = Some(error);
                    None
                }
            });

        match window {
            Ok(window) => {
                if wake {
                    self.work.notify_one();
                }
                Ok(window)
            }
            Err(_) => Err(failed.unwrap_or(ProposeError::Stopped)),
        }
    }

    /// Proposes a separate entry after the contents of the open window. `kind` must be `Control`,
    /// `Inline` or `ExtentRef`; the other kinds are internal to this crate.
    pub fn propose(
        &self,
        raft_group: RaftGroupId,
        kind: EntryKind,
        payload: &[u8],
    ) -> Result<WindowTicket, ProposeError> {
        assert!(
            matches!(kind, EntryKind::Control | EntryKind::Inline | EntryKind::ExtentRef),
            "the broker cannot propose {kind:?} entries"
        );

        let mut state = self.state.borrow_mut();
        let bytes_max = state.options.entry_bytes_max;
        if payload.len() > bytes_max {
            return Err(ProposeError::TooLarge { bytes: payload.len(), bytes_max });
        }

        let queued_bytes = state.out.queued_bytes;
        let queued_bytes_max = state.options.queued_bytes_max;
        if queued_bytes >= queued_bytes_max {
            return Err(ProposeError::Backlog { queued_bytes, queued_bytes_max });
        }

        self.step_group(&mut state, raft_group, |group, out, next_sequence, wal| {
            group.propose_alone(kind, payload, next_sequence, wal, out)
        })
        .unwrap_or_else(|error| Err(error.into()))
    }

    /// Proposes a membership change; [`crate::Apply::membership_changed`] reports when it takes
    /// effect. Only one change can be pending.
    pub fn propose_conf_change(
        &self,
        raft_group: RaftGroupId,
        change: &ConfChange,
    ) -> Result<WindowTicket, ProposeError> {
        let mut state = self.state.borrow_mut();
        self.step_group(&mut state, raft_group, |group, out, next_sequence, wal| {
            group.propose_conf_change(change, next_sequence, wal, out)
        })
        .unwrap_or_else(|error| Err(error.into()))
    }

    /// Transfers leadership to another voter. Proposals are rejected until the transfer completes
    /// or is aborted after an election timeout.
    pub fn transfer_leadership(
        &self,
        raft_group: RaftGroupId,
        to: ReplicaId,
    ) -> Result<(), ProposeError> {
        let mut state = self.state.borrow_mut();
        self.step_group(&mut state, raft_group, |group, out, _, wal| {
            group.transfer_leadership(to, wal, out)
        })
        .map_err(ProposeError::from)
    }

    /// Starts an election without waiting for the election timeout.
    pub fn campaign(&self, raft_group: RaftGroupId) -> Result<(), ProposeError> {
        let mut state = self.state.borrow_mut();
        self.step_group(&mut state, raft_group, |group, out, _, wal| group.campaign(wal, out))
            .map_err(ProposeError::from)
    }

    /// Wakes the tasks waiting for window space, so that they can recheck during a long wait.
    pub fn wake_window_waiters(&self) {
        self.closed.notify_waiters();
    }

    /// Handles a message from another replica. Payloads are copied once, into this shard's WAL.
    /// Entries are dropped while the WAL is backlogged, and the leader resends them. They are also
    /// dropped during shutdown, which could otherwise never finish.
    pub fn step(&self, raft_group: RaftGroupId, mut message: Message) -> Result<(), StepError> {
        let mut state = self.state.borrow_mut();
        if !message.entries.is_empty() && (self.stopping.get() || state.is_backlogged(raft_group)) {
            // The empty append still identifies the leader, and the response reports the log end.
            message.entries.clear();
        }

        self.step_group(&mut state, raft_group, |group, out, _, wal| group.step(message, wal, out))
            .unwrap_or_else(|error| Err(error.into()))
    }

    /// Resets a group's log to start after `start`, the newest offer
    /// ([`crate::Apply::snapshot_offered`]). The broker's data for the group must be durable and
    /// complete at least up to that index. [`crate::Apply::apply`] resumes with the following
    /// entry, and the leader gets its response once the reset is durable.
    ///
    /// Returns false if the replica has caught up from the log in the meantime. Fails with
    /// [`GroupError::NotFollower`] on a leader or candidate; the snapshot will be offered again.
    pub fn install_snapshot(
        &self,
        raft_group: RaftGroupId,
        start: LogStart,
    ) -> Result<bool, GroupError> {
        let mut installed = false;
        self.change(|state, wal| {
            let (group, out, _) =
                state.group_mut(raft_group).ok_or(GroupError::UnknownGroup(raft_group))?;
            installed = group.install_snapshot(start, wal, out)?;
            Ok(())
        })?;
        Ok(installed)
    }

    /// Reports that messages to `replica` were probably lost. Every group led here stops pipelining
    /// to it until it responds.
    pub fn report_unreachable(&self, replica: ReplicaId) {
        let mut state = self.state.borrow_mut();
        if state.failed.is_none()
            && let Err(error) = state.report_unreachable(replica, &*self.wal)
        {
            state.fail(error);
        }
        self.work.notify_one();
    }

    /// Reports that the connection to `replica` broke. If it is the group's leader, the local
    /// replica campaigns without waiting for a full election timeout.
    pub fn suspect(&self, raft_group: RaftGroupId, replica: ReplicaId) {
        let mut state = self.state.borrow_mut();
        // An unknown group needs no action.
        let _ = self.step_group(&mut state, raft_group, |group, out, _, wal| {
            group.suspect(replica, wal, out)
        });
    }

    /// Requests [`crate::Apply::replicated`] once all entries up to `index` are durable on `voters`
    /// voters, or on all voters if there are fewer. The request is dropped when leadership is lost.
    pub fn request_replica_acks(&self, raft_group: RaftGroupId, index: RaftIndex, voters: usize) {
        let mut state = self.state.borrow_mut();
        // An unknown group never reports.
        let _ = self.step_group(&mut state, raft_group, |group, out, _, _| {
            group.request_replica_acks(index.0, voters, out);
            Ok(())
        });
    }

    /// Advances the clock of all groups by one tick. Single-member groups do not need ticks.
    /// Returns the groups that have just become [leaderless](Self::is_leaderless).
    pub fn tick(&self) -> Vec<RaftGroupId> {
        let mut state = self.state.borrow_mut();
        let ticked = if state.failed.is_none() { state.tick(&*self.wal) } else { Ok(Vec::new()) };
        self.work.notify_one();
        ticked.map_err(|error| state.fail(error)).unwrap_or_default()
    }

    /// Whether this replica has known no leader for an election timeout, so that it may be cut off
    /// from a majority that continues without it.
    pub fn is_leaderless(&self, raft_group: RaftGroupId) -> bool {
        self.state.borrow().group(raft_group).is_some_and(|group| group.is_leaderless())
    }

    /// Builds the Raft part of the shard's checkpoint, covering all groups. `flushed` gives each
    /// group's index up to which entries are durable in segments; an omitted group keeps its log
    /// start.
    ///
    /// Fails if a group has not been applied up to that index.
    pub fn checkpoint(
        &self,
        flushed: &BTreeMap<RaftGroupId, RaftIndex>,
    ) -> Result<ShardCheckpoint, GroupError> {
        self.state.borrow().checkpoint(flushed)
    }

    /// Reports that the checkpoint is durable, which frees the entries that it covers. The caller
    /// releases the WAL before [`ShardCheckpoint::release_before`]. Entries that have stayed
    /// uncommitted for long are copied to the end of the WAL, so that a later checkpoint can
    /// release the files they pinned.
    ///
    /// Drops a bounded number of entries; [`RaftShard::finish_truncation`] drops the others.
    pub fn checkpointed(&self, checkpoint: &ShardCheckpoint) {
        let mut state = self.state.borrow_mut();
        if state.failed.is_none()
            && let Err(error) = state.checkpointed(checkpoint, &*self.wal)
        {
            state.fail(error);
        }
        self.work.notify_one();
    }

    /// The payload of an entry that is still in memory.
    pub fn entry(&self, raft_group: RaftGroupId, index: RaftIndex) -> Option<Bytes> {
        let state = self.state.borrow();
        let log = &state.group(raft_group)?.raft.raft_log.store;
        log.whole_entry(index.0).map(|entry| entry.payload.clone())
    }

    /// The term of an entry that is still in memory, or of the log start.
    pub fn entry_term(&self, raft_group: RaftGroupId, index: RaftIndex) -> Option<Term> {
        self.state.borrow().group(raft_group)?.raft.raft_log.store.term_at(index.0)
    }

    /// The current status of one group.
    pub fn status(&self, raft_group: RaftGroupId) -> Option<GroupStatus> {
        self.state.borrow().status(raft_group)
    }

    /// The replication progress of a group's members; `None` unless this replica leads it.
    pub fn progress(&self, raft_group: RaftGroupId) -> Option<GroupProgress> {
        GroupProgress::of(self.state.borrow().group(raft_group)?)
    }

    /// The current status of all groups, sorted by id.
    pub fn statuses(&self) -> Vec<GroupStatus> {
        self.state.borrow().statuses()
    }

    /// Sums over the groups, for metrics.
    pub fn stats(&self) -> ShardStats {
        self.state.borrow().stats()
    }

    /// The error that stopped the shard, if any.
    pub fn failure(&self) -> Option<WalError> {
        self.state.borrow().failed.clone()
    }

    /// Waits until a retry may succeed after [`crate::WindowFull::Later`] or
    /// [`ProposeError::Backlog`]. Returns immediately if the shard has failed.
    pub async fn window_closed(&self) {
        if self.failure().is_none() {
            self.closed.notified().await;
        }
    }

    /// Waits until everything sealed up to now is durable.
    pub async fn all_durable(&self) -> Result<(), WalError> {
        let Some(last) = self.state.borrow().out.last_sealed else {
            return self.failure().map_or(Ok(()), Err);
        };
        loop {
            if let Some(error) = self.failure() {
                return Err(error);
            }
            if last < self.wal.durable_end() {
                return Ok(());
            }
            self.progress.notified().await;
        }
    }

    /// Waits until this replica leads the group and has applied everything before its term.
    pub async fn ready(&self, raft_group: RaftGroupId) -> Result<(), GroupError> {
        loop {
            {
                let state = self.state.borrow();
                if state.failed.is_some() {
                    return Err(GroupError::Stopped);
                }
                let group = state.group(raft_group).ok_or(GroupError::UnknownGroup(raft_group))?;
                if group.leadership.leadership == Leadership::Ready
                    && group.ready_term == group.term()
                {
                    return Ok(());
                }
            }
            self.progress.notified().await;
        }
    }

    /// Confirms with a majority that this replica was the leader at some point during the call. If
    /// so, it knows every entry that was acknowledged before the call. Returns false if it is not
    /// the leader or not ready.
    pub async fn confirm_leadership(&self, raft_group: RaftGroupId) -> bool {
        let requested = {
            let mut state = self.state.borrow_mut();
            self.step_group(&mut state, raft_group, |group, out, _, wal| {
                group.start_confirmation(wal, out)
            })
        };
        let Ok(Some((term, round))) = requested else { return false };
        loop {
            let confirmed = {
                let state = self.state.borrow();
                let group = state.group(raft_group).filter(|_| state.failed.is_none());
                group.map_or(Some(false), |group| group.is_confirmed(term, round))
            };
            if let Some(leads) = confirmed {
                return leads;
            }
            self.progress.notified().await;
        }
    }

    /// Makes [`RaftShard::run`] return once all windows are written and delivered.
    pub fn stop(&self) {
        self.stopping.set(true);
        self.work.notify_one();
    }

    pub(crate) fn change(
        &self,
        change: impl FnOnce(&mut ShardState, &W) -> Result<(), GroupError>,
    ) -> Result<(), GroupError> {
        let mut state = self.state.borrow_mut();
        if state.failed.is_some() {
            return Err(GroupError::Stopped);
        }
        let result = change(&mut state, &self.wal);
        if let Err(GroupError::Wal(error)) = &result {
            state.fail(error.clone());
        }
        self.work.notify_one();
        result
    }

    /// Runs one step on one group. A failure to seal a frame stops the shard.
    pub(crate) fn step_group<R>(
        &self,
        state: &mut ShardState,
        raft_group: RaftGroupId,
        step: impl FnOnce(
            &mut crate::group::Group,
            &mut crate::apply::Outbox,
            &mut u64,
            &W,
        ) -> Result<R, WalError>,
    ) -> Result<R, StepUnavailable> {
        if state.failed.is_some() {
            return Err(StepUnavailable::Stopped);
        }
        let Some((group, out, next_sequence)) = state.group_mut(raft_group) else {
            return Err(StepUnavailable::UnknownGroup(raft_group));
        };

        let result = step(group, out, next_sequence, &self.wal);
        self.work.notify_one();

        match result {
            Ok(output) => Ok(output),
            Err(error) => {
                state.fail(error);
                Err(StepUnavailable::Stopped)
            }
        }
    }
}

/// The reason why a step could not be run on a group.
pub(crate) enum StepUnavailable {
    UnknownGroup(RaftGroupId),
    Stopped,
}

impl From<StepUnavailable> for ProposeError {
    fn from(error: StepUnavailable) -> ProposeError {
        match error {
            StepUnavailable::UnknownGroup(raft_group) => ProposeError::UnknownGroup(raft_group),
            StepUnavailable::Stopped => ProposeError::Stopped,
        }
    }
}

impl From<StepUnavailable> for StepError {
    fn from(error: StepUnavailable) -> StepError {
        match error {
            StepUnavailable::UnknownGroup(raft_group) => StepError::UnknownGroup(raft_group),
            StepUnavailable::Stopped => StepError::Stopped,
        }
    }
}
