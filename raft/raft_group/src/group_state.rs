//! The small durable states of a Raft group and their encodings: hard state, membership, log start,
//! origin and checkpoint.
//!
//! Encodings are little-endian, and each starts with its own version byte. They are stored in WAL
//! frames, which are checksummed, and in the checkpoint as opaque owner state. Membership has
//! included learners and the outgoing half of a joint configuration since version 1, so adding
//! members needs no format change.

use local_store::wal::WalPosition;
use raft::eraftpb;

use crate::byte_reader::ByteReader;
use crate::{ConfChange, MemberChange, RaftGroupId, RaftIndex, ReplicaId, StateError, Term};

/// The maximum size to which a group may grow. Every node of a cluster is a member of the metadata
/// group, whose leader constantly exchanges messages with all of them.
pub const MEMBERS_MAX: usize = 500;
/// The maximum size of one member set when decoding; more indicates corruption. Far above
/// [`MEMBERS_MAX`], because a membership that was once accepted must stay readable even if that
/// limit changes.
pub const MEMBERS_READ_MAX: usize = 4096;

const VERSION: u8 = 1;
/// The version that added the generation. Version 1 states decode with generation 0.
const VERSION_WITH_GENERATION: u8 = 2;
/// The version of a state with lost entries. Others keep the earlier one, which older builds read.
const VERSION_WITH_LOST: u8 = 3;

/// The term and the index of an entry. The later of two belongs to the more up-to-date log.
pub type EntryId = (Term, RaftIndex);

/// Raft's persistent state, excluding the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    pub term: Term,
    /// The candidate that this replica voted for in `term`.
    pub vote: Option<ReplicaId>,
    /// A lower bound of the commit index. Exact only where a membership change depends on it.
    pub commit: RaftIndex,
}

/// A group's members. `voters_outgoing` and `learners_next` are empty except in a joint change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    pub voters: Vec<ReplicaId>,
    pub learners: Vec<ReplicaId>,
    pub voters_outgoing: Vec<ReplicaId>,
    pub learners_next: Vec<ReplicaId>,
    pub auto_leave: bool,
}

/// The start of a log: entries up to and including `index` have been truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogStart {
    pub index: RaftIndex,
    /// Term of the entry at `index`.
    pub term: Term,
    /// Members after the entry at `index`.
    pub membership: Membership,
}

/// The first frame of a group in a stream. Until the entry (`last_index`, `last_term`) follows it,
/// the move into this stream is incomplete and the source stream remains authoritative.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub start: LogStart,
    pub hard_state: HardState,
    pub last_index: RaftIndex,
    pub last_term: Term,
    /// Counts this replica's origins, including this one. Of two copies, the higher generation
    /// wins.
    pub generation: u32,
    /// See [`GroupCheckpoint::lost`].
    pub lost: Option<EntryId>,
}

/// A group's state in the shard's checkpoint. Replay resumes after `start` with `hard_state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupCheckpoint {
    pub raft_group: RaftGroupId,
    pub start: LogStart,
    pub hard_state: HardState,
    /// The checkpoint reflects all origin, removal and hard state frames before this position,
    /// which was durable when the checkpoint was taken.
    pub covers_before: WalPosition,
    /// The generation of the group's last [`Origin`].
    pub generation: u32,
    /// The last entry that was dropped with an unresolved reference, until the log is as up to date
    /// again (`references.rs`).
    pub lost: Option<EntryId>,
}

impl HardState {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        self.put(&mut out);
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<HardState, StateError> {
        decode_whole(bytes, VERSION, |from, _| HardState::take(from))
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.term.0.to_le_bytes());
        out.extend_from_slice(&self.vote.map_or(0, |vote| vote.0).to_le_bytes());
        out.extend_from_slice(&self.commit.0.to_le_bytes());
    }

    fn take(from: &mut ByteReader<'_>) -> Result<HardState, StateError> {
        let term = Term(from.u64()?);
        let vote = Some(ReplicaId(from.u64()?)).filter(|vote| vote.0 != 0);
        Ok(HardState { term, vote, commit: RaftIndex(from.u64()?) })
    }

    /// Whether this state is at least as recent as `other`. A replica votes once per term, and
    /// neither term nor commit index ever decreases.
    pub(crate) fn supersedes(&self, other: &HardState) -> bool {
        (self.term, self.vote.is_some(), self.commit)
            >= (other.term, other.vote.is_some(), other.commit)
    }

    pub(crate) fn to_raft(self) -> eraftpb::HardState {
        eraftpb::HardState {
            term: self.term.0,
            vote: self.vote.map_or(0, |vote| vote.0),
            commit: self.commit.0,
            ..Default::default()
        }
    }
}

