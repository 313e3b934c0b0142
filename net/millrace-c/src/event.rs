//! The client's events as one flat structure.

use std::ffi::{CString, c_char};
use std::mem::MaybeUninit;
use std::ptr::null;

use millrace_client::{Error, Event, TopicPartition};

use crate::error::ErrorSlot;
use crate::state::{Commits, query};
use crate::topics::Topics;
use crate::{Handle, millrace_error, millrace_partition, millrace_status};
use millrace_event_kind::*;

/// What has happened. Ignore the kinds that you do not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i32)]
pub enum millrace_event_kind {
    /// The connection to `address` has failed with `error`. The client retries.
    MILLRACE_EVENT_CONNECTION_FAILED = 1,
    /// The group's coordinator has rejected this member with `error`. The client retries.
    MILLRACE_EVENT_GROUP_FAILED = 2,
    /// The position in the one partition was not in the log, so records may be skipped or repeated.
    MILLRACE_EVENT_POSITION_RESET = 3,
    /// A topic is missing or denied. It is that of the one partition, whose number is -1.
    MILLRACE_EVENT_TOPIC_UNAVAILABLE = 4,
    /// A topic was deleted and created again. It is that of the one partition, whose number is -1.
    MILLRACE_EVENT_TOPIC_RECREATED = 5,
    /// The group has given `partitions` to this member.
    MILLRACE_EVENT_ASSIGNED = 6,
    /// The group wants `partitions` back. Commit their offsets before the next poll.
    MILLRACE_EVENT_REVOKED = 7,
    /// The membership has ended, and others may already read `partitions`. The client joins again,
    /// unless its producer is fenced.
    MILLRACE_EVENT_LOST = 8,
    /// The commit `commit_id` has ended, and has failed if there is an `error`.
    MILLRACE_EVENT_OFFSETS_COMMITTED = 9,
    /// The transaction is committed, and the next one may begin.
    MILLRACE_EVENT_TRANSACTION_COMMITTED = 10,
    /// The transaction is aborted and its consumer rewound; an `error` has prevented a commit.
    MILLRACE_EVENT_TRANSACTION_ABORTED = 11,
    /// The producer is fenced or not authorized, and cannot be used again.
    MILLRACE_EVENT_PRODUCER_FAILED = 12,
    /// This client holds the claim of the one partition; see millrace_claimed_offset.
    MILLRACE_EVENT_CLAIMED = 13,
    /// The claim of the one partition has passed to another writer, or cannot be obtained; see `error`.
    MILLRACE_EVENT_CLAIM_LOST = 14,
}

/// Something that happened during a poll.
#[derive(Debug)]
#[repr(C)]
pub struct millrace_event {
    /// The reason for a failure, or null.
    pub error: *const millrace_error,
    /// The partitions that the event is about.
    pub partitions: *const millrace_partition,
    /// Their number, which may be 0.
    pub partition_count: usize,
    /// A broker's address, or null.
    pub address: *const c_char,
    /// What millrace_commit has returned, or 0.
    pub commit_id: u64,
    /// What has happened.
    pub kind: millrace_event_kind,
}

pub(crate) struct EventSlot {
    event: Option<millrace_event>,
    error: ErrorSlot,
    partitions: Vec<millrace_partition>,
    address: Option<CString>,
}

impl EventSlot {
    pub(crate) const EMPTY: EventSlot =
        EventSlot { event: None, error: ErrorSlot::EMPTY, partitions: Vec::new(), address: None };

    /// Returns `None` for an event that no function of this interface causes.
    fn fill(
        &mut self,
        event: Event,
        topics: &Topics,
        commits: &mut Commits,
    ) -> Option<*const millrace_event> {
        let (mut address, mut commit_id) = (None, 0);
        let (kind, partitions, error): (_, Vec<TopicPartition>, Option<Error>) = match event {
            Event::ConnectionFailed { address: broker, error, .. } => {
                address = CString::new(broker.to_string().replace('\0', "")).ok();
                (MILLRACE_EVENT_CONNECTION_FAILED, vec![], Some(error))
            }
            Event::GroupFailed { error, .. } => (MILLRACE_EVENT_GROUP_FAILED, vec![], Some(error)),
            Event::PositionReset { partition, cause, .. } => {
                (MILLRACE_EVENT_POSITION_RESET, vec![partition], Some(cause))
            }
            Event::TopicUnavailable { topic, error, .. } => {
                (MILLRACE_EVENT_TOPIC_UNAVAILABLE, vec![topic.partition(-1)], Some(error))
            }
            Event::TopicRecreated { topic, .. } => {
                (MILLRACE_EVENT_TOPIC_RECREATED, vec![topic.partition(-1)], None)
            }
            Event::Assigned { partitions, .. } => (MILLRACE_EVENT_ASSIGNED, partitions, None),
            Event::Revoked { partitions, .. } => (MILLRACE_EVENT_REVOKED, partitions, None),
            Event::Lost { partitions, .. } => (MILLRACE_EVENT_LOST, partitions, None),
            Event::OffsetsCommitted { id, result, .. } => {
                commit_id = commits.remove(id);
                (MILLRACE_EVENT_OFFSETS_COMMITTED, vec![], result.err())
            }
            Event::TransactionCommitted => (MILLRACE_EVENT_TRANSACTION_COMMITTED, vec![], None),
            Event::TransactionAborted { cause, .. } => {
                (MILLRACE_EVENT_TRANSACTION_ABORTED, vec![], cause)
            }
            Event::ProducerFailed { error, .. } => {
                (MILLRACE_EVENT_PRODUCER_FAILED, vec![], Some(error))
            }
            Event::Claimed { partition, .. } => (MILLRACE_EVENT_CLAIMED, vec![partition], None),
            Event::ClaimLost { partition, error, .. } => {
                (MILLRACE_EVENT_CLAIM_LOST, vec![partition], Some(error))
            }
            _ => return None,
        };
        self.address = address;
        self.partitions.clear();
        self.partitions.extend(partitions.into_iter().map(|it| topics.export(it)));
        Some(self.event.insert(millrace_event {
            error: error.map_or(null(), |error| self.error.store(&error.into())),
            partitions: self.partitions.as_ptr(),
            partition_count: self.partitions.len(),
            address: self.address.as_ref().map_or(null(), |address| address.as_ptr()),
            commit_id,
            kind,
        }))
    }
}

/// Takes the oldest event, or returns MILLRACE_NONE. It is valid until the next one is taken.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_next_event(
    client: Handle,
    event: Option<&mut MaybeUninit<*const millrace_event>>,
) -> millrace_status {
    query(client, (event, "event", null()), |state| {
        let mut events = std::iter::from_fn(|| state.client.next_event());
        Ok(events.find_map(|event| state.event.fill(event, &state.topics, &mut state.commits)))
    })
}
