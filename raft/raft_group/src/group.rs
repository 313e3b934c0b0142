//! One replica of one Raft group: the consensus core, its log and its open window.
//!
//! Synchronous, and owned by one shard's [`crate::shard_state::ShardState`]. It drives `raft::Raft`
//! directly rather than through `RawNode`, whose `Ready` copies unstable and committed entries into
//! new vectors on every commit, and withholds committed entries until they are durable *locally*,
//! although any majority suffices to acknowledge them. `group_pump.rs` enforces `RawNode`'s rules.
//!
//! Invariants:
//! - `log start <= delivered <= committed <= last index`;
//! - between calls, `raft` has no unstable entries: all are sealed and in [`GroupLog`];
//! - a hard state's frame precedes the frames of the entries of its term;
//! - the open window's ticket is (current term, last index + 1); any other append closes the window
//!   first.

use std::collections::VecDeque;

use local_store::wal::{WalError, WalPosition};
use raft::eraftpb::{Message, MessageType};
use raft::{Raft, StateRole};
use slog::Logger;

use crate::apply::{Event, Leadership, LeadershipChange, Outbox};
use crate::commit_notices::CommitNotices;
use crate::dropped_tail::DroppedTail;
use crate::election_clock::ElectionClock;
use crate::frame_kind::FrameKind;
use crate::group_confirmation::Confirmation;
use crate::group_log::{GroupLog, LogEntry};
use crate::group_memory::HeldInMemory;
use crate::group_replica_acks::ReplicaAckRequests;
use crate::group_responses::Responses;
use crate::group_snapshot::Installing;
use crate::group_state::{EntryId, HardState, LogStart, Membership, Origin};
use crate::lost_entries::LostEntries;
use crate::options::RaftOptions;
use crate::replica_lag::LagLimit;
use crate::unwritten::{Unwritten, seal_rewrite};
use crate::window::{Window, WindowLimits, WindowTicket};
use crate::{
    EntryKind, FrameLog, GroupCheckpoint, GroupError, RaftGroupId, RaftIndex, ReplicaId, Term,
};

/// Entries that are being copied to the end of the stream.
pub(crate) struct Rewriting {
    /// The first frame that is needed until the copies are durable.
    pub needed: WalPosition,
    /// The position of the last copy.
    pub last: WalPosition,
}

pub(crate) struct Group {
    pub(crate) id: RaftGroupId,
    pub(crate) raft: Raft<GroupLog>,
    pub(crate) window: Option<Window>,
    pub(crate) replica: ReplicaId,
    pub(crate) limits: WindowLimits,
    /// With a lag limit, the leader takes no batches while more than this is uncommitted.
    pub(crate) uncommitted_bytes_max: usize,
    pub(crate) clock: ElectionClock,
    /// Initial capacity of the next window, based on the sizes of recent ones.
    pub(crate) window_capacity: usize,
    /// Local proposals that have not been delivered yet.
    pub(crate) tickets: VecDeque<WindowTicket>,
    /// Sealed, not known to be durable; in WAL order.
    pub(crate) unwritten: VecDeque<Unwritten>,
    /// The hard state in the newest frame.
    pub(crate) framed: HardState,
    /// The newest hard state that is durable.
    pub(crate) durable: HardState,
    /// A hard state with at least this commit index must become durable.
    pub(crate) wanted_commit: u64,
    /// Last index handed to the broker.
    pub(crate) delivered: u64,
    /// The membership in effect after each index; the first applies at the log start.
    pub(crate) memberships: VecDeque<(u64, Membership)>,
    pub(crate) leadership: LeadershipChange,
    /// The term for which `Ready` was delivered to the broker.
    pub(crate) ready_term: Term,
    /// The position of the group's first frame in this stream, until it is durable.
    pub(crate) origin: Option<WalPosition>,
    /// The position of the frame that removes the group from this stream.
    pub(crate) removed: Option<WalPosition>,
    /// See [`Origin::generation`].
    pub(crate) generation: u32,
    /// A durable checkpoint covers the log up to this index.
    pub(crate) checkpointed: RaftIndex,
    /// No member needs entries up to this index, according to the leader's last heartbeat.
    pub(crate) leader_unneeded: u64,
    /// Copies of entries that are not durable yet.
    pub(crate) rewriting: Option<Rewriting>,
    /// A snapshot whose frame is not durable yet.
    pub(crate) installing: Option<Installing>,
    /// Ticks since snapshot offers were last repeated.
    pub(crate) offer_ticks: usize,
    /// Tracks memory-durability entries that followers have staged.
    pub(crate) memory: HeldInMemory,
    /// Acknowledged entries that this replica has lost and not fetched again.
    pub(crate) lost: Option<LostEntries>,
    /// The part of `lost` that is kept across restarts, until the durable log has made up for it.
    pub(crate) lost_references: Option<EntryId>,
    /// The entries that were dropped at startup, until they return or a leader replaces them.
    pub(crate) dropped: Option<DroppedTail>,
    /// The index of the entry that is being appended, and the reference to seal for it.
    pub(crate) reference: Option<(u64, Vec<u8>)>,
    /// Replica acknowledgements beyond the majority that the broker waits for.
    pub(crate) copies: ReplicaAckRequests,
    /// Pending leadership confirmation rounds.
    pub(crate) confirmation: Confirmation,
    /// When the other members last responded, while this replica leads.
    pub(crate) responses: Responses,
    pub(crate) notices: CommitNotices,
    /// Back-pressure from in-sync followers, while this replica leads.
    pub(crate) lag_limit: Option<LagLimit>,
    #[cfg(simulation)]
    pub(crate) commit_seen: u64,
}

