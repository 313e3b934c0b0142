//! The memory of a shard's responses under construction, other than those of fetches.
//!
//! Owned by one shard. A response grows in two ways, and waits for each before it is built:
//!
//! - With its request: every array element may get a result, a hundred times its own size. Large
//!   requests take that from a pool. There is one pool per [`Class`], so that a slow administrative
//!   request cannot delay a commit.
//! - With stored state, whose size is known only afterwards. Such a listing takes one of the few
//!   slots of its API. So does any other large response, just before it is encoded.
//!
//! Invariants: a pool has given out at most its size, or serves one request. A request takes from
//! its pool before it takes a slot, and holds both until its response counts as unsent. No holder
//! waits for another client's request, so every wait ends.

use std::cell::Cell;

use context::{MemoryBudget, MemoryReservation, MemoryShare};
use protocol::ApiKey;
use runtime::sync::{Permit, Semaphore};

/// The result of one element: its struct, its encoding and an error message.
const ELEMENT_BYTES: usize = 512;
/// The result of a created topic has all its configs.
const CREATED_TOPIC_BYTES: usize = 8 << 10;
/// A smaller response is not charged, and never waits.
pub const CHARGED_BYTES_MIN: usize = 32 << 10;
/// A smaller response is charged to its request's permit, which slows reading instead.
const POOLED_BYTES_MIN: usize = 512 << 10;
const POOL_BYTES_MIN: usize = 4 << 20;
/// The listings of one API that a shard builds at a time.
const LISTINGS_MAX: usize = 2;

/// What a request may wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Waits for other clients, so it must hold no pool. Its handler releases the permit first.
    LongPoll,
    /// Keeps a member in its group or its progress stored. Starts despite slow readers.
    Urgent,
    /// Needed to produce or consume.
    Client,
    Admin,
}

impl Class {
    pub fn of(api: ApiKey) -> Class {
        match api {
            ApiKey::JoinGroup | ApiKey::SyncGroup | ApiKey::ShareFetch => Class::LongPoll,
            ApiKey::ApiVersions
            | ApiKey::Heartbeat
            | ApiKey::ConsumerGroupHeartbeat
            | ApiKey::ShareGroupHeartbeat
            | ApiKey::StreamsGroupHeartbeat
            | ApiKey::OffsetCommit
            | ApiKey::TxnOffsetCommit
            | ApiKey::ShareAcknowledge => Class::Urgent,
            ApiKey::Metadata
            | ApiKey::FindCoordinator
            | ApiKey::ListOffsets
            | ApiKey::OffsetFetch
            | ApiKey::OffsetForLeaderEpoch
            | ApiKey::LeaveGroup
            | ApiKey::AddPartitionsToTxn => Class::Client,
            _ => Class::Admin,
        }
    }

    pub fn waits_for_unsent_responses(self) -> bool {
        matches!(self, Class::Client | Class::Admin)
    }
}

/// The memory that the results of a request's array elements may take.
pub fn results_bytes(api: ApiKey, elements: usize) -> usize {
    elements * if api == ApiKey::CreateTopics { CREATED_TOPIC_BYTES } else { ELEMENT_BYTES }
}

pub struct ResponseMemory {
    urgent: Semaphore,
    client: Semaphore,
    admin: Semaphore,
    /// By row of the API table.
    listings: Vec<Semaphore>,
}

impl ResponseMemory {
    pub fn new(memory: &MemoryBudget, apis: usize) -> ResponseMemory {
        let bytes = (memory.shard_bytes(MemoryShare::Listings) / 3).max(POOL_BYTES_MIN);
        let [urgent, client, admin] = [bytes; 3].map(Semaphore::new);
        let listings = (0..apis).map(|_| Semaphore::new(LISTINGS_MAX)).collect();
        ResponseMemory { urgent, client, admin, listings }
    }

    /// The pool that a response of this size takes its memory from, if any.
    pub fn pool(&self, class: Class, bytes: usize) -> Option<&Semaphore> {
        match class {
            _ if bytes < POOLED_BYTES_MIN => None,
            Class::LongPoll => None,
            Class::Urgent => Some(&self.urgent),
            Class::Client => Some(&self.client),
            Class::Admin => Some(&self.admin),
        }
    }

    /// Waits for a slot of the API in `row`.
    pub async fn listing_slot(&self, row: usize) -> Permit {
        self.listings[row].acquire(1).await
    }
}

/// What one request holds; released with the last copy of its context.
#[derive(Default)]
pub struct ResponsePermits {
    pub pooled: Cell<Option<(Permit, MemoryReservation)>>,
    /// Set before the wait for `listing`, so that a request never waits for its own slot.
    pub is_listing: Cell<bool>,
    pub listing: Cell<Option<Permit>>,
}
