//! Incremental fetch sessions (KIP-227; Kafka's `FetchSessionCache`, `FetchContext`).
//!
//! Each shard caches the sessions of its connections. A session belongs to the node, not to a
//! connection, so it migrates when its client moves or reconnects to another shard
//! (`session_migration.rs`). This module does no I/O.
//!
//! Bounds: [`FetchSessions::new`] takes this shard's number of slots, and its sessions hold at most
//! [`PARTITIONS_MAX`] partitions in total. A full cache evicts sessions that have been idle for
//! [`EVICTION_MS`]; if there are none, the fetch is served without a session (session id 0). A
//! session that migrates or grows and does not fit is dropped, and its client opens a new one.
//!
//! Invariants: an incremental request changes the session only if its epoch matches; a partition
//! that returned records moves to the end of the order, so no partition starves.

use context::MemoryBudget;
use metadata::TopicId;
use runtime::collections::HashMap;

use super::session_partitions::{
    CachedPartition, PartitionKey, Partitions, SentState, record_sent, update,
};

/// `min.incremental.fetch.session.eviction.ms`.
pub const EVICTION_MS: u64 = 120_000;
/// Maximum partitions in all sessions of a shard; a small memory budget lowers it.
const PARTITIONS_MAX: usize = 500_000;
/// The memory of a partition in a session.
pub const SESSION_PARTITION_BYTES: usize = 128;
/// Maximum length of a topic name. Sessions also cache unknown topics, but never longer names.
const NAME_BYTES_MAX: usize = 249;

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

/// How one fetch request is served.
#[derive(Debug)]
pub enum FetchContext {
    /// Without a session.
    Sessionless(Partitions),
    /// The request lists all partitions; the response opens a session if the cache has space.
    Full {
        /// The requested partitions.
        partitions: Partitions,
        /// The request names topics by id.
        uses_topic_ids: bool,
    },
    /// An incremental fetch of an existing session's partitions.
    Incremental {
        /// The session id.
        id: i32,
        /// The session's partitions in order, lent to this request.
        partitions: Partitions,
    },
}

impl FetchContext {
    /// The partitions to read, in order.
    pub fn partitions(&self) -> &Partitions {
        match self {
            FetchContext::Sessionless(p) => p,
            FetchContext::Full { partitions, .. }
            | FetchContext::Incremental { partitions, .. } => partitions,
        }
    }

    /// Whether the response includes only the partitions that changed.
    #[cfg(test)]
    pub fn is_incremental(&self) -> bool {
        matches!(self, FetchContext::Incremental { .. })
    }
}

#[derive(Debug)]
pub(super) struct Session {
    epoch: i32,
    used_ms: u64,
    uses_topic_ids: bool,
    /// Empty while lent to a request.
    partitions: Partitions,
    /// The number of partitions lent to a request.
    lent: usize,
}

/// A [`Session`] in a form that can be sent to another shard.
#[derive(Debug)]
pub(super) struct SessionParts {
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
    by_id: HashMap<i32, Session>,
}

impl FetchSessions {
    /// A cache of at most `slots` sessions: this shard's share of
    /// `max.incremental.fetch.session.cache.slots`.
    pub fn new(slots: usize) -> FetchSessions {
        FetchSessions { slots, partitions_max: PARTITIONS_MAX, by_id: HashMap::default() }
    }

    /// The same cache, with no more partitions than fit the budget.
    pub fn within(self, memory: &MemoryBudget) -> FetchSessions {
        let partitions_max = memory.client_items_max(SESSION_PARTITION_BYTES, self.partitions_max);
        FetchSessions { partitions_max, ..self }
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

    /// Resolves a request. `named` are the partitions it lists, `forgotten` those it drops.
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
        const INITIAL_EPOCH: i32 = 0;
        const FINAL_EPOCH: i32 = -1;
        if session_epoch == INITIAL_EPOCH || session_epoch == FINAL_EPOCH {
            self.by_id.remove(&session_id);
            return Ok(match session_epoch {
                FINAL_EPOCH => FetchContext::Sessionless(named),
                _ => FetchContext::Full { partitions: named, uses_topic_ids },
            });
        }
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
        let before = session.partitions.len();
        update(&mut session.partitions, named, forgotten);
        session.epoch = next_epoch(session.epoch);
        session.used_ms = now_ms;
        if session.partitions.is_empty() {
            self.by_id.remove(&session_id);
            return Ok(FetchContext::Sessionless(Partitions::default()));
        }
        let partitions = std::mem::take(&mut session.partitions);
        session.lent = partitions.len();
        if partitions.len() > before && self.partitions() > self.partitions_max {
            self.by_id.remove(&session_id);
            return Err(SessionError::NotFound);
        }
        Ok(FetchContext::Incremental { id: session_id, partitions })
    }