/// A lower bound of the commit index, derived from membership changes. A leader proposes a change
/// only after the previous one is committed, so all but the last are committed, even if a torn
/// write lost the hard state that recorded it. Otherwise a replica could campaign among the voters
/// of two changes ago, whose majority need not overlap the current one.
fn known_committed(start: &LogStart, entries: &VecDeque<LogEntry>) -> u64 {
    let entries = entries.iter().enumerate().rev();
    let mut changes = entries.filter(|(_, entry)| entry.kind == EntryKind::ConfChange);
    changes.nth(1).map_or(0, |(at, _)| start.index.0 + 1 + at as u64)
}

impl Group {
    /// Restores a replica from its recovered state; `entries` follow `start`.
    pub fn new(
        id: RaftGroupId,
        start: LogStart,
        hard_state: HardState,
        entries: VecDeque<LogEntry>,
        options: &RaftOptions,
        logger: &Logger,
    ) -> Result<Group, GroupError> {
        start.membership.check().map_err(|()| GroupError::BadMembership(id))?;
        let last_index = start.index.0 + entries.len() as u64;
        let written = hard_state.commit.0.clamp(start.index.0, last_index);
        let commit = written.max(known_committed(&start, &entries));
        let term = hard_state.term.max(start.term);
        let hard_state = HardState { term, commit: RaftIndex(commit), ..hard_state };
        let log = GroupLog::new(&start, hard_state, entries);
        let raft = Raft::new(&options.raft_config(), log, &logger.new(slog::o!("group" => id.0)))
            .map_err(|_| GroupError::BadMembership(id))?;
        let mut group = Group {
            id,
            raft,
            window: None,
            replica: options.replica,
            limits: options.window_limits(),
            uncommitted_bytes_max: 2 * options.queued_bytes_max,
            clock: ElectionClock::new(id, options),
            window_capacity: 0,
            tickets: VecDeque::new(),
            unwritten: VecDeque::new(),
            framed: HardState { commit: RaftIndex(written), ..hard_state },
            durable: hard_state,
            // Persist the derived commit index before the second change can be overwritten.
            wanted_commit: commit,
            delivered: start.index.0,
            memberships: VecDeque::from([(start.index.0, start.membership)]),
            leadership: LeadershipChange {
                raft_group: id,
                term,
                leadership: Leadership::Following(None),
            },
            ready_term: Term(0),
            origin: None,
            removed: None,
            generation: 0,
            checkpointed: start.index,
            leader_unneeded: 0,
            rewriting: None,
            installing: None,
            offer_ticks: 0,
            memory: HeldInMemory::default(),
            lost: None,
            lost_references: None,
            dropped: None,
            reference: None,
            copies: ReplicaAckRequests::default(),
            confirmation: Confirmation::default(),
            responses: Responses::default(),
            notices: CommitNotices::default(),
            lag_limit: None,
            #[cfg(simulation)]
            commit_seen: 0,
        };
        group.pin_election_timeout();
        #[cfg(simulation)]
        group.show_started();
        Ok(group)
    }