impl Membership {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        self.put(&mut out);
        out
    }

    /// Inverse of [`Membership::encode`]. Enforces size limits but does not validate the members.
    pub fn decode(bytes: &[u8]) -> Result<Membership, StateError> {
        decode_whole(bytes, VERSION, |from, _| Membership::take(from))
    }

    /// A group of these voters, without learners.
    pub fn of_voters(voters: impl IntoIterator<Item = ReplicaId>) -> Membership {
        Membership { voters: voters.into_iter().collect(), ..Membership::default() }
    }

    /// Applies a change directly, without a joint configuration.
    pub(crate) fn follow(&mut self, change: &ConfChange) {
        for change in &change.changes {
            let (MemberChange::AddVoter(replica)
            | MemberChange::AddLearner(replica)
            | MemberChange::Remove(replica)) = *change;
            self.voters.retain(|voter| *voter != replica);
            self.learners.retain(|learner| *learner != replica);
            match change {
                MemberChange::AddVoter(_) => self.voters.push(replica),
                MemberChange::AddLearner(_) => self.learners.push(replica),
                MemberChange::Remove(_) => {}
            }
        }
        self.voters.sort();
        self.learners.sort();
    }

    /// Whether `replica` is the only voter.
    pub fn is_sole_voter(&self, replica: ReplicaId) -> bool {
        self.voters == [replica] && self.voters_outgoing.is_empty()
    }

    /// Whether `replica` votes, in either half of a joint change.
    pub fn has_voter(&self, replica: ReplicaId) -> bool {
        self.voters.contains(&replica) || self.voters_outgoing.contains(&replica)
    }

    /// Whether `predicate` holds for a majority of voters (of both halves in a joint change).
    pub fn has_majority(&self, predicate: impl Fn(ReplicaId) -> bool) -> bool {
        let majority = |voters: &[ReplicaId]| {
            2 * voters.iter().filter(|voter| predicate(**voter)).count() > voters.len()
        };
        majority(&self.voters)
            && (self.voters_outgoing.is_empty() || majority(&self.voters_outgoing))
    }

    /// The number of voters and learners, ignoring the outgoing half of a joint change.
    pub(crate) fn count(&self) -> usize {
        self.voters.len() + self.learners.len()
    }

    /// Whether `replica` is a member of any kind.
    pub fn names(&self, replica: ReplicaId) -> bool {
        self.has_voter(replica) || self.learners.contains(&replica)
    }

    /// Rejects memberships that `raft` would panic on: no voter, replica 0, or a duplicate replica.
    pub(crate) fn check(&self) -> Result<(), ()> {
        let lists = [&self.voters, &self.learners, &self.voters_outgoing, &self.learners_next];
        for list in lists {
            let mut sorted = list.clone();
            sorted.sort();
            sorted.dedup();
            if sorted.len() != list.len()
                || list.len() > MEMBERS_READ_MAX
                || list.contains(&ReplicaId(0))
            {
                return Err(());
            }
        }
        let is_voter = |replica: &ReplicaId| self.has_voter(*replica);
        let joint = !self.voters_outgoing.is_empty();
        let learners_ok = !self.learners.iter().any(is_voter)
            && self
                .learners_next
                .iter()
                .all(|next| self.voters_outgoing.contains(next) && !self.voters.contains(next));
        let auto_leave_ok = joint || !self.auto_leave;
        if self.voters.is_empty() || !learners_ok || !auto_leave_ok { Err(()) } else { Ok(()) }
    }

    fn put(&self, out: &mut Vec<u8>) {
        for set in [&self.voters, &self.learners, &self.voters_outgoing, &self.learners_next] {
            out.extend_from_slice(&(set.len() as u32).to_le_bytes());
            for replica in set {
                out.extend_from_slice(&replica.0.to_le_bytes());
            }
        }
        out.push(u8::from(self.auto_leave));
    }

    fn take(from: &mut ByteReader<'_>) -> Result<Membership, StateError> {
        Ok(Membership {
            voters: take_members(from)?,
            learners: take_members(from)?,
            voters_outgoing: take_members(from)?,
            learners_next: take_members(from)?,
            auto_leave: match from.u8()? {
                0 => false,
                1 => true,
                _ => return Err(StateError::Number),
            },
        })
    }

    pub(crate) fn to_raft(&self) -> eraftpb::ConfState {
        let ids = |set: &[ReplicaId]| set.iter().map(|replica| replica.0).collect();
        eraftpb::ConfState {
            voters: ids(&self.voters),
            learners: ids(&self.learners),
            voters_outgoing: ids(&self.voters_outgoing),
            learners_next: ids(&self.learners_next),
            auto_leave: self.auto_leave,
            ..Default::default()
        }
    }

    /// Sorted, so that equal memberships have equal bytes.
    pub(crate) fn from_raft(state: &eraftpb::ConfState) -> Membership {
        let set = |ids: &[u64]| {
            let mut set: Vec<_> = ids.iter().map(|id| ReplicaId(*id)).collect();
            set.sort();
            set
        };
        Membership {
            voters: set(&state.voters),
            learners: set(&state.learners),
            voters_outgoing: set(&state.voters_outgoing),
            learners_next: set(&state.learners_next),
            auto_leave: state.auto_leave,
        }
    }
}

