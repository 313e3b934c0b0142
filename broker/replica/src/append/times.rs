//! The times of one request's stages, which the appender notes for the flight recorder.
//!
//! Lives on: the shard that owns the partitions, in the request's future. It reads no clock, and
//! allocates only if a batch waits.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use runtime::recorder::{AppendWaits, ConnectionWaits, Stages};
use runtime::time::Instant;

/// When the batches of a request were appended and proposed, and what they waited for before.
#[derive(Default)]
pub struct AppendTimes {
    appended: Cell<Option<Instant>>,
    proposed: Cell<Option<Instant>>,
    waits: RefCell<Option<Box<AppendWaits>>>,
}

impl AppendTimes {
    /// Notes the wait for the coordinator of a transaction, which precedes all other waits.
    pub(crate) fn note_transaction(&self, waited: Duration) {
        if !waited.is_zero() {
            let transaction_ns = waited.as_nanos() as u64;
            self.waits.borrow_mut().get_or_insert_default().transaction_ns = transaction_ns;
        }
    }

    /// Notes the waits of one batch. Batches wait concurrently, so only the longest counts.
    pub(crate) fn note_waits(&self, batch: AppendWaits) {
        let mut waits = self.waits.borrow_mut();
        let longest = waits.get_or_insert_default();
        let batch = AppendWaits { transaction_ns: longest.transaction_ns, ..batch };
        if batch.total() > longest.total() {
            **longest = batch;
        }
    }

    /// Notes that every batch has its offsets or is rejected.
    pub(crate) fn note_appended(&self) {
        self.appended.set(Some(Instant::recent()));
    }

    /// Notes when the last batch that was queued for an extent entered the Raft log, if any did.
    pub(crate) fn note_proposed(&self, time: Option<Instant>) {
        self.proposed.set(time);
    }

    /// The stages of a request whose handler began at `started`, after the waits of `connection`.
    pub(super) fn stages(&self, connection: ConnectionWaits, started: Instant) -> Stages {
        let appended = self.appended.get().map_or(started, |it| it.max(started));
        Stages {
            connection,
            started,
            append: self.waits.borrow().as_deref().copied().unwrap_or_default(),
            appended,
            proposed: self.proposed.get().map_or(appended, |it| it.max(appended)),
        }
    }
}