    /// Records an incremental response in the session and returns the partitions to it. The result
    /// says, for each partition, whether the response must include it.
    pub fn record_sent<'a>(
        &mut self,
        id: i32,
        mut partitions: Partitions,
        response: impl IntoIterator<Item = (&'a PartitionKey, SentState)>,
    ) -> Vec<bool> {
        match self.by_id.get_mut(&id).filter(|session| session.lent > 0) {
            Some(session) => {
                let changed = record_sent(&mut partitions, response);
                (session.partitions, session.lent) = (partitions, 0);
                changed
            }
            None => response.into_iter().map(|_| true).collect(),
        }
    }

    /// Opens a session for a completed full fetch. Returns the session id, drawn from `random`, or
    /// 0 if the cache is full.
    pub fn create(
        &mut self,
        mut partitions: Partitions,
        sent: &[SentState],
        uses_topic_ids: bool,
        now_ms: u64,
        mut random: impl FnMut() -> u64,
    ) -> i32 {
        let is_kept = !partitions.is_empty() && !has_long_names(&partitions);
        if !is_kept || !self.make_room(partitions.len(), now_ms) {
            return 0;
        }
        for (cached, sent) in partitions.values_mut().zip(sent) {
            cached.remember(sent);
        }
        let id = loop {
            let id = (random() & 0x7fff_ffff) as i32;
            if id != 0 && !self.by_id.contains_key(&id) {
                break id;
            }
        };
        let session = Session { epoch: 1, used_ms: now_ms, uses_topic_ids, partitions, lent: 0 };
        self.by_id.insert(id, session);
        id
    }

    /// Whether this shard caches the session.
    pub fn contains(&self, id: i32) -> bool {
        self.by_id.contains_key(&id)
    }

    /// Removes a session for migration, unless a request holds its partitions.
    pub(super) fn take(&mut self, id: i32) -> Option<Session> {
        self.by_id.get(&id).filter(|session| session.lent == 0)?;
        self.by_id.remove(&id)
    }

    /// Inserts a session migrated from another shard, if it fits.
    pub(super) fn put(&mut self, id: i32, session: Session, now_ms: u64) {
        if self.make_room(session.partitions.len(), now_ms) {
            self.by_id.insert(id, session);
        }
    }

    /// The number of partitions in all sessions.
    pub fn partitions(&self) -> usize {
        self.by_id.values().map(|session| session.partitions.len() + session.lent).sum()
    }