impl LogStart {
    /// The log start of a new group. Creation itself occupies index 1 and term 1, so an
    /// uninitialized replica at (0, 0) never matches an initialized one.
    pub fn create(membership: Membership) -> LogStart {
        LogStart { index: RaftIndex(1), term: Term(1), membership }
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.index.0.to_le_bytes());
        out.extend_from_slice(&self.term.0.to_le_bytes());
        self.membership.put(out);
    }

    fn take(from: &mut ByteReader<'_>) -> Result<LogStart, StateError> {
        Ok(LogStart {
            index: RaftIndex(from.u64()?),
            term: Term(from.u64()?),
            membership: Membership::take(from)?,
        })
    }
}

impl Origin {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![version_for(self.lost)];
        self.start.put(&mut out);
        self.hard_state.put(&mut out);
        out.extend_from_slice(&self.last_index.0.to_le_bytes());
        out.extend_from_slice(&self.last_term.0.to_le_bytes());
        out.extend_from_slice(&self.generation.to_le_bytes());
        put_lost(&mut out, self.lost);
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Origin, StateError> {
        decode_whole(bytes, VERSION_WITH_LOST, |from, version| {
            Ok(Origin {
                start: LogStart::take(from)?,
                hard_state: HardState::take(from)?,
                last_index: RaftIndex(from.u64()?),
                last_term: Term(from.u64()?),
                generation: take_generation(from, version)?,
                lost: take_lost(from, version)?,
            })
        })
    }
}

impl GroupCheckpoint {
    /// The owner state for the storage checkpoint.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![version_for(self.lost)];
        out.extend_from_slice(&self.raft_group.0.to_le_bytes());
        self.start.put(&mut out);
        self.hard_state.put(&mut out);
        out.extend_from_slice(&self.covers_before.encode());
        out.extend_from_slice(&self.generation.to_le_bytes());
        put_lost(&mut out, self.lost);
        out
    }

    /// Inverse of [`GroupCheckpoint::encode`].
    pub fn decode(bytes: &[u8]) -> Result<GroupCheckpoint, StateError> {
        decode_whole(bytes, VERSION_WITH_LOST, |from, version| {
            Ok(GroupCheckpoint {
                raft_group: RaftGroupId(from.u64()?),
                start: LogStart::take(from)?,
                hard_state: HardState::take(from)?,
                covers_before: take_position(from)?,
                generation: take_generation(from, version)?,
                lost: take_lost(from, version)?,
            })
        })
    }
}

fn take_position(from: &mut ByteReader<'_>) -> Result<WalPosition, StateError> {
    let bytes = from.take(WalPosition::ENCODED_BYTES)?;
    Ok(WalPosition::decode(bytes.try_into().expect("slice has the requested length")))
}

fn take_generation(from: &mut ByteReader<'_>, version: u8) -> Result<u32, StateError> {
    if version < VERSION_WITH_GENERATION { Ok(0) } else { from.u32() }
}

fn version_for(lost: Option<EntryId>) -> u8 {
    if lost.is_some() { VERSION_WITH_LOST } else { VERSION_WITH_GENERATION }
}

fn put_lost(out: &mut Vec<u8>, lost: Option<EntryId>) {
    out.extend(
        lost.into_iter().flat_map(|(term, index)| [term.0, index.0]).flat_map(u64::to_le_bytes),
    );
}

fn take_lost(from: &mut ByteReader<'_>, version: u8) -> Result<Option<EntryId>, StateError> {
    let mut take = || Ok((Term(from.u64()?), RaftIndex(from.u64()?)));
    (version >= VERSION_WITH_LOST).then(&mut take).transpose()
}

fn take_members(from: &mut ByteReader<'_>) -> Result<Vec<ReplicaId>, StateError> {
    let count = from.u32()? as usize;
    if count > MEMBERS_READ_MAX {
        return Err(StateError::TooManyMembers { count, count_max: MEMBERS_READ_MAX });
    }
    (0..count).map(|_| from.u64().map(ReplicaId)).collect()
}

/// Reads a state of any version up to `newest`.
fn decode_whole<T>(
    bytes: &[u8],
    newest: u8,
    take: impl FnOnce(&mut ByteReader<'_>, u8) -> Result<T, StateError>,
) -> Result<T, StateError> {
    let mut from = ByteReader::new(bytes);
    let version = from.u8()?;
    if !(VERSION..=newest).contains(&version) {
        return Err(StateError::Version { expected: newest, found: version });
    }
    let value = take(&mut from, version)?;
    from.finish()?;
    Ok(value)
}

#[cfg(test)]
mod tests;
