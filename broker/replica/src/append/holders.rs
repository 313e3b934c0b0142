//! What a leader knows of the holders of claims: when it last heard from each, and on which
//! connection.
//!
//! Lives on: the shard that leads the partitions. Nothing here is replicated, and it decides only
//! when a claim may pass to another writer. A wrong verdict costs the holder its claim, and no record.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use metadata::PartitionId;
use partition::Holder;
use runtime::collections::HashMap;
use runtime::time::Instant;

use crate::partitions::partition::Partition;

/// The time that a holder gets to connect again, or to find a new leader. It covers the longest pause
/// between a client's attempts to connect, and a login.
pub(super) const RECONNECT_GRACE: Duration = Duration::from_secs(3);

/// The last contact with the holder of one claim.
struct Contact {
    /// With the next two fields, identifies the claim and the leadership that the contact belongs to.
    partition: Weak<Partition>,
    leadership_generation: u64,
    version: u64,
    heard_at: Instant,
    /// The connection of the holder's last claim request.
    connection: u64,
    is_closed: bool,
}

impl Contact {
    fn is_for(&self, partition: &Rc<Partition>) -> bool {
        let state = partition.state();
        self.partition.as_ptr() == Rc::as_ptr(partition)
            && self.leadership_generation == state.leadership_generation()
            && self.version == state.claim().latest().version
    }
}

#[derive(Default)]
pub(super) struct Holders {
    contacts: RefCell<HashMap<PartitionId, Contact>>,
    /// When the shard began to accept connections, which may be long after it began to lead.
    pub reachable_since: Cell<Option<Instant>>,
}

impl Holders {
    /// Records a claim request of the partition's holder.
    pub fn record_request(&self, partition: &Rc<Partition>, connection: u64) {
        let state = partition.state();
        let contact = Contact {
            partition: Rc::downgrade(partition),
            leadership_generation: state.leadership_generation(),
            version: state.claim().latest().version,
            heard_at: Instant::now(),
            connection,
            is_closed: false,
        };
        self.contacts.borrow_mut().insert(partition.id, contact);
    }

    /// Records a batch of the partition's holder.
    pub fn record_batch(&self, partition: &Partition) {
        if let Some(contact) = self.contacts.borrow_mut().get_mut(&partition.id) {
            contact.heard_at = contact.heard_at.max(Instant::recent());
        }
    }

    /// Records that a connection has closed, and drops the contacts that are obsolete.
    pub fn record_close(&self, connection: u64) {
        self.contacts.borrow_mut().retain(|_, contact| {
            contact.is_closed |= contact.connection == connection;
            contact.partition.upgrade().is_some_and(|it| it.is_owned.get() && contact.is_for(&it))
        });
    }

    /// The partitions whose holders have not returned since they used this connection.
    pub fn left_by(&self, connection: u64) -> Vec<Rc<Partition>> {
        let contacts = self.contacts.borrow();
        let closed = contacts.values().filter(|it| it.is_closed && it.connection == connection);
        closed.filter_map(|it| it.partition.upgrade().filter(|led| it.is_for(led))).collect()
    }

    /// How long the partition's holder keeps its claim without a further request or batch. Zero once
    /// another writer may take it.
    pub fn time_left(&self, partition: &Rc<Partition>, holder: Holder) -> Duration {
        let timeout = Duration::from_millis(holder.timeout_ms.into());
        let contacts = self.contacts.borrow();
        let deadline = match contacts.get(&partition.id).filter(|it| it.is_for(partition)) {
            Some(contact) if contact.is_closed => return Duration::ZERO,
            Some(contact) => contact.heard_at + timeout,
            None if timeout.is_zero() => return Duration::ZERO,
            None => {
                let reachable_since = self.reachable_since.get().unwrap_or_else(Instant::now);
                partition.leads_since.get().max(reachable_since) + RECONNECT_GRACE + timeout
            }
        };
        deadline.saturating_duration_since(Instant::now())
    }
}
