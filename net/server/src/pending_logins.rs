//! The memory of a shard's connections that have not logged in yet. Sans-I/O.
//!
//! Owned by one shard. Above the limit, other connections are closed: the largest first, and the
//! oldest among those of similar size. Waiting for memory instead would let stalled connections
//! block every login until their deadline.
//!
//! An ordinary login is not charged: the limit on connections bounds those. Otherwise clients that
//! reconnect together would close each other, for as long as they keep retrying.
//!
//! Invariant: the charges add up to at most `bytes_max`, or there is only one.

use std::{
    cell::{Cell, RefCell},
    cmp::Reverse,
    collections::BTreeMap,
    rc::Rc,
    sync::Arc,
};

use crate::{
    close_reason::CloseReason, connection_info::ConnectionId, counters::Counters,
    deadlines::ConnectionDeadlines,
};

/// A connection that holds no more than this is neither charged nor closed.
const UNCHARGED_BYTES_MAX: usize = 4 << 10;
/// Sizes are compared in steps of this. A usual Kerberos ticket is within the first step, so a login
/// that has made progress is not closed before an older one that is silent.
const SIZE_STEP_BYTES: usize = 64 << 10;

/// The order in which connections are closed.
type Rank = (Reverse<usize>, ConnectionId);

fn rank(id: ConnectionId, bytes: usize) -> Rank {
    (Reverse(bytes / SIZE_STEP_BYTES), id)
}

/// The connections of one shard that hold memory without a login.
pub struct PendingLogins {
    bytes_max: usize,
    /// Its `login_bytes` gauge holds the sum of the charges.
    counters: Arc<Counters>,
    charges: RefCell<BTreeMap<Rank, (usize, Rc<ConnectionDeadlines>)>>,
}

impl PendingLogins {
    pub fn new(bytes_max: usize, counters: Arc<Counters>) -> PendingLogins {
        PendingLogins { bytes_max, counters, charges: RefCell::default() }
    }

    fn insert(&self, rank: Rank, bytes: usize, deadlines: &Rc<ConnectionDeadlines>) {
        let (mut charges, used) = (self.charges.borrow_mut(), &self.counters.login_bytes);
        while used.get() as usize + bytes > self.bytes_max
            && let Some((_, (freed, closed))) = charges.pop_first()
        {
            used.subtract(freed);
            closed.close(CloseReason::LoginMemory);
        }
        used.add(bytes);
        charges.insert(rank, (bytes, Rc::clone(deadlines)));
    }

    fn remove(&self, rank: Rank) {
        if let Some((bytes, _)) = self.charges.borrow_mut().remove(&rank) {
            self.counters.login_bytes.subtract(bytes);
        }
    }
}

/// The charge of one connection; released on drop.
pub struct PendingLogin {
    all: Rc<PendingLogins>,
    id: ConnectionId,
    bytes: Cell<usize>,
}

impl PendingLogin {
    pub fn new(all: &Rc<PendingLogins>, id: ConnectionId) -> PendingLogin {
        PendingLogin { all: Rc::clone(all), id, bytes: Cell::new(0) }
    }

    /// Sets the charge to `bytes`, and closes as many other connections as that takes.
    pub fn charge(&self, bytes: usize, deadlines: &Rc<ConnectionDeadlines>) {
        let bytes = if bytes > UNCHARGED_BYTES_MAX { bytes } else { 0 };
        let before = self.bytes.replace(bytes);
        if before != bytes {
            self.all.remove(rank(self.id, before));
            if bytes > 0 {
                self.all.insert(rank(self.id, bytes), bytes, deadlines);
            }
        }
    }
}

impl Drop for PendingLogin {
    fn drop(&mut self) {
        self.all.remove(rank(self.id, self.bytes.get()));
    }
}

#[cfg(test)]
mod tests {
    use runtime::{block_on, time::Instant};

    use super::*;

    #[test]
    fn the_largest_other_connection_is_closed_first_and_then_the_oldest() {
        block_on(async {
            let counters = Arc::<Counters>::default();
            let all = Rc::new(PendingLogins::new(200_000, Arc::clone(&counters)));
            let logins = [0, 1, 2, 3].map(|id| {
                let deadlines = Rc::new(ConnectionDeadlines::new(Instant::now()));
                (PendingLogin::new(&all, ConnectionId(id)), deadlines)
            });
            let closed_by = |id: usize, bytes: usize| -> Vec<usize> {
                logins[id].0.charge(bytes, &logins[id].1);
                (0..4).filter(|id| logins[*id].1.take_close_reason().is_some()).collect()
            };
            for (id, bytes) in [(0, 10_000), (1, 20_000), (2, 150_000)] {
                assert!(closed_by(id, bytes).is_empty());
            }
            assert_eq!(closed_by(3, 30_000), [2]);
            assert_eq!(closed_by(3, 175_000), [0]);
            assert!(closed_by(0, UNCHARGED_BYTES_MAX).is_empty());
            assert_eq!(closed_by(3, 500_000), [1]);
            assert_eq!(counters.login_bytes.get(), 500_000);
            drop(logins);
            assert_eq!(counters.login_bytes.get(), 0);
        });
    }
}
