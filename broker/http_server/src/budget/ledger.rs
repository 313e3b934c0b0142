//! Who holds how much of a budget, and who may have more. No waiting and no clock.
//!
//! `counted <= capacity`, and every account is the sum of `counted` over its holders.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use tokio::sync::Notify;
use tokio::time::Instant;

/// A waiting request holds a connection, so the requests of one topic must not queue without bound.
const STARTING_WAITERS_MAX: usize = 64;

/// What reservations are grouped by, so that one group cannot take the whole budget.
#[derive(Clone, Debug)]
pub struct Owner {
    /// Unique among all kinds of owners.
    pub name: Arc<str>,
    /// It may hold this many times the bytes that are free: 3 allows three quarters.
    pub multiple: usize,
}

/// Memory that could not be reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// The bytes that were asked for.
    pub bytes: usize,
    /// Whether the reservation's last owner holds more than half of the budget.
    pub is_self_inflicted: bool,
}

/// What memory is for. The earlier purposes leave room for the later ones, which end requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Start = 4,
    Input = 5,
    Work = 6,
}

#[derive(Default)]
struct Account {
    bytes: usize,
    waiters: usize,
}

#[derive(Default)]
pub(super) struct Holder {
    owners: Vec<Owner>,
    pub used: usize,
    /// Stays reserved even if it is not used.
    pub floor: usize,
    counted: usize,
    /// In no account, or one large request would stop all others.
    overdraft: usize,
    /// When its client counts as stalled, and how to end it.
    stall: Option<(Instant, Arc<Notify>)>,
    pub wake: Arc<Notify>,
}

#[derive(Default)]
pub(super) struct Ledger {
    capacity: usize,
    counted: usize,
    next_id: u64,
    holders: HashMap<u64, Holder>,
    accounts: HashMap<Arc<str>, Account>,
    overdrawn: Option<u64>,
    /// Holders that wait for more and may overdraw. Ids grow, so the oldest comes first.
    queue: BTreeSet<u64>,
    stalls: BTreeSet<(Instant, u64)>,
}

impl Ledger {
    pub fn new(capacity: usize) -> Ledger {
        Ledger { capacity, ..Ledger::default() }
    }

    pub fn total(&self) -> usize {
        self.counted + self.overdrawn.map_or(0, |id| self.holders[&id].overdraft)
    }

    pub fn open(&mut self, owners: Vec<Owner>) -> u64 {
        self.next_id += 1;
        self.holders.insert(self.next_id, Holder { owners, ..Holder::default() });
        self.next_id
    }

    pub fn close(&mut self, id: u64) {
        self.set_stall(id, None);
        self.release(id, 0);
        self.holders.remove(&id);
    }

    pub fn holder(&mut self, id: u64) -> &mut Holder {
        self.holders.get_mut(&id).expect("a reservation has its holder")
    }

    /// Reserves `bytes` beyond what the holder uses.
    pub fn cover(
        &mut self,
        id: u64,
        bytes: usize,
        purpose: Purpose,
        now: Instant,
    ) -> Result<(), Shortage> {
        let holder = self.holder(id);
        let missing = (holder.used + bytes).saturating_sub(holder.counted + holder.overdraft);
        if missing == 0 {
            return Ok(());
        }
        loop {
            let is_next = || self.queue.first().is_none_or(|first| *first >= id);
            if self.fits(id, missing, purpose) {
                self.counted += missing;
                self.holder(id).counted += missing;
                self.post(id, |account| account.bytes += missing);
                return Ok(());
            }
            if purpose != Purpose::Start && self.overdrawn.map_or_else(is_next, |it| it == id) {
                self.overdrawn = Some(id);
                self.holder(id).overdraft += missing;
                return Ok(());
            }
            if !self.evict_for(id, now) {
                let held = self.holders[&id].owners.last().map_or(0, |it| self.held_by(it));
                return Err(Shortage { bytes, is_self_inflicted: held > self.capacity / 2 });
            }
        }
    }

