//! Incremental fetch sessions (KIP-227; Kafka's `FetchSessionCache`, `FetchContext`).
//!
//! Each shard caches the sessions of its connections. A session belongs to the node, not to a
//! connection, so it migrates when its client moves or reconnects to another shard
//! (`session_migration.rs`). This module does no I/O.
//!
//! Bounds: [`FetchSessions::new`] takes this shard's number of slots, and its sessions hold at most
//! [`SESSION_PARTITIONS_MAX`] partitions in total. A full cache evicts sessions that have been idle
//! for [`EVICTION_MS`]. If there are none, it grows by up to a quarter for the clients that have
//! room in the node's pools; other fetches are served without a session (session id 0). A
//! session that migrates or grows and does not fit is dropped, and its client opens a new one.
//! The partitions that sessions leave of the limit hold the [`LastFetches`] of other clients.
//!
//! Invariants: an incremental request changes the session only if its epoch matches; a partition
//! that returned records moves to the end of the order, so no partition starves.

use context::NodeContext;
use context::pools::{SESSION_PARTITION_BYTES, SESSION_PARTITIONS_MAX};
use limiter::{Holder, Holding, Pool};
use metadata::TopicId;
use runtime::collections::HashMap;

use super::cached_partition::{CachedPartition, PartitionKey, Partitions};
use super::last_fetches::LastFetches;
use super::session_partitions::{SessionPartitions, has_long_names};

/// `min.incremental.fetch.session.eviction.ms`.
pub const EVICTION_MS: u64 = 120_000;

/// Why a session request is rejected; becomes the response's top-level error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// No such session on this shard.
    #[error("fetch session id is not known")]
    NotFound,
    /// The request's session epoch is not the expected one.
    #[error("fetch session epoch is not the next one")]
    InvalidEpoch,
    /// The session names topics by id and the request by name, or the other way round.
    #[error("fetch session and request name topics differently")]
    TopicIds,
}

/// How a fetch request relates to a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchKind {
    /// The request lists all partitions, and wants no session.
    Sessionless,
    /// The request lists all partitions; the response opens a session if the cache has space.
    Opening {
        /// The request names topics by id.
        uses_topic_ids: bool,
    },
    /// The request and the response of an existing session list only what has changed.
    Incremental {
        /// The session id.
        id: i32,
    },
}

impl FetchKind {
    /// The kind of a request with this session epoch, unless it is incremental.
    pub fn of_full_request(session_epoch: i32, uses_topic_ids: bool) -> Option<FetchKind> {
        const INITIAL_EPOCH: i32 = 0;
        const FINAL_EPOCH: i32 = -1;
        match session_epoch {
            INITIAL_EPOCH => Some(FetchKind::Opening { uses_topic_ids }),
            FINAL_EPOCH => Some(FetchKind::Sessionless),
            _ => None,
        }
    }

    /// Whether the response includes every partition.
    pub fn is_full(self) -> bool {
        !matches!(self, FetchKind::Incremental { .. })
    }
}

/// How one fetch request is served.
#[derive(Debug)]
pub struct FetchContext {
    pub kind: FetchKind,
    /// The partitions of the request, or those that its session has lent to it.
    pub partitions: SessionPartitions,
}

#[derive(Debug)]
pub(super) struct Session {
    epoch: i32,
    used_ms: u64,
    uses_topic_ids: bool,
    /// Empty while lent to a request.
    partitions: SessionPartitions,
    /// The number of partitions lent to a request.
    lent: usize,
    holder: Holder,
    /// Of a slot and of the partitions. An idle session holds nothing, because it can be evicted.
    holdings: [Option<Holding>; 2],
}

/// A [`Session`] in a form that can be sent to another shard.
#[derive(Debug)]
pub(super) struct SessionParts {
    holder: Holder,
    epoch: i32,
    used_ms: u64,
    uses_topic_ids: bool,
    partitions: Vec<(TopicId, String, i32, CachedPartition)>,
}

/// The sessions of one shard.
#[derive(Debug)]
pub struct FetchSessions {
    pub(super) slots: usize,
    partitions_max: usize,
    /// The node's pools of slots and of partitions.
    pools: [Pool; 2],
    by_id: HashMap<i32, Session>,
    /// What stands in for the sessions of clients that have none.
    pub last_fetches: LastFetches,
}

