//! Share sessions: the partitions that each member fetches from this node, and the epoch of its
//! next request.
//!
//! ShareFetch with epoch 0 opens a session, every later request increments the epoch, and epoch -1
//! or the end of the opening connection closes it. Sessions are never evicted.
//!
//! Source: Kafka's `ShareSessionCache` and `SharePartitionManager`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use limiter::{Holder, Holding, Pool};

use crate::PartitionKey;

pub const INITIAL_EPOCH: i32 = 0;
pub const FINAL_EPOCH: i32 = -1;

/// Group id and member id.
type SessionKey = (Arc<str>, Arc<str>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    #[error("the share session does not exist")]
    NotFound,
    #[error("the share session epoch is not the expected one")]
    InvalidEpoch,
    #[error("the node has reached its limit on share sessions")]
    LimitReached,
}

/// The partitions to fetch for one request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionFetch {
    /// Rotated by the epoch, so that every partition gets its turn at the request's limits.
    pub partitions: Vec<PartitionKey>,
    /// The partitions that this request added to the session.
    pub added: BTreeSet<PartitionKey>,
}

#[derive(Debug)]
struct Session<Connection> {
    connection: Connection,
    next_epoch: i32,
    partitions: BTreeSet<PartitionKey>,
    slot: Holding,
    held_partitions: Holding,
}

#[derive(Debug)]
pub struct ShareSessions<Connection> {
    sessions: BTreeMap<SessionKey, Session<Connection>>,
    slots: Pool,
    partitions: Pool,
}

impl<Connection: PartialEq> ShareSessions<Connection> {
    /// Sessions that count against the node's pools of sessions and of their partitions.
    pub fn new(slots: Pool, partitions: Pool) -> Self {
        ShareSessions { sessions: BTreeMap::new(), slots, partitions }
    }

    pub fn count(&self) -> usize {
        self.sessions.len()
    }

    /// Opens a session, or replaces the member's current one.
    pub fn open(
        &mut self,
        key: SessionKey,
        connection: Connection,
        partitions: Vec<PartitionKey>,
        holder: Holder,
    ) -> Result<SessionFetch, SessionError> {
        let is_replacement = self.close(&key).is_some();
        if !is_replacement && !self.slots.admits(1, || holder.clone()) {
            return Err(SessionError::LimitReached);
        }
        if !self.partitions.admits(partitions.len(), || holder.clone()) {
            return Err(SessionError::LimitReached);
        }
        let session = Session {
            connection,
            next_epoch: INITIAL_EPOCH,
            partitions: BTreeSet::new(),
            slot: self.slots.hold(1, holder.clone()),
            held_partitions: self.partitions.hold(0, holder),
        };
        self.sessions.insert(key.clone(), session);
        self.fetch(&key, INITIAL_EPOCH, partitions, &[])
    }

    /// Advances a session for a ShareFetch that adds and forgets these partitions.
    pub fn fetch(
        &mut self,
        key: &SessionKey,
        epoch: i32,
        requested: Vec<PartitionKey>,
        forgotten: &[PartitionKey],
    ) -> Result<SessionFetch, SessionError> {
        let session = self.sessions.get_mut(key).ok_or(SessionError::NotFound)?;
        let mut added = BTreeSet::from_iter(requested);
        added.retain(|partition| !session.partitions.contains(partition));
        if !self.partitions.admits(added.len(), || session.slot.holder()) {
            return Err(SessionError::LimitReached);
        }
        session.advance(epoch)?;
        session.partitions.extend(&added);
        for partition in forgotten {
            session.partitions.remove(partition);
        }
        session.held_partitions.resize(session.partitions.len());
        let mut partitions = Vec::from_iter(session.partitions.iter().copied());
        let first = (epoch.max(0) as usize).checked_rem(partitions.len()).unwrap_or(0);
        partitions.rotate_left(first);
        Ok(SessionFetch { partitions, added })
    }

    /// Advances a session for a request that only acknowledges. The final epoch is always valid;
    /// the caller closes the session after it has applied the acknowledgements.
    pub fn acknowledge(&mut self, key: &SessionKey, epoch: i32) -> Result<(), SessionError> {
        if epoch == INITIAL_EPOCH {
            return Err(SessionError::InvalidEpoch);
        }
        let session = self.sessions.get_mut(key).ok_or(SessionError::NotFound)?;
        if epoch == FINAL_EPOCH { Ok(()) } else { session.advance(epoch) }
    }

    /// Closes a session and returns its partitions.
    pub fn close(&mut self, key: &SessionKey) -> Option<BTreeSet<PartitionKey>> {
        Some(self.sessions.remove(key)?.partitions)
    }

    /// Closes the sessions that a connection has opened, and returns them with their partitions.
    pub fn close_all_of(
        &mut self,
        closed: &Connection,
    ) -> Vec<(SessionKey, BTreeSet<PartitionKey>)> {
        let sessions = self.sessions.extract_if(.., |_, session| session.connection == *closed);
        sessions.map(|(key, session)| (key, session.partitions)).collect()
    }
}

impl<Connection> Session<Connection> {
    fn advance(&mut self, epoch: i32) -> Result<(), SessionError> {
        if epoch != self.next_epoch {
            return Err(SessionError::InvalidEpoch);
        }
        self.next_epoch = epoch.checked_add(1).unwrap_or(1);
        Ok(())
    }
}
