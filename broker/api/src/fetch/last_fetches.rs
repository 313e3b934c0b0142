//! The last full fetch of each connection, which stands in for the session that its client lacks.
//!
//! Each shard keeps those of its connections. The next fetch is compared with the last one, and
//! reads only what differs or has changed. No response depends on whether a last fetch was kept, so
//! any may be dropped at any time. This module does no I/O.
//!
//! Invariant: `used <= room`, and the room is what the sessions leave of their limit.

use runtime::collections::HashMap;
use server::ConnectionId;

use super::session_partitions::SessionPartitions;

/// By then its watch has expired, and a last fetch would save no read.
const KEPT_MS: u64 = 1_000;

#[derive(Debug)]
struct LastFetch {
    partitions: SessionPartitions,
    size: usize,
    ended_ms: u64,
}

/// The last fetches of one shard. Sizes are in partitions of a session.
#[derive(Debug, Default)]
pub struct LastFetches {
    by_connection: HashMap<ConnectionId, LastFetch>,
    used: usize,
    room: usize,
}

impl LastFetches {
    /// The size of all last fetches.
    pub fn used(&self) -> usize {
        self.used
    }

    /// Removes the last fetch of a connection. Without one, the result has no partitions.
    pub fn take(&mut self, connection: ConnectionId) -> SessionPartitions {
        let Some(last) = self.by_connection.remove(&connection) else {
            return SessionPartitions::default();
        };
        self.used -= last.size;
        last.partitions
    }

    /// Keeps the partitions of a fetch for the next one of its connection, if they fit.
    pub fn keep(&mut self, connection: ConnectionId, partitions: SessionPartitions, now_ms: u64) {
        let size = partitions.size();
        if !partitions.is_cacheable() || self.used + size > self.room {
            return;
        }

        self.used += size;
        let last = LastFetch { partitions, size, ended_ms: now_ms };
        if let Some(replaced) = self.by_connection.insert(connection, last) {
            self.used -= replaced.size;
        }
    }

    /// Drops last fetches until the others fit `room`.
    pub(super) fn set_room(&mut self, room: usize) {
        self.room = room;
        if self.used > room {
            self.drop_where(|_, used| used > room);
        }
        assert!(self.used <= room, "last fetches of size {} exceed the room of {room}", self.used);
    }

    /// Drops the last fetches of connections that have stopped fetching.
    pub(super) fn expire(&mut self, now_ms: u64) {
        self.drop_where(|last, _| now_ms.abs_diff(last.ended_ms) >= KEPT_MS);
        self.by_connection.shrink_to(2 * self.by_connection.len());
    }

    fn drop_where(&mut self, is_dropped: impl Fn(&LastFetch, usize) -> bool) {
        self.by_connection.retain(|_, last| {
            if !is_dropped(last, self.used) {
                return true;
            }
            self.used -= last.size;
            false
        });
    }
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;

    use super::*;
    use crate::fetch::{CachedPartition, FullRequest, PartitionKey};

    fn fetch_of(topic: &str, partitions: i32) -> SessionPartitions {
        let mut request = FullRequest::after(SessionPartitions::default(), 0);
        for index in 0..partitions {
            let key = PartitionKey { topic_id: TopicId::ZERO, topic_name: topic.into(), index };
            request.add(key, CachedPartition::requested(0, 1024, -1, -1));
        }
        request.finish()
    }

    fn with_room(room: usize) -> LastFetches {
        let mut last = LastFetches::default();
        last.set_room(room);
        last
    }

    #[test]
    fn a_last_fetch_is_kept_only_within_the_room_that_sessions_leave() {
        let size = fetch_of("t", 10).size();
        let mut last = with_room(2 * size);
        for connection in (0..3).map(ConnectionId) {
            last.keep(connection, fetch_of("t", 10), 0);
        }
        assert_eq!(last.used(), 2 * size);
        assert!(last.take(ConnectionId(2)).all().is_empty());

        last.set_room(size);
        assert_eq!(last.used(), size);
    }

    #[test]
    fn a_last_fetch_is_dropped_once_its_connection_stops_fetching() {
        let mut last = with_room(1_000);
        last.keep(ConnectionId(0), fetch_of("t", 3), 0);
        last.keep(ConnectionId(1), fetch_of("t", 5), 1);

        last.expire(KEPT_MS);
        assert!(last.take(ConnectionId(0)).all().is_empty());
        assert_eq!(last.take(ConnectionId(1)).all().len(), 5);
        assert_eq!(last.used(), 0);
    }

    #[test]
    fn a_fetch_with_an_overlong_topic_name_is_not_kept() {
        let mut last = with_room(1_000);
        last.keep(ConnectionId(0), fetch_of(&"n".repeat(250), 1), 0);
        assert_eq!(last.used(), 0);
    }
}
