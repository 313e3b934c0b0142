//! Metadata-only snapshots, for replicas that lag behind the start of the leader's log.
//!
//! ```text
//! leader     lacks the entries that a member needs: sends MsgSnapshot with its applied index, term
//!            and membership, and repeats with newer ones until the member has caught up
//! follower   passes the offer to the broker ([`crate::Apply::snapshot_offered`]), which durably
//!            brings its own data up to at least that index, out of band
//! broker     [`crate::RaftShard::install_snapshot`]: an origin frame restarts the log after the
//!            index; the response to the leader is sent once that frame is durable
//! ```
//!
//! An offer refers to a committed entry, so it stays valid across leader changes. Until the origin
//! frame is durable, checkpoints keep the previous state; a crash then recovers the old log, with
//! data that is ahead of it.

use local_store::wal::{WalError, WalPosition};
use raft::StateRole;
use raft::eraftpb::{self, Message, MessageType};
use raft::prelude::Snapshot;

use crate::apply::{Event, MembershipChange, Outbox, SnapshotOffer};
use crate::frame_kind::FrameKind;
use crate::group::Group;
use crate::group_state::{HardState, LogStart, Membership, Origin};
use crate::unwritten::{Unwritten, seal_rewrite};
use crate::{FrameLog, GroupCheckpoint, GroupError, RaftIndex, ReplicaId, StepError, Term};

/// An installed snapshot whose origin frame is not durable yet.
pub(crate) struct Installing {
    pub origin: WalPosition,
    /// The state to checkpoint in the meantime; `needed` is the first frame that it requires.
    pub before: GroupCheckpoint,
    pub needed: Option<WalPosition>,
}

/// Extracts the offered log start from a leader's message.
pub(crate) fn offered(message: &Message) -> LogStart {
    let metadata = message.get_snapshot().get_metadata();
    LogStart {
        index: RaftIndex(metadata.index),
        term: Term(metadata.term),
        membership: Membership::from_raft(metadata.get_conf_state()),
    }
}

/// Builds the metadata-only snapshot for a replica that needs truncated entries.
pub(crate) fn descriptor(start: &LogStart) -> eraftpb::Snapshot {
    let mut snapshot = Snapshot::default();
    let metadata = snapshot.mut_metadata();
    (metadata.index, metadata.term) = (start.index.0, start.term.0);
    metadata.set_conf_state(start.membership.to_raft());
    snapshot
}