    /// Evicts idle sessions until a new one of this size fits. Returns whether it does.
    fn make_room(&mut self, partitions: usize, now_ms: u64) -> bool {
        while self.by_id.len() >= self.slots || self.partitions() + partitions > self.partitions_max
        {
            if !self.evict(now_ms) {
                return false;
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
    /// Converts the session into a form without thread-bound state.
    pub(super) fn into_parts(self) -> SessionParts {
        let Session { epoch, used_ms, uses_topic_ids, partitions, .. } = self;
        let part = |(key, cached): (PartitionKey, CachedPartition)| {
            (key.topic_id, key.topic_name.to_string(), key.index, cached)
        };
        let partitions = partitions.into_iter().map(part).collect();
        SessionParts { epoch, used_ms, uses_topic_ids, partitions }
    }

    /// Rebuilds the session on the receiving shard.
    pub(super) fn from_parts(parts: SessionParts) -> Session {
        let SessionParts { epoch, used_ms, uses_topic_ids, partitions } = parts;
        let partition = |(topic_id, topic_name, index, cached): (TopicId, String, i32, _)| {
            (PartitionKey { topic_id, topic_name: topic_name.into(), index }, cached)
        };
        let partitions = partitions.into_iter().map(partition).collect();
        Session { epoch, used_ms, uses_topic_ids, partitions, lent: 0 }
    }
}

fn has_long_names(partitions: &Partitions) -> bool {
    partitions.keys().any(|key| key.topic_name.len() > NAME_BYTES_MAX)
}

fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(index: i32) -> PartitionKey {
        PartitionKey { topic_id: TopicId::ZERO, topic_name: "t".into(), index }
    }

    fn named(indexes: &[i32]) -> Partitions {
        indexes.iter().map(|i| (key(*i), CachedPartition::requested(0, 1024, -1, -1))).collect()
    }

    fn sent(high_watermark: i64, bytes: usize) -> SentState {
        SentState { high_watermark, log_start_offset: 0, bytes, notable: false, failed: false }
    }

    /// Sends the client's next incremental request.
    fn next_request(sessions: &mut FetchSessions, id: i32) -> Partitions {
        let epoch = sessions.by_id[&id].epoch;
        let context = sessions.open(id, epoch, false, Partitions::default(), &[], 0).unwrap();
        let FetchContext::Incremental { partitions, .. } = context else { panic!("{context:?}") };
        partitions
    }

    /// Responds to the next request with this state of one partition.
    fn send_one(sessions: &mut FetchSessions, id: i32, index: i32, sent: SentState) -> bool {
        let partitions = next_request(sessions, id);
        sessions.record_sent(id, partitions, [(&key(index), sent)]) == [true]
    }

    fn order(context: &FetchContext) -> Vec<i32> {
        context.partitions().keys().map(|key| key.index).collect()
    }

    fn opened(sessions: &mut FetchSessions, indexes: &[i32]) -> i32 {
        let all = named(indexes);
        let results = vec![sent(5, 0); all.len()];
        sessions.create(all, &results, false, 0, || 77)
    }

    #[test]
    fn epochs_count_up_and_a_wrong_one_changes_nothing() {
        let mut s = FetchSessions::new(2);
        let id = opened(&mut s, &[0, 1]);
        assert_eq!(id, 77);
        let none = Partitions::default;
        assert_eq!(s.open(id, 2, false, none(), &[], 0).unwrap_err(), SessionError::InvalidEpoch);
        assert!(s.open(id, 1, false, none(), &[], 0).unwrap().is_incremental());
        assert_eq!(s.open(id, 1, false, none(), &[], 0).unwrap_err(), SessionError::InvalidEpoch);
        assert_eq!(s.open(id, 2, true, none(), &[], 0).unwrap_err(), SessionError::TopicIds);
        assert_eq!(s.open(5, 1, false, none(), &[], 0).unwrap_err(), SessionError::NotFound);
    }

    #[test]
    fn a_session_serves_one_request_at_a_time_and_cannot_migrate_meanwhile() {
        let mut s = FetchSessions::new(2);
        let id = opened(&mut s, &[0, 1]);
        let partitions = next_request(&mut s, id);
        let second = s.open(id, 2, false, Partitions::default(), &[], 0);
        assert_eq!(second.unwrap_err(), SessionError::InvalidEpoch);
        assert!(s.take(id).is_none());
        assert_eq!(s.partitions(), 2);
        s.record_sent(id, partitions, [(&key(0), sent(6, 0))]);
        assert_eq!(next_request(&mut s, id).len(), 2);
    }

    #[test]
    fn an_incremental_response_includes_only_changed_partitions() {
        let mut s = FetchSessions::new(2);
        let id = opened(&mut s, &[0, 1]);
        assert!(!send_one(&mut s, id, 0, sent(5, 0)));
        assert!(send_one(&mut s, id, 0, sent(6, 0)), "the watermark moved");
        assert!(send_one(&mut s, id, 0, sent(6, 10)), "records count as a change");
        let error = SentState { notable: true, failed: true, ..sent(6, 0) };
        assert!(send_one(&mut s, id, 0, error));
        assert!(
            send_one(&mut s, id, 0, sent(6, 0)),
            "after an error the partition is mentioned again"
        );
    }

    #[test]
    fn a_partition_that_returned_records_moves_to_the_end() {
        let mut s = FetchSessions::new(2);
        let id = opened(&mut s, &[0, 1, 2, 3]);
        let mut after = |bytes: [usize; 4]| {
            let partitions = next_request(&mut s, id);
            let keys: Vec<PartitionKey> = partitions.keys().cloned().collect();
            s.record_sent(id, partitions, keys.iter().zip(bytes.map(|bytes| sent(6, bytes))));
            keys.iter().map(|key| key.index).collect::<Vec<i32>>()
        };
        assert_eq!(after([10, 0, 10, 0]), [0, 1, 2, 3]);
        assert_eq!(after([0, 10, 0, 0]), [1, 3, 0, 2]);
        assert_eq!(after([0, 0, 0, 0]), [1, 0, 2, 3]);
        assert_eq!(after([0, 0, 0, 0]), [1, 0, 2, 3]);
    }

    #[test]
    fn forgotten_partitions_leave_the_others_in_order() {
        let mut s = FetchSessions::new(2);
        let id = opened(&mut s, &[0, 1, 2, 3]);
        let forgotten = [key(2), key(9), key(0), key(2)];
        let context = s.open(id, 1, false, named(&[4]), &forgotten, 0).unwrap();
        assert_eq!(order(&context), [1, 3, 4]);
    }

    /// An implementation that is quadratic in the number of partitions would not finish.
    #[test]
    fn very_many_partitions_return_records_at_once_and_are_forgotten_at_once() {
        let all: Vec<i32> = (0..200_000).collect();
        let mut s = FetchSessions::new(1);
        let id = opened(&mut s, &all);
        let keys: Vec<_> = all.iter().map(|index| key(*index)).collect();
        let partitions = next_request(&mut s, id);
        let included = s.record_sent(id, partitions, keys.iter().map(|key| (key, sent(6, 10))));
        assert!(included.iter().all(|included| *included));
        let context = s.open(id, 2, false, Partitions::default(), &keys[1..], 0).unwrap();
        assert_eq!(order(&context), [0]);
    }

    #[test]
    fn forgetting_every_partition_ends_the_session() {
        let mut s = FetchSessions::new(2);
        let id = opened(&mut s, &[0]);
        s.open(id, 1, false, Partitions::default(), &[key(0)], 0).unwrap();
        assert!(s.is_empty());
    }

    #[test]
    fn a_migrated_session_keeps_its_epoch_order_and_sent_offsets() {
        let (mut here, mut there) = (FetchSessions::new(1), FetchSessions::new(1));
        let id = opened(&mut there, &[0, 1]);
        send_one(&mut there, id, 0, sent(6, 10));
        let parts = there.take(id).unwrap().into_parts();
        assert!(there.is_empty());
        here.put(id, Session::from_parts(parts), 0);
        let partitions = next_request(&mut here, id);
        assert_eq!(partitions.keys().map(|key| key.index).collect::<Vec<_>>(), [1, 0]);
        let included = here.record_sent(id, partitions, [(&key(0), sent(6, 0))]);
        assert_eq!(included, [false], "the offsets were already sent");
    }

    #[test]
    fn a_session_that_migrates_to_a_full_cache_is_dropped() {
        let (mut here, mut there) = (FetchSessions::new(1), FetchSessions::new(1));
        here.create(named(&[0]), &[sent(0, 0)], false, 0, || 5);
        let id = opened(&mut there, &[0]);
        here.put(id, there.take(id).unwrap(), 0);
        assert!(!here.contains(id) && here.contains(5));
    }

    #[test]
    fn the_total_number_of_cached_partitions_is_bounded() {
        let mut s = FetchSessions { partitions_max: 4, ..FetchSessions::new(9) };
        let id = opened(&mut s, &[0, 1, 2]);
        let results = [sent(0, 0); 2];
        assert_eq!(s.create(named(&[0, 1]), &results, false, 1, || 9), 0, "served without one");
        let context = s.open(id, 1, false, named(&[2, 3]), &[], 1).expect("one partition is new");
        s.record_sent(id, context.partitions().clone(), []);
        let grown = s.open(id, 2, false, named(&[4]), &[], 1);
        assert_eq!(grown.unwrap_err(), SessionError::NotFound);
        assert!(s.is_empty(), "its client opens another one");
        opened(&mut s, &[0, 1, 2]);
        assert_eq!(s.create(named(&[0, 1]), &results, false, EVICTION_MS, || 9), 9);
        assert_eq!(s.len(), 1);
    }

    #[test]
    fn overlong_topic_names_are_not_cached() {
        let long = || {
            let name = "n".repeat(NAME_BYTES_MAX + 1);
            let key = PartitionKey { topic_name: name.into(), ..key(0) };
            Partitions::from_iter([(key, CachedPartition::requested(0, 1024, -1, -1))])
        };
        let mut s = FetchSessions::new(9);
        assert_eq!(s.create(long(), &[sent(0, 0)], false, 0, || 9), 0, "served without one");
        let id = opened(&mut s, &[0]);
        assert_eq!(s.open(id, 1, false, long(), &[], 0).unwrap_err(), SessionError::NotFound);
        assert!(s.is_empty());
    }

    #[test]
    fn a_full_cache_opens_no_session_until_one_can_be_evicted() {
        let mut s = FetchSessions::new(1);
        opened(&mut s, &[0]);
        assert_eq!(s.create(named(&[1]), &[sent(0, 0)], false, 1, || 9), 0);
        assert_eq!(s.create(named(&[1]), &[sent(0, 0)], false, EVICTION_MS, || 9), 9);
        assert_eq!(s.len(), 1);
    }
}
