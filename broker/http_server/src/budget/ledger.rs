//! Who holds how much of a budget, and who may have more. No waiting and no clock.
//!
//! `counted <= capacity`, and every account is the sum of `counted` over its holders.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use limiter::{Ticket, WaitQueue, room_to_admit};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::activity::ORIGIN;

/// A waiting request holds a connection, so the requests of one topic must not queue without bound.
const STARTING_WAITERS_MAX: usize = 64;
/// The default timeout of OpenTelemetry's exporters.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// How often waiters look for stalled clients, and for freed memory that has not woken them.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(20);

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

/// A new request whose body has a known length.
#[derive(Clone, Copy)]
pub(super) struct Upload {
    pub id: u64,
    /// See [`Holder::floor`].
    pub floor: usize,
    pub length: usize,
}

#[derive(Default)]
struct Account {
    bytes: usize,
    arriving: usize,
    waiters: usize,
}

#[derive(Default)]
pub(super) struct Holder {
    owners: Vec<Owner>,
    pub used: usize,
    /// Stays reserved even if it is not used.
    pub floor: usize,
    /// The length of its admitted upload, until that has arrived.
    pub arriving: usize,
    /// Set while its upload waits.
    ticket: Option<Ticket>,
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
    /// Apart from `overdrawn`, which a slow upload would keep from the requests that need it to end.
    overdrawn_upload: Option<u64>,
    /// Holders that wait for more and may overdraw. Ids grow, so the oldest comes first.
    queue: BTreeSet<u64>,
    stalls: BTreeSet<(Instant, u64)>,
    uploads: WaitQueue<Upload>,
    uploads_checked: Option<Instant>,
    /// The sum of `arriving` over all holders.
    arriving: usize,
}

impl Ledger {
    pub fn new(capacity: usize) -> Ledger {
        Ledger { capacity, ..Ledger::default() }
    }