    fn fits(&self, id: u64, bytes: usize, purpose: Purpose) -> bool {
        let Some(free) = self.capacity.checked_sub(self.counted + bytes) else { return false };
        self.holders[&id].owners.iter().all(|owner| {
            let allowed = free * owner.multiple * purpose as usize / Purpose::Work as usize;
            self.held_by(owner) + bytes <= allowed
        })
    }

    fn held_by(&self, owner: &Owner) -> usize {
        self.accounts.get(&owner.name).map_or(0, |it| it.bytes)
    }

    /// Ends one stalled client, but none whose first owner holds less than that of `claimant`: a
    /// topic that is down would otherwise end the slow uploads of all others.
    fn evict_for(&mut self, claimant: u64, now: Instant) -> bool {
        let weight = |id: u64| self.holders[&id].owners.first().map(|it| self.held_by(it));
        let own = weight(claimant).unwrap_or(0);
        let mut overdue = self.stalls.range(..(now, u64::MAX)).map(|it| it.1);
        let is_victim = |id: &u64| *id != claimant && weight(*id).is_none_or(|it| it >= own);
        let Some(victim) = overdue.find(is_victim) else { return false };
        self.holder(victim).stall.iter().for_each(|(_, evicted)| evicted.notify_one());
        self.set_stall(victim, None);
        self.release(victim, 0);
        true
    }

    /// Frees what the holder has reserved beyond `kept`.
    pub fn release(&mut self, id: u64, kept: usize) {
        let holder = self.holder(id);
        let freed = holder.counted.saturating_sub(kept);
        holder.overdraft = holder.overdraft.min(kept.saturating_sub(holder.counted));
        holder.counted -= freed;
        if holder.overdraft == 0 {
            self.overdrawn.take_if(|it| *it == id);
        }
        self.counted -= freed;
        self.post(id, |account| account.bytes -= freed);
        self.wake_first();
    }

    pub fn set_stall(&mut self, id: u64, stall: Option<(Instant, Arc<Notify>)>) {
        let due = stall.as_ref().map(|it| (it.0, id));
        if let Some((earlier, _)) = std::mem::replace(&mut self.holder(id).stall, stall) {
            self.stalls.remove(&(earlier, id));
        }
        self.stalls.extend(due);
    }

    /// Returns false if too many requests wait for the holder's first owner.
    pub fn begin_wait(&mut self, id: u64, purpose: Purpose) -> bool {
        let first = self.holders[&id].owners.first().and_then(|it| self.accounts.get(&it.name));
        if purpose != Purpose::Start {
            self.queue.insert(id);
        } else if first.is_some_and(|it| it.waiters >= STARTING_WAITERS_MAX) {
            return false;
        }
        self.post(id, |account| account.waiters += 1);
        true
    }

    pub fn end_wait(&mut self, id: u64) {
        self.post(id, |account| account.waiters -= 1);
        self.queue.remove(&id);
        self.wake_first();
    }

    fn wake_first(&self) {
        if let Some(first) = self.queue.first() {
            self.holders[first].wake.notify_one();
        }
    }

