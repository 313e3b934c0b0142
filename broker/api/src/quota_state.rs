//! What one shard keeps so that requests pay nothing for quotas that are not set.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use runtime::time::Instant;
use security::{QuotaKind, Quotas};
use server::{ConnectionId, ConnectionInfo, RunningServer};

/// Which kinds of quota exist, and which connections have been counted against theirs.
#[derive(Default)]
pub struct QuotaState {
    /// For each kind, since when any entity has had such a quota.
    since: [Cell<Option<Instant>>; QuotaKind::ALL.len()],
    counted: RefCell<BTreeSet<ConnectionId>>,
    /// The quotas of the last image.
    quotas: RefCell<Quotas>,
}

impl QuotaState {
    /// Follows a new image, and ends the throttles of the clients whose quotas it changes.
    pub fn update(&self, quotas: &Quotas, server: Option<&RunningServer>) {
        let before = self.quotas.replace(quotas.clone());
        if let Some(server) = server.filter(|_| !before.is_empty()) {
            server.unmute(|it| {
                let of = |all: &Quotas, kind| all.for_client(kind, &it.user, &it.client_id);
                QuotaKind::ALL.into_iter().any(|kind| of(&before, kind) != of(quotas, kind))
            });
        }
        for (kind, since) in QuotaKind::ALL.into_iter().zip(&self.since) {
            since.set(quotas.has(kind).then(|| since.get().unwrap_or_else(Instant::now)));
        }
    }

    /// Whether any entity has a quota of this kind.
    pub fn has(&self, kind: QuotaKind) -> bool {
        self.since[kind as usize].get().is_some()
    }

    /// True at the first request of a connection that was accepted while connection quotas existed.
    pub fn is_new(&self, connection: &ConnectionInfo) -> bool {
        let since = self.since[QuotaKind::ConnectionCreationRate as usize].get();
        since.is_some_and(|since| connection.accepted >= since)
            && self.counted.borrow_mut().insert(connection.id)
    }

    /// Forgets a connection that moves to another shard. Returns whether it has been counted.
    pub fn left(&self, id: ConnectionId) -> bool {
        self.counted.borrow_mut().remove(&id)
    }

    /// Takes over a connection that another shard has counted.
    pub fn arrived(&self, id: ConnectionId) {
        self.counted.borrow_mut().insert(id);
    }

    /// Forgets a connection.
    pub fn closed(&self, connection: &ConnectionInfo) {
        self.counted.borrow_mut().remove(&connection.id);
    }
}
