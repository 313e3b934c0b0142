//! What a client reports besides records and deliveries, and the bounded queue that holds it.

use std::collections::VecDeque;

use crate::{Address, Error, Topic, TopicPartition};

/// With this many events waiting, nothing is started that would end with another.
const EVENTS_MAX: usize = 1024;
/// Failures that repeat with every retry leave the rest of the queue to other events.
const NOTICES_MAX: usize = 256;

/// Matches a commit or a request to the [`Event`] that ends it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(u64);

impl RequestId {
    pub(crate) fn commit(number: u64) -> RequestId {
        RequestId(2 * number)
    }

    pub(crate) fn request(number: u64) -> RequestId {
        RequestId(2 * number + 1)
    }
}

/// Something that happened during a poll.
///
/// If events are not taken, `ConnectionFailed` and `GroupFailed` are dropped while 256 wait, and
/// `PositionReset`, `TopicUnavailable` and `TopicRecreated` while 1,024 wait.
/// No other event is dropped.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A connection could not be opened, or broke while it was in use. The client retries.
    #[non_exhaustive]
    ConnectionFailed {
        /// The broker's address.
        address: Address,
        /// The reason.
        error: Error,
    },
    /// The group's coordinator rejected this member. The client retries.
    #[non_exhaustive]
    GroupFailed {
        /// The reason.
        error: Error,
    },
    /// A position was not in the log any more, so records may be skipped or read again.
    #[non_exhaustive]
    PositionReset {
        /// The partition.
        partition: TopicPartition,
        /// Why the position was not valid.
        cause: Error,
    },
    /// The brokers have reported for some seconds that a topic is missing or denied. Its queued
    /// records fail, and its partitions yield nothing. The client keeps asking for it.
    #[non_exhaustive]
    TopicUnavailable {
        /// The topic.
        topic: Topic,
        /// The brokers' error.
        error: Error,
    },
    /// A topic was deleted and created again, so its earlier offsets mean nothing.
    #[non_exhaustive]
    TopicRecreated {
        /// The topic.
        topic: Topic,
    },
    /// The group gave these partitions to this member. Reading starts at the committed offsets.
    #[non_exhaustive]
    Assigned {
        /// The additional partitions.
        partitions: Vec<TopicPartition>,
    },
    /// The group wants these partitions back, and they yield no more records. Commit their
    /// offsets, or add them to the transaction, before the next poll: they are released then, as
    /// soon as those offsets are stored.
    #[non_exhaustive]
    Revoked {
        /// The partitions to give up.
        partitions: Vec<TopicPartition>,
    },
    /// The group removed this member, or its [session](crate::Options::session_timeout) expired.
    /// Others may already read its partitions. It joins again, unless its producer is fenced.
    #[non_exhaustive]
    Lost {
        /// All partitions that it had.
        partitions: Vec<TopicPartition>,
    },
    /// A commit of offsets has ended.
    #[non_exhaustive]
    OffsetsCommitted {
        /// What the commit returned.
        id: RequestId,
        /// After an error, some or all of the offsets may still have been stored.
        result: Result<(), Error>,
    },
    /// The transaction is committed, and the next one may begin.
    TransactionCommitted,
    /// The transaction is aborted, and the next one may begin. Its consumer is
    /// [rewound](crate::Producer::abort_transaction).
    #[non_exhaustive]
    TransactionAborted {
        /// The failure that made a commit impossible, if there was one.
        cause: Option<Error>,
    },
    /// The producer is fenced or not authorized, and cannot be used again. If it was committing,
    /// the outcome is unknown; the next producer with its transactional id completes or aborts it.
    #[non_exhaustive]
    ProducerFailed {
        /// The reason.
        error: Error,
    },
    /// A [request](crate::Client::request) has ended.
    #[non_exhaustive]
    Response {
        /// What the request returned.
        id: RequestId,
        /// The response's body. After an error the broker may still have served the request.
        result: Result<Vec<u8>, Error>,
    },
    /// This producer holds the partition's [claim](crate::Producer::wait_for_claim), and may send.
    #[non_exhaustive]
    Claimed {
        /// The partition.
        partition: TopicPartition,
        /// The offset of this producer's next record. All records before it are committed.
        end_offset: i64,
    },
    /// A claim has passed to another writer, or cannot be obtained. The client does not retry.
    #[non_exhaustive]
    ClaimLost {
        /// The partition.
        partition: TopicPartition,
        /// [`Error::ClaimNotHeld`] if another writer has taken over.
        error: Error,
    },
}

#[derive(Debug, Default)]
pub(crate) struct Events(VecDeque<Event>);

impl Events {
    pub fn push(&mut self, event: Event) {
        self.0.push_back(event);
    }

    pub fn push_notice(&mut self, event: Event) {
        let repeats = matches!(event, Event::ConnectionFailed { .. } | Event::GroupFailed { .. });
        if self.0.len() < if repeats { NOTICES_MAX } else { EVENTS_MAX } {
            self.push(event);
        }
    }

    pub fn pop(&mut self) -> Option<Event> {
        self.0.pop_front()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Errors: `BufferFull`.
    pub fn check_room(&self) -> Result<(), Error> {
        if self.0.len() < EVENTS_MAX { Ok(()) } else { Err(Error::BufferFull) }
    }
}