    pub fn total(&self) -> usize {
        let overdraft = |id: Option<u64>| id.map_or(0, |id| self.holders[&id].overdraft);
        let upload = self.overdrawn_upload.filter(|it| Some(*it) != self.overdrawn);
        self.counted + overdraft(self.overdrawn) + overdraft(upload)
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
                self.count(id, missing);
                return Ok(());
            }
            if purpose != Purpose::Start && self.overdrawn.map_or_else(is_next, |it| it == id) {
                self.overdrawn = Some(id);
                self.holder(id).overdraft += missing;
                return Ok(());
            }
            if !self.evict_for(id, now) {
                return Err(self.shortage(id, bytes));
            }
        }
    }

    pub fn shortage(&self, id: u64, bytes: usize) -> Shortage {
        let held = self.holders[&id].owners.last().map_or(0, |it| self.held_by(it));
        Shortage { bytes, is_self_inflicted: held > self.capacity / 2 }
    }

    fn count(&mut self, id: u64, bytes: usize) {
        self.counted += bytes;
        self.holder(id).counted += bytes;
        self.post(id, |account| account.bytes += bytes);
    }

    /// Admits `upload` after the waiting ones, or else queues it until [`Ledger::end_wait`].
    /// Returns whether it was queued.
    pub fn submit(&mut self, upload: Upload, now: Instant) -> Result<bool, Shortage> {
        let Upload { id, floor, length } = upload;
        self.admit_waiting(now);
        if self.try_upload(upload, now) {
            return Ok(false);
        }
        if self.may_overdraw(upload) {
            self.begin_upload(upload, length);
            return Ok(false);
        }
        // Each connection stands for a `floor` of the capacity. Waiters may take half of them.
        let has_room = (self.uploads.oldest_first().len() + 1) * floor <= self.capacity / 2;
        if !has_room || !(self.awaits_uploads() || self.may_queue(id)) {
            return Err(self.shortage(id, length));
        }
        self.post(id, |account| account.waiters += 1);
        self.holder(id).ticket = Some(self.uploads.push(now - *ORIGIN, id, upload));
        Ok(true)
    }

    /// Whether bodies that are still arriving hold much of the memory, which a wait will then bring.
    pub fn awaits_uploads(&self) -> bool {
        self.arriving > self.counted / 4
    }

    /// Admits the waiting uploads that fit, unless that has just been tried.
    pub fn retry_uploads(&mut self, now: Instant) {
        if self.uploads_checked.is_none_or(|checked| now >= checked + RETRY_INTERVAL) {
            self.admit_waiting(now);
        }
    }

    pub fn admit_waiting(&mut self, now: Instant) {
        self.uploads_checked = Some(now);
        self.uploads.age(now - *ORIGIN, CLIENT_TIMEOUT);
        let waiting: Vec<_> = self.uploads.in_serving_order().map(|(at, it)| (*at, *it)).collect();
        for (ticket, upload) in waiting {
            if self.try_upload(upload, now) {
                self.dequeue(ticket, upload);
            }
        }
        if let Some((ticket, upload)) = self.next_to_overdraw() {
            self.begin_upload(upload, upload.length);
            self.dequeue(ticket, upload);
        }
    }

    fn dequeue(&mut self, ticket: Ticket, upload: Upload) {
        self.uploads.remove(ticket);
        self.holder(upload.id).wake.notify_one();
    }

    /// The oldest upload of the clients that hold least. Smaller uploads would otherwise take all
    /// freed memory for as long as they keep coming.
    fn next_to_overdraw(&self) -> Option<(Ticket, Upload)> {
        let candidates = self.uploads.oldest_first().filter(|(_, it)| self.may_overdraw(**it));
        candidates.map(|(at, it)| (*at, *it)).min_by_key(|(_, it)| self.arriving_from_client(it.id))
    }

    fn may_overdraw(&self, upload: Upload) -> bool {
        self.overdrawn_upload.is_none() && self.fits(upload.id, upload.floor, Purpose::Start)
    }

    fn arriving_from_client(&self, id: u64) -> usize {
        let client = self.holders[&id].owners.last().and_then(|it| self.accounts.get(&it.name));
        client.map_or(0, |it| it.arriving)
    }

    fn try_upload(&mut self, upload: Upload, now: Instant) -> bool {
        let Upload { id, floor, length } = upload;
        let room = |ledger: &Ledger| room_to_admit(floor + length, ledger.arriving_from_client(id));
        while !self.fits(id, room(self), Purpose::Start) {
            if !self.evict_for(id, now) {
                return false;
            }
        }
        self.begin_upload(upload, 0);
        true
    }

    fn begin_upload(&mut self, Upload { id, floor, length }: Upload, overdraft: usize) {
        self.count(id, floor + length - overdraft);
        if overdraft > 0 {
            self.overdrawn_upload = Some(id);
        }
        let holder = self.holder(id);
        (holder.floor, holder.arriving, holder.overdraft) = (floor, length, overdraft);
        self.arriving += length;
        self.post(id, |account| account.arriving += length);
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

    /// Frees what the holder has reserved beyond `kept`, which ends its upload.
    pub fn release(&mut self, id: u64, kept: usize) {
        let holder = self.holder(id);
        let freed = holder.counted.saturating_sub(kept);
        holder.overdraft = holder.overdraft.min(kept.saturating_sub(holder.counted));
        holder.counted -= freed;
        let arrived = std::mem::take(&mut holder.arriving);
        if holder.overdraft == 0 {
            self.overdrawn.take_if(|it| *it == id);
            self.overdrawn_upload.take_if(|it| *it == id);
        }
        self.counted -= freed;
        self.arriving -= arrived;
        self.post(id, |account| {
            account.bytes -= freed;
            account.arriving -= arrived;
        });
        self.wake_first();
    }

    pub fn set_stall(&mut self, id: u64, stall: Option<(Instant, Arc<Notify>)>) {
        let due = stall.as_ref().map(|it| (it.0, id));
        if let Some((earlier, _)) = std::mem::replace(&mut self.holder(id).stall, stall) {
            self.stalls.remove(&(earlier, id));
        }
        self.stalls.extend(due);
    }

    fn may_queue(&self, id: u64) -> bool {
        let first = self.holders[&id].owners.first().and_then(|it| self.accounts.get(&it.name));
        first.is_none_or(|it| it.waiters < STARTING_WAITERS_MAX)
    }

    /// Returns false if too many requests wait for the holder's first owner.
    pub fn begin_wait(&mut self, id: u64, purpose: Purpose) -> bool {
        if purpose != Purpose::Start {
            self.queue.insert(id);
        } else if !self.may_queue(id) {
            return false;
        }
        self.post(id, |account| account.waiters += 1);
        true
    }

    pub fn end_wait(&mut self, id: u64) {
        self.post(id, |account| account.waiters -= 1);
        self.queue.remove(&id);
        if let Some(ticket) = self.holder(id).ticket.take() {
            self.uploads.remove(ticket);
        }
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

    /// Returns the id of a new upload, and whether it waits.
    fn upload(ledger: &mut Ledger, client: &str, length: usize) -> (u64, bool) {
        let id = open(ledger, "t", client);
        (id, ledger.submit(Upload { id, floor: 10, length }, Instant::now()).unwrap())
    }

    #[test]
    fn uploads_wait_in_order_and_leave_room_for_smaller_ones_and_other_clients() {
        let mut ledger = Ledger::new(9090);
        let (waiting, admitted): (Vec<_>, Vec<_>) =
            (0..200).map(|_| upload(&mut ledger, "a", 190)).partition(|it| it.1);
        assert_eq!((admitted.len(), ledger.total()), (27, 27 * 200));
        for (client, length) in [("a", 40), ("b", 190)] {
            let (id, waits) = upload(&mut ledger, client, length);
            assert!(!waits);
            ledger.close(id);
        }
        admitted.iter().for_each(|it| grow(&mut ledger, it.0, 190, Input).unwrap());
        assert_eq!(ledger.total(), 27 * 200, "an admitted body needs nothing more");
        ledger.end_wait(waiting[0].0);
        ledger.close(admitted[0].0);
        assert!(upload(&mut ledger, "a", 190).1, "a newcomer does not overtake");
        assert_eq!([0, 1, 2].map(|nth| ledger.holder(waiting[nth].0).arriving), [0, 190, 0]);
    }

    #[test]
    fn uploads_above_the_capacity_take_turns_and_a_stalled_one_gives_way() {
        let (mut ledger, now) = (Ledger::new(1000), Instant::now());
        let [first, second] = [(); 2].map(|()| upload(&mut ledger, "a", 5000));
        assert!(!first.1 && second.1);
        ledger.set_stall(first.0, Some((now, Arc::default())));
        ledger.admit_waiting(now);
        assert_eq!((ledger.holder(second.0).arriving, ledger.total()), (5000, 5010));
    }

    #[test]
    fn a_large_upload_gets_its_turn_among_smaller_ones_and_keeps_none_from_ending() {
        let mut ledger = Ledger::new(9000);
        let small: Vec<_> = (0..100).map(|_| upload(&mut ledger, "a", 190)).collect();
        let (large, waits) = upload(&mut ledger, "b", 2000);
        assert!(waits);
        for (id, _) in small.iter().filter(|it| !it.1) {
            ledger.close(*id);
            ledger.admit_waiting(Instant::now());
        }
        assert_eq!(ledger.holder(large).arriving, 2000);
        let (next, before) = (small.iter().find(|it| it.1).unwrap().0, ledger.total());
        grow(&mut ledger, next, 20_200, Work).unwrap();
        assert_eq!(ledger.total(), before + 20_000);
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