impl Group {
    /// Rejects offers that a correct leader never makes.
    pub(crate) fn check_offer(&self, message: &Message) -> Result<(), &'static str> {
        let LogStart { index, term, membership } = offered(message);
        if membership.check().is_err() || !membership.names(self.replica) {
            return Err("snapshot with invalid membership");
        }
        if index.0 < 1 || term.0 < 1 || term.0 > message.term {
            return Err("snapshot with invalid index or term");
        }
        let log = &self.raft.raft_log;
        let known = log.store.term_at(index.0);
        if index.0 <= log.committed && known.is_some_and(|known| known != term) {
            return Err("a snapshot that contradicts committed entries");
        }
        Ok(())
    }

    /// Handles a leader's offer. `raft` responds if the log already covers it; otherwise the broker
    /// is notified.
    pub(crate) fn handle_offer<W: FrameLog>(
        &mut self,
        message: Message,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<Result<(), StepError>, WalError> {
        let start = offered(&message);
        let (from, term) = (message.from, message.term);
        let log = &self.raft.raft_log;
        let known =
            start.index.0 <= log.committed || log.store.term_at(start.index.0) == Some(start.term);
        if known || term < self.raft.term {
            let _ = self.raft.step(message);
            self.pump(wal, out, None)?;
            return Ok(Ok(()));
        }
        // Only a leader sends offers, so treat this one as a heartbeat too.
        let mut heartbeat =
            Message { from, to: self.replica.0, term, commit: 0, ..Message::default() };
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        let _ = self.raft.step(heartbeat);
        self.pump(wal, out, None)?;
        if self.raft.state == StateRole::Follower && self.raft.leader_id == from {
            out.events.push(Event::Offered(SnapshotOffer {
                raft_group: self.id,
                from: ReplicaId(from),
                start,
            }));
        }
        Ok(Ok(()))
    }

    /// Resets the log to start after `start`. Returns false if the replica has already caught up.
    pub(crate) fn install_snapshot<W: FrameLog>(
        &mut self,
        start: LogStart,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<bool, GroupError> {
        if start.membership.check().is_err() || !start.membership.names(self.replica) {
            return Err(GroupError::BadMembership(self.id));
        }
        let log = &self.raft.raft_log;
        if start.index.0 <= log.committed || log.store.term_at(start.index.0) == Some(start.term) {
            return Ok(false);
        }
        if self.raft.state != StateRole::Follower {
            return Err(GroupError::NotFollower(self.id));
        }
        let before = match self.installing.take() {
            // An earlier snapshot is not durable either; keep the state from before that one.
            Some(earlier) => (earlier.before, earlier.needed),
            None => self.state_before_install()?,
        };
        assert!(self.raft.restore(descriptor(&start)), "the snapshot was validated above");
        self.raft.raft_log.store.reset_to(&start);
        self.raft.raft_log.stable_snap(start.index.0);
        // Safe: no message that depends on the snapshot is sent before the frame is durable.
        self.raft.on_persist_snap(start.index.0);
        self.raft.commit_apply(start.index.0);
        self.delivered = start.index.0;
        self.wanted_commit = self.wanted_commit.min(self.delivered);
        self.memberships = [(start.index.0, start.membership.clone())].into();
        self.seal_origin(&start, before, wal, out)?;
        out.events.push(Event::Membership(MembershipChange {
            raft_group: self.id,
            index: start.index,
            membership: start.membership,
        }));
        self.respond_to_leader(start.index);
        self.pump(wal, out, None)?;
        Ok(true)
    }

    fn state_before_install(&self) -> Result<(GroupCheckpoint, Option<WalPosition>), GroupError> {
        // Use the last checkpoint, not the log start: checkpointed entries stay in memory for other
        // members, but their frames have been released.
        let before = self.checkpoint(self.checkpointed)?;
        let next = self.position_after(before.start.index);
        let copied = self.rewriting.as_ref().map(|rewriting| rewriting.needed);
        let needed = [next, copied].into_iter().flatten().min();
        // A group that was just created here still needs its first frame.
        Ok((before, self.origin.or(needed)))
    }

    fn seal_origin<W: FrameLog>(
        &mut self,
        start: &LogStart,
        (before, needed): (GroupCheckpoint, Option<WalPosition>),
        wal: &W,
        out: &mut Outbox,
    ) -> Result<(), WalError> {
        let hard_state = HardState {
            term: Term(self.raft.term),
            vote: Some(ReplicaId(self.raft.vote)).filter(|vote| vote.0 != 0),
            commit: start.index,
        };
        self.generation += 1;
        let origin = Origin {
            start: start.clone(),
            hard_state,
            last_index: start.index,
            last_term: start.term,
            generation: self.generation,
            lost: self.lost_references,
        };
        let tag = FrameKind::Origin.tag(self.id, start.term, start.index);
        let sealed = seal_rewrite(wal, tag, &origin.encode(), None)?;
        let unwritten = Unwritten::at(sealed.position, sealed.bytes);
        self.push_unwritten(Unwritten { hard_state: Some(hard_state), ..unwritten }, out);
        self.framed = hard_state;
        self.installing = Some(Installing { origin: sealed.position, before, needed });
        Ok(())
    }

    fn respond_to_leader(&mut self, index: RaftIndex) {
        if self.raft.leader_id == 0 {
            return;
        }
        let mut response = Message {
            from: self.replica.0,
            to: self.raft.leader_id,
            term: self.raft.term,
            index: index.0,
            commit: self.raft.raft_log.committed,
            ..Message::default()
        };
        response.set_msg_type(MessageType::MsgAppendResponse);
        self.raft.msgs.push(response);
    }

    /// Periodically repeats the offer to members that have not responded. The last offer may have
    /// been lost, and a newer one is closer to the end of the log.
    pub(crate) fn renew_offers(&mut self) {
        self.offer_ticks += 1;
        if self.offer_ticks < 2 * self.raft.election_timeout() {
            return;
        }
        self.offer_ticks = 0;
        let waiting = self.raft.prs().iter();
        let waiting = waiting.filter(|(_, at)| at.state == raft::ProgressState::Snapshot);
        let waiting: Vec<u64> = waiting.map(|(id, _)| *id).collect();
        for from in waiting {
            let mut failed = Message { from, reject: true, ..Message::default() };
            failed.set_msg_type(MessageType::MsgSnapStatus);
            let _ = self.raft.step(failed);
        }
    }
}