impl FetchSessions {
    /// A cache of at most `slots` sessions: this shard's share of
    /// `max.incremental.fetch.session.cache.slots`.
    pub fn new(slots: usize) -> FetchSessions {
        FetchSessions {
            slots,
            partitions_max: SESSION_PARTITIONS_MAX,
            pools: Default::default(),
            by_id: HashMap::default(),
            last_fetches: LastFetches::default(),
        }
    }

    /// The same cache, with no more partitions than fit the budget.
    pub fn within(self, node: &NodeContext) -> FetchSessions {
        let NodeContext { memory, pools, .. } = node;
        let pools = [pools.fetch_sessions.clone(), pools.fetch_session_partitions.clone()];
        let partitions_max = memory.client_items_max(SESSION_PARTITION_BYTES, self.partitions_max);

        let mut sessions = FetchSessions { partitions_max, pools, ..self };
        sessions.fit_last_fetches();
        sessions
    }

    /// The number of open sessions.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether no session is open.
    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Ends a session, as a full request with its id does.
    pub fn close(&mut self, id: i32) {
        self.by_id.remove(&id);
    }

    /// Resolves an incremental request. `named` are the partitions it lists, `forgotten` those it drops.
    ///
    /// # Errors
    /// On a [`SessionError`] the session is unchanged, or dropped if it has outgrown the cache.
    pub fn open(
        &mut self,
        session_id: i32,
        session_epoch: i32,
        uses_topic_ids: bool,
        named: Partitions,
        forgotten: &[PartitionKey],
        now_ms: u64,
    ) -> Result<FetchContext, SessionError> {
        let session = self.by_id.get_mut(&session_id).ok_or(SessionError::NotFound)?;
        if session.uses_topic_ids != uses_topic_ids {
            return Err(SessionError::TopicIds);
        }
        // One request at a time: a waiting request holds all of the session's partitions.
        if session.epoch != session_epoch || session.lent > 0 {
            return Err(SessionError::InvalidEpoch);
        }

        if has_long_names(&named) {
            self.by_id.remove(&session_id);
            return Err(SessionError::NotFound);
        }

        let before = session.partitions.all().len();
        session.partitions.update(named, forgotten);
        session.epoch = next_epoch(session.epoch);
        session.used_ms = now_ms;

        if session.partitions.all().is_empty() {
            self.by_id.remove(&session_id);
            let partitions = SessionPartitions::default();
            return Ok(FetchContext { kind: FetchKind::Sessionless, partitions });
        }

        let partitions = std::mem::take(&mut session.partitions);
        session.lent = partitions.all().len();
        if session.lent > before {
            if self.partitions() > self.partitions_limit() {
                self.by_id.remove(&session_id);
                return Err(SessionError::NotFound);
            }
            self.fit_last_fetches();
        }

        Ok(FetchContext { kind: FetchKind::Incremental { id: session_id }, partitions })
    }

    /// Returns the partitions that were lent to a request, unless the session has ended.
    pub fn give_back(&mut self, id: i32, partitions: SessionPartitions) {
        if let Some(session) = self.by_id.get_mut(&id)
            && session.lent > 0
        {
            session.partitions = partitions;
            session.lent = 0;
        }
    }

    /// Opens a session for a completed full fetch. Returns the session id, drawn from `random`.
    ///
    /// # Errors
    /// Returns the partitions if the cache has no room for them.
    #[allow(clippy::result_large_err, reason = "the caller keeps them as its last fetch")]
    pub fn create(
        &mut self,
        holder: Holder,
        partitions: SessionPartitions,
        uses_topic_ids: bool,
        now_ms: u64,
        mut random: impl FnMut() -> u64,
    ) -> Result<i32, SessionPartitions> {
        if !partitions.is_cacheable() {
            return Err(partitions);
        }
        let fits = self.make_room(&holder, partitions.all().len(), now_ms);
        if !fits {
            return Err(partitions);
        }

        let id = loop {
            let id = (random() & 0x7fff_ffff) as i32;
            if id != 0 && !self.by_id.contains_key(&id) {
                break id;
            }
        };

        let mut session = Session {
            epoch: 1,
            used_ms: now_ms,
            uses_topic_ids,
            partitions,
            lent: 0,
            holder,
            holdings: Default::default(),
        };
        session.update_holdings(&self.pools, now_ms);
        self.by_id.insert(id, session);
        self.fit_last_fetches();
        Ok(id)
    }

    /// Whether this shard caches the session.
    pub fn contains(&self, id: i32) -> bool {
        self.by_id.contains_key(&id)
    }