    /// Writes the group's origin and all its current entries into this stream.
    pub fn rewrite<W: FrameLog>(&mut self, wal: &W, out: &mut Outbox) -> Result<(), WalError> {
        self.generation += 1;
        let log = &self.raft.raft_log.store;
        let (start_index, last_index) = (log.start_index(), log.last_index_known());
        let last_term = log.term_at(last_index).expect("the last index has a term");
        let (_, membership) = &self.memberships[0];
        let origin = Origin {
            start: LogStart {
                index: RaftIndex(start_index),
                term: log.term_at(start_index).expect("the start has a term"),
                membership: membership.clone(),
            },
            hard_state: self.framed,
            last_index: RaftIndex(last_index),
            last_term,
            generation: self.generation,
            lost: self.lost_references,
        };
        let tag = FrameKind::Origin.tag(self.id, origin.start.term, origin.start.index);
        let sealed = seal_rewrite(wal, tag, &origin.encode(), None)?;
        self.push_unwritten(Unwritten::at(sealed.position, sealed.bytes), out);
        self.origin = Some(sealed.position);
        self.rewrite_entries(start_index + 1, wal, out)
    }

    /// Copies the entries after `index`, which are not in segments, to the end of the stream.
    /// Otherwise an entry without a majority would pin everything that the shard's other groups
    /// write later.
    pub fn rewrite_forward<W: FrameLog>(
        &mut self,
        index: RaftIndex,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<(), WalError> {
        let log = &self.raft.raft_log.store;
        let first = index.0.max(log.start_index()) + 1;
        let is_released = log.entry(first).is_some() && log.whole_entry(first).is_none();
        let Some(needed) = self.position_after(index).filter(|_| !is_released) else {
            return Ok(());
        };
        if self.rewriting.is_some() || self.installing.is_some() {
            return Ok(());
        }
        self.rewrite_entries(first, wal, out)?;
        let last = self.unwritten.back().expect("a copy was sealed").position;
        self.rewriting = Some(Rewriting { needed, last });
        Ok(())
    }

    /// Seals copies of the entries from `first` on, dropped ones included, and points the log at them.
    fn rewrite_entries<W: FrameLog>(
        &mut self,
        first: u64,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<(), WalError> {
        for index in first..=self.last_held().1.0 {
            let entry = self.held_entry(index).expect("no gaps").clone();
            let copy = self.seal_copy(index, &entry, wal, out)?;
            self.replace_held(index, copy);
        }
        Ok(())
    }

    /// Seals a copy of the entry at `index`. Returns the entry as its new frame holds it.
    pub(crate) fn seal_copy<W: FrameLog>(
        &mut self,
        index: u64,
        entry: &LogEntry,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<LogEntry, WalError> {
        let kind =
            if entry.is_reference { FrameKind::Reference } else { FrameKind::Copy(entry.kind) };
        let tag = kind.tag(self.id, Term(entry.term), RaftIndex(index));
        let sealed = seal_rewrite(wal, tag, &entry.payload, entry.checksum)?;
        self.push_unwritten(Unwritten::at(sealed.position, sealed.bytes), out);
        Ok(LogEntry {
            payload: sealed.payload,
            position: sealed.position,
            is_stored: false,
            ..*entry
        })
    }

    /// Starts an election if this replica is the sole voter. It is leader when this returns, and is
    /// ready once the entry that it queued is durable.
    pub fn campaign_if_sole_voter<W: FrameLog>(
        &mut self,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<(), WalError> {
        if !self.membership().is_sole_voter(self.replica) || self.is_leader() {
            return Ok(());
        }
        self.campaign(wal, out)
    }

    /// Starts an election, unless that would interrupt one in progress.
    pub fn campaign<W: FrameLog>(&mut self, wal: &W, out: &mut Outbox) -> Result<(), WalError> {
        if self.raft.state == StateRole::Candidate {
            return Ok(());
        }
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgHup);
        // Only proposals can make `step` fail.
        let _ = self.raft.step(message);
        self.pump(wal, out, None)
    }

    pub fn is_leader(&self) -> bool {
        self.raft.state == StateRole::Leader
    }

    /// The leader, if known.
    pub fn leader(&self) -> Option<ReplicaId> {
        Some(ReplicaId(self.raft.leader_id)).filter(|leader| leader.0 != 0)
    }

    /// Whether no leader has been known for an election timeout, which outlasts a failover.
    pub fn is_leaderless(&self) -> bool {
        self.leader().is_none() && self.clock.is_leaderless()
    }

    pub fn term(&self) -> Term {
        Term(self.raft.term)
    }

    /// The current membership.
    pub fn membership(&self) -> &Membership {
        &self.memberships.back().expect("never empty").1
    }

    /// Whether the group has other members to replicate to.
    pub fn has_peers(&self) -> bool {
        self.raft.prs().iter().any(|(id, _)| *id != self.replica.0)
    }

    /// Transfers leadership to another voter. Proposals fail until that completes or is aborted.
    pub fn transfer_leadership<W: FrameLog>(
        &mut self,
        to: ReplicaId,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<(), WalError> {
        if !self.is_leader() {
            return Ok(());
        }
        self.close_window(wal, out)?;
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgTransferLeader);
        message.from = to.0;
        let _ = self.raft.step(message);
        self.pump(wal, out, None)
    }

    /// Advances the group's clock. A leader without peers does not need it.
    pub fn tick<W: FrameLog>(&mut self, wal: &W, out: &mut Outbox) -> Result<(), WalError> {
        let is_admitted = self.clock.admit_tick(self.term(), self.leader().is_some());
        if !is_admitted || (self.is_leader() && !self.has_peers()) {
            return Ok(());
        }
        let log = &self.raft.raft_log;
        let would_elect_itself = !self.is_leader() && self.membership().is_sole_voter(self.replica);
        if would_elect_itself && log.persisted < log.last_index() {
            // It would become leader immediately, which `raft` allows only with a durable log.
            return Ok(());
        }
        self.tick_raft();
        self.notices.tick();
        if self.is_leader() {
            self.responses.ticks += 1;
            self.renew_offers();
        }
        self.pump(wal, out, None)
    }

    /// Messages to `replica` were probably lost, so the leader goes back to probing it.
    pub fn report_unreachable<W: FrameLog>(
        &mut self,
        replica: ReplicaId,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<(), WalError> {
        if !self.is_leader() || self.raft.prs().get(replica.0).is_none() {
            return Ok(());
        }
        let mut message = Message { from: replica.0, ..Message::default() };
        message.set_msg_type(MessageType::MsgUnreachable);
        let _ = self.raft.step(message);
        self.pump(wal, out, None)
    }

    /// The state from which replay can resume once all entries up to `index` are in segments.
    pub fn checkpoint(&self, index: RaftIndex) -> Result<GroupCheckpoint, GroupError> {
        let log = &self.raft.raft_log.store;
        let index = index.0.max(log.start_index());
        if index > self.delivered {
            let (requested, applied) = (RaftIndex(index), RaftIndex(self.delivered));
            return Err(GroupError::NotApplied { raft_group: self.id, requested, applied });
        }
        let (_, membership) = self.memberships.iter().rfind(|(at, _)| *at <= index).expect("first");
        Ok(GroupCheckpoint {
            raft_group: self.id,
            start: LogStart {
                index: RaftIndex(index),
                term: log.term_at(index).expect("delivered entries have terms"),
                membership: membership.clone(),
            },
            // Use the newest term and vote, but not the newest commit index: the checkpoint may
            // become durable before the entries that it covers.
            hard_state: HardState {
                commit: self.durable.commit.max(RaftIndex(index)),
                ..self.framed
            },
            covers_before: WalPosition::START,
            generation: self.generation,
            lost: self.lost_references,
        })
    }

    pub(crate) fn push_unwritten(&mut self, unwritten: Unwritten, out: &mut Outbox) {
        out.queued_bytes += unwritten.bytes;
        out.queued_frames += unwritten.frames;
        out.last_sealed = Some(unwritten.position);
        self.unwritten.push_back(unwritten);
    }

    /// Detects a new term or role and notifies the broker.
    pub(crate) fn note_leadership(&mut self, out: &mut Outbox) {
        let leads = self.is_leader();
        let now = LeadershipChange {
            raft_group: self.id,
            term: self.term(),
            leadership: match self.leadership.leadership {
                Leadership::Ready if leads && self.leadership.term == self.term() => return,
                _ if leads => Leadership::Elected,
                _ => Leadership::Following(self.leader()),
            },
        };
        if now == self.leadership {
            return;
        }
        #[cfg(simulation)]
        if leads {
            self.show_elected();
        }
        if !leads {
            self.window = None;
            self.tickets.clear();
            self.memory.clear();
            self.copies.clear();
            self.confirmation.clear();
            self.responses.clear();
            self.notices.clear();
        }
        self.leadership = now;
        out.events.push(Event::Leadership(now));
    }
}