    /// Changes the accounts of the holder's owners.
    fn post(&mut self, id: u64, change: impl Fn(&mut Account)) {
        for Owner { name, .. } in &self.holders[&id].owners {
            let account = self.accounts.entry(name.clone()).or_default();
            change(account);
            if account.bytes == 0 && account.waiters == 0 {
                self.accounts.remove(name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;

    use super::Purpose::{Input, Start, Work};
    use super::*;

    fn open(ledger: &mut Ledger, topic: &str, client: &str) -> u64 {
        let owner = |name: &str, multiple| Owner { name: name.into(), multiple };
        ledger.open(vec![owner(topic, 3), owner(client, 15)])
    }

    fn grow(ledger: &mut Ledger, id: u64, bytes: usize, purpose: Purpose) -> Result<(), Shortage> {
        ledger.cover(id, bytes, purpose, Instant::now()).map(|()| ledger.holder(id).used += bytes)
    }

    /// Starts requests of 10 bytes until one fails.
    fn fill(ledger: &mut Ledger, topic: &str, client: &str) -> (Vec<u64>, Shortage) {
        let mut started = Vec::new();
        loop {
            let id = open(ledger, topic, client);
            match grow(ledger, id, 10, Start) {
                Ok(()) => started.push(id),
                Err(shortage) => return (started, shortage),
            }
        }
    }

    #[test]
    fn neither_a_topic_nor_a_client_can_take_the_whole_budget() {
        let mut ledger = Ledger::new(9000);
        let (first, shortage) = fill(&mut ledger, "down", "a");
        assert_eq!((first.len(), shortage.is_self_inflicted), (600, true));
        assert_eq!(fill(&mut ledger, "healthy", "a").0.len(), 200);
        for topic in 0..20 {
            fill(&mut ledger, &format!("topic {topic}"), "a");
        }
        let (of_other, shortage) = fill(&mut ledger, "other", "b");
        assert_eq!((of_other.len(), shortage.is_self_inflicted), (54, false));
        (1..=ledger.next_id).for_each(|id| ledger.close(id));
        assert!(ledger.total() == 0 && ledger.accounts.is_empty());
    }

    #[test]
    fn holders_that_all_need_more_end_one_after_the_other_oldest_first() {
        let mut ledger = Ledger::new(1000);
        let ids = [(); 3].map(|()| open(&mut ledger, "t", "a"));
        ids.iter().for_each(|id| grow(&mut ledger, *id, 200, Input).unwrap());
        grow(&mut ledger, ids[2], 5000, Input).unwrap();
        for id in [ids[1], ids[0]] {
            assert!(grow(&mut ledger, id, 5000, Input).is_err() && ledger.begin_wait(id, Input));
        }
        let small = open(&mut ledger, "u", "a");
        grow(&mut ledger, small, 100, Start).expect("an overdraft stops no other request");
        assert_eq!(ledger.total(), 5700);
        ledger.close(ids[2]);
        assert!(ledger.holder(ids[0]).wake.notified().now_or_never().is_some());
        assert!(grow(&mut ledger, ids[1], 5000, Input).is_err());
        grow(&mut ledger, ids[0], 5000, Input).unwrap();
        grow(&mut ledger, ids[0], 5000, Work).unwrap();
        ledger.end_wait(ids[0]);
        ledger.release(ids[0], 200);
        grow(&mut ledger, ids[1], 5000, Input).unwrap();
    }

    #[test]
    fn a_stalled_client_gives_way_once_it_is_overdue_but_not_to_a_larger_topic() {
        let mut ledger = Ledger::new(9000);
        let (evicted, now) = (Arc::new(Notify::new()), Instant::now());
        let is_evicted = || evicted.notified().now_or_never().is_some();
        let slow = open(&mut ledger, "small", "a");
        grow(&mut ledger, slow, 100, Input).unwrap();
        ledger.set_stall(slow, Some((now, evicted.clone())));
        let large = fill(&mut ledger, "large", "b").0[0];
        ledger.set_stall(large, Some((now + Duration::from_secs(3600), evicted.clone())));
        assert!(fill(&mut ledger, "large", "b").0.is_empty() && !is_evicted());
        ledger.set_stall(large, Some((now, evicted.clone())));
        assert!(fill(&mut ledger, "large", "b").0.len() == 1 && is_evicted());
    }

    #[test]
    fn only_a_bounded_number_of_new_requests_wait_for_one_topic() {
        let mut ledger = Ledger::new(0);
        let mut waits = |topic| {
            let id = open(&mut ledger, topic, "a");
            ledger.begin_wait(id, Start)
        };
        assert!((0..STARTING_WAITERS_MAX).all(|_| waits("t")));
        assert!(!waits("t") && waits("u"));
    }
}