    /// Removes a session for migration, unless a request holds its partitions.
    pub(super) fn take(&mut self, id: i32) -> Option<Session> {
        if self.by_id.get(&id)?.lent > 0 {
            return None;
        }
        self.by_id.remove(&id)
    }

    /// Inserts a session migrated from another shard, if it fits.
    pub(super) fn put(&mut self, id: i32, mut session: Session, now_ms: u64) {
        let fits = self.make_room(&session.holder, session.partitions.all().len(), now_ms);
        if fits {
            session.update_holdings(&self.pools, now_ms);
            self.by_id.insert(id, session);
            self.fit_last_fetches();
        }
    }

    /// The number of partitions in all sessions.
    pub fn partitions(&self) -> usize {
        self.by_id.values().map(|session| session.partitions.all().len() + session.lent).sum()
    }

    /// Brings the pools up to date with the sessions that have changed or become idle.
    pub fn update_holdings(&mut self, now_ms: u64) {
        self.by_id.values_mut().for_each(|session| session.update_holdings(&self.pools, now_ms));
        self.last_fetches.expire(now_ms);
        self.fit_last_fetches();
    }

    fn fit_last_fetches(&mut self) {
        self.last_fetches.set_room(self.partitions_limit().saturating_sub(self.partitions()));
    }

    /// The shard's limit, which falls in proportion to that of the node's pool.
    fn partitions_limit(&self) -> usize {
        let limit = self.pools[1].limit();
        let ceded = self.pools[1].ceded();
        self.partitions_max - self.partitions_max * ceded / (limit + ceded).max(1)
    }

    /// Evicts idle sessions until a new one of this size fits. Returns whether it does.
    fn make_room(&mut self, holder: &Holder, partitions: usize, now_ms: u64) -> bool {
        while self.by_id.len() >= self.slots
            || self.partitions() + partitions > self.partitions_limit()
        {
            let has_evicted = self.evict(now_ms);
            if !has_evicted {
                let admits = |pool: &Pool, amount| pool.admits(amount, || holder.clone());
                return self.by_id.len() < self.slots + self.pools[0].limit() / 4
                    && self.partitions() + partitions <= self.partitions_limit() / 4 * 5
                    && admits(&self.pools[0], 1)
                    && admits(&self.pools[1], partitions);
            }
        }
        true
    }

    fn evict(&mut self, now_ms: u64) -> bool {
        let idle = self.by_id.iter().min_by_key(|(id, s)| (s.used_ms, **id));
        match idle.map(|(id, s)| (*id, s.used_ms)) {
            Some((id, used)) if now_ms.saturating_sub(used) >= EVICTION_MS => {
                self.by_id.remove(&id);
                true
            }
            _ => false,
        }
    }
}

impl Session {
    fn update_holdings(&mut self, pools: &[Pool; 2], now_ms: u64) {
        let is_idle = now_ms.saturating_sub(self.used_ms) >= EVICTION_MS;
        let amounts = if is_idle { [0, 0] } else { [1, self.partitions.all().len() + self.lent] };
        for ((pool, holding), amount) in pools.iter().zip(&mut self.holdings).zip(amounts) {
            pool.track(holding, amount, || self.holder.clone());
        }
    }

    /// Converts the session into a form without thread-bound state.
    pub(super) fn into_parts(self) -> SessionParts {
        let Session { epoch, used_ms, uses_topic_ids, partitions, holder, .. } = self;
        let part = |(key, cached): (PartitionKey, CachedPartition)| {
            (key.topic_id, key.topic_name.to_string(), key.index, cached)
        };
        let partitions = partitions.into_ordered().into_iter().map(part).collect();
        SessionParts { holder, epoch, used_ms, uses_topic_ids, partitions }
    }

    /// Rebuilds the session on the receiving shard.
    pub(super) fn from_parts(parts: SessionParts) -> Session {
        let SessionParts { holder, epoch, used_ms, uses_topic_ids, partitions } = parts;
        let partition = |(topic_id, topic_name, index, cached): (TopicId, String, i32, _)| {
            (PartitionKey { topic_id, topic_name: topic_name.into(), index }, cached)
        };
        let partitions = SessionPartitions::new(partitions.into_iter().map(partition).collect());
        Session {
            epoch,
            used_ms,
            uses_topic_ids,
            partitions,
            lent: 0,
            holder,
            holdings: Default::default(),
        }
    }
}

fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

#[cfg(test)]
mod tests;
