//! The shard's outputs: ordered callbacks to the broker, and the transport to other replicas.
//!
//! Only the commit loop calls [`Apply`], and never while the shard is borrowed, so an
//! implementation may open windows and propose from within a callback.

use bytes::Bytes;
use local_store::wal::WalPosition;
use raft::eraftpb::Message;

use crate::commit_notices::DueNotices;
use crate::staging::Unstaged;
use crate::{
    EntryKind, LogStart, Membership, RaftGroupId, RaftIndex, ReplicaId, Term, WindowTicket,
};

/// A committed entry: it is durable on a majority and will never be replaced.
#[derive(Clone, Debug)]
pub struct Committed {
    pub raft_group: RaftGroupId,
    pub term: Term,
    pub index: RaftIndex,
    pub kind: EntryKind,
    /// A slice of the WAL frame.
    pub payload: Bytes,
    /// The frame's position in this shard's WAL.
    pub position: WalPosition,
    /// The ticket of the proposal, if this shard proposed the entry in its current leadership.
    pub ticket: Option<WindowTicket>,
}

/// A sole voter's [`crate::Durability::Memory`] entry that has reached the page cache. It will be
/// [`Committed`] unless the operating system crashes first, and may already be applied. For groups
/// with several voters, see [`Apply::majority_staged`].
#[derive(Clone, Debug)]
pub struct Accepted {
    pub ticket: WindowTicket,
    pub payload: Bytes,
    /// The position of its frame in the WAL.
    pub position: WalPosition,
}

/// Whether anything in an [`Accepted`] entry still waits for its commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitNeed {
    Awaited,
    /// All of it is acknowledged and readable, so its write may wait for later entries.
    Deferrable,
}

/// All entries up to `index` are durable on `voters` voters; see
/// [`crate::RaftShard::request_replica_acks`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replicated {
    pub raft_group: RaftGroupId,
    pub voters: usize,
    pub index: RaftIndex,
}

/// This replica's view of a group's leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// This replica was elected and must apply the first entry of its term before it serves.
    Elected,
    /// This replica leads and has applied all entries of earlier terms. Windows can be opened.
    Ready,
    /// Another replica leads, or no leader is known. This shard's uncommitted proposals have an
    /// unknown outcome, and their tickets are never reported again.
    Following(Option<ReplicaId>),
}

/// A change of [`Leadership`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeadershipChange {
    pub raft_group: RaftGroupId,
    pub term: Term,
    pub leadership: Leadership,
}

/// The members of a group after the entry at `index`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipChange {
    pub raft_group: RaftGroupId,
    pub index: RaftIndex,
    pub membership: Membership,
}

/// The leader has truncated entries that this replica needs. See [`Apply::snapshot_offered`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotOffer {
    pub raft_group: RaftGroupId,
    /// The leader, which has applied everything up to `start.index`.
    pub from: ReplicaId,
    pub start: LogStart,
}

/// The broker's state machine.
pub trait Apply {
    /// Applies a group's next entry. Entries arrive in index order without gaps, starting after the
    /// log start. After a restart, they are delivered again from the log start.
    fn apply(&mut self, committed: Committed);

    /// The entry can be acknowledged to producers that requested memory durability. Called before
    /// its `apply`; not called if the entry could not be staged.
    fn accepted(&mut self, accepted: Accepted) -> CommitNeed {
        let _ = accepted;
        CommitNeed::Awaited
    }

    /// In a group with several voters, a [`crate::Durability::Memory`] entry is staged on a
    /// majority. It can be acknowledged to producers that requested memory durability, but must not
    /// be applied or exposed to readers before its `apply`, which may never happen. Not called if
    /// `apply` comes first.
    fn majority_staged(&mut self, ticket: WindowTicket) {
        let _ = ticket;
    }

    /// Entries have the number of replica acknowledgements requested with
    /// [`crate::RaftShard::request_replica_acks`]. This does not imply that they are committed.
    fn replicated(&mut self, replicated: Replicated) {
        let _ = replicated;
    }

    /// A group's leadership changed. Ordered with respect to `apply`.
    fn leadership_changed(&mut self, change: LeadershipChange) {
        let _ = change;
    }

    /// A group's membership changed. Called just before the `apply` of the entry that changed it.
    fn membership_changed(&mut self, change: MembershipChange) {
        let _ = change;
    }

    /// This replica cannot catch up from the leader's log. The broker must bring its data up to at
    /// least `offer.start.index` out of band, make it durable, and call
    /// [`crate::RaftShard::install_snapshot`]. Until then, offers repeat with increasing indexes;
    /// only the newest matters. A restart that finds the old log may reapply entries that the data
    /// already contains.
    fn snapshot_offered(&mut self, offer: SnapshotOffer) {
        tracing::warn!(raft_group = %offer.raft_group, index = %offer.start.index, "ignoring snapshot offer");
    }
}

/// Carries messages to other replicas. It may lose, delay, duplicate and reorder them, but must not
/// alter them. Never called for groups with one voter and no learners.
pub trait Transport {
    /// Queues a message for replica `message.to`; never blocks.
    fn send(&mut self, raft_group: RaftGroupId, message: Message);

    /// Sends the queued messages. Called once per commit loop iteration, after the messages of all
    /// groups, so that a transport can batch them per peer; see [`crate::MessageBatch`].
    fn flush(&mut self) {}
}

/// For nodes without peers.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl Transport for NoPeers {
    fn send(&mut self, raft_group: RaftGroupId, message: Message) {
        tracing::warn!(%raft_group, to = message.to, "no transport; dropping Raft message");
    }
}

/// A notification for the broker.
#[derive(Debug)]
pub(crate) enum Event {
    Committed(Committed),
    Accepted(Accepted),
    MajorityStaged(WindowTicket),
    Replicated(Replicated),
    /// A majority has confirmed this replica's leadership; for
    /// [`crate::RaftShard::confirm_leadership`].
    Confirmed,
    Leadership(LeadershipChange),
    Membership(MembershipChange),
    Offered(SnapshotOffer),
}

/// Output of a shard's groups that the commit loop has not dispatched yet.
#[derive(Default)]
pub(crate) struct Outbox {
    pub events: Vec<Event>,
    pub messages: Vec<(RaftGroupId, Message)>,
    /// Bytes of frames sealed and not yet known to be durable.
    pub queued_bytes: usize,
    /// Frames sealed and not yet known to be durable.
    pub queued_frames: usize,
    /// The position of the newest sealed frame.
    pub last_sealed: Option<WalPosition>,
    /// Frames among `queued_frames` that belong to no group on this shard.
    pub unowned_frames: usize,
    /// Output that must not be dispatched until the frames sealed so far are staged.
    pub unstaged: Unstaged,
    /// The same for the frames that are being staged.
    pub being_staged: Unstaged,
    /// The position of the newest staged frame.
    pub last_staged: Option<WalPosition>,
    /// The positions of the frames among `queued_frames` whose commit nothing waits for.
    pub deferrable: Vec<WalPosition>,
    pub notices: DueNotices,
}
